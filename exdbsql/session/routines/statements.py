"""The queries and changes of routines. They take the steps of :mod:`exdbsql.session.pipeline`, up to the row locks."""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from exdbsql.commands.planning.procedures import plan_do
from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement, StatementCache
from exdbsql.common.result import Shape
from exdbsql.engine.mvcc.catalog import definitions_in_force
from exdbsql.engine.mvcc.versions import Row
from exdbsql.engine.query.codegen.write_fast_path import LOCKS
from exdbsql.engine.query.prepare import Bound
from exdbsql.engine.txn.lock_needs import Rerun
from exdbsql.engine.txn.routine_host import Columns, Variable, Variables
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.base.isolation_levels import READ_COMMITTED
from exdbsql.schema.base.statements import first_keywords
from exdbsql.schema.errors import ConflictError, NotSupportedError
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.session.routines.call_stack import Activation, CallStack

if TYPE_CHECKING:
    from exdbsql.session.session import Session


class NestedPlan:
    """A :class:`~exdbsql.engine.txn.routine_host.NestedStatement` that has a plan.

    Attributes:
        planned: the plan for the definitions that were in force last.
    """

    planned: PlannedStatement

    def __init__(
        self,
        session: "Session",
        stack: CallStack,
        sql: str,
        variables: Variables,
        read_only: bool,
        results: Sequence[SqlType] = (),
        is_dynamic: bool = False,
    ) -> None:
        self.sql, self.tag = sql, ""
        self.uses: tuple[Variable, ...] = ()
        self.columns: Columns | None = None
        self.called: Routine | None = None
        self._session, self._stack, self._plans, self._locks = session, stack, session.plans, session.coordination
        self._variables, self._read_only, self._results = variables, read_only, results
        self._tables = {name: row_type for name, (row_type, _) in stack.top.tables.items()}
        self._engine, self._consistency = session.engine, session.consistency
        self._cache: StatementCache | None = None
        self._bound: Bound | None = None
        self._is_repeated, self._is_dynamic = False, is_dynamic
        self.plan()

    def plan(self) -> PlannedStatement:
        """Make the plan fit the session's definitions, search path and role."""
        plans, bound = self._plans, self._bound
        plans.follow_ddl()
        cache, dictionary = plans.statements, plans.catalog.dictionary
        if bound is not None and self._cache is cache and bound.dictionary is dictionary:
            return self.planned
        if bound and self._cache is cache and bound.statement.dependencies.hold(definitions_in_force(plans.catalog)):
            bound = bound._replace(dictionary=dictionary)
        else:
            bound, self.uses = self._prepare(cache)
        planned = PlannedStatement(bound)
        planned.converters = [_unchanged] * len(planned.converters)
        planned.bind = _unchanged  # for CREATE TABLE AS
        if self._read_only and (planned.changes_rows or planned.writes and not planned.locks_rows):
            what = "SELECT FOR UPDATE" if planned.shape.kind == "SELECT" else planned.shape.kind
            raise NotSupportedError(f"{what} is not allowed in a non-volatile function")
        if plans.authorization.identity is not None:
            plans.authorization.authorize(planned)
        statement = planned.statement
        columns = None if statement.columns is None else tuple((one.name, one.type) for one in statement.columns)
        tables = [dictionary.tables.get(name) for name in planned.tables]
        is_private = not statement.calls_routines and all(table and table.is_temporary for table in tables)
        self._has_shared_rows = planned.locks_rows and not is_private
        self._only_inserts = planned.shape.kind == "INSERT" and not planned.read_tables
        self.called = statement.procedure and statement.procedure.routine
        if columns != self.columns:
            self.columns = columns
        self.planned, self.tag, self._bound, self._cache = planned, planned.shape.kind, bound, cache
        return planned

    def _prepare(self, cache: StatementCache) -> tuple[Bound, tuple[Variable, ...]]:
        if first_keywords(self.sql, 1) == ("DO",):
            return plan_do(cache.planner, self.sql), ()
        if self._is_dynamic and not self._tables and "$" not in self.sql and "?" not in self.sql:
            bound = cache.planner.prepare(self.sql)  # texts that differ only in literals share a plan
            if not bound.statement.slots:
                return bound, ()
        return cache.planner.prepare_nested(self.sql, self._variables, self._tables, self.uses, self._results)

    @property
    def shape(self) -> Shape:
        """The kind and columns of the result."""
        return self.planned.shape

    def with_tables(self, values: tuple[Any, ...]) -> tuple[Any, ...]:
        """The parameters of the plan."""
        tables = self._stack.top.tables
        return (*[tables[name][1] for name in self._tables], *values)

    def run(self, txn: Transaction, values: tuple[Any, ...]) -> list[Row] | int:
        """Return the rows, or else the number of changed rows."""
        planned, plans, locks, activation = self.planned, self._plans, self._locks, self._stack.top
        outcome: list[Row] | int | None
        if self._tables:
            values = self.with_tables(values)
        if (
            self._is_repeated
            and txn.is_plain
            and planned.dictionary is plans.catalog.dictionary
            and self._cache is plans.statements
            and (
                txn.isolation != READ_COMMITTED
                or not activation.is_volatile
                or (
                    txn.snapshot == self._engine.head[0]
                    and (
                        not self._consistency.catches_up
                        or (self._only_inserts and locks.waits)  # its locks reveal each commit that matters to it
                        or self._consistency.has_lease()
                    )
                )
            )
            and (activation.is_volatile or activation.is_ready or activation.caller.running is not None)  # type: ignore[union-attr]  # never the root
        ):
            if locks.waits and planned.table_locks not in locks.weak:
                locks.lock_weakly(planned.table_locks)
            if locks.contested or planned.dictionary is not plans.catalog.dictionary:
                pass  # `WeakLocks` requires that these tests follow the lock
            elif (read := planned.read) is not None:
                if (outcome := read(planned.literals, values, txn.snapshot, txn.by_table)) is not None:
                    return outcome
            elif (short := planned.short[LOCKS if locks.waits else 0]) is not None and self._may_be_short(txn):
                if not activation.is_ready:
                    self._stack.make_ready(activation, txn)
                changed: list[Row] | int | None = short(planned, values, txn)
                if changed is not None:
                    return changed
        self._is_repeated = True
        while True:
            try:
                return self._run_general(activation, txn, values)
            except DefinitionsChanged:
                continue

    def _may_be_short(self, txn: Transaction) -> bool:
        """A replay needs the sequence values that only the general form records."""
        return not (txn.is_read_only or txn.former) and (txn.log is None or self._locks.waits)

    def _run_general(self, activation: Activation, txn: Transaction, values: tuple[Any, ...]) -> list[Row] | int:
        session, stack, locks = self._session, self._stack, self._locks
        locks.check_cancelled()
        stack.unused = None
        if not activation.is_ready:
            stack.make_ready(activation, txn)
        planned = self.plan()
        if len(values) != len(self._tables) + len(self.uses):
            raise NotSupportedError("a change of definitions has changed the variables of a running statement")
        if planned.changes_rows:
            if txn.former is None:
                session.check_may_run(planned)
            if txn.catalog is not None and self._plans.authorization.identity is not None:
                self._plans.authorization.authorize(planned)
        session.pipeline.lock_weakly(planned.table_locks)
        if activation.is_volatile:
            stack.follow(txn, replicated=planned.uses_replicated)
        if planned.dictionary is not self._plans.catalog.dictionary:
            raise DefinitionsChanged
        if txn.catalog is not None:
            txn.note_reads(planned.read_tables)
        txn.check_tables(planned.tables)
        activation.running = planned if planned.locks_rows or not planned.writes else None
        activation.subtransactions += self._is_dynamic  # a procedure that EXECUTE calls cannot commit
        try:
            call, values = planned.statement.call, planned.literals + values
            if self._has_shared_rows and locks.waits and txn.former is None:
                return self._run_locking(txn, call, values)
            outcome: list[Row] | int = call(txn, values)
            return outcome
        finally:
            activation.running = None
            activation.subtransactions -= self._is_dynamic

    def _run_locking(self, txn: Transaction, call: Callable[..., Any], values: tuple[Any, ...]) -> list[Row] | int:
        try:
            outcome: list[Row] | int = self._locks.run(txn, call, values, False)
            return outcome
        except ConflictError as conflict:
            if txn.isolation == READ_COMMITTED:  # only a lost lock causes it, and the outermost statement may recover
                raise Rerun(conflict) from None
            raise


def _unchanged(value: Any, *_: object) -> Any:
    """Variables have stored values, which need no conversion."""
    return value
