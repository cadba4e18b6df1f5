"""Handles ``literal IN (SELECT ...)`` when the literal is invalid for the subquery's type.

PostgreSQL rejects ``'hello' IN (SELECT an_integer ...)``. The SQL logic tests (evidence_in1) expect SQLite's result, in
which the literal matches no value. This applies only to literals. Columns and expressions of incomparable types remain
errors.
"""

from exdbsql.engine.query.ir.expressions import Const, Expr
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.errors import DataError
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import BYTEA, TEXT, SqlType


def stranger(context: StatementContext, node: syntax.Expression, column: SqlType) -> Expr | None:
    """The literal as a value that equals none of the type of `column`; None where it is no such literal.

    Its value decides that, so it stays part of the statement's shape.
    """
    if isinstance(node, syntax.BitString) and node.text.startswith("x") and column.name != "bytea":
        return Const(BYTEA, False, node.text[1:])
    if not isinstance(node, syntax.String) or column.is_text:
        return None
    value = context.literal_value(node)
    try:
        column.unconstrained.parse(value)
    except DataError:
        return Const(TEXT, False, value)
    return None
