"""Executes the statements of a local session.

1. `run` looks up the SQL text in :mod:`exdbsql.commands.statement_cache`.
2. A planned statement runs in the session's transaction or in an autocommit transaction (:mod:`.transaction_block`).
   Transaction control, DDL, SCATTER, GATHER, SET and SHOW go to :mod:`exdbsql.commands.utility`.
3. As in PostgreSQL, an error marks an open transaction as failed. Statements then raise 25P02 until ROLLBACK or
   ROLLBACK TO SAVEPOINT.

The base classes are in :mod:`.concurrency_guard`, :mod:`.commits`, :mod:`.definitions` and :mod:`.execution`.
"""

import itertools
from _thread import start_new_thread
from collections.abc import Callable, Sequence
from contextvars import Context
from functools import partial
from time import monotonic, perf_counter, sleep
from typing import Any, Final, TypeVar

from exdbsql.cluster.threads.callbacks import inside as in_callbacks
from exdbsql.commands.cluster_calls import NodeCalls
from exdbsql.commands.control import (
    READ_COMMITTED,
    Begin,
    Commit,
    Control,
    Modes,
    Release,
    Rollback,
    RollbackTo,
    SetSavepoint,
)
from exdbsql.commands.copy.copy_in import CopyIn
from exdbsql.commands.copy.copy_out import CopyOut
from exdbsql.commands.copy.statement import Copy
from exdbsql.commands.prepared import Prepare
from exdbsql.commands.setting_definitions import kilobytes, milliseconds
from exdbsql.commands.statement_cache import SMALL_BATCH, DdlText, PlannedStatement, StatementCache
from exdbsql.commands.utility import run_utility
from exdbsql.common.cancellation import BUSY, StatementCancelled
from exdbsql.common.interface import DISCONNECTED, FAILED, IDLE, KEPT_NOTICES, OPEN
from exdbsql.common.result import Answer, Parameters, Result, Shape, result_of
from exdbsql.common.statement_arguments import check_text
from exdbsql.engine.ddl.ddl_commits import definitions_conflict
from exdbsql.engine.query.codegen.function import with_exact_numerics
from exdbsql.engine.txn.transaction import REPEATABLE_READ, Transaction
from exdbsql.monitoring.statements import FAST_S
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import (
    ConflictError,
    InterfaceError,
    ProgrammingError,
)
from exdbsql.schema.model.table import REPLICATED
from exdbsql.schema.types.value_size import room_behind
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.schema.values.date_style import current as current_date_style
from exdbsql.session.activity import Activity
from exdbsql.session.execution import SessionExecution
from exdbsql.session.owner import SessionOwner
from exdbsql.session.read_committed import STALE
from exdbsql.session.setting_functions import SettingFunctions
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.watchdog import Limits, default_work_memory

T = TypeVar("T")

SHORT_TEXT: Final = 4096
"""The longest text whose literals an event loop extracts."""

FEW_ROWS: Final = 1000
"""A commit of so many rows takes some milliseconds at most."""

FEW_BYTES: Final = 256 * 1024
"""So does one whose rows hold no more than this."""

_BEGUN: Final[Answer] = (Shape("BEGIN"), None, 0, None)
_COMMITTED: Final[Answer] = (Shape("COMMIT"), None, 0, None)
_SAVED: Final[Answer] = (Shape("SAVEPOINT"), None, 0, None)
_RELEASED: Final[Answer] = (Shape("RELEASE"), None, 0, None)
_PLAIN_BEGIN: Final = Begin(Modes())
_PLAIN_COMMIT: Final = Commit()
_TRANSACTION_CONTROL: Final = (Begin, Commit, Rollback, SetSavepoint, Release, RollbackTo)
_MOST_CONTROLS: Final = 64


