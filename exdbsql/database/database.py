"""An open database: its engine, statement cache, sessions and optional cluster node.

:func:`exdbsql.open_database` creates it. It routes commits and DDL to the local engine or the replicated log
(:mod:`exdbsql.replication.replicator`). Standalone databases, and transactions that use no replicated table, commit
without network access.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import ExitStack, closing
from contextvars import copy_context
from functools import partial
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Final, cast

from exdbsql.backup.files import file_errors
from exdbsql.backup.source import BackupSource
from exdbsql.cluster.threads import callbacks
from exdbsql.cluster.threads.fibers import offload
from exdbsql.commands.planning.cache_budget import CacheBudget
from exdbsql.commands.planning.statement_cache import DdlText, StatementCache
from exdbsql.common.forking import close_in_children, hint_after_fork
from exdbsql.common.notifications import NotificationBroker, Sent
from exdbsql.database.reclaimer import Reclaimer
from exdbsql.dbapi import database as public
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.bulk.costs import spill_for_commit
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.violations import ViolationScans
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.integrity.constraints import unique_conflict, was_looked_for
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.monitoring.certificates import CertificateWatch
from exdbsql.monitoring.statistics import Statistics
from exdbsql.replication.large.preparations import prepare_on_all_nodes
from exdbsql.replication.system_keeper import SystemKeeper
from exdbsql.schema.errors import (
    CommitOutcomeUnknownError,
    IntegrityError,
    InterfaceError,
    NoQuorumError,
    OperationalError,
)
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import make_folder, sync_folder
from exdbsql.schema.model.names.search_path import SearchPath
from exdbsql.schema.model.objects.access import SUPERUSER
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.sqlstate import ADMIN_SHUTDOWN, OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.threads.locks import new_reentrant_lock
from exdbsql.session.databases import CLOSE_WAIT_S
from exdbsql.session.group_commit import GroupCommit
from exdbsql.session.limits.watchdog import Watchdog
from exdbsql.session.locking.lock_manager import LockManager
from exdbsql.session.pids import Pids
from exdbsql.session.session import Session
from exdbsql.session.system.activity import Activity
from exdbsql.session.system.node_activity import NodeActivity
from exdbsql.session.system.own_waits import refuse_own_wait
from exdbsql.session.system.setting_functions import SettingFunctions

if TYPE_CHECKING:
    from exdbsql.archive.archiver import Archiver
    from exdbsql.backup.information import ArchiveParams, WithoutArchive
    from exdbsql.engine.durability.storage import Storage
    from exdbsql.replication.durability.node_storage import NodeStorage
    from exdbsql.replication.home_keeper import HomeKeeper
    from exdbsql.replication.replicator import Replication
    from exdbsql.streaming.slots import SessionSlots

_END_TIMEOUT_S: Final = 5.0
"""How long `close` waits for what other threads run to stop."""


class Database(public.Database):
    """An open database whose rows are in this process.

    Attributes:
        name: the `dbname`.
        other_names: those under which a login also finds the default database.
        engine: the tables and transactions.
        statements: the statement cache.
        locks: the lock manager.
        broker: delivers notifications to the sessions.
        statistics: the counters and statement statistics.
        certificates: the certificates of its ports.
        watch: the watchdog that enforces statement limits.
        replication: the node's replicator, or None.
        storage: the durable storage, or None for an in-memory database.
        group_commit: flushes the storage of a standalone database, or None.
        backups: the running backups, and the status of scheduled ones.
        system_keeper: assigns and aborts transaction IDs.
        home_keeper: copies and moves the databases that have a home, or None outside a cluster.
        is_stopping: its server drains or stops, and reports that it is not ready.
        activity: reports and signals the sessions.
    """

    def __init__(
        self,
        name: str,
        engine: Engine,
        replication: Replication | None = None,
        storage: Storage | NodeStorage | None = None,
    ) -> None:
        self.name = name
        self.other_names: Collection[str] = ()
        self.engine = engine
        engine.name = name
        with engine.commit_lock:
            engine.add_alias(name)
        self.statements = StatementCache(
            engine, CacheBudget(engine.memory.limit), path=SearchPath(default_database=name)
        )
        self.locks = LockManager(replication)
        engine.exchange.lock_free_rows = self.locks.local.lock_free_rows
        engine.exchange.first_locked_row = self.locks.local.first_locked_row
        self.broker = NotificationBroker() if replication is None else replication.log.broker
        self.statistics = Statistics()
        self.certificates = CertificateWatch(engine.supervisor)
        self.watch = Watchdog(engine.supervisor)
        self.replication = replication
        self.storage = storage
        self.group_commit = GroupCommit(cast("Storage", storage)) if storage and not replication else None
        self.backups = BackupSource(engine, replication, storage.folder if storage and not replication else None)
        self._archiver: Archiver | None = None
        self._may_migrate = self.group_commit is not None and cast("Storage", storage).is_of_earlier_release
        self.system_keeper = SystemKeeper(engine, replication)
        if self.group_commit is not None:
            self.system_keeper.slots.flush = partial(self.group_commit.settle, wait=True, own_bytes=0)
        self.slot_users: dict[Session, SessionSlots] = {}
        self.pids = Pids[Session](self.node_id or 0)
        self.activity = NodeActivity(self)
        self._sessions = self.pids.sessions.values()
        self.home_keeper: HomeKeeper | None = None
        if replication is not None:
            from exdbsql.replication import home_keeper  # Only a node loads the cluster.

            self.home_keeper = home_keeper.HomeKeeper(engine, replication, self.commit_ddl)
        engine.hooks.on_access_changed = partial(_follow_access, self._sessions, replication, self.home_keeper)
        engine.hooks.on_database_removed = partial(_end_sessions, self._sessions)
        engine.hooks.has_other_writers = partial(_has_other_writers, self._sessions, replication is not None)
        engine.hooks.on_late_constraint = ViolationScans(engine).request
        reclaimer = Reclaimer(
            engine,
            self._release_stale_plans,
            lambda: [one.block.transaction for one in self.sessions()],
            is_node=replication is not None,
        )
        engine.hooks.on_discarded, engine.disk.damaged_files.free_discarded = reclaimer.note, reclaimer.collect
        if replication is not None:
            replication.forget_plans = self.statements.forget_plans
            if replication.uses_tls:
                self.certificates.add("cluster", replication.node.certificates)
        self._lock = new_reentrant_lock()  # a forgotten connection may be collected, and forgets its session, inside it
        self._closed = self.is_stopping = False
        engine.history.ready()
        close_in_children(self)
        if self.home_keeper is not None:
            self.home_keeper.wake()

    @property
    def dictionary(self) -> Dictionary:
        """The current dictionary."""
        return cast("Dictionary", self.engine.dictionary)

    @property
    def node_id(self) -> int | None:
        """The node's id in its cluster, or None."""
        return None if self.replication is None else self.replication.node_id

    def connect(self, database: str | None = None, *, plain_values: bool = False) -> Connection:
        """Open a connection for use by one thread at a time. `database` is one that CREATE DATABASE made.

        Raises:
            InterfaceError: the database is closed.
        """
        return Connection(self.log_in(database), plain_values=plain_values)

    def log_in(self, database: str | None) -> Session:
        """Open the session of a connection."""
        return self._log_in(self.open_session(), database)

    def open_session(self, database: str | None = None) -> Session:
        """Open a session. Without `database` it has not logged in, and so lacks the stored settings.

        Raises:
            InterfaceError: the database is closed.
        """
        session = Session(self)
        session.coordination.check_long_wait = partial(refuse_own_wait, session)
        activity = Activity(session, self, self.activity)
        session.block.given_values.settings = SettingFunctions(session.settings, session.block, activity)
        if self.activity.scope != "node":
            session.settings.set_defaults({"activity_scope": self.activity.scope})
        with self._lock:
            if self._closed:
                raise InterfaceError(f"the database {self.name} is closed", sqlstate="08003", hint=hint_after_fork())
            self.pids.sessions[session.pid] = session
        return session if database is None else self._log_in(session, database)

    @staticmethod
    def _log_in(session: Session, database: str | None) -> Session:
        try:
            session.log_in(SUPERUSER, database)
            session.settings.require_stored_zone()
        except BaseException:
            session.close()
            raise
        return session

    def finish_opening(
        self, params: ArchiveParams | None, without_archive: WithoutArchive | None = None, marker: Path | None = None
    ) -> None:
        """Migrate the directory of an earlier release, and archive until the database closes if `params` is given.

        A database in memory notes in `marker` that it archives.

        Raises:
            OperationalError: 55000, the directory has been archived, and the first two arguments are None. 58030, the
                marker cannot be written. The database is closed in both cases.
        """
        if marker is not None:
            with ExitStack() as on_error, file_errors(marker):
                on_error.callback(self.close)
                _update_marker(marker, self.name, params, without_archive)
                on_error.pop_all()
        if params is None and self.engine.history.is_archived:
            if without_archive is None:
                self.close()
                raise _lacks_archive(self.name)
            if without_archive == "end":
                self.engine.history.end_archiving()
        if self.storage is not None and (params is not None or without_archive == "end"):
            from exdbsql.database.folder_settings import update_recorded_archive

            folder = self.storage.folder.resolve()
            update_recorded_archive(folder if self.replication is None else folder.parent, params)
        if self._may_migrate:  # Only now, because a refused start must leave the directory to its former release.
            from exdbsql.engine.upgrade.directories import migrate

            self._may_migrate = False
            migrate(cast("Storage", self.storage))
        if params is not None:
            from exdbsql.archive.archiver import Archiver

            self._archiver = Archiver(params, self.engine, self.replication, self.backups)
            self.backups.archive_status = self._archiver.status

    def sessions(self) -> list[Session]:
        """The open sessions."""
        return list(self._sessions)

    def slots_of(self, session: Session) -> SessionSlots:
        """A session's access to the replication slots."""
        from exdbsql.streaming.slots import SessionSlots  # Most programs never use one.

        if session not in self.slot_users:
            self.slot_users[session] = SessionSlots(session, self.slot_users)
        return self.slot_users[session]

    def forget(self, session: Session) -> None:
        """Unregister a closed session."""
        self.backups.end(session)
        if (slots := self.slot_users.pop(session, None)) is not None:
            slots.close()
        with self._lock:
            self.pids.sessions.pop(session.pid, None)

    def _release_stale_plans(self) -> None:
        """Release the plans of dropped tables and indexes, also those of idle sessions with private plans."""
        for cache in {self.statements, *(session.plans.statements for session in self.sessions())}:
            cache.forget()

    def follow_early_data(self) -> None:
        """Pass the node's early data setting to all sessions."""
        early = None if self.replication is None else self.replication.early
        with self._lock:
            for session in list(self._sessions):
                session.block.early = early

    def sessions_with_writes(self, *, other_than: object) -> int:
        """How many other sessions have an open transaction that changed something."""
        with self._lock:
            return sum(session.block.has_writes for session in list(self._sessions) if session is not other_than)

    def sessions_in(self, database: str) -> list[Session]:
        """This node's open sessions in a database."""
        return [session for session in list(self._sessions) if session.path.database == database]

    @property
    def is_closed(self) -> bool:
        """Whether `close` was called."""
        return self._closed

    @property
    def n_sessions(self) -> int:
        """How many sessions are open."""
        return len(self._sessions)

    # --- changes -----------------------------------------------------------------------------------------------------

    def commit(self, transaction: Transaction, sync: bool = True, sent: Sent | None = None) -> None:
        """Commit a transaction. The transaction ends even if the commit fails.

        Args:
            transaction: the transaction to commit.
            sync: whether to wait until a durable database has flushed the commit.
            sent: its notifications.

        Raises:
            ConflictError, IntegrityError: a concurrent commit conflicts. A violation that ON CONFLICT would have
                handled raises ConflictError.
            OperationalError: the disk write failed.
            NoQuorumError, CommitOutcomeUnknownError, ClusterStoppedError: the replicated commit failed.
        """
        try:
            if self.replication is None:
                if sent is None:
                    transaction.commit()
                else:
                    self.broker.commit_locally(sent, transaction.commit, partial(self._flush, transaction, sync))
            elif sent is not None and self.replication.notifies_locally(transaction):
                steps = partial(self.replication.commit, transaction), partial(self._flush, transaction, sync)
                commit = partial(self.broker.commit_locally, sent, *steps)
                offload(partial(copy_context().run, commit))  # a fiber must not be suspended with the broker's lock
            elif sent is not None and self.replication.is_ready and not transaction.has_writes:
                try:
                    self.replication.commit(transaction, sent)
                except NoQuorumError, CommitOutcomeUnknownError:  # the node was cut off during the commit
                    self.broker.deliver(sent)
            else:
                self.replication.commit(transaction, sent)
        except IntegrityError as error:
            if was_looked_for(error, transaction.arbiters):
                raise unique_conflict(error) from error
            raise
        if self.storage is not None:
            self._flush(transaction, sync)
        if transaction.catalog is not None:
            self.statements.forget()

    def _flush(self, transaction: Transaction, sync: bool) -> None:
        if (storage := self.group_commit or self.storage) is not None:
            storage.settle(wait=sync, own_bytes=transaction.logged_bytes)

    def require_quorum(self) -> None:
        """Refuse the first write to a replicated table where its commit could not succeed.

        Raises:
            NoQuorumError: says the sum of ranks.
            ClusterStoppedError: the cluster runtime has stopped.
        """
        if self.replication is not None:
            self.replication.require_quorum()

    def wait_ready(self) -> None:
        """Before the first use of a replicated table: wait until this node has the cluster's rows.

        Raises:
            NoQuorumError: it does not become a member in time; says what it waits for.
        """
        if self.replication is not None:
            self.replication.wait_ready()

    @property
    def is_joining(self) -> bool:
        """Whether the node has yet to become a member of its cluster."""
        return self.replication is not None and not self.replication.is_ready

    @property
    def is_at_hand(self) -> bool:
        """Whether a statement can start without waiting for cluster membership or a commit in progress."""
        replication = self.replication
        is_member = replication is None or replication.is_ready or replication.is_detached
        return is_member and not self.engine.commit_lock.locked()

    def execute_ddl(self, ddl: DdlText) -> None:
        """Execute DDL in a separate transaction, on all nodes of a cluster.

        Raises:
            ProgrammingError: the statement is invalid for the current dictionary.
            IntegrityError: existing rows violate a new unique index.
            Error: a cluster error, as for a commit.
        """
        with closing(self.open_session()) as session:
            session.autocommit = True
            session.run(ddl.text)

    def commit_ddl(self, statement: DdlStatement) -> None:
        """Commit a statement in a session of its own, so that no caller's transaction can undo it."""
        with closing(self.open_session()) as session:
            session.autocommit = True
            session.perform(lambda transaction: transaction.execute_ddl(statement))

    def rehearse(self, transaction: Transaction) -> None:
        """Build the tables and indexes of a transaction's DDL on all nodes, ahead of its commit (R15)."""
        spill_for_commit(transaction)
        if self.replication is None:
            prepare_on_all_nodes(self.engine, transaction)
        else:
            self.replication.prepare_bulk(transaction)

    def catch_up(self) -> None:
        """Wait until this node has applied what is committed on any node. It raises what `require_quorum` raises."""
        if self.replication is not None:
            self.replication.reach_quorum()
            self.replication.read_mark()

    # --- the end -----------------------------------------------------------------------------------------------------

    def close(self) -> None:
        """Roll back and close all sessions and release the rows. Repeated calls have no effect.

        A node that is still in its cluster leaves as if it had crashed, and its rank is missing from the quorum. Use
        ``con.stop()`` for an orderly shutdown.

        Raises:
            ClusterError: the caller is a cluster callback. The database stays open.
        """
        self.refuse_close_in_callback()
        with self._lock:
            if self._closed:
                return
            self._closed = True
            sessions = list(self._sessions)
        if self.home_keeper is not None:
            self.home_keeper.task.stop(0)
        for session in sessions:  # all at once: none goes on while others are waited for
            session.begin_shutdown()
        deadline = monotonic() + _END_TIMEOUT_S
        for session in sessions:
            session.end(deadline - monotonic())
        if self.replication is not None:
            self.replication.close()
            self.replication.peer_sessions.close()
        if self.home_keeper is not None:
            self.home_keeper.task.join(_END_TIMEOUT_S)
        self.certificates.close()
        self.system_keeper.close()
        if self._archiver is not None:
            self._archiver.close()
        if self.group_commit is not None:
            self.group_commit.close()
        if self.storage is not None:
            self.storage.close()  # its last checkpoint begins a transaction
        self.engine.close()
        self.engine.disk.close()

    def refuse_close_in_callback(self) -> None:
        """Raise ClusterError in a callback of the cluster, for which a close would wait."""
        if self.replication is not None:
            callbacks.refuse("close()")

    def after_fork(self) -> None:
        """Close the database in a forked child without sending messages."""
        self._lock = new_reentrant_lock()
        self._closed = True
        for session in list(self._sessions):
            session.after_fork()
        if self.replication is not None:
            self.replication.after_fork()
        if self.storage is not None:
            self.storage.after_fork()


