"""Keeps the routines that an index uses unchanged.

Each node computes the keys of an index, again after every restart. A routine that changed meanwhile would give the nodes
different indexes. DDL that changes anything which such a routine can reach is therefore refused.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from itertools import chain
from typing import Final

from exdbsql.engine.query.binder.definitions import stored_expression
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.stored_names import bare_name, schema_of, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.named_routines import (
    REACHED_PARTS,
    may_use_dates,
    mentions,
    named_objects,
    routine_texts,
)
from exdbsql.schema.model.objects.extensions import mentioned_extensions
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.model.objects.text_search import SEARCH_PARTS, SEARCH_TYPES
from exdbsql.schema.model.partitioning.partition_changes import PARTITIONED
from exdbsql.schema.model.partitioning.partition_tree import key_as_index
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.structures.persistent_map import persistent

_REACHED_PARTS: Final = tuple(part for part in REACHED_PARTS if part != "extensions")


def may_read_zones(table: Table, index: IndexDef, dictionary: Dictionary) -> bool:
    """Return False only if no date or time can occur while a key is computed."""
    texts, roots = [], list[Routine]()
    for text, _ in index_expressions(index):
        context, _, value = stored_expression(text, dictionary, table, 1, "an index")
        roots += context.called.values()
        kinds = (part.type for part in walk(value) if isinstance(part, Expr) and part.type is not None)
        texts += [text, *(one.name for kind in kinds for one in kind.scalar_types)]
    return may_use_dates(dictionary, roots, texts)


def reachable(dictionary: Dictionary, roots: Iterable[Routine]) -> Dictionary:
    """A dictionary with only the objects that the texts of some routines may name, at any depth."""
    named, types = named_objects(dictionary, roots := list(roots))
    reached = [*roots, *chain(*named.values())]
    configurations = {
        name: one._replace(comment=None)
        for name, one in dictionary.search_configurations.items()
        if mentions(reached, name)
    }
    mapped = {mapping.dictionary for one in configurations.values() for mapping in one.mappings}
    dictionaries = {
        name: one._replace(comment=None)
        for name, one in dictionary.search_dictionaries.items()
        if name in mapped or mentions(reached, name)
    }
    routines = {name: tuple(map(_behaviour, overloads)) for name, overloads in named.items()}
    schemas = frozenset(map(schema_of, (*routines, *types, *configurations, *dictionaries)))
    return dictionary.new(
        routines=persistent(routines),
        types=persistent(types),
        schemas=schemas,
        extensions=dictionary.extensions,
        collations=dictionary.collations,
        database_ctypes=dictionary.database_ctypes,
        search_configurations=persistent(configurations),
        search_dictionaries=persistent(dictionaries),
    )


def _behaviour(routine: Routine) -> Routine:
    """A routine without the options that cannot change its result."""
    return replace(routine, comment=None, cost=1, rows=0, parallel="safe", is_leakproof=False)


def check_routines_kept(before: Dictionary, made: Dictionary) -> None:
    """Raise 0A000 if an index that both dictionaries have could compute other keys under the second."""
    dropped = {name for name in before.extensions.changed_keys(made.extensions) if name not in made.extensions}
    is_same = not dropped and all(getattr(before, one) is getattr(made, one) for one in _REACHED_PARTS)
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


def check_search_casts(before: Dictionary, made: Dictionary) -> None:
    """Raise 0A000 if a key could depend on the names of a database's text search objects, which only a session has."""
    databases = _search_databases(made)
    is_first = not databases <= _search_databases(before)  # Otherwise, the existing indexes have been checked.
    names = made.indexes if is_first else before.indexes.changed_keys(made.indexes) if databases else ()
    for index in (made.indexes[name] for name in names if name in made.indexes and split_name(name)[0] in databases):
        for text, _ in index_expressions(index):
            value = stored_expression(text, made, made.tables[index.table], 1, "an index")[2]
            for cast in (one for one in walk(value) if isinstance(one, Call) and len(one.args) == 1):
                kinds = [kind for one in (cast, *cast.args) if one.type for kind in one.type.scalar_types]
                if any(kind.is_text for kind in kinds) and any(kind.name in SEARCH_TYPES for kind in kinds):
                    raise NotSupportedError(
                        f'index "{bare_name(index.name)}" casts between text and a text search object, '
                        "which is not supported beside user-defined ones"
                    )


def _search_databases(dictionary: Dictionary) -> set[str]:
    return {split_name(name)[0] for part in SEARCH_PARTS.values() for name in getattr(dictionary, part)}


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
    return list(map(_behaviour, roots)), [dict(getattr(found, part)) for part in _REACHED_PARTS], installed
