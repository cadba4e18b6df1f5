"""Commits a node's transactions through the replicated log, and attaches or detaches the node.

1. A transaction that changed no replicated table commits locally, without messages or a quorum.
2. Otherwise the engine prepares it (:meth:`Replication.commit`). This detects conflicts with applied commits and
   reserves its LOCAL and DISTRIBUTED rows.
3. The write set is proposed with a token that is unique to this process. A large one goes ahead in parts (R17).
4. Every node applies the entry in log order (:mod:`exdbsql.replication.state_machine`) with the same outcome (R2,
   deterministic certification). The origin finds the prepared transaction by its token and publishes its node-local
   rows in the same step.
5. The committing thread receives the outcome. A conflict beside a staged commit can lead back to step 2 (R17).

A detached node commits everything locally (:mod:`exdbsql.replication.detached.detachment`).
"""

import contextlib
import itertools
import logging
import pathlib
import secrets
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from math import inf
from time import monotonic
from typing import Any, Final

from exdbsql.cluster.features import LEVEL_6_FORMS, LOWEST_LEVEL
from exdbsql.cluster.locks.client import CommitLocks
from exdbsql.cluster.parameters import ClusterParams, ModeMask
from exdbsql.cluster.replica.unapplied import UnappliedWrites
from exdbsql.cluster.state_machine import Origin
from exdbsql.cluster.state_machine import transaction_id as proposal_id
from exdbsql.cluster.threads.fibers import Fibers, holding, within_statement
from exdbsql.cluster.threads.waits import Wait
from exdbsql.common.forking import let_go
from exdbsql.common.notifications import Sent
from exdbsql.engine.bulk.costs import run_cancellable, spill_for_commit
from exdbsql.engine.bulk.preparation import prepare_on_origin
from exdbsql.engine.bulk.publication import large_commit, long_commit
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.index_problems import review_tables
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import PreparedCommit
from exdbsql.engine.txn.serializable import SerializableTransaction
from exdbsql.engine.txn.shared.faults import needs_room
from exdbsql.engine.txn.transaction import Transaction, goes_through_log
from exdbsql.engine.upgrade import rolling
from exdbsql.engine.upgrade.levels import STORED_READS
from exdbsql.replication import commit_ids
from exdbsql.replication.detached.detachment import Detachment, KeptTables
from exdbsql.replication.detached.discarded_rows import DiscardedRows, report_losses, saved_scripts
from exdbsql.replication.detached.local_changes import LocalChange
from exdbsql.replication.detached.unshipped_rows import Receivers
from exdbsql.replication.durability.in_doubt_recovery import InDoubtRecovery
from exdbsql.replication.durability.node_local_writes import with_local_writes
from exdbsql.replication.durability.node_records import reads_to_wire
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.durability.quorum_space import quorum_shortage
from exdbsql.replication.event_keys import with_event_key
from exdbsql.replication.homes.gate import HomeGate
from exdbsql.replication.large import large_rows, value_parts
from exdbsql.replication.large.early_rows import EarlyRows
from exdbsql.replication.large.peer_builds import BuildService
from exdbsql.replication.large.preparations import Peers, prepare_on_all_nodes
from exdbsql.replication.large.site_lag import LagService
from exdbsql.replication.large.stage_sender import ENTRY_BYTES, StageSender
from exdbsql.replication.large.staged_rows import OutgoingRows
from exdbsql.replication.logged_sequences import LoggedSequences
from exdbsql.replication.notification_relay import NotificationRelay
from exdbsql.replication.peers.history_copies import HistoryCopies
from exdbsql.replication.peers.peer_sessions import PeerSessions
from exdbsql.replication.peers.sql_addresses import SqlAddresses
from exdbsql.replication.ranges.keeper import RangeKeeper
from exdbsql.replication.state_machine import (
    ReplicatedStateMachine,
    closing_command,
    staged_command,
    tables_written,
    transaction_command,
    with_notifications,
)
from exdbsql.schema.errors import (
    ClusterError,
    CommitOutcomeUnknownError,
    ConflictError,
    Error,
    NoQuorumError,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.threads.cancellation import executing

_UNTESTED_BYTES: Final = 16 << 10
"""The margin of the reserve covers shorter commands."""

_ATTEMPTS: Final = 5
_NEVER_REACHED: Final = 2**62
"""A number that no incarnation gives to a proposal."""


class Replication:
    """Replicates one node's commits. Call `attach_node` before use; the node and the state machine need each other.

    Args:
        engine: the database.
        node_id: this node's id.
        max_rows, max_bytes: limits of one snapshot chunk. 0 bytes selects the default.
        start_timeout_s: how long the first use of a replicated table waits for membership.
        hub_only: whether the node starts as a site.
        founds_with_all: see `ClusterParams.founds_with_all`.
        uses_tls: whether its cluster port has a certificate.
        confined: whether it starts as a confined one.

    Attributes:
        node: the cluster node, after `attach_node`.
        log: the state machine for the cluster node.
        storage: the storage of a durable node, or None.
        early: sends rows before their commit under EARLY_DATA_SEND, and is None otherwise.
        homes: decides which databases this node serves.
        is_ready: the node has synchronised with a quorum or recovered its rows from disk. Until then, tables would
            wrongly appear empty.
        has_diverged: the replicated tables may differ from the cluster's (:mod:`exdbsql.cluster.replica.outcomes`).
        forget_plans: discards the cached plans, which run without a look at `is_ready`.
    """

    def __init__(
        self,
        engine: Engine,
        node_id: int,
        *,
        max_rows: int = 100,
        max_bytes: int = 0,
        start_timeout_s: float = 60.0,
        storage: NodeStorage | None = None,
        hub_only: bool = False,
        founds_with_all: bool = False,
        uses_tls: bool = False,
        confined: bool = False,
    ) -> None:
        self.node_id = node_id
        self.storage = storage
        self.hub_only, self.confined = hub_only, confined
        self.founds_with_all, self.uses_tls = founds_with_all, uses_tls
        self.is_ready = self.has_diverged = False
        self.has_synchronised = False  # It has caught up with its cluster since it started or began to attach.
        self.forget_plans: Callable[[], None] = lambda: None
        self._engine = engine
        self._start_timeout_s = start_timeout_s
        self._start_deadline = inf
        self.node: Any = None
        engine.features.has_level_6 = self._has_level_6
        engine.features.check_ddl = self._check_ddl
        self._prepared: dict[bytes, PreparedCommit] = {}
        self.homes = HomeGate(engine, node_id, lambda: self.node, self._prepared, lambda: self.has_synchronised)
        engine.exchange.check_peer = self.homes.check_peer
        engine.exchange.has_other_judges = self.homes.has_other_judges
        self._unknown: dict[str, bytes] = {}
        self._tokens = itertools.count()
        self._places: dict[bytes, int] = {}
        """Of commits under way that have a part on the disk of this node alone, by token."""
        self._free_places: list[int] = []
        self._new_places = itertools.count()
        self._process = commit_ids.new_process()
        self.on_detachment: Callable[[bool], None] = lambda is_detached: None
        """Called when `is_detached` changes."""
        self.on_synchronised: Callable[[], object] = bool
        """Called when `has_synchronised` becomes true."""
        self._detachment: Detachment | None = None
        self._has_cut_short = False
        """`close` has stopped waiting for a long entry. That fails with the database, and the next start applies it."""
        self._has_former_changes = False
        """Replicated rows were changed in a former incarnation outside of the cluster, and it is not known any more which."""
        self._save_folder: pathlib.Path | None = None
        self._kept = KeptTables(engine)
        self._recovery = InDoubtRecovery(engine, self._kept, self._prepared, storage)
        self.log = ReplicatedStateMachine(engine, node_id, self._prepared, self._kept, storage)
        self.unapplied = UnappliedWrites(tables_written)
        self.log.bound_chunks(max_rows, max_bytes)
        self.log.stop_serving = self.diverged
        self._stages = StageSender(self.log)
        self.early: EarlyRows | None = None
        self._relay = NotificationRelay(self.log, self._relaying_node, engine)
        self.log.broker.relay = self._relay_notifications
        self._part_prefix = value_parts.new_token_prefix(node_id)
        self._builds = BuildService(engine, self.log, lambda: self.node, self.log.backup_marks)
        self.history_copies = HistoryCopies(engine, lambda: self.node, LagService(lambda: self.node, self._builds))
        self.peer_sessions = PeerSessions(lambda: self.node, engine.supervisor, self.history_copies)
        self.sql_addresses = SqlAddresses(self.peer_sessions)
        self._ranges: RangeKeeper | None = None
        engine.sequence_log = LoggedSequences(self.ask)
        engine.hooks.members_have_room = self._builds.members_have_room
        engine.expects_staged = self.log.has_stages
        engine.sequences.holding = holding
        engine.enter_cluster(node_id, secrets.randbits(32))
        if storage is not None:
            storage.bind(self._recovery)

    def attach_node(
        self,
        node: Any,
        *,
        detached: bool = False,
        send_early: bool = False,
        awaits_seed: bool = False,
    ) -> None:
        """The cluster node that carries the commands.

        Args:
            node: a `ClusterNode`, or the model of a test.
            detached: it starts outside of its cluster. So does a node with changes that joining would discard.
            send_early: send rows of large transactions while they run.
            awaits_seed: the log on the disk does not have the seed rows yet.
        """
        self.node = self._stages.node = node
        former: list[LocalChange] = []
        self._send_early(send_early)
        self._engine.history.cluster_id = lambda: int(self.node.status().cluster)
        if self.storage is not None:
            self.is_ready = self.storage.has_log and not (awaits_seed or self.has_diverged)
            self.storage.start(detached=detached)
            self._start_deadline = monotonic() + self._start_timeout_s
            self.storage.is_cut_off = lambda: not self.node.can_commit()
            self.log.starting = None
            if self._engine.health.unreadable is not None:
                self.diverged()
                self.node.await_repair(self.storage.last_own_position, self._engine.health.unreadable)
            else:
                with self._engine.commit_lock:
                    review_tables(self._engine)
                former = self.storage.take_former_changes()
            if (former or self.storage.has_detached_changes) and not detached:
                logging.getLogger("exdbsql").warning(
                    "node %d stays detached, because it has changed replicated tables; "
                    "ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES saves the changes to a file and rejoins",
                    self.node_id,
                )
                self.node.detach()
                self._engine.exchange.drop_kept()
                detached = True
            if self.storage.is_alone and not detached:
                self.node.begin_anew(self._save_for_another)
        if detached:
            self._has_former_changes = self.storage is not None and self.storage.has_detached_changes
            self._set_detachment(detachment := Detachment(self._engine))
            if former:
                detachment.resume(former)

    def save_rows_in(self, folder: pathlib.Path, voters: set[int]) -> None:
        """Choose the folder for discarded rows, before recovery applies DDL. `voters` counts until `attach_node`."""

        def receivers() -> Receivers:
            if self.node is None:
                return Receivers(voters, {})
            return Receivers(self.node.exchange.voters(), self.node.exchange.announced())

        self._save_folder = self._kept.save_folder = folder
        self._kept.peers = receivers
        self.log.report_losses = partial(report_losses, folder)

    def saved_scripts(self) -> tuple[str, ...]:
        """The names of the files with discarded rows in the node's `state_dir`."""
        return saved_scripts(self._save_folder)

    def keep_ranges(self) -> None:
        """After `attach_node`, take the keys of LOCAL and DISTRIBUTED tables from ranges of this node."""
        folder = None if self.storage is None else self.storage.folder
        self._ranges = RangeKeeper(self._engine, self.node, folder, self.reach_quorum, self._ask)
        self._engine.sequences.ranges, self.log.check_ranges = self._ranges, self._ranges.wake

    def _save_for_another(self, another: bool) -> None:
        """The node was outside of its cluster when it ended, and joins. Where that is another cluster, nobody else may have its rows."""
        discarded = DiscardedRows(self._engine, self._save_folder, discard=True)
        discarded.before_replacing(another)
        for path in discarded.files:
            logging.getLogger("exdbsql").warning("the rows of this node's previous cluster are saved in %s", path)

    def _send_early(self, whether: bool) -> None:
        if self.early is not None:
            self.early.close()
        self.early = (self.early or EarlyRows(self._stages, self.log, self._may_send_early)) if whether else None

    def _may_send_early(self) -> bool:
        """A confined site would need a snapshot for a commit whose rows went ahead (R21)."""
        has_sites = self._engine.dictionary.access.admissions
        return not has_sites and self.can_commit() and self._has_level_6() and self.room_shortage() is None

    async def listen_beside(self, clients: Fibers) -> None:
        """Run the node in the event loop of an SQL service; see :meth:`ClusterNode.listen_beside`."""
        try:
            await self.node.listen_beside(clients, self.log.is_brief, self._engine.commit_lock.locked)
        except Error:
            if not self._has_cut_short:
                raise

    @property
    def holds_up_writes(self) -> bool:
        """Whether a write waits until the node is a member; its disk may have rows to show before."""
        return not self.has_synchronised and self._detachment is None

    def can_commit(self) -> bool:
        """Whether the node can commit to its cluster. A short election does not matter, because commits wait for it."""
        return self._detachment is None and self.has_synchronised and bool(self.node.can_commit())

    def is_standby(self, database: str) -> bool:
        """Whether PostgreSQL's clients should skip this node when they look for the primary of a database.

        Without a quorum, node-local tables stay writable (R9).
        """
        return not (self.can_commit() and self.node.wants_clients()) or self.homes.is_closed(database)

    def wait_ready(self, wait: Wait | None = None) -> None:
        """Wait until the node first becomes a synchronised member of a quorum.

        Raises:
            NoQuorumError: it is not within the time; says what it waits for.
            Error: why the node cannot take part.
        """
        if not self.is_ready:
            self.wait_member(wait)

    def wait_member(self, wait: Wait | None = None) -> None:
        """Like `wait_ready`, but also waits if rows were recovered from disk. Used before writes.

        A node with such rows waits only during its start. If it is still cut off afterwards, it fails at once.
        Without `wait`, it obeys the cancellation in the context variable `executing`, if that is set.
        """
        if not self.has_synchronised and self._detachment is None:
            if wait is None and (statement := executing.get()) is not None:
                wait = Wait(statement.check)
            is_offline = self.is_ready and monotonic() > self._start_deadline and not self.node.can_commit()
            self.node.wait_ready(0 if is_offline else self._start_timeout_s, wait)
            self.is_ready = self.has_synchronised = not self.has_diverged

    def synchronised(self) -> None:
        """Mark the node as ready, before waiters are notified. Called repeatedly while it is synchronised.

        Its rows stay readable from then on, even if it loses the quorum before the first read.
        """
        self._recovery.end()
        self._stages.discard_abandoned()
        if self.storage is not None:
            self.storage.check_schema()
        self.has_diverged = False
        was_ready, had_synchronised = self.is_ready, self.has_synchronised
        if not was_ready:
            self.homes.note_join()
        self.is_ready = self.has_synchronised = True
        if not had_synchronised:
            self.on_synchronised()
        if not was_ready:
            self._engine.hooks.on_access_changed()
        if self._ranges is not None:
            self._ranges.synchronised()

    def diverged(self) -> None:
        """Refuse the use of replicated tables until the node is synchronised again or detached."""
        self.has_diverged = True
        self.is_ready = self.has_synchronised = False
        self.forget_plans()

    # --- outside of the cluster ---------------------------------------------------------------------------------------

    @property
    def is_detached(self) -> bool:
        """Whether the node is outside of its cluster by its own wish, and every commit is local."""
        return self._detachment is not None

    def _set_detachment(self, detachment: Detachment | None) -> None:
        self._detachment, self.homes.is_detached = detachment, detachment is not None
        self.on_detachment(detachment is not None)

    def detach(self) -> None:
        """Leave without waiting for the others; nothing happens where that was done already."""
        if self._engine.health.unreadable is not None:
            raise self._engine.health.unreadable.again()
        self.node.detach()
        self._engine.exchange.drop_kept()  # where the node has not listened yet, nobody else does that
        if self._detachment is None:
            self._set_detachment(Detachment(self._engine))

    def attach(
        self, params: ClusterParams | None, *, discard: bool, wait: Wait, cluster_id: int = 0
    ) -> list[pathlib.Path]:
        """Join again, and wait until this node is synchronised.

        Args:
            params: with what to join; None: as before.
            discard: local changes to replicated tables are saved and given up; else they are a reason to refuse.
            wait: cancels the call, but not the joining.
            cluster_id: join only this cluster, and give up a membership of any other.

        Returns:
            The files with what was given up.

        Raises:
            ClusterError: not detached; local changes would be lost; another cluster answers.
            ClusterStoppedError: the runtime has stopped.
            NoQuorumError: no leader in time; the node goes on trying.
            Error: why the node was not let in; it is detached as before. All name the files with what was given up.
        """
        self.node.refuse_when_over()  # before anything is given up
        if self.has_diverged and not discard:
            raise ClusterError(
                f"attaching would lose the rows in which node {self.node_id} has diverged",
                hint="ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES saves all replicated rows to a file first.",
            )
        detachment = self._detachment
        if detachment is None:
            if not self.node.is_detached:
                raise ClusterError(f"node {self.node_id} is already attached")
            detachment = Detachment(
                self._engine
            )  # the others have taken this node off the list, and it has heard of it
        discarded = DiscardedRows(self._engine, self._save_folder, discard=discard)
        if self._has_former_changes or self.has_diverged:
            discarded.save_former_changes()
            self._has_former_changes = False
        discarded.add(detachment.end(discard_to=discarded.folder))
        self.is_ready = self.has_synchronised = False
        self._set_detachment(None)
        if self.storage is not None:
            self.storage.joined()
        try:
            self._join(params, discarded.before_replacing, cluster_id, wait, takes_another=discard)
        except Error as error:
            discarded.name_in(error)
            raise
        return discarded.files

    def _join(
        self,
        params: ClusterParams | None,
        before_replacing: Callable[[bool], None],
        cluster_id: int,
        wait: Wait,
        *,
        takes_another: bool,
    ) -> None:
        try:
            self.node.attach(
                params,
                self._start_timeout_s,
                before_replacing,
                takes_another=takes_another,
                cluster_id=cluster_id,
                wait=wait,
            )
        except NoQuorumError:
            raise
        except BaseException:
            if self.node.is_detached:
                self._set_detachment(Detachment(self._engine))
            raise
        finally:
            if self._detachment is None and params is not None:
                self.log.bound_chunks(params.sync_msg_objects, params.sync_msg_size)
                self._send_early(bool(params.mode_mask & ModeMask.EARLY_DATA_SEND))
        self.wait_ready()

    # --- this node's changes -----------------------------------------------------------------------------------------

    def require_quorum(self, wait: Wait | None = None) -> None:
        """See :meth:`Database.require_quorum`."""
        if self.confined and self._detachment is None:
            self.node.refuse_if_confined("change replicated data or take cluster-wide locks")
        self.reach_quorum(wait)

    def reach_quorum(self, wait: Wait | None = None) -> None:
        """Like `require_quorum`, for what a confined site may do too."""
        if self._detachment is None:
            if not self.has_synchronised:
                self.wait_member(wait)
            self.node.require_quorum()

    def notifies_locally(self, transaction: Transaction) -> bool:
        """Whether a transaction with notifications commits without the log.

        One that changes no permanent table uses the log, which orders it for all listeners, unless the node is cut off.
        """
        if self._detachment is not None or self.confined:
            return True
        name = commit_ids.current.get()
        if goes_through_log(transaction) or (name and commit_ids.is_bound(name) and transaction.has_writes):
            return False
        if any(store.kind is not REPLICATED and transaction.is_shared(store) for store in transaction.by_table):
            return True
        if not self.is_ready or self.can_commit():
            return False
        self.node.reads.begin(by_lease=False).wait()  # until the node has a leader again or is cut off
        return bool(self.node.reads.is_cut_off)

    def _relay_notifications(self, sent: Sent) -> None:
        if self._detachment is None and not self.confined:
            self._relay.send(sent)

    def _relaying_node(self) -> Any:
        """The node, if it may send notifications. Before the first activation, they would make a new log look old."""
        is_member = self._detachment is None and self.node.feature_level >= LOWEST_LEVEL
        return self.node if is_member and self.node.can_commit() else None

    def commit(self, transaction: Transaction, sent: Sent | None = None) -> None:
        """Commit a transaction; it is over either way. With notifications (`sent`), it always uses the log.

        Raises:
            ConflictError: another transaction changed the same rows first.
            IntegrityError: a constraint, because of what others committed meanwhile.
            NoQuorumError: not committed, and never will be.
            CommitOutcomeUnknownError: cannot be known yet; :meth:`transaction_status` resolves it.
            ClusterStoppedError: the runtime has stopped; not committed.
            OperationalError: 25006, another voter is the home of the database.
        """
        try:
            self.homes.committing.add(transaction)  # before the check, so that a move finds it
            if self._engine.dictionary.database_homes:
                self.homes.check_commit(transaction)
            self._commit(transaction, sent)
        finally:
            self.homes.committing.discard(transaction)

    def _commit(self, transaction: Transaction, sent: Sent | None, attempt: int = 1) -> None:
        locker = transaction.given_values.locker
        locks: CommitLocks | None = (
            None if locker is None else locker.for_commit(has_ddl=transaction.catalog is not None)
        )
        name = commit_ids.current.get()
        if self._unknown and self._detachment is None:
            self._resolve_unknown()
        if self._detachment is not None or not (goes_through_log(transaction) or sent is not None):
            self._commit_locally(transaction, name)
            return
        token = name or self._process + next(self._tokens).to_bytes(8, "big")
        command, large = self._prepare_entry(token, transaction, sent)
        repeats = False
        try:
            if transaction.is_open and locks is not None:
                locks.releases = False
            outcome = self._submit(command, token, locks)
            if transaction.is_open and isinstance(outcome, ConflictError):
                repeats = attempt < _ATTEMPTS and not (locker is not None and locker.has_lost_locks)
        finally:
            if transaction.is_open and not repeats:
                transaction.end()
            if large is not None:
                large.close()
        self._settle(token, committed=not isinstance(outcome, Error))
        if isinstance(outcome, Error):
            if not repeats:
                raise outcome
            self._commit(transaction, sent, attempt + 1)

    def _commit_locally(self, transaction: Transaction, name: bytes | None) -> None:
        if name is not None and commit_ids.is_bound(name) and transaction.has_writes:
            transaction.rollback()  # its client believes that the log has it, or nobody
            raise commit_ids.has_left()
        if self._detachment is not None:
            if self.storage is not None and self.storage.is_alone and goes_through_log(transaction):
                self.storage.has_detached_changes = True
            self._detachment.commit(transaction)
            return
        if not self.has_synchronised and self.storage is not None and isinstance(transaction, SerializableTransaction):
            self._wait_for_earlier_incarnation(transaction)
        transaction.commit()

    def _prepare_entry(
        self, token: bytes, transaction: Transaction, sent: Sent | None
    ) -> tuple[bytes, ExitStack | None]:
        """Return the command of a commit, and what a large one must close after its outcome."""
        large = logged = None
        try:
            self.require_quorum()
            if is_long := spill_for_commit(transaction):
                large = ExitStack()
                large.enter_context(long_commit(transaction))
            if transaction.has_spilled:
                large = large or ExitStack()
                logged = large.enter_context(large_commit(self._engine, transaction))
            is_spilled = transaction.has_spilled and bool((rows := OutgoingRows(transaction)).tables)
            if self.storage is not None:
                self._require_room(transaction, rows.estimated_size() if is_spilled else 0)
            if is_spilled:
                prepared, command = self._prepare_staged(token, transaction, rows)
            else:
                if transaction.has_spilled:
                    work = partial(prepare_on_origin, self._engine, transaction, transaction.online_builder())
                    run_cancellable(transaction, work)
                prepared = self._prepare(token, transaction)
                command = transaction_command(token, prepared, transaction.builds)
            command = self._complete_command(token, transaction, prepared, command, sent, logged, is_long)
            if transaction.stream_events is not None:
                command = with_event_key(transaction.stream_events.key, command)
            return command, large
        except BaseException:  # an interrupt too: nothing has been proposed
            transaction.rollback()
            self._settle(token, committed=False)
            if large is not None:
                large.close()
            raise

    def _prepare(self, token: bytes, transaction: Transaction, own_stages: int = 0) -> PreparedCommit:
        """Another staged commit can cause a false conflict, so a transaction without DDL stays open beside one."""
        ends = not self.log.has_stages(own_stages)
        prepared = self._engine.prepare_commit(transaction, partial(self._prepared.__setitem__, token), ends)
        # Any node may keep a history.
        prepared.write_set.stamp = self._engine.clock_us(), transaction.given_values.session_user
        return prepared

    def _complete_command(
        self,
        token: bytes,
        transaction: Transaction,
        prepared: PreparedCommit,
        command: bytes,
        sent: Sent | None,
        logged: ExitStack | None,
        is_long: bool,
    ) -> bytes:
        """Check the size of a command, add its notifications, and record the node-local part of its commit."""
        if len(command) > (limit := self.row_limit()):
            large_rows.check_commit(prepared, limit)
        if len(command) > _UNTESTED_BYTES:
            self._require_room_for(prepared, len(command))
        if sent is not None and not self._engine.dictionary.access.admissions:
            command, sent = with_notifications(sent, command), None
        if prepared.local_reads:
            prepared.stored_reads = reads_to_wire(prepared.local_reads)
        if self.storage is not None and prepared.needs_record:
            self.storage.keep_prepared(token, prepared)
            if logged is not None and (redo := self._engine.redo) is not None:  # for the record of the outcome
                logged.enter_context(redo.parts_ahead(prepared.kept_changes, self._engine.commit_lock))
            command = with_local_writes(self._take_place(token), token, command)
        if (early := self.early) is not None:
            command = early.abridge(transaction, token, prepared.write_set, command)
        # A stage also tells every node to expect a long entry (R19).
        if is_long or len(command) > ENTRY_BYTES:
            command = self._stages.shorten(token, command)
        return command if sent is None else with_notifications(sent, command)  # the gate cannot look into a stage

    def row_limit(self) -> int:
        """The most bytes of a row of a replicated table."""
        return large_rows.row_limit(self._engine)

    def check_written(self, store: StoredTable, writes: Writes, size: int) -> None:
        """See `large_rows.check_written`."""
        large_rows.check_written(store, writes, size, self.row_limit())

    def room_shortage(self) -> Error | None:
        """The error of a write that needs room, if the voters' disks are too full for it."""
        return quorum_shortage(self.node.status(), self._engine.disk.reserve.is_nearly_full)

    def _require_room(self, transaction: Transaction, size: int = 0) -> None:
        """Raise 53100 before the first part of a commit enters the log. Its `size` is stored twice."""
        reserve, shortage = self._engine.disk.reserve, self.room_shortage()
        if (shortage or not reserve.has_room(2 * size)) and needs_room(self._engine, transaction):
            reserve.require(2 * size)
            if shortage is not None:
                raise shortage

    def _require_room_for(self, prepared: PreparedCommit, size: int) -> None:
        """A save cannot be refused, so a long command must fit beside the others in flight. A removal may use the reserve."""
        reserve = self._engine.disk.reserve
        if self.storage is not None and not (self._engine.disk.shortage and size < reserve.available // 4):
            reserve.require(
                size + sum(len(one.packed) for one in self._prepared.copy().values() if one is not prepared)
            )

    def _prepare_staged(
        self, token: bytes, transaction: Transaction, rows: OutgoingRows
    ) -> tuple[PreparedCommit, bytes]:
        """The parts precede the origin's checks, so that few entries lie between those and certification."""

        def send_and_prepare() -> None:
            self._stages.send_rows(token, transaction, rows)
            prepare_on_all_nodes(self._engine, transaction, Peers(self.node, self.log, self._part_prefix), rows.stage)

        run_cancellable(transaction, send_and_prepare)
        prepared = self._prepare(token, transaction, own_stages=1)
        return prepared, staged_command(token, prepared, transaction.builds, rows)

    def prepare_bulk(self, transaction: Transaction) -> None:
        """See `prepare_on_all_nodes`. A staged commit is prepared later, when all nodes have its rows."""
        if self._detachment is None:
            if self.storage is not None:
                self._require_room(transaction)
            if not (transaction.has_spilled and OutgoingRows(transaction).tables):
                prepare_on_all_nodes(self._engine, transaction, Peers(self.node, self.log, self._part_prefix))

    def _has_level_6(self) -> bool:
        """Recovery begins before there is a node, and the state machine of a leaving node is not told the level."""
        return max(self.log.level, 0 if self.node is None else self.node.feature_level) >= LEVEL_6_FORMS

    def _check_ddl(self, dictionary: Dictionary, statement: DdlStatement) -> None:
        """Refuse DDL while the cluster may have a node of the previous release."""
        if self._detachment is None and not self._has_level_6():
            self.read_mark()  # Another node may have activated the level just now.
            if not self._has_level_6():
                rolling.check_ddl(dictionary, statement)

    def _wait_for_earlier_incarnation(self, transaction: Transaction) -> None:
        """The records of some earlier releases do not tell which node-local rows an in-doubt commit has read."""
        if transaction.has_writes and not (self.is_ready and self.node.feature_level >= STORED_READS):
            try:
                self.wait_member()
            except BaseException:
                transaction.rollback()
                raise

    def _take_place(self, token: bytes) -> int:
        """Among the commits under way that have a part on this disk alone; until `_settle`. See :mod:`exdbsql.replication.durability.node_local_writes`."""
        try:
            place = self._free_places.pop()
        except IndexError:
            place = next(self._new_places)
        self._places[token] = place
        return place

    def _submit(self, command: bytes, token: bytes, locks: CommitLocks | None) -> object:
        """Propose, and keep or drop what was prepared as the outcome says.

        An interrupt (Ctrl-C, a cancelled task) in between leaves it prepared: the entry may be on its way, and its turn comes in `apply`, or
        in `_end_unheard`.
        """
        is_in_doubt = True
        try:
            outcome = self.node.submit(command, unheard=partial(self._end_unheard, token), locks=locks)
            is_in_doubt = False
            return outcome
        except CommitOutcomeUnknownError as error:
            self._unknown[error.transaction_id] = token
            self._stages.release(token)
            raise
        except Error:
            is_in_doubt = False
            self._settle(token, committed=False)
            raise
        finally:
            if locks is not None:
                locks.has_ended = True
                if is_in_doubt and locks.epoch is not None:
                    self.node.locks.keep_in_doubt(locks)

    def _end_unheard(self, token: bytes, outcome: object) -> None:
        """The end of a commit that nobody waits for any more."""
        if isinstance(outcome, CommitOutcomeUnknownError):
            self._unknown[outcome.transaction_id] = token
            self._stages.release(token)
        else:
            self._settle(token, committed=not isinstance(outcome, Error))

    def _settle(self, token: bytes, *, committed: bool) -> None:
        """The outcome is known. `apply` has met it already, unless it never came, or came in another node's snapshot."""
        prepared = self._prepared.pop(token, None) if token in self._prepared else None
        if prepared is not None:
            if committed:
                self._engine.commit_prepared_locally(prepared)
            else:
                self._engine.abort_prepared(prepared)
                if self.storage is not None and prepared.needs_record:
                    self.storage.drop_prepared(token)
        if self.log.own_stages:
            self._stages.release(token)
        place = self._places.pop(token, None) if self._places else None
        if place is not None:
            self._free_places.append(place)

    def _resolve_unknown(self) -> None:
        """Let go of the keys that commits of unknown outcome have set aside, where the outcome is known by now."""
        for transaction_id in list(self._unknown):
            with contextlib.suppress(Error):
                self.transaction_status(transaction_id)

    def read_mark(self) -> None:
        """Wait until this node has applied everything that was committed anywhere by now.

        Raises:
            NoQuorumError: that cannot be known now.
        """
        if self._detachment is None:
            self.wait_member()
            self.node.read_mark()

    def wait_applied_everywhere(self) -> None:
        """Wait until all active nodes have applied what is committed here. A node that leaves meanwhile stops waiting."""
        if self._detachment is None:
            self._relay.wait()
            with contextlib.suppress(ClusterError):
                self.node.wait_applied_everywhere()

    def ask(self, command: bytes) -> object:
        """Put a command into the log in the middle of a statement, which holds a lock and can be cancelled.

        A fiber gets here only if the sequence values that it expected were taken after its statement was scheduled.
        """
        self.require_quorum()
        return self._ask(command)

    def _ask(self, command: bytes) -> object:
        self.reach_quorum()
        return within_statement(partial(self.node.ask, command))

    def transaction_status(self, transaction_id: str) -> str:
        """Return "committed", "void" or "unknown", and release reserved keys once the outcome is known.

        An absent bound ID is closed through the log, so it can never commit (:mod:`exdbsql.replication.commit_ids`).
        """
        name = commit_ids.read_name(transaction_id)
        if self.has_diverged:
            return commit_ids.UNKNOWN
        if isinstance(name, commit_ids.BoundCommitId):
            return self._status_of_bound(name)
        if name is not None:
            return self.log.named.status(name)
        status: str = self.node.transaction_status(transaction_id)
        if status != "unknown":
            token = self._unknown.pop(transaction_id, None)
            if token is not None:
                self._settle(token, committed=status == "committed")
        return status

    def _status_of_bound(self, name: commit_ids.BoundCommitId) -> str:
        status = self._look_up(name)
        if status == commit_ids.ABSENT and not self.confined:
            with contextlib.suppress(Error):  # there is no quorum: it stays unknown
                self.node.require_quorum()
                self.node.ask(closing_command(name, filter(self._is_over, self.log.named.closed_incarnations())))
            status = self._look_up(name)
        return commit_ids.UNKNOWN if status == commit_ids.ABSENT else status

    def _look_up(self, name: commit_ids.BoundCommitId) -> str:
        """ "committed", "void" (it has not come, and never will), "absent" (it has not come) or "unknown"."""
        # what an incarnation that is over never got to is void, and what it did get to has been applied by then; so with a closed name
        is_settled = self._is_over((name.node_id, name.incarnation)) or self.log.named.is_closed(name.name)
        status = self.log.named.status_of_bound(name)
        if self.log.gets_results and name.node_id != self.node_id:
            return status
        return "void" if is_settled and status == commit_ids.ABSENT else status

    def _is_over(self, issuer: commit_ids.Issuer) -> bool:
        """Whether nothing that this incarnation of a node proposes is applied any more."""
        return bool(self.node.transaction_status(proposal_id(Origin(*issuer, _NEVER_REACHED))) == "void")

    @property
    def place(self) -> tuple[int, int] | None:
        """The node's incarnation, and up to where it has applied the log; None while it is not in its cluster."""
        if not self.is_ready or self._detachment is not None:
            return None
        place: tuple[int, int] = self.node.place
        return place

    def name_at(self, place: tuple[int, int], session_number: int) -> tuple[bytes, str]:
        """Return the commit ID prefix and its text for the client, for commits that enter the log after `place`."""
        session = commit_ids.bound_session(session_number, place[0])
        return session, commit_ids.bound_text(self.node_id, *place, session)

    def after_fork(self) -> None:
        """Close inherited descriptors, so that peers notice when the parent exits."""
        if self.node is not None:
            let_go(self.node.descriptors())
        if self._ranges is not None:
            self._ranges.after_fork()

    def close(self) -> None:
        """Leave the cluster. Prepared commits stay on disk, because the next incarnation may receive them."""
        self._engine.disk.is_closing = True
        self._relay.wait()
        self._relay.task.stop()
        self.node.close()
        self._has_cut_short = self._engine.disk.is_applying
        if self._ranges is not None:
            self._ranges.close()
        self._builds.close()
        with suppress(DiskError):  # The failure is logged already.
            self._engine.await_saved_drops(self._engine.unsaved_drops)
        self.history_copies.close()
        for token in list(self._prepared):
            prepared = self._prepared.pop(token, None)
            if prepared is not None:
                self._engine.abort_prepared(prepared)
