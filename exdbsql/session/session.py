"""Executes the statements of a local session.

1. `run` looks up the SQL text in :mod:`exdbsql.commands.statement_cache`.
2. A planned statement runs in the session's transaction or in an autocommit transaction (:mod:`.transaction_block`).
   Transaction control, DDL, SCATTER, GATHER, SET and SHOW go to :mod:`exdbsql.commands.utility`.
3. As in PostgreSQL, an error marks an open transaction as failed. Statements then raise 25P02 until ROLLBACK or
   ROLLBACK TO SAVEPOINT.

The base classes are in :mod:`.concurrency_guard`, :mod:`.commits` and :mod:`.definitions`.
"""

from _thread import start_new_thread
from collections.abc import Callable, Sequence
from functools import partial
from itertools import chain
from threading import get_ident
from time import monotonic, sleep
from typing import Any, Final, TypeVar

from exdbsql.cluster.threads.callbacks import inside as in_callbacks
from exdbsql.commands.cluster_calls import NodeCalls
from exdbsql.commands.control import READ_COMMITTED, Commit, Control, Rollback, RollbackTo
from exdbsql.commands.copy.copy_in import CopyIn
from exdbsql.commands.copy.copy_out import CopyOut
from exdbsql.commands.copy.statement import Copy
from exdbsql.commands.prepared import Prepare
from exdbsql.commands.setting_definitions import kilobytes, milliseconds
from exdbsql.commands.statement_cache import DdlText, PlannedStatement
from exdbsql.commands.utility import run_utility
from exdbsql.common.cancellation import BUSY, StatementCancelled
from exdbsql.common.interface import DISCONNECTED, FAILED, IDLE, KEPT_NOTICES, OPEN
from exdbsql.common.result import Answer, Parameters, Result, result_of
from exdbsql.engine.ddl.ddl_commits import definitions_conflict
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.engine.txn.single_change import SingleChange
from exdbsql.engine.txn.transaction import REPEATABLE_READ
from exdbsql.replication.replicator import Replication
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import (
    ConflictError,
    Error,
    InterfaceError,
    ProgrammingError,
)
from exdbsql.schema.types.value_size import room_behind
from exdbsql.schema.values.date_style import DEFAULT, parse_date_style
from exdbsql.session.concurrency_guard import as_error
from exdbsql.session.definitions import SessionDefinitions
from exdbsql.session.owner import SessionOwner
from exdbsql.session.read_committed import ATTEMPTS, STALE, kept_rows, pause
from exdbsql.session.setting_functions import SettingFunctions
from exdbsql.session.watchdog import Limits, default_work_memory

T = TypeVar("T")

FEW_ROWS: Final = 1000
"""A commit of so many rows takes some milliseconds at most."""

FEW_BYTES: Final = 256 * 1024
"""So does one whose rows hold no more than this."""


