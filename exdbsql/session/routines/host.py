"""The :class:`~exdbsql.engine.txn.routine_host.RoutineHost` of a session."""

import itertools
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from decimal import Overflow
from functools import partial
from typing import Any, Final

from exdbsql.commands.cursor_keys import KeyedQuery
from exdbsql.commands.declared_cursors import current_key, run_cursor
from exdbsql.commands.open_cursor import OpenCursor
from exdbsql.commands.planning.statement_cache import read_refused
from exdbsql.commands.result_rows import QueryPages, ResultRows
from exdbsql.commands.syntax.control import CreateTableAs, Modes, parse_control
from exdbsql.commands.syntax.cursor_syntax import ALL, Close, Fetch, turned
from exdbsql.common.result import Answer
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.query.functions.output_forms import with_oids_of_names
from exdbsql.engine.query.open_query import AHEAD_ROWS, OpenQuery
from exdbsql.engine.query.runtime.spilling.work_area import work_area
from exdbsql.engine.routines.compiler import compile_block, compile_routine
from exdbsql.engine.txn.routine_host import (
    CatalogHolder,
    DdlEvent,
    NestedStatement,
    RoutineCall,
    RoutineFunction,
    RowSource,
    TriggerCall,
    TriggerFunction,
    Variables,
)
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema import sqlstate as states
from exdbsql.schema.ddl.parser import is_ddl
from exdbsql.schema.errors import (
    ClusterError,
    ConflictError,
    Error,
    NotSupportedError,
    OperationalError,
    ProgrammingError,
)
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.access import INITIAL_ACCESS, language_key
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.notices import Notice
from exdbsql.schema.syntax.stored_forms import as_new
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.session.commits import Committer
from exdbsql.session.owner import SessionOwner
from exdbsql.session.routines.call_stack import Activation, CallStack, too_deep
from exdbsql.session.routines.context import RoutineSession
from exdbsql.session.routines.functions import SessionFunction
from exdbsql.session.routines.loops import LoopRows
from exdbsql.session.routines.statements import NestedPlan, NonVolatilePlan
from exdbsql.session.routines.utilities import NestedUtility, record_of
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard, as_error

_KEPT_FUNCTIONS: Final = 1000