class Session(SessionExecution):
    """The :class:`~exdbsql.common.interface.SessionInterface` of a database in this process.

    Attributes:
        prepared: statements that PREPARE has given a name.
        copying: the COPY FROM that is under way.
        may_use_files: whether COPY may read and write files of this process's machine.
    """

    # Every statement reads these attributes, and slots are faster than the dictionary that holds the others.
    __slots__ = (
        *("_catalog", "_commits_wait", "_controls", "_engine", "_planned", "_running", "_writes_directly", "block"),
        *("consistency", "coordination", "engine", "last_query", "settings", "timer"),
    )

    def __init__(self, database: SessionOwner) -> None:
        self.may_use_files = True
        self.copying: CopyIn | None = None
        self._notices: list[str] = []
        self._cluster = NodeCalls(database, self)
        self.prepared: dict[str, Prepare] = {}
        self._controls: dict[str, Callable[[str], Answer]] = {}
        """The methods that run the transaction control statements which the session has parsed."""
        self._writes_directly = (
            database.replication is None and database.storage is None and database.engine.memory_limit is None
        )
        super().__init__(database)
        self.timer = StatementTimer(self, database.statistics)
        self.settings.changed = self._apply_settings
        self.last_query = ""
        self.activity = Activity(self, database.sessions)
        self.notifications.pid = self.activity.pid
        self.block.given_values.settings = SettingFunctions(self.settings, self.block.modes, self.activity)
        if database.engine.memory_limit is not None:
            self.limit_statements()

    # --- what others ask ---------------------------------------------------------------------------------------------

    @property
    def cluster(self) -> NodeCalls:
        """The cluster's calls."""
        return self._cluster

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected"."""
        if self._running.has_ended:
            return DISCONNECTED
        if not self.block.is_open:
            return IDLE
        return FAILED if self.block.failed else OPEN

    @property
    def is_running(self) -> bool:
        """Whether a statement is in progress."""
        return bool(self._running.thread)

    @property
    def target_description(self) -> tuple[str, int | None]:
        """The database's name, and the node's id where it is in a cluster."""
        return self.database_name, self._database.node_id

    @property
    def autocommit(self) -> bool:
        """Whether each statement outside BEGIN … COMMIT is a transaction of its own."""
        return self.block.autocommit

    @autocommit.setter
    def autocommit(self, value: bool) -> None:
        if not isinstance(value, bool):
            raise InterfaceError(f"autocommit must be True or False, not {value!r}")
        self.block.autocommit = value

    def take_notices(self) -> list[str]:
        """What was to be said beside results since the last call."""
        notices, self._notices = self._notices, []
        return notices

    def cancel(self) -> None:
        """Stop the statement that runs now, from another thread; a COPY also between two parts of its data, a SCATTER or GATHER until its
        outcome is sought, and a barrier."""
        copying = self.copying
        if copying is not None:
            copying.cancel()
        self._cluster.cancel()
        self.block.locks.cancel()
        self._running.cancel()

    def begin_shutdown(self) -> bool:
        """From another thread: have nothing more begin, and stop the statement that runs. Whether nothing runs any more."""
        if self._running.end_when_at_rest():
            return True
        self._running.cancel()
        return False

    def end(self, timeout_s: float) -> None:
        """From another thread: stop the statement that runs, wait for that so long, and close."""
        deadline = monotonic() + timeout_s
        while not self.begin_shutdown() and monotonic() < deadline:
            sleep(0.005)
        self._close()

    def after_fork(self) -> None:
        """In a forked process: end without a word; what is open is the parent's."""
        self._running.end()

    def close(self) -> None:
        """Roll back and end. Closing twice is no error."""
        if not self._running.has_ended:
            self._close()

    def abandon(self) -> None:
        """`close` for a destructor. Where this very thread may have a lock that closing takes, another one does it."""
        may_have_sent = self.block.early is not None and self.block.transaction is not None
        is_locked = self.engine.commit_lock.locked() or self.engine.recent.lock.locked()
        if may_have_sent or is_locked or self.block.locks.may_block_close:
            start_new_thread(self.close, ())  # Thread.start takes locks itself
        else:
            self.close()

    def _close(self) -> None:
        self.block.rollback()
        self.block.locks.close()
        self.block.temporary.forget()
        self._running.end()
        self._database.watch.set(self._running, Limits())
        self._database.forget(self)

    # --- statements --------------------------------------------------------------------------------------------------

    def execute(self, sql: str, params: Parameters = None) -> Result:
        """Run one statement; the result is complete, with names."""
        return result_of(self.run(sql, params), tuple(self.take_notices()))

    def run(self, sql: str, parameters: Parameters = None) -> Answer:
        """Run one statement. This is the only entry point, apart from the batches of `run_many`.

        It tries the statement's fast path, if there is one; see docs/write-path.md.
        """
        running = self._running
        self.last_query = sql
        planned = self._planned.get(sql)
        if running.thread or in_callbacks:
            self._check_may_start()
        if planned is None or planned.dictionary is not self._catalog.dictionary:
            if sql in self._controls and not parameters:
                return self._controls[sql](sql)
            planned = self._of_known_shape(sql)
            if planned is None or running.thread:
                return self._run_general(sql, None, parameters)
        block, timer, usage = self.block, self.timer, planned.usage
        outcome: Any = None
        running.thread = BUSY
        try:
            timer.started = started = None if usage.credit > timer.untimed_above else perf_counter()
            transaction = block.transaction
            if transaction is not None:
                if (write := planned.buffer) is not None:
                    if transaction.is_plain or (self._in_cluster and self._may_buffer_in_cluster(transaction)):
                        outcome = write(planned, parameters, transaction)
                elif (read := planned.read) is not None and (
                    transaction.is_plain or (transaction.isolation == REPEATABLE_READ and not block.failed)
                ):
                    outcome = read(planned.literals, parameters, transaction.snapshot, transaction.by_table)
            elif not block.autocommitting:
                if block.modes.starts_plain:
                    outcome = self._run_first(planned, parameters)
            elif (read := planned.read) is not None:
                if not self.consistency.linearizable:
                    outcome = read(planned.literals, parameters, self.engine.head[0], ())
            elif (write := planned.write) is not None and self._writes_directly:
                locks = block.locks
                if not locks.guarded and (block.modes.is_plain or not (locks.waits or block.modes.read_only)):
                    outcome = write(planned, parameters, block.given_values)
                    if outcome is not None:
                        locks.counters.commits += 1
        except BaseException as problem:
            timer.fail(sql, problem)
            self._fail(problem)
            raise
        finally:
            running.thread = running.at_rest
        if outcome is None:
            return self._run_general(sql, planned, parameters)
        if planned.gives_rows:
            count = len(outcome)
        else:
            count, outcome = outcome, None
        if started is not None:
            timer.finish(planned, sql, started, count)
        else:
            usage.credit -= 1
            if count != 1:
                usage.rows += count - 1
        return planned.shape, outcome, count, None

    def _of_known_shape(self, sql: str) -> PlannedStatement | None:
        """The authorized plan of a short text that differs from a planned one only in its literals, or None."""
        if self._is_provisional or self._catalog is not self.engine:
            return None  # see `_choose_catalog`
        try:
            if len(sql) > SHORT_TEXT or (self._in_cluster and self._database.is_joining):
                return None
            check_text(sql)
            planned: PlannedStatement | None = self._in_own_context(self._statements.of_known_shape, sql)
            if planned is not None and (identity := self._authorization.identity) is not None:
                self._authorization.authorize(planned)
                self._statements.note_authorized(identity, sql, planned)
        except Exception:  # noqa: BLE001 - the general path reports it
            return None
        return planned

    def _may_buffer_in_cluster(self, transaction: Transaction) -> bool:
        """Whether a write needs no step of `_run_with_hooks` but the check of the quorum, which this method makes."""
        block = self.block
        if block.failed or block.early is not None or block.locks.waits or self.engine.memory_limit is not None:
            return False
        if transaction.isolation != REPEATABLE_READ or transaction.is_read_only or transaction.began_during_ddl:
            return False
        self._database.require_quorum()
        return True

    def _run_first(self, planned: PlannedStatement, parameters: Parameters) -> Any:
        """Begin the block's transaction with a fast path. Return None, with no effect, if that is not possible."""
        block, buffer = self.block, planned.buffer
        if block.locks.active or (buffer is None and planned.read is None):
            return None
        outcome = None
        transaction = block.transaction = block.start_plain()
        if transaction.is_plain and planned.dictionary is self._catalog.dictionary:
            if buffer is not None:
                outcome = buffer(planned, parameters, transaction)
            elif (read := planned.read) is not None:
                outcome = read(planned.literals, parameters, transaction.snapshot, ())
        if outcome is None:  # invalid parameters must not open a transaction
            transaction.end()
            block.transaction = None
        return outcome

    def _run_general(self, sql: str, planned: PlannedStatement | None, parameters: Parameters) -> Answer:
        """Plan a statement if necessary, and run its general form, which can be cancelled."""
        running, timer = self._running, self.timer
        timer.started = started = perf_counter()
        while True:
            if planned is None:
                found = self._prepare(sql, parameters)
                if not isinstance(found, PlannedStatement):
                    if isinstance(found, _TRANSACTION_CONTROL):
                        self._remember_control(sql, found)
                    return timer.finish_utility(sql, started, self._run_utility(sql, found, parameters))
                planned, started = found, perf_counter()
            if running.thread:
                raise self._why_not()
            running.thread = BUSY  # `run_guarded`, inlined
            try:
                try:
                    answer = self._run_planned(planned, parameters)
                finally:
                    running.thread = BUSY
                    if running.requested:
                        try:
                            running.settle()
                        except StatementCancelled:
                            running.settle()
            except BaseException as problem:
                timer.fail(sql, problem)
                self._fail(problem)
                raise
            finally:
                running.thread = running.at_rest
                if self.block.given_values.former:  # left by a fast path that gave up
                    self.block.given_values.former = {}
            if answer is not None:
                usage = planned.usage
                if usage.credit <= timer.untimed_above or perf_counter() - started > FAST_S:
                    timer.finish(planned, sql, started, answer[2])
                else:
                    usage.credit -= 1
                    usage.rows += answer[2] - 1
                return answer
            planned = None

    def known_plan(self, sql: str) -> PlannedStatement | None:
        """Return the plan of a text if it needs no planning. This is for scheduling, and checks no privileges."""
        planned = self._planned.get(sql)
        if planned is None and len(sql) <= SHORT_TEXT and not self._running.thread:
            planned = self._in_own_context(_find_shape, self._statements, sql)
        return planned

    def is_short(self, sql: str, parameters: Parameters = None) -> bool:
        """`is_short_plan` for a cached text."""
        return self.is_short_plan(self._planned.get(sql), parameters)

    def is_short_plan(
        self, planned: PlannedStatement | None, parameters: Parameters, *, index_reads: bool = False
    ) -> bool:
        """Whether the statement may run in a fiber of an event loop: it is brief, and all its waits yield.

        With `index_reads`, this includes queries whose duration depends on the size of one index range.
        """
        block = self.block
        return (
            planned is not None
            and planned.dictionary is self._catalog.dictionary
            and (planned.statement.is_index_read.get() is True if index_reads else planned.is_short)
            and (block.log is None or block.log.is_short)
            and not (planned.writes and self._write_blocks(planned))
            and self._database.is_at_hand
            and (parameters is None or (room_behind((parameters,), FEW_BYTES) >= 0 and planned.stays_short(parameters)))
        )

    def _write_blocks(self, planned: PlannedStatement) -> bool:
        """Whether a write waits for early data or sequence values, or flushes the disk in this thread."""
        if self._in_cluster:
            demand = planned.statement.sequence_demand.get()
            if self.block.early is not None or (demand and not self.engine.sequences.has_values(demand)):
                return True
        if self._database.storage is None:
            return False
        if self._replication is None or not planned.writes_replicated:
            return self.block.autocommitting
        return self._replication.holds_up_writes

    def is_logged(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether what this statement commits is in the cluster's log, or nothing: it changes rows of replicated tables, or none.

        Raises:
            Error: what planning it finds.
        """
        planned: object = self._planned.get(sql)
        if not isinstance(planned, PlannedStatement) or planned.dictionary is not self._catalog.dictionary:
            planned = self._prepare(sql, parameters)
        return isinstance(planned, PlannedStatement) and (planned.writes_replicated or not planned.writes)

    def answers_at_once(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether running this text surely ends soon, and waits for nothing at all."""
        may_wait = self.block.autocommitting or self.consistency.linearizable or self.block.locks.may_wait
        return not may_wait and self.block.log is None and self.is_short(sql, parameters)

    @property
    def commits_soon(self) -> bool:
        """Whether a commit surely ends soon, but for the cluster's answer: no more than some rows of no great size were changed, and no
        definitions."""
        block = self.block
        transaction = block.transaction
        if transaction is None:
            return True
        if not self._database.is_at_hand or not (block.log is None or block.log.is_short):
            return False
        if self._database.storage is not None and (
            self._replication is None or self._replication.holds_up_writes or transaction.written_kinds - {REPLICATED}
        ):
            return False
        if transaction.catalog is not None or transaction.temporary is not None:
            return False
        rows, room = FEW_ROWS, FEW_BYTES
        for overlay in transaction.by_table.values():
            rows -= len(overlay.writes)
            if rows < 0:
                return False
            for row in overlay.writes.values():
                if row is not None and (room := room_behind(row, room - 8 * len(row))) < 0:
                    return False
        return True

    def run_many(self, sql: str, rows: Sequence[Any]) -> Answer:
        """Run one statement for each row of parameters, as one statement: all or nothing."""
        self.last_query, self.timer.started = sql, perf_counter()
        planned: object = self._planned.get(sql)
        if not isinstance(planned, PlannedStatement) or planned.dictionary is not self._catalog.dictionary:
            planned = self._prepare(sql, rows[0] if rows else None)
        if not isinstance(planned, PlannedStatement) or planned.gives_rows:
            raise InterfaceError("executemany requires a data-modifying statement that returns no rows")
        if 0 < len(rows) <= SMALL_BATCH and planned.may_run_singly and self.block.modes.is_plain and self.block.is_open:
            total = 0  # an error fails the block, so separate statements are atomic too
            try:
                for row in rows:
                    total += self.run(sql, row)[2]
            except (KeyboardInterrupt, SystemExit):
                self.block.fail()
                raise
            return planned.shape, None, total, None
        for attempt in itertools.count(1):
            try:
                count = self.run_guarded(partial(self._run_planned_many, planned), rows, planned.run_many)
                break
            except ConflictError as conflict:
                block = self.block  # under READ COMMITTED, the statement log has retried
                if not block.autocommitting or block.modes.isolation == READ_COMMITTED:
                    raise
                if not block.locks.retries(conflict, attempt):
                    raise
        if count is STALE:
            return self.run_many(sql, rows)
        self.timer.finish_many(planned, sql, len(rows), count)
        return planned.shape, None, count, None

    def insert_rows(self, planned: PlannedStatement, rows: Sequence[Any], insert: Callable[..., int]) -> int:
        """As `run_many`, where `insert` does it, called with a transaction and the rows; how many rows."""
        count: int | object = self.run_guarded(partial(self._run_planned_many, planned), rows, insert)
        if not isinstance(count, int):
            raise definitions_conflict()
        return count

    def copy_in(self, sql: str) -> CopyIn:
        """Begin a COPY FROM STDIN; errors as of :class:`~exdbsql.commands.copy.copy_in.CopyIn`."""
        return self._begin_copy(CopyIn, sql)

    def copy_out(self, sql: str) -> CopyOut:
        """Begin a COPY TO STDOUT; errors as of :class:`~exdbsql.commands.copy.copy_out.CopyOut`."""
        return self._begin_copy(CopyOut, sql)

    def _begin_copy(self, kind: Callable[["Session", Copy], T], sql: str) -> T:
        self.last_query, self.timer.started = sql, perf_counter()
        statement = self._prepare(sql)
        if not isinstance(statement, Copy) or statement.file is not None:
            raise InterfaceError("a stream requires COPY ... FROM STDIN or COPY ... TO STDOUT")
        try:
            self.block.check_not_failed()
            return self.date_style.run(kind, self, statement)
        except BaseException:
            self.block.fail()
            raise

    # --- the session's own statements --------------------------------------------------------------------------------

    def _remember_control(self, sql: str, statement: Control) -> None:
        if len(self._controls) >= _MOST_CONTROLS:
            self._controls.clear()
        if statement == _PLAIN_BEGIN:
            self._controls[sql] = self._run_begin
        elif statement == _PLAIN_COMMIT:
            self._controls[sql] = self._run_commit
        elif isinstance(statement, (SetSavepoint, Release)):
            self._controls[sql] = partial(self._run_savepoint, statement)
        else:
            self._controls[sql] = partial(self._run_control, statement)

    def _run_control(self, statement: Control, sql: str) -> Answer:
        timer = self.timer
        if not timer.untimed_above:
            timer.started = None
            return self._run_utility(sql, statement, None)
        timer.started = started = perf_counter()
        return timer.finish_utility(sql, started, self._run_utility(sql, statement, None))

    def _run_savepoint(self, statement: SetSavepoint | Release, sql: str) -> Answer:
        block = self.block
        if block.failed or self.timer.untimed_above:
            return self._run_control(statement, sql)
        try:
            if isinstance(statement, Release):
                block.release(statement.name)
                return _RELEASED
            block.set_savepoint(statement.name)
        except BaseException:
            block.fail()
            raise
        return _SAVED

    def _run_begin(self, sql: str) -> Answer:
        block = self.block
        if not block.autocommitting and block.is_open:
            return self._run_control(_PLAIN_BEGIN, sql)
        block.is_explicit, block.autocommitting = True, False
        if self.timer.untimed_above:
            block.started = self.timer.started = self.timer.ended = perf_counter()
        return _BEGUN

    def _run_commit(self, sql: str) -> Answer:
        if self.block.failed or self.block.autocommitting:
            return self._run_control(_PLAIN_COMMIT, sql)
        self.commit()
        return _COMMITTED

    def _run_utility(self, sql: str, statement: Control | DdlText, parameters: Parameters) -> Answer:
        if parameters:
            raise ProgrammingError("this statement takes no parameters", sqlstate=states.UNDEFINED_PARAMETER)
        try:
            if not isinstance(statement, (Commit, Rollback, RollbackTo)):
                self.block.check_not_failed()
            if self.date_style is not DEFAULT:
                return self.date_style.run(run_utility, self, self._database, statement)
            return run_utility(self, self._database, statement)
        except BaseException:
            if not isinstance(statement, Commit):
                self.timer.end(sql)
            self.block.fail()
            raise

    def _apply_settings(self) -> None:
        """Put the settings into force."""
        self.block.require_hooks()
        if not self.block.is_open:  # what is set for transactions is for the next one
            self.block.modes.refresh()
        self.consistency.refresh(self.settings)
        self.block.locks.refresh(self.settings)
        self.timer.refresh()
        style = self.settings.date_style()
        if style != self.date_style:
            self.date_style = style
            variables = with_exact_numerics(Context())  # set_config may be running in the previous one
            variables.run(current_date_style.set, style)
            self._in_own_context = variables.run
            self._choose_catalog()
        self._follow_path()
        self.block.given_values.settings_changed()
        self.limit_statements()

    def limit_statements(self) -> None:
        """Put the settings `statement_timeout` and `work_mem` into force."""
        timeout_ms = milliseconds(self.settings.get("statement_timeout"))
        memory_kb = kilobytes(self.settings.get("work_mem"))
        memory_bytes = memory_kb * 1024 if memory_kb else default_work_memory(self.engine.memory_limit)
        limits = Limits(timeout_ms / 1000 if timeout_ms else None, memory_bytes)
        self._database.watch.set(self._running, limits)

    def notice(self, text: str, level: str = "") -> None:
        """Add a notice to the next result. `client_min_messages` filters by `level`, or else by the text's prefix."""
        if self.settings.reports(level or ("warning" if text.startswith("WARNING") else "notice")):
            self._notices.append(text)
            del self._notices[:-KEPT_NOTICES]


def _find_shape(statements: StatementCache, sql: str) -> PlannedStatement | None:
    try:
        return statements.find_shape(sql)
    except Exception:  # noqa: BLE001 - running the statement reports it
        return None
