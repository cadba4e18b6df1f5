"""Keeps the routines that an index uses unchanged.

Each node computes the keys of an index, again after every restart. A routine that changed meanwhile would give the nodes
different indexes. DDL that changes anything which such a routine can reach is therefore refused.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from itertools import chain
from typing import Final

from exdbsql.engine.query.binder.definitions import stored_expression
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.stored_names import bare_name, schema_of, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.named_routines import named_objects, routine_texts
from exdbsql.schema.model.objects.extensions import mentioned_extensions
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.model.partitioning.partition_changes import PARTITIONED
from exdbsql.schema.model.partitioning.partition_tree import key_as_index
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.structures.persistent_map import persistent

_MAY_BE_TEMPORAL: Final = re.compile(r"time|date|tz|range|execute|path|@[?@]|u&", re.IGNORECASE)
"""Any text that can make a date or a time from other values has one of these parts."""


def may_read_zones(table: Table, index: IndexDef, dictionary: Dictionary) -> bool:
    """Return False only if no date or time can occur while a key is computed."""
    texts, roots = [], list[Routine]()
    for text, _ in index_expressions(index):
        context, _, value = stored_expression(text, dictionary, table, 1, "an index")
        roots += context.called.values()
        kinds = (part.type for part in walk(value) if isinstance(part, Expr) and part.type is not None)
        texts += [text, *(one.name for kind in kinds for one in kind.scalar_types)]
    found = reachable(dictionary, roots)
    texts += [text for one in chain(roots, *found.routines.values()) for text in routine_texts(one)]
    return bool(found.types) or any(map(_MAY_BE_TEMPORAL.search, texts))


def reachable(dictionary: Dictionary, roots: Iterable[Routine]) -> Dictionary:
    """A dictionary with only the routines and types that the texts of some routines may name, at any depth."""
    named, types = named_objects(dictionary, roots)
    routines = {name: tuple(map(_behaviour, overloads)) for name, overloads in named.items()}
    schemas = frozenset(map(schema_of, (*routines, *types)))
    return dictionary.new(
        routines=persistent(routines),
        types=persistent(types),
        schemas=schemas,
        extensions=dictionary.extensions,
        collations=dictionary.collations,
    )


def _behaviour(routine: Routine) -> Routine:
    """A routine without the options that cannot change its result."""
    return replace(routine, comment=None, cost=1, rows=0, parallel="safe", is_leakproof=False)


def check_routines_kept(before: Dictionary, made: Dictionary) -> None:
    """Raise 0A000 if an index that both dictionaries have could compute other keys under the second."""
    dropped = {name for name in before.extensions.changed_keys(made.extensions) if name not in made.extensions}
    is_same = before.routines is made.routines and before.types is made.types and not dropped
    if not (before.routines or made.routines) or is_same:
        return
    _check_partition_keys(before, made, dropped)
    for name in sorted(before.references.keys(("indexed calls", ""), "indexes")):
        index = before.indexes[name]
        called = [term[1] for term in before.terms_of("indexes", name) if term[0] == "routine"]
        is_concerned = any(one in before.routines or one in made.routines for one in called)
        if (
            is_concerned
            and made.indexes.get(name) == index
            and _state(before, index, dropped) != _state(made, index, dropped)
        ):
            raise NotSupportedError(
                f'cannot change a function or type that index "{bare_name(name)}" uses',
                detail="Every node computes the keys of the index with the function.",
                hint="Drop the index first, and create it again afterwards.",
            )


def _check_partition_keys(before: Dictionary, made: Dictionary, extensions: set[str]) -> None:
    """Another result would leave rows in the wrong partition."""
    for name in sorted(before.structure.keys(PARTITIONED, "tables")):
        key, table = key_as_index(before.tables[name]), made.tables.get(name)
        is_kept = table is not None and table.partition_key == before.tables[name].partition_key
        if is_kept and _state(before, key, extensions) != _state(made, key, extensions):
            raise NotSupportedError(f'cannot change a function or type that the partition key of "{name}" uses')


def _state(dictionary: Dictionary, index: IndexDef, extensions: set[str]) -> tuple[object, ...]:
    """What the routines of an index can reach. That includes those of `extensions` that their texts mention."""
    table = dictionary.tables[index.table]
    roots: list[Routine] = []
    for text, _ in index_expressions(index):
        roots += stored_expression(text, dictionary, table, 1, "an index")[0].called.values()
    found = reachable(dictionary, roots)
    texts = (text for one in chain(roots, *found.routines.values()) for text in routine_texts(one))
    mentioned = (name for text in (texts if extensions else ()) for name in mentioned_extensions(text))
    used = {stored_schema(split_name(index.name)[0], name) for name in mentioned}
    installed = {name for name in used & extensions if name in dictionary.extensions}
    return list(map(_behaviour, roots)), dict(found.routines), dict(found.types), installed