def _has_other_writers(sessions: Collection[Session], is_member: bool) -> bool:
    return is_member or len(sessions) > 1


def _follow_access(sessions: Collection[Session], replication: Replication | None, keeper: HomeKeeper | None) -> None:
    """End the sessions whose provisional login was revoked, or whose home has moved. They may be listening or streaming."""
    if replication is not None and not replication.is_ready:  # A joining node replays earlier states of the roles.
        return
    for session in list(sessions):
        if session.terminated_by is None and (error := session.login_refusal() or session.home_refusal(ADMIN_SHUTDOWN)):
            session.terminate(error)
    if keeper is not None:
        keeper.wake()


def _end_sessions(sessions: Collection[Session], name: str) -> None:
    """End the sessions in a database that another node dropped or renamed."""
    for session in list(sessions):
        if session.path.database == name:
            session.end_later(CLOSE_WAIT_S)


def _update_marker(path: Path, name: str, params: ArchiveParams | None, without_archive: WithoutArchive | None) -> None:
    if params is not None:
        make_folder(path.parent)
        path.touch()
        sync_folder(path.parent)
    elif without_archive == "end":
        path.unlink(missing_ok=True)
    elif without_archive is None and strict_paths.exists(path):
        raise _lacks_archive(name)


def _lacks_archive(name: str) -> OperationalError:
    return OperationalError(
        f"the database {name} has been archived, but this start names no archive",
        sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
        hint="To keep archiving, give the archive again: serve --archive URL, url in [archive], EXDBSQL_ARCHIVE_URL, or "
        "archive= in Python. To let the commits wait for a later start with the archive, give --without-archive pause. "
        "To stop archiving, give --without-archive end. In Python and in [database], that option is without_archive.",
    )
