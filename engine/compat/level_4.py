"""Finds the definitions that a node of level 4 cannot read or applies differently. DDL that makes one needs level 5."""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import changed_entries, parts_of
from exdbsql.schema.model.entries.stored_texts import texts_of
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import walk

_FUNCTIONS: Final = frozenset({"exdb_cancel_job", "pg_logical_emit_message"})
_VIEWS: Final = frozenset({"exdb_jobs", "exdb_violations"})


def level_5_forms(catalog: PrivateCatalog) -> Iterator[str]:
    """Describe each form that needs level 5 in the objects that DDL has created or changed."""
    if any(new and new.merges_columns for _, new in changed_tables(catalog.base, catalog.dictionary)):
        yield "the conflict policy newest_column"
    for part, _, _, new in changed_entries(parts_of(catalog.base), parts_of(catalog.dictionary)):
        if part == "tables" and new and new.has_late_constraints:
            yield "a new constraint on an existing DISTRIBUTED table"
        for one in texts_of(part, new) if new else ():
            yield from _text_forms(one.text, catalog.dictionary)


def _text_forms(text: str, dictionary: Dictionary) -> Iterator[str]:
    for node in (node for _, tree in trees(text) for node in walk(tree)):
        if isinstance(node, nodes.Call) and node.name in _FUNCTIONS and node.name not in dictionary.routines:
            yield f"the function {node.name}"
        elif isinstance(node, nodes.TableRef) and bare_name(node.parts[-1]) in _VIEWS:
            name = node.parts[-1]
            if name not in dictionary.tables and name not in dictionary.views:
                yield f"the view {bare_name(name)}"
