"""Binds the locking clauses of a SELECT, at any depth of a statement.

1. A query locks the table rows behind its result rows. LIMIT and OFFSET count only the rows that it has locked.
2. A clause also applies to the views and subqueries in FROM. They inherit it and leave their locks to the outer query,
   so only the rows that it returns are locked.
3. A subquery with LIMIT locks its own rows.

As in PostgreSQL, grouped queries and the nullable side of an outer join are rejected.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from exdbsql.engine.query.ir.plan import (
    LOCK_STRENGTHS,
    CteScan,
    Filter,
    FunctionScan,
    Join,
    Limit,
    LimitWithTies,
    Plan,
    ProjectSet,
    RowLock,
    Scan,
    walk,
)
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.scope import Scope, Source, alias_of
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax

_OPTIONS: Final = ("", "SKIP LOCKED", "NOWAIT")
_LOCKED: Final = "locked tables"


class Clause(NamedTuple):
    """The strength and the wait option of a locking clause, as in `RowLock`."""

    strength: str
    option: str

    @classmethod
    def of(cls, node: syntax.LockingClause) -> Clause:
        """The clause that was written."""
        return cls(node.strength.upper(), "" if node.wait == "wait" else node.wait.upper())

    def __str__(self) -> str:
        return f"FOR {self.strength}"


@lazy_dataclass()
class InheritedClause:
    """The clause that a view or subquery inherits. Binding its query sets `locks` and `has_tables`.

    Attributes:
        clause: the clause.
        in_view: the clause has reached this query through a view.
        locks: what the outer query must lock.
        has_tables: the clause applies to a table.
    """

    clause: Clause
    in_view: bool
    locks: tuple[RowLock, ...] = ()
    has_tables: bool = False


def locked_tables(context: StatementContext) -> list[Table]:
    """The tables in which the statement locks rows."""
    tables: list[Table] = context.made.setdefault(_LOCKED, [])
    return tables


def check_not_locked(node: syntax.Query, inherited: InheritedClause | None) -> None:
    """Reject a clause on VALUES or a set operation. As in PostgreSQL, some inherited clauses lock nothing instead."""
    if not isinstance(node, syntax.SetOperation):
        if node.locks:
            raise NotSupportedError(f"{Clause.of(node.locks[0])} cannot be applied to VALUES")
        return
    clauses = [Clause.of(lock) for part in (node, node.left, node.right) for lock in part.locks]
    if inherited is not None and not inherited.in_view:
        clauses.append(inherited.clause)
    if clauses:
        raise NotSupportedError(f"{clauses[0]} is not allowed with UNION/INTERSECT/EXCEPT")


class Locking:
    """The locking clauses of one SELECT: its own, and the one that it inherits."""

    def __init__(self, node: syntax.Select, scope: Scope, inherited: InheritedClause | None) -> None:
        self._node = node
        self._scope = scope
        self._inherited = inherited
        self._own = node.locks
        self._below: dict[int, InheritedClause] = {}

    def for_query(self, alias: str, *, is_view: bool) -> InheritedClause | None:
        """The clause that a view or subquery in FROM inherits. Call `add_query` once it is bound."""
        clause = self._clause(alias)
        if clause is None:
            return None
        return InheritedClause(clause, is_view or (self._inherited is not None and self._inherited.in_view))

    def covers(self, alias: str) -> bool:
        """Whether a clause applies to a table in FROM."""
        return self._clause(alias) is not None

    def add_query(self, rel: int, inherited: InheritedClause) -> None:
        """Note a view or subquery that has inherited a clause."""
        self._below[rel] = inherited

    def check(self, *, has_aggregates: bool, has_windows: bool, has_sets: bool) -> None:
        """Reject a locking query whose result rows are not table rows."""
        node = self._node
        clauses = {"DISTINCT": node.is_distinct or node.distinct_on, "GROUP BY": node.group, "HAVING": node.having}
        reasons = [f"{name} clause" for name, content in clauses.items() if content]
        reasons += ["aggregate functions"] * has_aggregates + ["window functions"] * has_windows
        if self._own:
            clause = Clause.of(self._own[0])
        else:
            assert self._inherited is not None
            clause = self._inherited.clause
            reasons += ["set-returning functions in the target list"] * has_sets
            if self._inherited.in_view and not (self._below or any(s.table for s in self._scope.relations)):
                return
        if reasons:
            raise NotSupportedError(f"{clause} is not allowed with {reasons[0]}")

    def bind(self, plan: Plan) -> tuple[RowLock, ...]:
        """The locks of the query whose input is `plan`."""
        self._check_names(plan)
        locks: list[RowLock] = []
        for source in self._scope.relations:
            clause = self._clause(source.alias)
            if clause is None:
                continue
            if source.table is not None:
                self._use(source, clause)
                locks.append(self._table_lock(source, source.table, clause))
            elif source.rel in self._below:
                below = self._below[source.rel]
                if below.has_tables:
                    self._use(source, clause)
                locks += below.locks
        return tuple(locks)

    def applied(self, plan: Plan, locks: tuple[RowLock, ...]) -> Plan:
        """Lock the result rows of a plan and those that OFFSET skips, or leave the locks to the outer query."""
        if isinstance(plan, LimitWithTies):
            if any(lock.skips for lock in locks):
                raise NotSupportedError("SKIP LOCKED and WITH TIES options cannot be used together")
            return replace(plan, child=Limit(plan.child, None, None, locks))
        if isinstance(plan, Limit) and (plan.limit is not None or self._inherited is None):
            return replace(plan, locks=locks)
        if self._inherited is None:
            return Limit(plan, None, None, locks)
        self._inherited.locks = locks
        return plan

    def _clause(self, alias: str) -> Clause | None:
        """The combination of the clauses that apply to a relation."""
        clauses = [Clause.of(one) for one in self._own if not one.tables or alias in map(alias_of, one.tables)]
        if self._inherited is not None:
            clauses.append(self._inherited.clause)
        if not clauses:
            return None
        strengths, options = zip(*clauses, strict=True)
        return Clause(max(strengths, key=LOCK_STRENGTHS.index), max(options, key=_OPTIONS.index))

    def _check_names(self, plan: Plan) -> None:
        """A clause without OF ignores functions and common table expressions, but OF must not name them."""
        context, sources = self._scope.context, self._scope.sources
        for lock in self._own:
            clause = Clause.of(lock)
            for named in lock.tables:
                source = next((source for source in sources if source.alias == alias_of(named)), None)
                if source is None:
                    message = f'relation "{alias_of(named)}" in {clause} clause not found in FROM clause'
                    raise context.error(named, message, sqlstate.UNDEFINED_TABLE)
                if source.table is None and source.rel not in self._below:
                    raise NotSupportedError(f"{clause} cannot be applied to {_kind_of(source, plan)}")

    def _use(self, source: Source, clause: Clause) -> None:
        if source.optional:
            raise NotSupportedError(f"{clause} cannot be applied to the nullable side of an outer join")
        if self._inherited is not None:
            self._inherited.has_tables = True

    def _table_lock(self, source: Source, table: Table, clause: Clause) -> RowLock:
        context = self._scope.context
        if table.query is not None:
            message = f'cannot lock rows in materialized view "{table.name}"'
            raise context.error(None, message, sqlstate.WRONG_OBJECT_TYPE)
        context.require(table, "UPDATE", columns=())
        locked_tables(context).append(table)
        return RowLock(table.name, source.rel, *clause)


def _kind_of(source: Source, plan: Plan) -> str:
    if source.joined is not None:
        return "a join"
    for item in walk(plan):
        if isinstance(item, (CteScan, FunctionScan)) and item.rel == source.rel:
            if isinstance(item, CteScan):
                return "a WITH query"
            if source.used is None:
                return "a function"
    return "a system relation"


def with_row_ids(plan: Plan, locks: tuple[RowLock, ...], context: StatementContext) -> Plan:
    """Make the scans of locked tables without a primary key return their row ids, and partitioned ones their leaves."""
    match plan:
        case Scan(table=name, keyed=False) if any(lock.rel == plan.rel for lock in locks):
            added = 2 if context.tables[name].partition_key else 0 if context.tables[name].primary_key else 1
            return replace(plan, width=plan.width + added, keyed=added > 0)
        case Filter() | ProjectSet():
            return replace(plan, child=with_row_ids(plan.child, locks, context))
        case Join(left=left, right=right):
            return replace(plan, left=with_row_ids(left, locks, context), right=with_row_ids(right, locks, context))
    return plan