class Session(SessionDefinitions):
    """The :class:`~exdbsql.common.interface.SessionInterface` of a database in this process.

    Attributes:
        prepared: statements that PREPARE has given a name.
        copying: the COPY FROM that is under way.
        may_use_files: whether COPY may read and write files of this process's machine.
    """

    def __init__(self, database: SessionOwner) -> None:
        self.may_use_files = True
        self.copying: CopyIn | None = None
        self._notices: list[str] = []
        self._cluster = NodeCalls(database, self)
        self.prepared: dict[str, Prepare] = {}
        super().__init__(database)
        self.settings.changed = self._apply_settings
        self.block.given_values.settings = SettingFunctions(self.settings, self.block.modes)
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
    def target_description(self) -> tuple[str, int | None]:
        """The database's name, and the node's id where it is in a cluster."""
        return self._database.name, self._database.node_id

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
        if may_have_sent or self.engine.commit_lock.locked() or self.engine.recent.lock.locked():
            start_new_thread(self.close, ())  # Thread.start takes locks itself
        else:
            self.close()

    def _close(self) -> None:
        self.block.rollback()
        self.block.temporary.forget()
        self._running.end()
        self._database.watch.set(self._running, Limits())
        self._database.forget(self)

    # --- statements --------------------------------------------------------------------------------------------------

    def execute(self, sql: str, params: Parameters = None) -> Result:
        """Run one statement; the result is complete, with names."""
        return result_of(self.run(sql, params), tuple(self.take_notices()))

    def run(self, sql: str, parameters: Parameters = None) -> Answer:
        """Run one statement.

        A small query that was run before has a fast path, where its snapshot is plain to see: that of a transaction that
        has written nothing and keeps no account of what it reads, or the newest where the query is alone. So has a change
        of one row that is alone, where commits need no log. While a callback of the cluster runs there are none: `run_guarded` refuses what comes from it.
        """
        planned = self._planned.get(sql)
        if planned is not None and planned.dictionary is self._catalog.dictionary:
            read = planned.read
            if read is not None and not (self._running.thread or in_callbacks):
                block = self.block
                transaction = block.transaction
                if transaction is not None:
                    if transaction.isolation == REPEATABLE_READ and not (transaction.by_table or block.failed):
                        rows = read(planned.literals, parameters, transaction.snapshot)
                        if rows is not None:
                            return planned.shape, rows, len(rows), None
                elif block.autocommitting and not self.consistency.linearizable:
                    rows = read(planned.literals, parameters, self.engine.head[0])
                    if rows is not None:
                        return planned.shape, rows, len(rows), None
            elif (write := planned.write) is not None and not (self._running.thread or in_callbacks):
                block = self.block
                if block.modes.read_only:
                    count = None
                elif block.autocommitting and self._database.waits_at_commit:
                    count = None  # its commit waits, as something that the session does: see _run_planned
                elif block.autocommitting:
                    try:
                        count = write(planned.literals, parameters, self.engine)
                    except Error:  # a constraint; the general way finds it too, and says it better
                        count = None
                    except Exception as problem:
                        raise as_error(problem) from problem
                else:
                    count = self._begin_with_one_row(planned, parameters)
                if count is not None:
                    return planned.shape, None, count, None
        else:
            found = self._prepare(sql, parameters)
            if not isinstance(found, PlannedStatement):
                return self._run_utility(found, parameters)
            planned = found
        outcome = self.run_guarded(self._run_planned, planned, parameters)
        while outcome is STALE or type(outcome) is PlannedStatement:
            found = outcome if isinstance(outcome, PlannedStatement) else self._prepare(sql, parameters)
            if not isinstance(found, PlannedStatement):
                return self._run_utility(found, parameters)
            planned = found
            outcome = self.run_guarded(self._run_planned, planned, parameters)
        if planned.gives_rows:
            return planned.shape, outcome, len(outcome), None
        return planned.shape, None, outcome, None

    def is_short(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether running this text surely ends soon, and waits for nothing but the cluster's answer to its own commit: for event loops,
        which must not be held up."""
        planned = self._planned.get(sql)
        return (
            planned is not None
            and planned.dictionary is self._catalog.dictionary
            and planned.is_short
            and self.block.log is None
            # Parts that are sent early are waited for where the statement can be cancelled; and the disk takes its time.
            and not (planned.writes and (self.block.early is not None or self._database.storage is not None))
            and self._database.is_at_hand
            and (parameters is None or (room_behind((parameters,), FEW_BYTES) >= 0 and planned.stays_short(parameters)))
        )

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
        return not (self.block.autocommitting or self.consistency.linearizable) and self.is_short(sql, parameters)

    @property
    def commits_soon(self) -> bool:
        """Whether a commit surely ends soon, but for the cluster's answer: no more than some rows of no great size were changed, and no
        definitions."""
        block = self.block
        transaction = block.transaction
        if transaction is None:
            return True
        if not self._database.is_at_hand or self._database.storage is not None:
            return False
        if type(transaction) is SingleChange:
            return room_behind((transaction.single[5],), FEW_BYTES) >= 0
        if block.log is not None or transaction.catalog is not None or transaction.temporary is not None:
            return False
        written = [overlay.writes for overlay in transaction.by_table.values()]
        if sum(map(len, written)) > FEW_ROWS:
            return False
        return room_behind(chain.from_iterable(rows.values() for rows in written), FEW_BYTES) >= 0

    def _begin_with_one_row(self, planned: PlannedStatement, parameters: Parameters) -> int | None:
        """By the fast path of a change that begins a transaction, where it does."""
        if self.block.transaction is not None:
            return None
        transaction = self._single_change(planned, parameters)
        if transaction is None:
            return None
        self.block.transaction = transaction
        transaction.given_values = self.block.given_values
        return 1

    def _single_change(self, planned: PlannedStatement, parameters: Parameters) -> SingleChange | None:
        """A new transaction that has made this change, where the fast path makes it."""
        block = self.block
        first = planned.first_write
        if first is None or block.failed or block.has_savepoints or not block.modes.usual:
            return None
        try:
            if self._replication is not None and not self._may_go_into_the_log(planned, self._replication):
                return None
            return first(planned.literals, parameters, self.engine)
        except Error:  # as above
            return None
        except Exception as problem:
            raise as_error(problem) from problem

    def _may_go_into_the_log(self, planned: PlannedStatement, replication: Replication) -> bool:
        """Whether there is nothing to be done before this change, on a node of a cluster.

        Raises:
            NoQuorumError: it may not be made now.
        """
        if self.block.early is not None or self.consistency.linearizable or not replication.is_ready:
            return False
        if planned.writes_replicated:
            if replication.holds_up_writes:
                return False  # to wait once, and not here, from where the statement begins again
            replication.require_quorum()
        return True

    def _commit_one_row(self, planned: PlannedStatement, parameters: Parameters) -> int | None:
        """An autocommit change, where its commit waits: by the fast path, where it takes it."""
        transaction = self._single_change(planned, parameters)
        if transaction is None:
            return None
        transaction.given_values = self.block.given_values
        try:
            self._commit_transaction(transaction)
        finally:
            if transaction.is_open:  # interrupted before it began
                transaction.rollback()
        return 1

    def _run_planned(self, planned: PlannedStatement, parameters: Parameters) -> Any:
        """What it gives; or STALE, where the definitions were replaced between the plan and the snapshot: the tables of the plan
        may have stopped to follow the commits that the snapshot sees. If the parameters need a typed plan, nothing runs
        and that plan is returned.
        """
        block = self.block
        if block.autocommitting and planned.first_write is not None and self._database.waits_at_commit:
            count = self._commit_one_row(planned, parameters)
            if count is not None:
                return count
        try:
            values = planned.bind(parameters)
        except NeedsTypedPlan:
            self._running.thread = get_ident()
            return planned.typed_for(parameters)
        if planned.writes or block.failed:
            self.check_may_run(planned)
        if block.autocommitting:
            return self._run_autocommit(planned, values)
        if self.consistency.linearizable:
            self.consistency.before_statement(block, uses_replicated=planned.uses_replicated)
        transaction = block.enter()
        if type(transaction) is SingleChange:
            transaction.become_general()  # now: the statement may be cancelled at any moment
        if planned.dictionary is not self._catalog.dictionary:
            return STALE
        if block.log is None and transaction.snapshot < self.engine.rebuilt_at:
            transaction.check_tables(planned.tables)
        self._running.thread = get_ident()
        log = block.log
        outcome = planned.run(transaction, values) if log is None else log.run(planned, planned.run, values)
        if planned.writes and block.early is not None:
            block.early.after_statement(block.enter())  # which may be another one by now: see `replace`
        return outcome

    def _run_autocommit(self, planned: PlannedStatement, values: tuple[Any, ...], attempt: int = 1) -> Any:
        """One statement as a transaction of its own; under READ COMMITTED, again where another commit came first."""
        modes, running = self.block.modes, self._running
        if self.consistency.linearizable:
            self.consistency.before_statement(self.block, uses_replicated=planned.uses_replicated)
        transaction = self.block.start()
        try:
            if planned.dictionary is not self._catalog.dictionary:
                return STALE
            running.thread = get_ident()
            outcome = planned.run(transaction, values)
            running.shield()
            if planned.writes:
                self._commit_transaction(transaction)
            elif self._database.storage is not None:
                self.consistency.after_query()
            if self.settings.before is not None:  # the statement called set_config
                self.settings.end_transaction(undo=False)
            return outcome
        except ConflictError:
            if modes.isolation != READ_COMMITTED or attempt == ATTEMPTS or not planned.writes:
                raise
        finally:
            running.thread = BUSY
            if running.requested:
                try:
                    running.settle()
                except StatementCancelled:
                    running.settle()
            if transaction.is_open:
                try:
                    transaction.rollback()
                except (KeyboardInterrupt, SystemExit):  # before it began: a snapshot must not stay open
                    transaction.rollback()
                    raise
            if self.settings.before is not None:
                self.settings.end_transaction(undo=True)
        pause(attempt)
        return self._run_autocommit(planned, values, attempt + 1)

    def run_many(self, sql: str, rows: Sequence[Any]) -> Answer:
        """Run one statement for each row of parameters, as one statement: all or nothing."""
        planned = self._prepare(sql, rows[0] if rows else None)
        if not isinstance(planned, PlannedStatement) or planned.gives_rows:
            raise InterfaceError("executemany requires a data-modifying statement that returns no rows")
        count = self.run_guarded(partial(self._run_planned_many, planned), rows, planned.run_many)
        if count is STALE:
            return self.run_many(sql, rows)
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
        statement = self._prepare(sql)
        if not isinstance(statement, Copy) or statement.file is not None:
            raise InterfaceError("a stream requires COPY ... FROM STDIN or COPY ... TO STDOUT")
        try:
            self.block.check_not_failed()
            return self.date_style.run(kind, self, statement)
        except BaseException:
            self.block.fail()
            raise

    def _run_planned_many(
        self, planned: PlannedStatement, rows: Sequence[Any], run_many: Callable[..., int]
    ) -> int | object:
        """How many rows changed; or STALE, as `_run_planned`."""
        block = self.block
        self.check_may_run(planned)
        if self.consistency.linearizable:
            self.consistency.before_statement(block, uses_replicated=planned.uses_replicated)
        transaction, log = block.enter(), block.log
        if type(transaction) is SingleChange:
            transaction.become_general()
        if planned.dictionary is not self._catalog.dictionary:
            return STALE
        if log is None:
            transaction.check_tables(planned.tables)
        self._running.thread = get_ident()
        count: int | object = (
            run_many(transaction, rows) if log is None else log.run(planned, run_many, kept_rows(rows))
        )
        self._running.shield()
        if block.autocommitting:
            self._commit_block()
        elif block.early is not None:
            block.early.after_statement(block.enter())  # which may be another one by now: see `replace`
        return count

    def check_may_run(self, planned: PlannedStatement) -> None:
        """Refuse a statement that the transaction or the cluster does not allow now; 25P02, 25006, NoQuorumError."""
        self.block.check_not_failed()
        if planned.writes:
            if not planned.writes_temporary:
                self.block.check_writable(planned.shape.kind)
            if planned.writes_replicated:
                self._database.require_quorum()

    # --- the session's own statements --------------------------------------------------------------------------------

    def _run_utility(self, statement: Control | DdlText, parameters: Parameters) -> Answer:
        if parameters:
            raise ProgrammingError("this statement takes no parameters", sqlstate=states.UNDEFINED_PARAMETER)
        try:
            if not isinstance(statement, (Commit, Rollback, RollbackTo)):
                self.block.check_not_failed()
            if self.date_style is not DEFAULT:
                return self.date_style.run(run_utility, self, self._database, statement)
            return run_utility(self, self._database, statement)
        except BaseException:
            self.block.fail()
            raise

    def _apply_settings(self) -> None:
        """Put the settings into force."""
        if not self.block.is_open:  # what is set for transactions is for the next one
            self.block.modes.refresh()
        self.consistency.refresh(self.settings)
        style = parse_date_style(self.settings.get("datestyle"))
        if style != self.date_style:
            self.date_style = style
            self._choose_catalog()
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
