"""Finds the places at which the body of a routine or the condition of a trigger may name a column."""

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import Token, scan, tokenize
from exdbsql.schema.model.queries import table_nodes
from exdbsql.schema.model.routine_types import user_type_name
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_calls import trees
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all, walk


class Mention(NamedTuple):
    """A name that may mean a column.

    Attributes:
        is_certain: no other relation at that place has a column of this name.
        is_label: it names an output. A rename changes it too, because an unqualified name may refer to it.
    """

    token: Token
    is_certain: bool
    is_label: bool = False


def mentions(names: Names, stored: StoredText, relation: str, column: str) -> Iterator[Mention]:
    """The mentions of one column of a relation."""
    rows = {"old", "new"}
    if stored.place != "condition":
        inputs = enumerate(stored.owner.inputs, 1)
        rows = {name for at, one in inputs if user_type_name(one.type) == relation for name in (one.name, f"${at}")}
    for offset, tree in trees(stored.text):
        for start, skipped, is_certain, is_label in _places(names, stored.text[offset:], tree, relation, column, rows):
            yield Mention(next(islice(scan(stored.text, offset + start), skipped, None)), is_certain, is_label)


def _places(
    names: Names, text: str, tree: nodes.Node, relation: str, column: str, rows: set[str]
) -> Iterator[tuple[int, int, bool, bool]]:
    """For each mention, an offset, the number of tokens from there to the name, and the fields of `Mention`."""
    tables = {table: names.relation(table.parts) for table in table_nodes(tree)}
    for change in find_all(tree, nodes.Change):
        below = walk(change, lambda node: not isinstance(node, nodes.With)) if tables[change.table] == relation else ()
        yield from (
            (one.start, 0, True, False) for one in below if isinstance(one, nodes.TargetColumn) and one.name == column
        )
    for part in _parts(tree):
        seen = {node: tables[node] for node in part if isinstance(node, nodes.TableRef) and node in tables}
        aliases = {(t.alias and t.alias.name) or bare_name(name) for t, name in seen.items() if name == relation}
        if isinstance(tree, nodes.Insert) and seen.get(tree.table) == relation:
            aliases.add("excluded")
        others = [names.dictionary.tables.get(name) for name in seen.values() if name != relation]
        is_unique = not any(other is None or other.has_column(column) for other in others)
        for node in part:
            match node:
                case nodes.ColumnRef(start, (*_, qualifier, name)) if name == column and qualifier in aliases | rows:
                    yield start, 2 * len(node.parts) - 2, True, False
                case nodes.Field(start, operand, name) if name == column and _row_name(operand) in aliases | rows:
                    yield start, 1, True, False
                case _ if not aliases:
                    pass
                case nodes.ColumnRef(start, (name,)) if name == column:
                    yield start, 0, is_unique, False
                case nodes.Join() if column in node.using:
                    yield node.start, 0, False, False
                case nodes.Target() if node.label == column:
                    yield node.value_end, len(tokenize(text[node.value_end : node.end])) - 1, is_unique, True
                case nodes.ColumnDefinition(start, name) if name == column:
                    yield start, 0, is_unique, True
                case nodes.CommonTable() if column in node.columns:
                    yield node.start, 2 * node.columns.index(column) + 2, is_unique, True


def _parts(tree: nodes.Node) -> list[list[nodes.Node]]:
    """The nodes of a statement, grouped by the relations that they see. The source of an INSERT does not see its target."""
    if not isinstance(tree, nodes.Insert):
        return [list(walk(tree))]
    sources = [one for one in (tree.with_, tree.source) if one is not None]
    return [[node for one in sources for node in walk(one)], list(walk(tree, lambda node: node not in sources))]


def _row_name(operand: nodes.Expression) -> str | None:
    if isinstance(operand, nodes.Parameter):
        return f"${operand.number + 1}"
    return operand.parts[-1] if isinstance(operand, nodes.ColumnRef) else None
