"""Collects the set-returning functions of a select list, and places them in the plan.

As in PostgreSQL, the functions of one nesting level run side by side, and the innermost level runs first.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field, replace

from exdbsql.engine.query.ir.expressions import Call, Column, Expr
from exdbsql.engine.query.ir.plan import Plan, ProjectSet, rewrite, used_rels, walk
from exdbsql.engine.query.ir.volatility import differs_per_row
from exdbsql.engine.query.library.record_values import as_records
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import SqlType, record_of
from exdbsql.schema.values.record import Shape

Columns = tuple[tuple[str, SqlType], ...]


@lazy_dataclass()
class SetCalls:
    """The set-returning functions of one select list. Until `expand`, their values are the columns of `rel`."""

    context: StatementContext
    rel: int
    calls: list[Expr] = field(default_factory=list)
    in_keys: bool = False
    """Sort or group keys are being bound. Elsewhere, equal volatile calls stay separate."""

    def add(self, node: syntax.Node, call: Call, columns: Columns) -> Expr:
        """Register a call and return its result column."""
        if len(columns) != 1:
            names = ("as_records", as_records), ("shape", Shape(columns))
            call = Call(record_of(columns), call.nullable, call.name, "as_records(shape, {0})", (call,), names=names)
        if call in self.calls and (self.in_keys or not differs_per_row(call)):
            return Column(call.type, True, self.rel, self.calls.index(call), call.name)
        self.calls.append(call)
        return Column(call.type, True, self.rel, len(self.calls) - 1, call.name)

    def used_in(self, exprs: Sequence[Expr]) -> list[int]:
        """The positions of the calls that some expressions need, each after those in its arguments."""
        used = self._directly_in(tuple(exprs)) if self.calls else set()
        for at in reversed(range(len(self.calls))):
            if at in used:
                used |= self._directly_in(self.calls[at])
        return sorted(used)

    def expand(self, plan: Plan, exprs: Sequence[Expr]) -> tuple[Plan, Sequence[Expr]]:
        """Repeat the rows of `plan` for the values of the calls in `exprs`, and restate `exprs` over these rows."""
        placed: dict[int, tuple[int, int]] = {}

        def change(part: Expr) -> Expr | None:
            if not (isinstance(part, Column) and part.rel == self.rel):
                return None
            rel, index = placed[part.index]
            return replace(part, rel=rel, index=index)

        waiting = self.used_in(exprs)
        while waiting:
            rel = self.context.new_rel()
            level = [at for at in waiting if self._directly_in(self.calls[at]) <= placed.keys()]
            plan = ProjectSet(rel, plan, rewrite(tuple(self.calls[at] for at in level), change))
            placed |= {at: (rel, index) for index, at in enumerate(level)}
            waiting = [at for at in waiting if at not in placed]
        if not placed:
            return plan, exprs
        assert isinstance(plan, ProjectSet)
        exprs = rewrite(tuple(exprs), change)
        # Unless an expression needs the last level's values, PostgreSQL computes a whole row to find that none is left.
        if all(isinstance(expr, Column) or plan.rel not in used_rels(expr) for expr in exprs):
            plan = replace(plan, discarded=tuple(filter(differs_per_row, exprs)))
        return plan, exprs

    def _directly_in(self, value: object) -> set[int]:
        return {part.index for part in walk(value) if isinstance(part, Column) and part.rel == self.rel}
