"""Output columns, and their conversion to the types that a context asks for."""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from dataclasses import replace

from exdbsql.engine.query.ir.expressions import Column, Expr
from exdbsql.engine.query.ir.plan import (
    Cut,
    Derived,
    Distinct,
    Limit,
    LimitWithTies,
    Origin,
    OutputColumn,
    Plan,
    Project,
    SetOperation,
    Sort,
    Values,
    With,
    output_columns,
)
from exdbsql.engine.query.semantics import operators
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import TEXT, SqlType


@lazy_dataclass()
class Output:
    """One expression of a select list, or a hidden one that only sorts."""

    name: str
    expr: Expr
    node: syntax.Node
    hidden: bool = False
    origin: Origin | None = None
    domain: Domain | None = None


def settle(context: StatementContext, plan: Plan, defaults: Sequence[SqlType] = ()) -> Plan:
    """The plan with outputs of unknown type made text, or the type at their position in `defaults`."""
    types = [c.type or (defaults[i] if i < len(defaults) else TEXT) for i, c in enumerate(output_columns(plan))]
    return convert_outputs(context, plan, types)


def convert_outputs(context: StatementContext, plan: Plan, types: Sequence[SqlType | None]) -> Plan:
    """`plan` with its output columns converted to `types` (None: left as they are); the conversions are known to exist."""
    columns = output_columns(plan)
    if all(t is None or (c.type is not None and c.type == t) for c, t in zip(columns, types, strict=False)):
        return plan
    match plan:
        case Project():
            exprs = [*plan.exprs]
            for i, t in enumerate(types):
                if t and isinstance(column := exprs[i], Column) and not column.type and isinstance(plan.child, Derived):
                    # `projected` has passed on untyped literals. Only they can take a type.
                    below = [t if at == column.index else None for at in range(plan.child.width)]
                    inner = convert_outputs(context, plan.child.plan, below)
                    exprs[i] = replace(column, type=output_columns(inner)[column.index].type)
                    plan = replace(plan, child=replace(plan.child, plan=inner))
                exprs[i] = _converted(context, exprs[i], t)
            return replace(plan, exprs=tuple(exprs), columns=_retyped(plan.columns, exprs))
        case Values():
            rows = tuple(tuple(_converted(context, e, t) for e, t in zip(row, types, strict=True)) for row in plan.rows)
            # The first row may have a narrower type than its column.
            changed = zip(columns, _retyped(columns, rows[0]), types, strict=True)
            columns = tuple(old if t in (None, old.type) else new for old, new, t in changed)
            nullable = [any(row[i].nullable for row in rows) for i in range(len(columns))]
            return replace(
                plan, rows=rows, columns=tuple(replace(c, nullable=n) for c, n in zip(columns, nullable, strict=True))
            )
        case With():
            return replace(plan, body=convert_outputs(context, plan.body, types))
        case _ if any(c.type and t and c.type != t for c, t in zip(columns, types, strict=False)):
            return _wrapped(context, plan, types)
        case SetOperation():
            left, right = convert_outputs(context, plan.left, types), convert_outputs(context, plan.right, types)
            new = tuple(replace(c, type=c.type or o.type) for c, o in zip(columns, output_columns(left), strict=False))
            return replace(plan, left=left, right=right, columns=new)
        case Sort() | Limit() | LimitWithTies() | Cut() | Distinct():
            return replace(plan, child=convert_outputs(context, plan.child, types))
    raise AssertionError(plan)


def _wrapped(context: StatementContext, plan: Plan, types: Sequence[SqlType | None]) -> Plan:
    """A projection that converts on top of a plan whose own order or duplicates depend on the types that it has."""
    untyped = [None if c.type else t for c, t in zip(output_columns(plan), types, strict=False)]
    plan = convert_outputs(context, plan, untyped)
    return projected(context, plan, lambda row: [_converted(context, e, t) for e, t in zip(row, types, strict=False)])


def projected(context: StatementContext, plan: Plan, change: Callable[[list[Expr]], list[Expr]]) -> Plan:
    """`plan` with `change` applied to its output columns; `plan` itself if that changes nothing."""
    columns = output_columns(plan)
    if isinstance(plan, Project) and plan.visible == len(plan.exprs):
        exprs = change(list(plan.exprs))
        return replace(plan, exprs=tuple(exprs), columns=_retyped(columns, exprs))
    rel = context.new_rel()
    row: list[Expr] = [Column(c.type, c.nullable, rel, i, c.name) for i, c in enumerate(columns)]
    exprs = change(row)
    if exprs == row:
        return plan
    return Project(Derived(rel, plan, "converted", len(columns)), tuple(exprs), _retyped(columns, exprs), len(exprs))


def comparable_with_query(
    context: StatementContext, node: syntax.Node, op: str, args: Sequence[Expr], plan: Plan, skip: Container[int] = ()
) -> tuple[tuple[Expr, ...], Plan]:
    """Convert values and the columns of the subquery that they are compared with, except at the positions in `skip`."""
    converted = list(args)

    def change(row: list[Expr]) -> list[Expr]:
        out = list(row)
        for i, arg in enumerate(args):
            if i not in skip:
                converted[i], out[i] = operators.comparable(context, node, op, arg, row[i])
        return out

    # PostgreSQL reads an unknown column as text. It takes the value's type where text would be an error.
    defaults = [TEXT if arg.type is None or arg.type.is_text else arg.type for arg in args]
    types = [c.type or default for c, default in zip(output_columns(plan), defaults, strict=True)]
    plan = projected(context, convert_outputs(context, plan, types), change)
    return tuple(converted), plan


def _converted(context: StatementContext, expr: Expr, target: SqlType | None) -> Expr:
    return expr if target is None else operators.coerced(context, None, expr, target)


def _retyped(columns: Sequence[OutputColumn], exprs: Sequence[Expr]) -> tuple[OutputColumn, ...]:
    return tuple(replace(c, type=e.type, nullable=e.nullable) for c, e in zip(columns, exprs, strict=True))
