"""Finds and rewrites the names of user-defined collations in the entries of a dictionary."""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.collations import is_collation
from exdbsql.schema.types.domain_types import Domain


def collate_clauses(text: str) -> Iterator[tuple[tuple[str, ...], int, int]]:
    """The name after each COLLATE in an expression or a query, with its offsets.

    A built-in collation is omitted unless it has a quoted schema. A stored text has no such name.
    """
    for offset, tree in trees(text) if "collate" in text.lower() else ():
        for node in find_all(tree, nodes.Collate):
            if node.schema or not is_collation(node.name):
                _, *name = islice(scan(text, offset + node.start), 2 * len(node.parts))
                yield node.parts, name[0].start, name[-1].end


def declared_collations(part: str, value: Any) -> list[str]:
    """The user-defined collations of the columns of a table or an index, or of a domain."""
    holders = value.columns if part in ("tables", "indexes") else [value] if isinstance(value, Domain) else []
    return [one.collation for one in holders if one.collation and not is_collation(one.collation)]


def with_declared(part: str, value: Any, new_name: Callable[[str], str]) -> Any:
    """An entry with other names for its `declared_collations`."""

    def renamed(one: Any) -> Any:
        return replace(one, collation=new_name(one.collation)) if one.collation else one

    if part in ("tables", "indexes"):
        return replace(value, columns=tuple(map(renamed, value.columns)))
    return renamed(value) if isinstance(value, Domain) else value
