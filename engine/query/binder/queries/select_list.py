"""Binds the items of a select list or of RETURNING, and expands their stars."""

from collections.abc import Sequence

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.scalars import records
from exdbsql.engine.query.binder.scalars.value_domains import domains_of
from exdbsql.engine.query.ir.expressions import Expr
from exdbsql.engine.query.semantics.column_names import column_name
from exdbsql.engine.query.semantics.name_log import referent
from exdbsql.engine.query.semantics.outputs import Output
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax


def bind_targets(binder: ExpressionBinder, targets: Sequence[syntax.Target]) -> list[Output]:
    """The output columns of a list."""
    outputs: list[Output] = []
    for target in targets:
        columns = expanded_star(binder, target.value)
        if columns is None:
            expr = binder.bind(target.value)
            columns = [Output(target.label or column_name(target.value, expr), expr, target.value)]
            if _names_column(target.value):
                columns[0].origin = binder.scope.origin(expr)
            if binder.context.name_log is not None and target.label is None:
                binder.context.name_log.labels[target.start] = columns[0].name
        if binder.context.dictionary.types:
            for column, domain in zip(columns, domains_of(binder, target.value), strict=False):
                column.domain = domain
        outputs += columns
    return outputs


def expanded(binder: ExpressionBinder, node: syntax.Expression) -> list[Expr]:
    """The value of an expression, or the values that a star stands for."""
    columns = expanded_star(binder, node)
    return [binder.bind(node)] if columns is None else [column.expr for column in columns]


def _names_column(node: syntax.Expression) -> bool:
    """Whether the item may be a column. As in PostgreSQL, a cast to the column's own type changes nothing."""
    while isinstance(node, syntax.Cast):
        node = node.operand
    return isinstance(node, syntax.ColumnRef | syntax.Field)


def expanded_star(binder: ExpressionBinder, node: syntax.Expression) -> list[Output] | None:
    """The columns of ``*``, ``t.*`` or ``(row).*``. None for any other expression."""
    scope = binder.scope
    if isinstance(node, syntax.Star) and not node.parts:
        if not scope.sources:
            raise binder.context.error(node, "SELECT * with no tables specified is not valid", sqlstate.SYNTAX_ERROR)
        if scope.context.name_log is not None:
            scope.context.name_log.stars[node.start] = [referent(scope, column) for column in scope.visible]
        fields: list[tuple[str, Expr]] | None = binder.context.starred(
            [(column.name, column.expr()) for column in scope.visible]
        )
    else:
        fields = records.star_fields(binder, node)
    return None if fields is None else [Output(name, expr, node, origin=scope.origin(expr)) for name, expr in fields]
