"""The queries and changes of routines. They take the steps of :mod:`exdbsql.session.pipeline`, up to the run.

`_refuse_stale_records` refuses ``INSERT INTO t SELECT rec.*`` if another session has moved the columns of the table
during the call. The statement assigns the fields by position, and a ``record`` has no row type by which they could be
converted.
"""

from collections.abc import Iterable, Sequence
from copy import copy
from functools import partial
from typing import Any, Final

from exdbsql.commands.cursor_keys import KeyedQuery, keyed_query
from exdbsql.commands.planning.procedures import plan_do
from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement, StatementCache
from exdbsql.common.result import Shape
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.open_query import OpenQuery
from exdbsql.engine.query.prepare import Bound
from exdbsql.engine.query.prepared import record_shape
from exdbsql.engine.txn.routine_host import Columns, Variable, Variables
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, Error, NotSupportedError, ProgrammingError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.isolation.lock_modes import TableLocks
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.row_types import row_type
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.session.routines.call_stack import CallStack
from exdbsql.session.routines.context import RoutineSession
from exdbsql.session.streams import is_small
from exdbsql.session.transactions.statement_restart import with_late_locks

_SHORT_RESULTS: Final = 8


class NestedPlan:
    """A :class:`~exdbsql.engine.txn.routine_host.NestedStatement` that has a plan.

    Attributes:
        short_results: how many loops or cursors in a row have had few rows, as inner loops do.
        planned: the plan for the definitions that were in force last.
    """

    planned: PlannedStatement

    def __init__(
        self,
        session: RoutineSession,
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
        self._engine, self._consistency, self._access = session.engine, session.consistency, session.table_access
        self._cache: StatementCache | None = None
        self._planner = self._plans.statements.planner.shared
        self._bound: Bound | None = None
        self._keyed: tuple[PlannedStatement, KeyedQuery] | None = None
        self._without_keys: NestedPlan | None = None
        self._is_repeated, self._is_dynamic, self.short_results = False, is_dynamic, 0
        self.plan()

    def plan(self) -> PlannedStatement:
        """Make the plan fit the session's definitions, search path and role."""
        plans, bound = self._plans, self._bound
        plans.follow_ddl()
        cache, dictionary = plans.statements, plans.catalog.dictionary
        if bound is not None and self._cache is cache and bound.dictionary is dictionary:
            return self.planned
        if bound and (valid_for := self._valid_for()):
            bound, uses = bound._replace(dictionary=valid_for), self.uses
        else:
            bound, uses = self._prepare(cache)
        planned = PlannedStatement(bound)
        planned.bind = _unchanged  # for CREATE TABLE AS
        if self._read_only and (planned.changes_rows or planned.writes and planned.is_call):
            what = "SELECT FOR UPDATE" if planned.shape.kind == "SELECT" else planned.shape.kind
            raise NotSupportedError(f"{what} is not allowed in a non-volatile function")
        self._authorize(planned)
        _refuse_stale_records(self._session, self._stack, self.sql, planned.tables, uses)
        statement = planned.statement
        if self._bound is None or bound.statement is not self._bound.statement:
            self.record, self._only_inserts = record_shape(statement.columns or ()), planned.only_inserts
            self.columns = None if statement.columns is None else self.record.attributes
            self.called = statement.procedure and statement.procedure.routine
        self.planned, self.tag, self._bound, self._cache = planned, planned.shape.kind, bound, cache
        self._planner, self.uses, self.dictionary = cache.planner.shared, uses, bound.dictionary
        return planned

    def revalidate(self) -> bool:
        """As `NestedStatement.revalidate`."""
        self._cache = None
        return self._valid_for() is not None

    def _valid_for(self) -> Dictionary | None:
        """The session's dictionary, if the plan is valid for it."""
        planner = self._plans.statements.planner
        now, has_path = planner.current(), self._planner is planner.shared
        return now.database.dictionary if has_path and now.holds(self.planned.statement.dependencies) else None

    def _authorize(self, planned: PlannedStatement) -> None:
        if (authorization := self._plans.authorization).identity is not None or planned.is_denied:
            authorization.authorize(planned if self._without_keys is None else self._without_keys.plan())

    def _prepare(self, cache: StatementCache) -> tuple[Bound, tuple[Variable, ...]]:
        if first_keywords(self.sql, 1) == ("DO",):
            return plan_do(cache.planner, self.sql), ()
        if self._is_dynamic and not self._tables and "$" not in self.sql and "?" not in self.sql:
            bound = cache.planner.prepare(self.sql)  # texts that differ only in literals share a plan
            if not bound.statement.slots:
                return bound, ()
        try:
            bound, uses = cache.planner.prepare_nested(
                self.sql, self._variables, self._tables, self.uses, self._results
            )
        except Error:
            self._variables.check_text(cache.planner.current().database.dictionary)
            raise
        self._variables.check_text(bound.dictionary)
        return bound, uses

    @property
    def shape(self) -> Shape:
        """The kind and columns of the result."""
        return self.planned.shape

    def with_keys(self, values: tuple[Any, ...]) -> KeyedQuery:
        """The query for a cursor. Its plan takes the same values as this one."""
        if self._locks.waits:  # DDL during a later wait would move the keys.
            self._access.lock_weakly(self.locks_for(values))
        planned = self.plan()
        if self._keyed is None or self._keyed[0] is not planned:
            self._keyed = (
                planned,
                keyed_query(self.sql, self.shape, self._session.names, self._for_text, in_routine=True),
            )
        return self._keyed[1]

    def _for_text(self, sql: str) -> NestedPlan | None:
        self._keyed = None
        other = copy(self)
        other.sql, other._bound, other._without_keys = sql, None, copy(self)  # The copy avoids a reference cycle.
        try:
            other.plan()
        except ProgrammingError:
            return None
        return other if other.uses == self.uses else None  # A variable may hide a key column.

    def with_tables(self, values: tuple[Any, ...]) -> tuple[Any, ...]:
        """The parameters of the plan."""
        tables = self._stack.top.tables
        return (*[tables[name][1] for name in self._tables], *values)

    def locks_for(self, values: tuple[Any, ...]) -> TableLocks:
        """The table locks of a run."""
        planned = self.plan()
        return planned.locks_for(planned.literals + self.with_tables(values) if len(values) == len(self.uses) else None)

    def run(self, txn: Transaction, values: tuple[Any, ...], spools: bool = False) -> list[Row] | int:
        """Return the rows, or else the number of changed rows. With `spools`, the rows may be any sequence."""
        stack, locks, given, before = self._stack, self._locks, values, self._engine.dictionary
        planned, activation = self._before_run(txn, values), stack.top
        if len(values) != len(self.uses):
            raise NotSupportedError("a change of definitions has changed the variables of a running statement")
        if self._tables:
            values = self.with_tables(values)
        if planned.read is not None and self._is_repeated and txn.is_plain:
            rows = planned.read(planned.literals, values, txn.snapshot, txn.by_table, txn.given_values)
            if rows is not None:
                return rows
        self._is_repeated = True
        activation.running = None if planned.is_call else planned
        activation.subtransactions += self._is_dynamic  # A procedure that EXECUTE calls cannot commit.
        if self._only_inserts and txn.trigger_depth and not stack.handlers:
            locks.repeated = planned
        try:
            call = planned.statement.spool if spools else planned.statement.call
            if planned.statement.locks_late and locks.waits:
                call = with_late_locks(self._session.block, planned, before, call)
            outcome: list[Row] | int = call(txn, planned.literals + values)
            return outcome
        except DefinitionsChanged:
            if not planned.statement.locks_late:
                raise
        finally:
            activation.running = locks.repeated = None
            activation.subtransactions -= self._is_dynamic
        return self.run(txn, given, spools)

    def open(self, txn: Transaction, values: tuple[Any, ...], *, fetches_now: bool) -> OpenQuery | None:
        """Open a query on demand. Return None if the statement must `run` instead, or is faster that way."""
        planned = self.plan()
        is_short = self.short_results >= _SHORT_RESULTS or is_small(planned, txn)
        runs_whole = self._read_only if planned.statement.is_timed.get() else is_short
        if runs_whole or planned.on_demand(txn, fetches_now=fetches_now) is None:
            return None
        planned = self._before_run(txn, values)
        if len(values) != len(self.uses) or (run := planned.statement.on_demand.get()) is None:
            return None
        return OpenQuery(txn, run, planned.literals + self.with_tables(values), planned.tables, planned.statement)

    def _before_run(self, txn: Transaction, values: tuple[Any, ...]) -> PlannedStatement:
        """Take the table locks and the snapshot, and return the plan that is valid for them."""
        planned, plans, locks = self.planned, self._plans, self._locks
        self._stack.unused = None
        follows = txn.isolation == READ_COMMITTED and self._stack.wants_snapshot()
        if locks.queued_by is planned:  # An INSERT reads nothing, and its locks reveal each commit that matters to it.
            follows = False
        elif locks.waits:
            locks.settle()
        while True:
            if planned.dictionary is not plans.catalog.dictionary or self._cache is not plans.statements or txn.catalog:
                planned = self.plan()
                if planned.changes_rows and txn.catalog:
                    self._authorize(planned)
            if planned.changes_rows and (txn.is_read_only or not txn.by_table):
                self._session.check_may_run(planned)
            if locks.waits:
                wanted = self.locks_for(values) if planned.statement.partition_locks else planned.table_locks
                if wanted not in locks.weak or locks.contested:
                    self._access.lock_weakly(wanted)
            if follows:
                if self._consistency.catches_up and not self._only_inserts:
                    is_own = self._stack.top.is_volatile  # The statements of other routines share a snapshot.
                    self._consistency.before_snapshot(planned.uses_replicated, planned if is_own else None)
                elif self._consistency.lags and planned.writes_replicated and not self._only_inserts:
                    self._consistency.before_replicated_write()
                if txn.snapshot != self._engine.head[0]:
                    txn.refresh()
            self._consistency.before_nested(txn, planned)
            if planned.dictionary is plans.catalog.dictionary:
                break
        may_differ = not txn.is_plain or txn.snapshot < self._engine.ddl_versions.replaced_at
        if may_differ and not self._access.check_versions(planned, txn, partial(self.locks_for, values), follows):
            return self._before_run(txn, values)
        return planned


def _unchanged(value: Any, *_: object) -> Any:
    """Variables have stored values, which need no conversion."""
    return value


def _refuse_stale_records(
    session: RoutineSession, stack: CallStack, sql: str, tables: Iterable[str], uses: Iterable[Variable]
) -> None:
    """Raise 40001 if a statement inserts a ``record`` that may have the former columns of one of its tables."""
    records = [one.type.attributes for one in uses if one.type.attributes and not one.type.is_composite]
    if not records or stack.initial_dictionary is None:
        return
    for name in tables:
        old, new = _columns(stack.initial_dictionary, name), _columns(session.dictionary, name)
        is_own = any(_columns(before, name) != _columns(after, name) for before, _, after in stack.executed_ddl)
        if is_own or _starts_with(new, old):
            continue
        # With locks, only a COMMIT lets DDL follow the read. A record with other names is then taken by position.
        suspects = (one for one in records if not session.coordination.waits or _starts_with(old, one))
        if not all(_starts_with(new, one) for one in suspects) and _inserts_by_position(sql):
            shown = row_type(stack.initial_dictionary.tables[name])
            message = f"table {shown} was changed during the call, and a record does not have its new columns"
            raise ConflictError(message, hint="Run the transaction again.")


def _columns(dictionary: Dictionary, name: str) -> Columns:
    return row_type(dictionary.tables[name]).shape.attributes if name in dictionary.tables else ()


def _starts_with(columns: Columns, first: Columns) -> bool:
    return columns[: len(first)] == first


def _inserts_by_position(sql: str) -> bool:
    """Whether an INSERT without a column list expands a row."""
    return any(
        isinstance(part, syntax.Star) or (isinstance(part, syntax.Field) and part.name is None)
        for node in walk(parse_statement(sql, in_routine=True).tree)
        if isinstance(node, (syntax.Insert, syntax.MergeWhen)) and not node.columns
        for part in walk(node)
    )


class NonVolatilePlan(NestedPlan):
    """A query of a STABLE or IMMUTABLE routine, which must not see the writes of the calling statement.

    It has a second plan, for the tables that this statement has changed.
    """

    _at_start: NestedPlan | None = None

    def _is_unchanged(self, txn: Transaction) -> bool:
        start = txn.statement_start
        return start is None or (start.snapshot == txn.snapshot and not start.has_written(self.plan().tables))

    def revalidate(self) -> bool:
        """As `NestedPlan.revalidate`."""
        self._at_start = None
        return NestedPlan.revalidate(self)

    def open(self, txn: Transaction, values: tuple[Any, ...], *, fetches_now: bool) -> OpenQuery | None:
        """As `NestedPlan.open`."""
        return NestedPlan.open(self, txn, values, fetches_now=fetches_now) if self._is_unchanged(txn) else None

    def run(self, txn: Transaction, values: tuple[Any, ...], spools: bool = False) -> list[Row] | int:
        """As `NestedPlan.run`."""
        if self._is_unchanged(txn):
            return NestedPlan.run(self, txn, values, spools)
        if self._at_start is None:
            variables = copy(self._variables)
            variables.reads_statement_start = True
            self._at_start = NestedPlan(self._session, self._stack, self.sql, variables, True, self._results)
        self._at_start.plan()
        given = dict(zip(self.uses, values, strict=False))
        if not given.keys() >= set(self._at_start.uses):
            return NestedPlan.run(self, txn, values)  # It reports that DDL has changed the variables.
        return self._at_start.run(txn, tuple([given[variable] for variable in self._at_start.uses]), spools)
