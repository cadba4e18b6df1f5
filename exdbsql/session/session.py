"""A local session, composed of its transaction block, locks, plans and statement pipeline.

Statements run through :mod:`.pipeline`. As in PostgreSQL, an error marks an open transaction as failed. Statements then
raise 25P02 until ROLLBACK or ROLLBACK TO SAVEPOINT.
"""

from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from math import inf
from time import monotonic, perf_counter, sleep
from typing import Any, NamedTuple, Protocol

from exdbsql.commands.cluster_calls import NodeCalls
from exdbsql.commands.configuration.setting_definitions import kilobytes, milliseconds
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.copy.copy_in import CopyIn
from exdbsql.commands.copy.copy_out import CopyOut
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.commands.syntax.prepared_syntax import Prepare
from exdbsql.common.client_defaults import SITE_DEFAULTS, postgresql_defaults
from exdbsql.common.interface import DISCONNECTED, FAILED, IDLE, KEPT_NOTICES, OPEN, SessionInterface
from exdbsql.common.large_input import COPIES
from exdbsql.common.notifications import Notification
from exdbsql.common.result import Parameters, Result, result_of
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.system.slots import all_slots
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, InterfaceError, OperationalError, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.access import SUPERUSER, denied
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase, CreateDatabase, DropDatabase
from exdbsql.schema.notices import Notice
from exdbsql.schema.threads.cancellation import Cancellation, executing
from exdbsql.schema.threads.supervisor import is_background_thread
from exdbsql.schema.values.date_style import DateStyle
from exdbsql.schema.values.date_style import current as current_date_style
from exdbsql.schema.values.object_names import Resolver
from exdbsql.session.commits import Committer
from exdbsql.session.databases import (
    CLOSE_WAIT_S,
    VoterSessions,
    check_database_statement,
    chosen_database,
    may_become_alias,
    require_unused,
)
from exdbsql.session.forecast import Forecast
from exdbsql.session.limits.memory_budget import HISTORY_BYTES
from exdbsql.session.limits.reservations import Reservation
from exdbsql.session.limits.watchdog import Limits
from exdbsql.session.locking.coordination import SessionCoordination
from exdbsql.session.owner import SessionOwner
from exdbsql.session.pids import Pids
from exdbsql.session.pipeline import Pipeline
from exdbsql.session.plans import SessionPlans
from exdbsql.session.routines.host import SessionHost
from exdbsql.session.statement_timer import StatementTimer
from exdbsql.session.table_access import TableAccess
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.held_state import HeldState
from exdbsql.session.transactions.shared_snapshots import SessionSnapshots
from exdbsql.session.transactions.transaction_block import TransactionBlock
from exdbsql.session.utilities import Utilities
from exdbsql.session.utility_steps import UtilitySteps


class Client(NamedTuple):
    """A remote client: its socket address, and thread-safe functions that end its connection and its request."""

    peer: object
    disconnect: Callable[[Error], None]
    cancel: Callable[[], None]
    cipher: tuple[str, str, int] | None = None
    """With TLS, the name of the cipher, the version of the protocol and the bits of the key."""
    server: object = None
    """The socket address that the client has connected to."""


class SessionRegistry(SessionOwner, Protocol):
    """A database with its open sessions. The parts of a session see only the `SessionOwner`."""

    pids: Pids[Session]
    slot_users: dict[Session, Any]

    def slots_of(self, session: Session) -> Any:
        """The session's :class:`~exdbsql.streaming.slots.SessionSlots`, which `slot_users` then has."""

    def sessions(self) -> list[Session]:
        """The open sessions."""

    def sessions_in(self, database: str) -> list[Session]:
        """This node's open sessions in a database."""

    def open_session(self, database: str | None = None) -> Session:
        """Open a session in a database."""

    def forget(self, session: Session) -> None:
        """Unregister a closed session."""