class SessionHost:
    """Gives routines what they need of their session."""

    def __init__(
        self, session: RoutineSession, database: SessionOwner, guard: ConcurrencyGuard, committer: Committer
    ) -> None:
        self.session, self.database, self.guard, self.stack = session, database, guard, CallStack(session)
        self._block, self._committer = session.block, committer
        self._functions: dict[RoutineCall | TriggerCall, SessionFunction] = {}
        self._by_identity: dict[int, tuple[object, SessionFunction]] = {}
        self.linked: dict[object, Any] = {}
        self._access = INITIAL_ACCESS
        self._guarded: Mapping[str, object] = {}
        self.plans: CatalogHolder = session.plans
        self.executed_ddl = self.stack.executed_ddl
        self.ddl_event: DdlEvent | None = None
        self._portals = itertools.count(1)
        self._looped_cursors: list[OpenCursor] = []

    # Routines

    def function(self, call: RoutineCall) -> RoutineFunction:
        """The compiled routine. The caller handles STRICT."""
        return self._function(call).call

    def trigger(self, call: TriggerCall, transition_tables: Mapping[str, Sequence[Row]]) -> TriggerFunction:
        """The compiled function of a trigger."""
        function = self._function(call)
        if not transition_tables:
            return function.call
        tables = {name: (call.row_type, rows) for name, rows in transition_tables.items()}
        return lambda txn, old, new: function.call_with(txn, (old, new), tables)

    def in_series(self, txn: Transaction, work: Callable[[Transaction], None]) -> None:
        """Run `work`, which only calls routines. They are treated as the expressions of a volatile routine are."""
        activation = Activation()
        activation.is_volatile = activation.is_series = True
        self.stack.run(activation, work, txn, ())

    def _function(self, call: RoutineCall | TriggerCall) -> SessionFunction:
        """Plans keep their calls, whose identity is much cheaper to look up than their value."""
        if self.session.dictionary.access is not self._access:
            self._follow_privileges()
        known = self._by_identity.get(id(call))
        if known is not None:
            return known[1]
        if len(self._by_identity) >= _KEPT_FUNCTIONS:
            self.forget()
        routine, owner = call.routine, call.owner
        assert routine is not None
        function = self._functions.get(call)
        if function is None or function.routine is not routine:
            compiled = partial(compile_routine, call, self, self.session.settings.get)
            function = SessionFunction(
                self.session, self.stack, routine, compiled, partial(self._owner, routine, owner)
            )
        self._functions[call], self._by_identity[id(call)] = function, (call, function)
        return function

    def _follow_privileges(self) -> None:
        """Compiled code has no checks for the built-in functions that every role could execute when it was compiled."""
        known = self.session.dictionary
        if known.guarded_built_ins != self._guarded:
            self.forget()
        self._access, self._guarded = known.access, known.guarded_built_ins

    def _owner(self, routine: Routine, former: str) -> str:
        """The present owner of this very definition, or `former` if DDL has renamed, replaced or dropped it."""
        known = self.session.dictionary
        return known.access.acl(routine.key).owner if routine in known.routines.get(routine.name, ()) else former

    def _compile_block(self, body: str, txn: Transaction) -> None:
        compile_block(body, self, self.session.settings.get)(txn)

    def forget(self) -> None:
        """Discard the compiled routines."""
        self._functions.clear()
        self._by_identity.clear()
        self.linked.clear()

    def call(self, txn: Transaction, call: RoutineCall, inputs: Sequence[Any]) -> Any:
        """Run the procedure of a CALL."""
        function = self._function(call)
        return self._in_root(txn, lambda txn: function.call_with(txn, inputs, may_commit=self._may_commit))

    def do(self, txn: Transaction, body: str) -> None:
        """Run the block of a DO."""
        given = txn.given_values
        txn.below.access.require(given.current_user, language_key(given.path.database, "plpgsql"), "USAGE")
        self._in_root(txn, partial(self._do, body))

    def _do(self, body: str, txn: Transaction) -> None:
        activation = Activation()
        activation.is_volatile, activation.may_commit = True, self._may_commit
        self.stack.run(activation, partial(self._compile_block, body), txn, ())

    def _in_root(self, txn: Transaction, work: Callable[[Transaction], Any]) -> Any:
        """A client's CALL or DO reads no table itself, and may commit."""
        if self.stack.top.depth:
            return work(txn)
        activation = Activation()
        activation.is_volatile = activation.is_root = True
        if self._block.autocommitting:
            self._block.transaction, activation.may_commit = txn, True
        return self.stack.run(activation, work, txn, ())

    @property
    def _may_commit(self) -> bool:
        return self.stack.top.may_commit and not self.stack.top.subtransactions

    # Statements

    @property
    def dictionary(self) -> Dictionary:
        """The session's definitions."""
        return self.plans.catalog.dictionary

    def names(self) -> Names:
        """The session's definitions and search path."""
        return self.session.names

    def shared[T](self, key: Hashable, size_bytes: int, compiled: Callable[[Names], T]) -> T:
        """Compile code, unless a session with the same role and search path has done so."""
        planner = self.session.plans.statements.planner.shared

        def counted(names: Names) -> T:
            planner.make_room(size_bytes)
            return compiled(names)

        return planner.routines.get(key, self.names(), counted)[1]

    def prepare(
        self,
        sql: str,
        variables: Variables,
        *,
        read_only: bool = False,
        results: Sequence[SqlType] = (),
        is_dynamic: bool = False,
    ) -> NestedStatement:
        """Plan a query or change, or parse a utility statement."""
        if variables.is_stored_text and first_keywords(sql, 1) == ("DO",):  # Its body is planned as new text.
            sql = as_new(sql)
        control, query = parse_control(sql), None
        if control is None and not is_ddl(first_keywords(sql)):
            try:
                kind = NonVolatilePlan if read_only else NestedPlan
                return kind(self.session, self.stack, sql, variables, read_only, results, is_dynamic)
            except (ProgrammingError, NotSupportedError) as error:
                if (control := read_refused(sql, error)) is None:
                    raise
        if isinstance(control, CreateTableAs) and first_keywords(control.query, 1) != ("EXECUTE",):
            query = NestedPlan(self.session, self.stack, control.query, variables, False)
        elif variables.is_stored_text and (respelled := as_new(sql)) != sql:  # The session reads it as new text.
            sql, control = respelled, parse_control(respelled)
        return NestedUtility(self, sql, control, query, read_only=read_only, is_dynamic=is_dynamic)

    def notice(self, notice: Notice) -> None:
        """Queue a message for the client."""
        self._block.locks.before_volatile()
        self.session.notice(notice)

    # Transactions

    def begin_subtransaction(self, txn: Transaction) -> Any:
        """Return a mark for `end_subtransaction`."""
        activation = self.stack.top
        mark = len(self.stack.loops), self.stack.handlers, activation.subtransactions, self._block.savepoint(txn)
        self.stack.handlers += 1
        activation.subtransactions += 1
        return mark

    def end_subtransaction(self, txn: Transaction, mark: Any, *, undo: bool) -> None:
        """Keep or undo what has happened since the mark."""
        loops, self.stack.handlers, self.stack.top.subtransactions, savepoint = mark
        self.stack.end_loops(loops)
        if undo:
            self._block.go_back(txn, savepoint)

    def caught(self, problem: BaseException) -> Error | None:
        """The error that an exception handler may see. Cancellations and failures of the node or session pass."""
        if isinstance(problem, RecursionError):
            return too_deep()
        if isinstance(problem, Overflow):
            return as_error(problem)
        if not isinstance(problem, Error) or isinstance(problem, ClusterError) or problem is self._block.locks.ended_by:
            return None
        self.session.plans.redact(problem)
        if problem.sqlstate == states.QUERY_CANCELED and not problem.is_raised:
            return None
        if (
            isinstance(problem, ConflictError)
            and not problem.is_raised
            and self._block.modes.isolation == READ_COMMITTED
        ):
            return None  # PostgreSQL has no such error at this level, and a new attempt may succeed.
        return problem

    def transaction(self, txn: Transaction) -> Transaction:
        """The transaction in which a routine goes on after a CALL or DO."""
        return txn if txn.is_open else self._block.enter()

    def end_transaction(self, *, commit: bool, chain: bool) -> Transaction:
        """COMMIT or ROLLBACK in a procedure or DO block. Return the next transaction."""
        activation, block, running = self.stack.top, self._block, self.guard.running
        if not activation.may_commit:
            raise OperationalError("invalid transaction termination", sqlstate="2D000")
        if activation.subtransactions:
            what = "commit" if commit else "roll back"
            raise OperationalError(f"cannot {what} while a subtransaction is active", sqlstate="2D000")
        self._complete_loops()
        modes = Modes(block.modes.isolation_name, block.modes.read_only)
        running.shield()
        if commit:
            self._committer.commit_block()
            block.procedure_commits += 1
            block.locks.effects.clear()
        else:
            block.rollback()
        if self.session.consistency.linearizable:
            self.session.consistency.end_barrier()
        if chain:
            block.modes.choose(modes)
        return self._begin()

    def begin_with(self, txn: Transaction, modes: Modes) -> bool:
        """SET TRANSACTION. Return False unless it directly follows the COMMIT or ROLLBACK of a procedure."""
        if self.stack.unused is not txn or txn.by_table or self._block.locks.ids.own or not self._may_commit:
            return False
        block = self._block
        self.guard.running.shield()
        block.renew()
        block.modes.choose(modes)
        self._begin()
        return True

    def _begin(self) -> Transaction:
        """Begin the next transaction of a procedure, and make it cancellable again."""
        self.session.consistency.before_procedure_transaction()
        transaction = self.stack.unused = self._block.enter()
        self.guard.running.allow(is_new_step=False)
        self._block.locks.check_cancelled()
        return transaction

    # Loops and cursors

    def loop_rows(self, txn: Transaction, statement: NestedStatement, values: tuple[Any, ...]) -> Iterable[Row] | int:
        """Like `NestedStatement.run`, but a query runs on demand."""
        (rows, query), stack = self._open(txn, statement, values, fetches_now=True), self.stack
        loop = (
            None if query is None else LoopRows(rows, query, partial(stack.fetching, query.fetch), stack.top.may_commit)
        )
        stack.loops.append(loop)
        return rows if loop is None else loop

    def _open(
        self, txn: Transaction, plan: NestedStatement, values: Row, *, fetches_now: bool
    ) -> tuple[Any, OpenQuery | None]:
        """Return the first rows and the query for the rest, or the whole outcome, which may be a file."""
        if not isinstance(plan, NestedPlan):
            return plan.run(txn, values), None
        if (query := plan.open(txn, values, fetches_now=fetches_now)) and query.is_timed:
            return [], query
        rows = self.stack.fetching(query.fetch, AHEAD_ROWS) if query else plan.run(txn, values, True)
        plan.short_results = plan.short_results + 1 if isinstance(rows, list) and len(rows) < AHEAD_ROWS else 0
        return rows, query if query and query.has_more else None

    def end_loop(self) -> None:
        """End the innermost loop of `loop_rows`."""
        self.stack.end_loops(len(self.stack.loops) - 1)

    @contextmanager
    def loop_over(self, name: str) -> Iterator[None]:
        """Keep a cursor open during a loop, even beyond COMMIT and ROLLBACK. Close it afterwards."""
        self._looped_cursors.append(self._block.cursors[name])
        try:
            yield
        finally:
            self._looped_cursors.pop()
            self._block.cursors.pop(name, None)

    def _complete_loops(self) -> None:
        """Before the transaction ends, compute the remaining rows of the running loops."""
        for loop in [one for one in self.stack.loops if one is not None]:
            loop.complete()
        for cursor in self._looped_cursors:
            self.stack.fetching(ResultRows.load_all, cursor.rows)
            cursor.hold = cursor.held = True

    def fetched_tables(self) -> Iterable[str]:
        """The tables of the unfinished queries that cursors and loops run on demand."""
        return {name for query in self._open_queries() for name in query.tables}

    def release_tables(self) -> None:
        """Before DDL, complete those of these queries that have no effects, and start the streams that wait."""
        for cursor in self._block.cursors.values():
            if cursor.rows.is_unstarted_stream:
                cursor.rows.detach()
        for query in self._open_queries():
            query.release_tables()

    def _open_queries(self) -> list[OpenQuery]:
        queries = [one.rows.query for one in self._block.cursors.values()]
        queries += [one.query for one in self.stack.loops if one is not None]
        return [query for query in queries if query is not None and query.has_more]

    def open_cursor(
        self,
        txn: Transaction,
        name: str | None,
        statement: NestedStatement,
        values: tuple[Any, ...],
        scroll: bool | None,
    ) -> str:
        """Open a cursor of the session, and return its name."""
        cursors = self._block.cursors
        if name in cursors:
            raise ProgrammingError(f'cursor "{name}" already in use', sqlstate=states.DUPLICATE_CURSOR)
        if isinstance(statement, NestedPlan) and statement.columns is None:
            raise ProgrammingError(
                f"cannot open {statement.tag} query as cursor", sqlstate=states.INVALID_CURSOR_DEFINITION
            )
        self.stack.use_block(txn)
        keyed = statement.with_keys(values) if isinstance(statement, NestedPlan) else KeyedQuery("", {})
        plan = keyed.plan or statement
        columns = plan.columns
        rows, query = self._open(txn, plan, values, fetches_now=False)
        if keyed.keys and plan.columns != columns:  # Without table locks, DDL may have moved the keys.
            raise ConflictError("a table was altered while a cursor was being opened on it")
        assert isinstance(statement, (NestedPlan, NestedUtility))
        if isinstance(rows, int):
            raise ProgrammingError(
                f"cannot open {statement.tag} query as cursor", sqlstate=states.INVALID_CURSOR_DEFINITION
            )
        while name is None or name in self._block.cursors:
            name = f"<unnamed portal {next(self._portals)}>"
        more = None if query is None else QueryPages(query, self.session.pipeline.streams.fetch)
        self._block.cursors[name] = OpenCursor(
            statement.sql,
            statement.shape,
            ResultRows(rows, more, area=work_area(txn), scrolls=True),
            scroll is not False and not keyed.locks_rows,
            keys=keyed.keys,
            key_changes=keyed.key_changes(txn),
            dictionary=plan.dictionary,
        )
        self._block.locks.effects.append(lambda: self._block.cursors.pop(name, None))
        return name

    def fetch(self, txn: Transaction, name: str, direction: str, count: int | None) -> tuple[RowSource, list[Row]]:
        """Move a cursor, and return the rows on the way."""
        shape, rows, _, _ = self._fetch(txn, name, direction, count, rows=True)
        source = RowSource(record_of(shape), self._block.cursors[name].dictionary or self.dictionary)
        return source, with_oids_of_names(rows or [], shape.named_types)

    def move(self, txn: Transaction, name: str, direction: str, count: int | None) -> int:
        """Like `fetch`, but only count the rows."""
        return self._fetch(txn, name, direction, count, rows=False)[2]

    def _fetch(self, txn: Transaction, name: str, direction: str, count: int | None, *, rows: bool) -> Answer:
        self.stack.use_block(txn)
        if (cursor := self._block.cursors.get(name)) is not None:
            self._block.locks.effects.append(partial(setattr, cursor, "position", cursor.position))
        count = ALL if count is None else count
        how = turned(direction, count) if direction in ("forward", "backward") else (direction, count)
        answer: Answer = self.stack.fetching(
            self.guard.reentered, partial(run_cursor, self.session, Fetch(name, *how, rows))
        )
        return answer

    def current_key(self, txn: Transaction, name: str, table: str) -> tuple[Any, ...]:
        """The primary key or the ``ctid`` of the row of a table that a cursor is on."""
        return current_key(self._block.cursors, name, txn, table)

    def close_cursor(self, name: str) -> None:
        """Close a cursor of the session."""
        cursor = self._block.cursors.get(name)
        run_cursor(self.session, Close(name))
        if cursor is not None:
            self._block.locks.effects.append(lambda: self._block.cursors.update({name: cursor}))
