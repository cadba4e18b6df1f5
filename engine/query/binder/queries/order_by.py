"""Binds the keys of ORDER BY and DISTINCT ON.

A key is a position, an output name or an expression. Expressions become hidden output columns.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.ir.expressions import Column, Const, Expr, Param
from exdbsql.engine.query.ir.plan import Derived, OrderColumn, OutputColumn, Plan, Project, output_columns, rewrite
from exdbsql.engine.query.ir.volatility import differs_per_call
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.ordering_operators import check_ordering_operator, image_of, sorts_by_image
from exdbsql.engine.query.semantics.outputs import Output
from exdbsql.schema import sqlstate
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS


class OrderBinder:
    """Binds the keys of one ORDER BY."""

    def __init__(self, context: StatementContext) -> None:
        self.context = context
        self.images: dict[int, int] = {}
        """For each column that is sorted by its image, the position of the hidden column with that image."""

    def over_outputs(
        self, order: Sequence[syntax.SortKey], binder: ExpressionBinder, outputs: list[Output]
    ) -> list[OrderColumn]:
        """The keys of a SELECT; expressions that are not in the select list are appended to `outputs`, hidden."""
        keys = []
        for item in order:
            place = self.place(item.value, binder, outputs, "ORDER BY")
            check_ordering_operator(self.context, item, outputs[place].expr.type)
            if sorts_by_image(item):
                if differs_per_call(outputs[place].expr):
                    raise self.context.unsupported(item, f"ordering a volatile expression by {item.using}")
                if self.images.setdefault(place, len(outputs)) == len(outputs):
                    outputs.append(Output("order", image_of(outputs[place].expr), item.value, hidden=True))
                place = self.images[place]
            keys.append(_key(item, place, True, item.using is not None))
        return keys

    def numbered(self, keys: list[OrderColumn], outputs: Sequence[Output]) -> list[OrderColumn]:
        """The keys with the final nullability of the outputs and without duplicates."""
        out: dict[int, OrderColumn] = {}
        for key in keys:
            out.setdefault(key.index, replace(key, nullable=outputs[key.index].expr.nullable))
        return list(out.values())

    def over_columns(self, order: Sequence[syntax.SortKey], columns: Sequence[OutputColumn]) -> list[OrderColumn]:
        """The keys of a set operation or VALUES: positions and names of its columns only."""
        keys = []
        for item in order:
            node = item.value
            if isinstance(node, syntax.Collate) and node.name in CODE_POINT_COLLATIONS:
                node = node.operand
            place = position(self.context, node, len(columns), "ORDER BY")
            if place is None and isinstance(node, syntax.ColumnRef) and len(node.parts) == 1:
                name = node.parts[0]
                place = next((i for i, c in enumerate(columns) if c.name == name), None)
                if place is None:
                    raise self.context.error(node, f'column "{name}" does not exist', sqlstate.UNDEFINED_COLUMN)
            if place is None:
                raise self.context.error(
                    item,
                    "ORDER BY on a set operation must use the name or position of an output column",
                    sqlstate.FEATURE_NOT_SUPPORTED,
                )
            check_ordering_operator(self.context, item, columns[place].type)
            at = self.images.setdefault(place, len(columns) + len(self.images)) if sorts_by_image(item) else place
            keys.append(_key(item, at, columns[place].nullable, item.using is not None or node is not item.value))
        return keys

    def with_images(self, plan: Plan) -> Plan:
        """Append the hidden columns that the keys of `over_columns` refer to."""
        if not self.images:
            return plan
        rel, columns = self.context.new_rel(), output_columns(plan)
        values = [Column(one.type, one.nullable, rel, i, one.name) for i, one in enumerate(columns)]
        images = [image_of(values[i]) for i in self.images]
        hidden = [OutputColumn("order", one.type, one.nullable) for one in images]
        return Project(Derived(rel, plan, "rows", len(columns)), (*values, *images), (*columns, *hidden), len(columns))

    def place(self, node: syntax.Expression, binder: ExpressionBinder, outputs: list[Output], clause: str) -> int:
        """The position of a key in `outputs`, to which it is appended if necessary."""
        place = position(self.context, node, sum(not output.hidden for output in outputs), clause)
        if place is None:
            place = named_output(self.context, node, outputs, clause)
        if place is not None:
            return place
        expr = binder.typed(node)
        for i, output in enumerate(outputs):
            if output.expr == expr or self._is_same_call(output.expr, expr):
                return i
        outputs.append(Output("order", expr, node, hidden=True))
        return len(outputs) - 1

    def _is_same_call(self, output: Expr, key: Expr) -> bool:
        """Whether two volatile expressions are written alike. The plan then depends on their literals."""
        context = self.context

        def pinned(part: Expr) -> Expr | None:
            if not isinstance(part, Param) or part.slot >= len(context.literals):
                return None
            context.slots[part.slot].pinned = True
            return Const(part.type, False, context.literals[part.slot].value)

        return differs_per_call(key) and differs_per_call(output) and rewrite(output, pinned) == rewrite(key, pinned)


def position(context: StatementContext, node: syntax.Expression, width: int, clause: str) -> int | None:
    """The output column that a constant selects, from 0. None if the key is no constant."""
    if isinstance(node, syntax.String) and clause == "GROUP BY":  # Unlike in PostgreSQL, a string is a valid key.
        return None
    if not isinstance(node, (syntax.Number, syntax.String)):
        return None
    place = context.literal_value(node)
    if not isinstance(place, int):
        raise context.error(node, f"non-integer constant in {clause}", sqlstate.SYNTAX_ERROR)
    if not 1 <= place <= width:
        raise context.error(node, f"{clause} position {place} is not in select list", sqlstate.INVALID_COLUMN_REFERENCE)
    return place - 1


def named_output(
    context: StatementContext, node: syntax.Expression, outputs: Sequence[Output], clause: str
) -> int | None:
    """The position of the output column that a key names, if it does."""
    if not isinstance(node, syntax.ColumnRef) or len(node.parts) > 1:
        return None
    named = [i for i, output in enumerate(outputs) if output.name == node.parts[0] and not output.hidden]
    if any(outputs[i].expr != outputs[named[0]].expr for i in named[1:]):
        raise context.error(node, f'{clause} "{node.parts[0]}" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
    return named[0] if named else None


def _key(item: syntax.SortKey, place: int, nullable: bool, ignores_collation: bool) -> OrderColumn:
    nulls_first = item.descending if item.nulls_first is None else item.nulls_first
    return OrderColumn(place, item.descending, nulls_first, nullable, ignores_collation)
