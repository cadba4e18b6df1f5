"""Finds the syntax of queries and expressions that level 1 lacks."""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.query.binder.queries.with_clause import free_names
from exdbsql.engine.upgrade import allow_list
from exdbsql.schema.lexer.tokens import CODE_POINT_COMPARISONS
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.reader import Reader
from exdbsql.schema.syntax.tree import walk

_COMPARISONS: Final = frozenset({"=", "<>", "<", "<=", ">", ">="})
_MATCHES: Final = frozenset(negation + op for op in ("~~", "~~*", "~", "~*", "similar to") for negation in ("", "!"))
_PHRASES: Final = {
    ("using", "<"): "ORDER BY ... USING",
    ("using", ">"): "ORDER BY ... USING",
    ("for", "read", "only"): "FOR READ ONLY",
    (":=",): "a named argument",
}
"""Phrases that leave no trace in the tree."""


def unknown_syntax(tree: nodes.Node, reader: Reader) -> Iterator[str]:
    """Name each part of a tree that level 1 lacks. `reader` has read the tree."""
    for at in range(len(reader.keys)):
        yield from (name for keys, name in _PHRASES.items() if tuple(reader.keys[at : at + len(keys)]) == keys)
    keywords = {token.start: key for token, key in zip(reader.tokens, reader.keys, strict=True)}
    if _is_with_before_values(tree):
        yield "WITH before VALUES"
    for node in walk(tree):
        if (unknown := allow_list.unknown_part(node, allow_list.NODES)) is not None:
            yield unknown
        if isinstance(node, nodes.Select) and keywords.get(node.start) == "table":
            yield "TABLE as a query"
        if isinstance(node, nodes.Operator) and keywords.get(node.start) in ("regexp", "rlike", "not"):
            yield "REGEXP"
        if (feature := _unknown_form(node)) is not None:
            yield feature


def _unknown_form(node: nodes.Node) -> str | None:
    match node:
        case nodes.Operator(op=op) | nodes.Quantified(op=op) if op in CODE_POINT_COMPARISONS:
            return f"the operator {op}"
        case nodes.Join(alias=nodes.Alias()):
            return "an alias for a join"
        case nodes.InQuery(query=nodes.Values()) if not isinstance(node.operand, nodes.Row):
            return "IN (VALUES ...)"
        case nodes.Field(name=None):
            return "(...).*"
        case nodes.TypeName() if "-" in node.text and node.parts[-1] in ("numeric", "decimal", "dec"):
            return "a cast with a negative scale"
        case nodes.Call(name="json_object", schema=None, args=[_]):
            return "json_object with one argument"
        case nodes.Quantified() if not _is_known_quantifier(node):
            return f"this use of {node.op} with ANY or ALL"
        case nodes.Call() if node.name != "make_interval" and any(type(a) is nodes.NamedArgument for a in node.args):
            return "a named argument"
        case nodes.Row() if any(isinstance(field, nodes.Star) for field in node.fields):
            return "a star in a row constructor"
        case nodes.Select() if _has_row_as_key(node):
            return "a row in GROUP BY"
        case nodes.Values() if any(
            not isinstance(key.value, (nodes.Number, nodes.ColumnRef, nodes.Collate)) for key in node.order
        ):
            return "an expression in the ORDER BY of VALUES"
        case nodes.CommonTable() if _is_with_before_values(node.statement):
            return "WITH before VALUES"
        case nodes.With(is_recursive=True) if any(map(_has_unknown_recursion, node.tables)):
            return "WITH or GROUP BY in a recursive query"
    return None


def _is_known_quantifier(node: nodes.Quantified) -> bool:
    if isinstance(node.left, nodes.Row) and isinstance(node.right, nodes.Query):
        return (node.op, node.is_all) in (("=", False), ("<>", True))
    return node.op in _COMPARISONS or node.op in _MATCHES


def _has_row_as_key(node: nodes.Select) -> bool:
    rows = [item for item in node.group if isinstance(item, nodes.Row)]
    has_sets = any(isinstance(item, nodes.GroupingSet) for item in node.group) or not all(row.fields for row in rows)
    return bool(rows) and not has_sets


def _is_with_before_values(node: nodes.Node) -> bool:
    if not isinstance(node, nodes.Query) or node.with_ is None:
        return False
    while isinstance(node, nodes.SetOperation):
        node = node.left
    return isinstance(node, nodes.Values)


def _has_unknown_recursion(table: nodes.CommonTable) -> bool:
    query = table.statement
    if not isinstance(query, nodes.SetOperation) or table.name not in free_names(query):
        return False
    return query.with_ is not None or (isinstance(query.right, nodes.Select) and bool(query.right.group))