class Session:
    """The :class:`~exdbsql.common.interface.SessionInterface` of a database in this process.

    Attributes:
        on_cancel_request: receives the key of a CancelRequest for this session, in any thread.
        unnamed_portal: returns the statement of the protocol's unnamed portal, if there is one.
        on_close: called when the session has ended.
        open_sibling: opens a superuser's session in another database of the same engine.
        notices: those that the client has not received yet.
        prepared: statements that PREPARE has given a name.
        copying: the COPY FROM that is under way.
        reservation: the memory that it has set aside for large input or a large commit.
        history_bytes: the size up to which a cursor without SCROLL keeps the rows that it has passed, or None for any.
        may_use_files: whether COPY may read and write files of this process's machine.
    """

    def __init__(self, database: SessionRegistry) -> None:
        self.pid, self.started = database.pids.next_free(), datetime.now(UTC)
        self.client: Client | None = None
        self.on_cancel_request: Callable[[bytes], None] | None = None
        self.terminated_by: Error | None = None
        self.unnamed_portal: Callable[[], str | None] = lambda: None
        self.may_use_files = True
        self.on_close: Callable[[], object] = bool
        self.open_sibling: Callable[[str], SessionInterface] = database.open_session
        self.copying: CopyIn | None = None
        self.prepared: dict[str, Prepare] = {}
        self.engine, self.settings = database.engine, Settings()
        self._database, self.cancellation, self.cluster = database, Cancellation(), NodeCalls(database, self)
        self.notices: list[Notice] = []
        in_cluster = database.replication is not None
        if database.replication is not None:
            self.settings.is_standby = partial(database.replication.is_standby, "")
            if database.replication.hub_only:
                self.settings.report(hub_only="on")
        if database.storage is not None:
            self.settings.report(data_directory=str(database.storage.folder), fsync="on", data_checksums="on")
        if database.backups.awaits_archive is not None:
            self.settings.report(archive_mode="on")
        locks = SessionCoordination(database, self.settings, self.cancellation, self.notice)
        self.coordination: SessionCoordination = locks
        block = TransactionBlock(database.engine, self.settings, locks, in_cluster=in_cluster)
        self.block: TransactionBlock = block
        block.early = None if database.replication is None else database.replication.early
        guard = self._guard = ConcurrencyGuard(block, self.cancellation, in_cluster=in_cluster)
        self.consistency: Consistency = Consistency(database, block, guard)
        plans = SessionPlans(database, self.settings, block, guard, self.notice)
        plans.after_planning = self.consistency.after_planning
        self.plans: SessionPlans = plans
        timer = self.timer = StatementTimer(
            self.pid, self.settings, block, plans, self.consistency, database.statistics
        )
        self.reservation = Reservation(database.watch.reservations, self.cancellation)
        if self.reservation.is_limited:
            block.given_values.reserving = self.reservation.holding
            self.settings.report(max_row_size=str(int(database.watch.reservations.limit_bytes) // COPIES))
        if database.replication is not None:
            block.given_values.check_rows = database.replication.check_written
            self.settings.report(max_row_size=str(database.replication.row_limit()))
        committer = Committer(
            self.settings, block, locks, guard, timer, self.consistency, plans.check_commit, self.reservation
        )
        self.committer = committer
        self.check_held = self.settings.check_growth = HeldState(database.engine, block, self.prepared).check_growth
        utilities = Utilities(self, block, guard, timer, committer, self.check_held)
        access = self.table_access = TableAccess(block, guard, plans)
        steps = UtilitySteps(block, guard, self.consistency, plans, access, committer)
        pipeline = Pipeline(block, guard, timer, self.consistency, plans, access, committer, utilities, steps)
        self.pipeline = pipeline
        self.streams, self.open_query = pipeline.streams, pipeline.open_query
        self.history_bytes: int | None = None
        self.forecast = Forecast(database, block, plans, self.consistency)
        self.snapshots = SessionSnapshots(database.engine, block)
        self.notifications = locks.notifications
        self.notifications.pid, self.notifications.in_transaction = self.pid, lambda: block.is_open
        locks.end_session = self.terminate
        self.settings.changed, locks.on_wait = self._apply_settings, self._note_wait

        # The methods that a part implements are bound here, which saves a call.
        self.run, self.run_many, self.run_batch = pipeline.run, pipeline.run_many, pipeline.run_batch
        self.run_nested, self.perform, self.enter_statement = steps.run_nested, steps.perform, steps.enter_statement
        self.run_as_transaction = steps.run_as_transaction
        self.check_may_run, self.lock_tables = access.check_may_run, access.lock_tables
        self.commit, self.rollback, self.renew = committer.commit, committer.rollback, committer.renew
        self.fire_deferred = committer.fire_deferred
        self.run_cancellable = guard.run_cancellable
        self.require_superuser, self.require_privilege = plans.require_superuser, plans.require_privilege
        self.require_create, self.check_roles = plans.require_create, plans.authorization.access
        self.check_preparable, self.known_plan, self.redact = plans.check_preparable, plans.known_plan, plans.redact
        self.check_room, self.try_plan = database.watch.check_room, plans.try_plan
        self.mark_provisional, self.login_refusal = plans.mark_provisional, plans.login_refusal
        self.check_commit, self.is_logged = plans.check_commit, self.forecast.is_logged
        self.host = block.given_values.host = SessionHost(self, database, guard, committer)
        if self.settings.get("hub_only") == "on":
            self.settings.offer_defaults(SITE_DEFAULTS)
        elif in_cluster:
            self._apply_settings()
        if database.engine.memory.limit is not None:
            self.limit_statements()

    def use_postgresql_defaults(self) -> None:
        """Give a new session the defaults of PostgreSQL's clients. Settings of the role, database or login win."""
        self.settings.offer_defaults(postgresql_defaults(hub_only=self.settings.get("hub_only") == "on"))

    def log_in(self, name: str, database: str | None = None) -> None:
        """Make a new session run as an authenticated role. This method does not block.

        Raises:
            OperationalError: the role cannot log in (28000) or lacks the CONNECT privilege (42501), or the database
                does not exist (3D000), accepts no connections (55000) or has another home (57P03).
        """
        if may_become_alias(self._database, database):
            self.plans.log_in_again = partial(self._enter, name, database)
        self._enter(name, database)

    def _enter(self, name: str, database: str | None) -> None:
        chosen = chosen_database(self._database, database)
        self.plans.authorization.log_in(name, chosen)
        self.coordination.use_database(chosen)
        self.plans.use_path(self.path._replace(database=chosen))
        if (replication := self._database.replication) is not None:
            self.settings.is_standby = partial(replication.is_standby, chosen)
        if (error := self.home_refusal(states.CANNOT_CONNECT_NOW)) is not None:  # A move now finds the session.
            raise error

    def home_refusal(self, sqlstate: str) -> Error | None:
        """The error if this node must not serve the session's database to its role. Any thread may call this."""
        replication, database = self._database.replication, self.path.database
        if replication is None or not replication.homes.is_closed(database):
            return None
        is_superuser = self.engine.dictionary.access.is_superuser(self.login_name)
        return None if is_superuser else replication.homes.refusal(database, "serve", sqlstate)

    @property
    def login_name(self) -> str:
        """The role that logged in, regardless of SET SESSION AUTHORIZATION, or "" if it was dropped."""
        return self.plans.authorization.login_name()

    def require_signal(self, login: str, what: str, *, is_superuser: bool = False) -> None:
        """Raise 42501 unless the current role may interrupt a session. `what` completes "permission denied to".

        `is_superuser` is the word of the session's node, which may have newer roles than this one.
        """
        if not self.plans.authorization.may_signal(SUPERUSER if is_superuser else login):
            raise denied(f'permission denied to {what} of role "{login}"')

    @property
    def database(self) -> SessionRegistry:
        """The open database that the session belongs to."""
        return self._database

    @property
    def database_name(self) -> str:
        """The result of current_database()."""
        return self.path.database or self._database.name

    @property
    def names(self) -> Names:
        """The definitions under the session's search path."""
        return Names(self.dictionary, self.path)

    def object_names(self) -> Resolver:
        """The names and OIDs that the session sees now."""
        return self.plans.object_names()

    @property
    def dictionary(self) -> Dictionary:
        """The definitions that this session sees: its transaction's own, where that has executed DDL."""
        return self.plans.catalog.dictionary

    @property
    def permanent_dictionary(self) -> Dictionary:
        """The same without temporary relations."""
        transaction = self.block.transaction
        return self.engine.dictionary if transaction is None else transaction.below

    @property
    def catalog(self) -> Catalog:
        """The definitions and tables that this session sees."""
        return self.plans.catalog

    @property
    def tables(self) -> Mapping[str, StoredTable]:
        """The tables that this session sees."""
        return self.plans.catalog.tables

    @property
    def path(self) -> SearchPath:
        """The database and search path."""
        return self.plans.path

    @property
    def date_style(self) -> DateStyle:
        """The DateStyle setting."""
        return self._guard.date_style

    @property
    def last_query(self) -> str:
        """The text of the current or last statement."""
        return self.pipeline.last_query

    @property
    def transaction_state(self) -> str:
        """ "idle", "open", "failed" or "disconnected"."""
        if self.cancellation.has_ended:
            return DISCONNECTED
        if not self.block.is_open:
            return IDLE
        return FAILED if self.block.failed else OPEN

    @property
    def may_have_uncommitted_settings(self) -> bool:
        """See `SessionInterface`."""
        return self.settings.before is not None

    @property
    def is_running(self) -> bool:
        """Whether a statement or a blocking cluster call is in progress."""
        running = self.cancellation
        return bool(running.started or running.thread) or self.streams.is_sending or self.cluster.is_waiting

    @property
    def state(self) -> str:
        """One of "active", "waiting", "idle" and "idle in transaction"."""
        if self.coordination.awaited is not None:
            return "waiting"
        if self.is_running or self.copying is not None:
            return "active"
        return "idle in transaction" if self.block.is_open else "idle"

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
        """Return the notices since the last call."""
        if not self.notices:
            return []
        notices, self.notices = self.notices, []
        return [notice.full_text for notice in notices]

    def cancel(self) -> None:
        """From another thread, stop the current statement, COPY, exchange or barrier."""
        copying = self.copying
        if copying is not None:
            copying.cancel()
        self.cluster.cancel()
        self.cancellation.cancel()

    def begin_shutdown(self) -> bool:
        """Refuse new statements and cancel the running one, from any thread. Return whether the session is idle."""
        if self.cancellation.end_when_at_rest():
            return True
        self.cancellation.cancel()
        return False

    def end(self, timeout_s: float) -> None:
        """Cancel the running statement, wait up to `timeout_s` for its end, and close. Call it from another thread."""
        deadline = monotonic() + timeout_s
        while not self.begin_shutdown() and monotonic() < deadline:
            sleep(0.005)
        self._close()

    def terminate(self, error: Error) -> None:
        """End the session without waiting, from any thread. A remote client receives the error."""
        self.terminated_by = error
        if self.client is not None:
            self.client.disconnect(error)
        else:
            self.end_later(inf)
            self.cancel()

    def end_later(self, timeout_s: float) -> None:
        """Refuse statements at once, and call `end` in another thread. The caller may hold the commit lock."""
        self.engine.supervisor.start("end-session", self.end, timeout_s)
        self.begin_shutdown()

    def after_fork(self) -> None:
        """End the session in a forked process. There is no rollback, because the parent owns the transaction."""
        self.cancellation.end()

    def close(self) -> None:
        """Roll back and end. Closing twice is no error."""
        if not self.cancellation.has_ended:
            self._close()

    def abandon(self) -> None:
        """`close` for a destructor. It uses a new thread if this one may hold a lock, or closing may wait for it."""
        may_have_sent = self.block.early is not None and self.block.transaction is not None
        is_locked = self.engine.commit_lock.locked()
        if may_have_sent or is_locked or self.block.locks.may_block_close or is_background_thread():
            self.engine.supervisor.start_bare("end-session", self.close)
        else:
            self.close()

    def _close(self) -> None:
        self.block.rollback()
        self.streams.close()
        self.reservation.release()
        self.block.locks.close()
        self.block.temporary.forget()
        self.host.forget()
        self.prepared.clear()  # a session is part of reference cycles, so it may outlive its client for long
        self.settings.drop_custom()
        self.block.given_values.outdate_constants()
        self.plans.choose_catalog()  # the private plans hold the temporary tables
        self.cancellation.end()
        self._database.watch.set(self.cancellation, Limits())
        self._database.forget(self)
        self.on_close()

    # --- statements --------------------------------------------------------------------------------------------------

    def execute(self, sql: str, params: Parameters = None) -> Result:
        """Run one statement; the result is complete, with names."""
        return result_of(self.run(sql, params), tuple(self.take_notices()))

    def plan(self, sql: str, parameters: Parameters = None, *, will_run: bool = True) -> PlannedStatement:
        """Plan a query or a data-modifying statement, and take its table locks. Another statement raises 42601."""
        if not will_run and self.dictionary.access.is_superuser(self.settings.current_user):
            described = self.plans.try_plan(sql, parameters)
            if isinstance(described, PlannedStatement) and described.is_denied:  # A dump grants privileges last.
                return described
        while isinstance(found := self.plans.prepare(sql, parameters), PlannedStatement):
            self.table_access.lock_weakly(self.table_access.locks_of(found, parameters))
            if found.dictionary is self.dictionary:
                return found
        raise ProgrammingError("expected a query or a data-modifying statement", sqlstate=states.SYNTAX_ERROR)

    def plan_query(self, sql: str, parameters: Parameters = None, *, will_run: bool = True) -> PlannedStatement:
        """Like `plan`, for a query that neither changes nor locks rows."""
        found = self.plan(sql, parameters, will_run=will_run)
        if not found.gives_rows or found.changes_rows or found.shape.kind == "CALL":
            raise ProgrammingError("expected a query that neither changes nor locks rows", sqlstate=states.SYNTAX_ERROR)
        return found

    def check_database_statement(self, statement: CreateDatabase | AlterDatabase | DropDatabase) -> None:
        """Raise an error if this session cannot run the statement now. FORCE ends the sessions in the database."""
        if not check_database_statement(self, statement):
            return
        local = partial(self._database.sessions_in, statement.name)
        remote = VoterSessions(self._database, statement.name, self.cancellation.check)
        if isinstance(statement, DropDatabase) and statement.force:
            others = local()
            for other in others:
                self.require_signal(other.login_name, "end a session")
            remote.terminate(self.settings.current_user, self.require_signal)
            for other in others:
                other.end(CLOSE_WAIT_S)
        require_unused(
            statement.name, lambda: [f"Session {one.pid} uses the database." for one in local()] + remote.described()
        )
        for slot in all_slots(self.engine):
            if slot.database == statement.name:
                if not isinstance(statement, DropDatabase):
                    message = f'database "{slot.database}" is used by replication slot "{slot.name}"'
                    raise OperationalError(message, sqlstate=states.OBJECT_IN_USE)
                self._database.slots_of(self).drop(slot.name)

    def import_snapshot(self, identifier: str) -> None:
        """Execute SET TRANSACTION SNAPSHOT."""
        exporters = [other.snapshots for other in self._database.sessions()]
        self._guard.run_guarded(self.consistency.before_snapshot, True, None)  # It may serve replicated tables.
        self._guard.run_guarded(self.snapshots.adopt, identifier, exporters)

    def receive_notifications(self, timeout_s: float) -> list[Notification]:
        """Wait for the next batch of notifications. Return none after the timeout."""
        self._guard.check_may_start()
        return self.coordination.receive(timeout_s)

    def create_function(
        self,
        name: str,
        arguments: Sequence[str],
        result: str,
        function: Callable[..., Any],
        *,
        strict: bool,
        deterministic: bool = False,
    ) -> None:
        """A function of the program's, for all sessions of the database."""
        self._database.statements.user_functions.add_function(
            name, arguments, result, function, strict=strict, deterministic=deterministic
        )
        self._forget_plans()

    def create_aggregate(
        self, name: str, arguments: Sequence[str], result: str, accumulator: Callable[[], Any]
    ) -> None:
        """An aggregate of the program's, for all sessions of the database."""
        self._database.statements.user_functions.add_aggregate(name, arguments, result, accumulator)
        self._forget_plans()

    def _forget_plans(self) -> None:
        for cache in {self._database.statements, self.plans.statements}:
            cache.forget_plans()
        self.host.forget()

    def forget_plans(self) -> None:
        """DISCARD PLANS: discard the plans that this session uses, also those that it shares."""
        self.plans.statements.forget_plans()
        self.host.forget()

    def copy_in(self, sql: str) -> CopyIn:
        """Begin a COPY FROM STDIN; errors as of :class:`~exdbsql.commands.copy.copy_in.CopyIn`."""
        return self._begin_copy(CopyIn, sql)

    def copy_out(self, sql: str) -> CopyOut:
        """Begin a COPY TO STDOUT; errors as of :class:`~exdbsql.commands.copy.copy_out.CopyOut`."""
        return self._begin_copy(CopyOut, sql)

    def record_copy(self, rows: int) -> None:
        """Add a finished COPY FROM STDIN to the statistics."""
        self.timer.finish_copy(self.last_query, rows)

    def _begin_copy[T](self, kind: Callable[[Session, Copy], T], sql: str) -> T:
        self.pipeline.last_query, self.timer.started = sql, perf_counter()
        if self.consistency.catches_up:
            self.consistency.before_statement(sql)
        statement = self.plans.prepare(sql)
        if self.consistency.has_only_definitions:
            self.consistency.before_utility(sql)
        if not isinstance(statement, Copy) or statement.file is not None:
            raise InterfaceError("a stream requires COPY ... FROM STDIN or COPY ... TO STDOUT")
        try:
            self.block.check_not_failed()
            return self.date_style.run(kind, self, statement)
        except BaseException:
            self.block.fail()
            raise

    def _note_wait(self) -> None:
        self.timer.note_wait()
        self.consistency.end_barrier()

    def _apply_settings(self) -> None:
        """Put the settings into force."""
        block = self.block
        if block.is_open:  # what is set for transactions is for the next one
            block.modes.choose_steps()
            block.modes.checks_statements |= block.failed
        else:
            block.modes.refresh()
        self.consistency.refresh(self.settings)
        block.locks.refresh(self.settings)
        if block.transaction is not None:
            block.transaction.takes_locks = block.locks.waits
        self.timer.refresh()
        if (style := self.settings.date_style()) != self.date_style:
            self._guard.use_date_style(style)
            if executing.get() is self.cancellation:  # The rest of the statement has the new style.
                current_date_style.set(style)
            self.plans.choose_catalog()
        self.plans.follow_path()
        block.given_values.settings_changed()
        if block.transaction is not None and block.given_values.is_replica:
            block.transaction.is_plain = False
        self.limit_statements()

    def limit_statements(self) -> None:
        """Put the settings `statement_timeout` and `work_mem` into force."""
        timeout_ms = milliseconds(self.settings.get("statement_timeout"))
        memory_kb = kilobytes(self.settings.get("work_mem"))
        memory_bytes = memory_kb * 1024 or self._database.watch.default_work_memory(self.engine.memory.limit)
        limits = Limits(timeout_ms / 1000 if timeout_ms else None, memory_bytes)
        self._database.watch.set(self.cancellation, limits)
        self.block.given_values.work_memory = memory_bytes
        self.history_bytes = memory_bytes if self._database.watch.budget is None else HISTORY_BYTES

    def notice(self, text: str, level: str = "") -> None:
        """Add a notice to the next result. `client_min_messages` filters by `level`, or else by the text's prefix."""
        notice, locks = Notice.of(text), self.block.locks
        if notice.severity == "INFO" or self.settings.reports(level or notice.level):
            self.notices.append(notice)
            if locks.in_routine:  # they count towards `work_mem`
                locks.effects.append(self.notices.pop)
            elif not locks.effects:
                del self.notices[:-KEPT_NOTICES]
