"""What the key of an index depends on, as its definition tells."""

from collections.abc import Sequence
from itertools import chain
from typing import Final

from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.versioning.overrides import bind_stored

_COMPARISONS: Final = frozenset({"=", "<>", "<", "<=", ">", ">="})
_TESTS: Final = (nodes.Logical, nodes.Not, nodes.IsNull, nodes.IsTruth, nodes.IsDistinct, nodes.Between, nodes.InList)
_OPERANDS: Final = (nodes.ColumnRef, nodes.Number, nodes.Boolean, nodes.Null)


def read_positions(table: Table, definition: IndexDef) -> Sequence[int]:
    """Return the columns on which the entry of a row may depend."""
    texts = [text for text, _ in index_expressions(definition)]
    names = {*filter(None, definition.column_names), *chain.from_iterable(map(referenced_columns, texts))}
    may_read_row = any(isinstance(node, nodes.Star) for node in _nodes(definition))
    if may_read_row or not all(map(table.has_column, names)):
        return range(len(table.columns))
    return table.column_positions(sorted(names))


def is_functional(table: Table, definition: IndexDef) -> bool:
    """Whether an index does more than compare columns and constants. Its keys may then differ between nodes.

    Certification depends on the answer, so this rule is part of the protocol.
    """
    found = _nodes(definition)
    names = {node.parts[-1] for node in found if isinstance(node, nodes.ColumnRef)}
    if table.has_key_rule(names) or any(part.key_rule for part in definition.columns):
        return True
    types = [table.column(name).type for name in filter(table.has_column, names)]
    reads_no_zone = len(types) == len(names) and all(
        kind.is_text or kind.is_enum or kind.is_numeric or kind.name == "boolean" for kind in types
    )
    return not all(
        isinstance(node, _TESTS + _OPERANDS)
        or (isinstance(node, nodes.String) and reads_no_zone)
        or (isinstance(node, nodes.Operator) and node.op in _COMPARISONS and len(node.name) != 1)
        for node in found
    )


def may_have_conflicts(table: Table, definition: IndexDef) -> bool:
    """Whether a node may hold rows that do not fit an index. See `Index.may_have_conflicts`."""
    return (definition.unique and table.has_late_constraints) or is_functional(table, definition)


def excludes_only_nulls(predicate: str, columns: Sequence[str]) -> bool:
    """Whether the predicate of a partial index holds for each row that has no NULL in some columns."""
    root = bind_stored(parse_expression, predicate)
    for test in root.args if isinstance(root, nodes.Logical) else [root]:
        match test:
            case nodes.IsNull(operand=nodes.ColumnRef(parts=(*_, name)), negated=True) if name in columns:
                continue
        return False
    return True


def _nodes(definition: IndexDef) -> list[nodes.Node]:
    return [node for text, _ in index_expressions(definition) for node in walk(bind_stored(parse_expression, text))]
