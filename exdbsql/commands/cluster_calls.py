"""Cluster operations of a connection to an embedded database.

Each operation checks that the database is in a cluster. Operations that stop or change the node also check for open
write transactions.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import copy
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Protocol, cast

from exdbsql.cluster.information import ClusterInfo, ExchangeNodes, ExchangeReport, NodeInfo
from exdbsql.cluster.parameters import ClusterParams, ClusterWindow, wrong
from exdbsql.cluster.threads.waits import Wait
from exdbsql.commands.context import CommandDatabase, CommandSession
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.common.interface import Where
from exdbsql.engine.distributed.missed_changes import overruled_warning, replaced_warning, report_replaced
from exdbsql.engine.distributed.rejections import quarantine_warning
from exdbsql.schema import sqlstate as states
from exdbsql.schema.distribution.shipment import ACCEPT, DISCARD, RELOAD, SIDES
from exdbsql.schema.errors import BusyError, ClusterError, NotClusterError, OperationalError, ProgrammingError
from exdbsql.schema.model.names.routine_lookup import written_name
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.statements.access_actions import RemoveSite
from exdbsql.schema.model.statements.ddl_statements import AccessChange

if TYPE_CHECKING:
    from exdbsql.cluster.host.node import ClusterNode
    from exdbsql.replication.replicator import Replication


class SessionWait(Wait):
    """A blocking call, with the session and the role that made it."""

    __slots__ = ("pid", "role")

    def __init__(self, session: Any, is_statement: bool) -> None:
        super().__init__(session.cancellation.check if is_statement else bool)
        self.pid: int = session.pid
        self.role: str = session.settings.session_user


class NodeCalls:
    """The :class:`~exdbsql.common.interface.ClusterCalls` of one session."""

    __slots__ = ("_database", "_is_statement", "_session", "_waiting", "is_scheduled")

    def __init__(self, database: CommandDatabase, session: CommandSession) -> None:
        self._database = database
        self._session = session
        self._waiting: set[Wait] = set()  # tasks of one loop may have several calls of a connection under way
        self._is_statement = self.is_scheduled = False

    def for_statement(self) -> NodeCalls:
        """Return a copy whose waits also end when the running SQL statement times out.

        The copy shares `_waiting`, so `cancel` ends its waits too.
        """
        calls = copy(self)
        calls._is_statement = True
        return calls

    @property
    def replication(self) -> Replication:
        """The node's replicator.

        Raises:
            NotClusterError: the database is not in a cluster.
        """
        replication = self._database.replication
        if replication is None:
            raise NotClusterError(
                f"the database {self._database.name} is not in a cluster",
                hint="open it with clusterParams after init_runtime(cluster=True)",
            )
        return replication

    @property
    def node(self) -> ClusterNode:
        """The cluster node. Raises like `replication`."""
        return cast("ClusterNode", self.replication.node)

    def listen(self) -> None:
        """The node's main loop."""
        self.node.listen()

    def stop(self) -> None:
        """End the cluster runtime together with the other nodes.

        Raises:
            BusyError: a transaction of this node has changes that are not committed.
        """
        self._session.require_superuser("stop the cluster")
        node = self.node
        busy = self._database.sessions_with_writes(other_than=self._session)
        if busy:
            raise BusyError(f"cannot stop: {busy} other connections of this node have open write transactions")
        self._leave_transaction("stop")
        with self._cancellable() as wait:
            node.stop(wait=wait)

    def barrier(self) -> None:
        """Wait until this node is a member and all nodes have entered the barrier."""
        self._session.require_superuser("enter a barrier")
        self.node.refuse_in_callback("barrier()")
        with self._cancellable() as wait:
            self.replication.wait_member(wait)
            self.node.barrier(wait=wait)

    def attach(self, params: ClusterParams | None, on_local_changes: str) -> list[str]:
        """Rejoin the cluster and return the names of the files that hold discarded changes."""
        self._session.require_superuser("attach a node")
        if on_local_changes not in ("error", "discard"):
            raise wrong("on_local_changes", f"{on_local_changes!r} is unknown", '"error" or "discard"')
        if params is not None and not isinstance(params, ClusterParams):
            raise wrong("params", f"expected ClusterParams, got {type(params).__name__}")
        with self._attaching() as replication, self._cancellable() as wait:
            return [str(path) for path in replication.attach(params, discard=on_local_changes == "discard", wait=wait)]

    def join(self, cluster_id: int, *, discard: bool) -> list[str]:
        """Move to the cluster with this ID and return the names of the files that hold the former replicated rows."""
        self._session.require_superuser("attach a node")
        with self._attaching() as replication, self._cancellable() as wait:
            from exdbsql.replication.joining import join_cluster  # only a node loads the cluster

            return list(map(str, join_cluster(replication, self._database.engine, cluster_id, wait, discard=discard)))

    @contextmanager
    def _attaching(self) -> Iterator[Replication]:
        replication = self.replication
        replication.node.refuse_in_callback("attach()")
        self._leave_transaction("attach")
        try:
            yield replication
        finally:
            self._database.statements.forget_plans()
            self._database.follow_early_data()

    def detach(self) -> None:
        """Leave without waiting for the others."""
        self._session.require_superuser("detach a node")
        replication = self.replication
        replication.node.refuse_in_callback("detach()")
        self._leave_transaction("detach")
        replication.detach()

    def _leave_transaction(self, what: str) -> None:
        block = self._session.block
        if block.has_writes or block.has_savepoints:
            why = "write transaction" if block.has_writes else "transaction with savepoints"
            raise BusyError(f"cannot {what}: this connection has an open {why}", hint="Commit or roll back first.")
        self._session.renew()

    def _require_operator(self, what: str) -> None:
        self._session.require_superuser(what)
        self.node.refuse_if_confined(what)

    def force_recovery(self) -> str:
        """Start a new cluster from this node's data and describe the possible data loss."""
        self._require_operator("force recovery")
        return str(self.node.operator.force_go_on())

    def remove_node(self, node_id: int) -> None:
        """Remove a permanently unavailable member, or shut out a confined site."""
        self._require_operator("remove a node")
        if self.replication.can_commit():
            self.catch_up()  # another node may have admitted it just now
        if node_id in self._database.engine.dictionary.access.admissions:
            self._commit_admission("REMOVE NODE", RemoveSite(node_id))
        self.node.operator.remove_node(node_id)

    def admit_site(self, wanted: Admission) -> None:
        """Make a node a confined site of this cluster, or change its admission."""
        from exdbsql.schema.credentials.site_keys import key_text, load_key

        self._require_operator("admit a site")
        key = wanted.key and key_text(load_key(wanted.key))
        self.catch_up()
        self.node.operator.check_admission(wanted.node_id)
        self._commit_admission("ADMIT SITE", wanted._replace(key=key, cluster_id=self.node.status().cluster))

    def _commit_admission(self, what: str, action: Admission | RemoveSite) -> None:
        if self.replication.is_detached:
            raise ClusterError(f"a detached node cannot run {what}")
        self._leave_transaction_for(what)
        self._database.commit_ddl(AccessChange("ALTER CLUSTER", action, role=self._session.settings.current_user))

    def set_rank(self, node_id: int, rank: int) -> None:
        """Give a member another rank."""
        self._require_operator("change a rank")
        if rank == 0 and self.replication.can_commit():
            self.catch_up()
            for database, home in self._database.engine.dictionary.database_homes.items():
                if home.node == node_id:
                    name = self.replication.homes.shown(database)
                    raise ClusterError(
                        f'node {node_id} must stay a voter, because it is the home of database "{name}"',
                        hint="Run ALTER CLUSTER MOVE HOME first.",
                    )
        self.node.operator.set_rank(node_id, rank)

    def move_home(self, name: str, node_id: int, *, force: bool) -> list[str]:
        """Make a voter the home of a database, and wait until it serves that. Return warnings."""
        with self._placing("move a home") as wait:
            self._leave_transaction_for("ALTER CLUSTER MOVE HOME")
            self.catch_up()
            engine, keeper = self._database.engine, self._database.home_keeper
            database = name if engine.dictionary.has_database(name) else ""
            if not database and name != self._database.name:
                raise ProgrammingError(f'database "{name}" does not exist', sqlstate=states.INVALID_CATALOG_NAME)
            if not engine.features.has_level_6():
                raise ClusterError("no database has a home before the upgrade", hint="Run ALTER CLUSTER UPGRADE.")
            assert keeper is not None
            return keeper.moves.move(database, node_id, wait.check, force=force)

    def transfer_leadership(self, node_id: int) -> None:
        """Make a voter the leader, and wait until it leads."""
        with self._placing("transfer the leadership") as wait:
            self.node.operator.transfer_leadership(node_id, wait)

    def prefer_leaders(self, node_ids: Sequence[int]) -> None:
        """Store the nodes that should lead, the best first. An empty list clears the preference."""
        with self._placing("prefer a leader") as wait:
            self.node.operator.check_voters(node_ids, wait)
            self.node.operator.prefer_leaders(node_ids, wait)

    @contextmanager
    def _placing(self, what: str) -> Iterator[Wait]:
        self._require_operator(what)
        if self.replication.is_detached:
            raise ClusterError(f"a detached node cannot {what}")
        self.node.require_quorum()
        with self._cancellable() as wait:
            self.replication.wait_ready(wait)
            yield wait

    def upgrade(self, *, skips_absent_sites: bool = False, withholds_tables: bool = False) -> list[str]:
        """Activate this version's feature level, and respell the definitions of earlier releases. Return warnings.

        Raises:
            NotSupportedError: a member lacks the level.
            OperationalError: confined sites would lose tables, without `withholds_tables`.
        """
        from exdbsql.engine.upgrade.respelling import respell
        from exdbsql.replication.site_upgrade import refuse_losses, send_first_result

        self._require_operator("upgrade the cluster")
        if self.replication.is_detached:
            raise ClusterError("a detached node cannot upgrade its cluster")
        self._leave_transaction_for("ALTER CLUSTER UPGRADE")
        with self._cancellable() as wait:
            self.replication.wait_member(wait)
        tables = self._database.engine.dictionary.tables.values()
        is_volatile = self.replication.storage is None and any(one.kind is TableKind.DISTRIBUTED for one in tables)
        skipped = self.node.upgrade(
            skips_absent_sites=skips_absent_sites,
            would_lose_rows=is_volatile,
            check=lambda: None if withholds_tables else refuse_losses(self._database.engine),
        )
        send_first_result(self._database.engine, self.replication)
        self.catch_up()
        warnings = [f"site {node_id} cannot connect until it runs this version" for node_id in skipped]
        return warnings + respell(self._database.engine.dictionary, self._database.commit_ddl)

    def info(self) -> ClusterInfo:
        """The node's counters."""
        return self.node.info()

    def active_nodes(self) -> list[NodeInfo]:
        """Return the active nodes, including this one."""
        return list(self.node.active_nodes())

    def get_window(self) -> ClusterWindow:
        """The window's parameters."""
        return self.node.window

    def set_window(self, window: ClusterWindow) -> None:
        """Replace the window's parameters."""
        self._session.require_superuser("change the commit window")
        self.node.window = window

    def scatter(
        self, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str = "error", where: Where = None
    ) -> ExchangeReport:
        """Send changes of `tables` to `nodes`."""
        return self._exchange("scatter", tables, nodes, on_conflict, where)

    def gather(
        self, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str = "error", where: Where = None
    ) -> ExchangeReport:
        """Fetch changes of `tables` from `nodes`."""
        return self._exchange("gather", tables, nodes, on_conflict, where)

    def _exchange(
        self, call: str, tables: Sequence[str] | None, nodes: ExchangeNodes, on_conflict: str, where: Where
    ) -> ExchangeReport:
        with self._exchanging(call) as wait:
            chosen = ExchangeTables(self._session, tables, where)
            chosen.require("SELECT", "INSERT", "UPDATE", "DELETE")  # it reads on one node and writes on another
            if tables is not None and call == "gather":
                chosen.require_deliverable()
            if filters := chosen.filters():
                self._session.renew()  # the constants of the conditions may have taken a snapshot
            keep = _keep_of(call, on_conflict)
            nodes = self.replication.homes.route(self._session.names.path.database, nodes)
            report = self.node.exchange.ship(
                call, chosen.names, nodes, keep=keep, wait=wait, filters=filters, may_skip=self.is_scheduled
            )
        for (table, node), count in report.replaced.items():
            self._session.notice(f"WARNING: {replaced_warning(table, node, count)}")
            if node != self.node.node_id:  # the receiver has logged it
                report_replaced(table, node, count)
        for (table, node), count in report.overruled.items():
            self._session.notice(f"WARNING: {overruled_warning(table, node, count)}")
        for (table, node), count in report.quarantined.items():
            self._session.notice(f"WARNING: {quarantine_warning(table, node, count)}")
        for node in sorted(report.unconfirmed):
            self._session.notice(f"WARNING: the exchange is committed, but node {node} may not have applied it yet")
        return ExchangeReport(_shown(report.travelled), taken=_shown(report.taken))

    def resolve_quarantined(
        self, tables: Sequence[str] | None, senders: Sequence[int] | None, keep: str | None, where: Where
    ) -> ExchangeReport:
        """Retry the matching quarantined changes, unless `keep` is `ACCEPT` or `DISCARD`."""
        with self._exchanging("quarantine") as wait:
            chosen = ExchangeTables(self._session, tables, where)
            if keep == ACCEPT:
                chosen.require_owner()
            chosen.require(*(needed := ("SELECT", "INSERT", "UPDATE", "DELETE")))
            others = ExchangeTables(self._session, None if keep == DISCARD else (), None)
            forbidden = others.forbidden(*needed).difference(chosen.names)
            predicates = chosen.predicates()
            self._session.renew()  # the constants of the conditions may have taken a snapshot
            report = self.node.exchange.resolve_quarantined(
                predicates, senders, keep, forbidden, chosen.check_unchanged, wait
            )
        done, kept = ({written_name(name): n for name, n in part.items()} for part in (report.resolved, report.kept))
        return ExchangeReport(resolved=done, kept=kept)

    def evict(
        self, tables: Sequence[str], nodes: Sequence[int], where: Where = None, cascade: bool = False
    ) -> ExchangeReport:
        """Remove the matching rows that all `nodes` have received, from this node only."""
        with self._exchanging("evict") as wait:
            chosen = ExchangeTables(self._session, tables, where)
            if cascade:
                chosen.cascade()
            chosen.require("DELETE")
            chosen.require_evictable()
            self.replication.homes.check_eviction(self._session.names.path.database)
            predicates = chosen.predicates()
            self._session.renew()  # the constants of the conditions may have taken a snapshot
            report: ExchangeReport = self.node.exchange.evict(predicates, nodes, chosen.check_unchanged, wait)
        evicted, kept = ({written_name(name): n for name, n in part.items()} for part in (report.evicted, report.kept))
        return replace(report, evicted=evicted, kept=kept)

    @contextmanager
    def _exchanging(self, call: str) -> Iterator[Wait]:
        self.node.refuse_in_callback(f"{call}()")
        self._leave_transaction_for(call.upper())
        with self._cancellable() as wait:
            self.replication.wait_ready(wait)
            yield wait

    def _leave_transaction_for(self, what: str) -> None:
        """Let go of the snapshot, which does not see what comes; what the transaction has changed would not be shipped.

        Raises:
            OperationalError: the transaction has changes or savepoints (25001), or is read-only (25006).
        """
        block = self._session.block
        if block.has_writes or block.has_savepoints:
            raise OperationalError(
                f"{what} cannot run inside a transaction that has changes or savepoints",
                sqlstate=states.ACTIVE_SQL_TRANSACTION,
                hint=f"{what} takes effect at once; commit or roll back first",
            )
        block.check_writable(what)
        self._session.renew()

    @contextmanager
    def _cancellable(self) -> Iterator[Wait]:
        wait = SessionWait(self._session, self._is_statement)
        self._waiting.add(wait)
        try:
            wait.check()
            yield wait
        finally:
            self._waiting.discard(wait)

    @property
    def is_waiting(self) -> bool:
        """Whether a call that `cancel` can end is in progress."""
        return bool(self._waiting)

    def cancel(self) -> None:
        """From another thread, cancel a barrier, an exchange or the wait in `stop` or `attach`."""
        for wait in list(self._waiting):
            wait.cancel()

    def transaction_status(self, transaction_id: str) -> str:
        """ "committed", "void" or "unknown"."""
        storage, last_commits = self._database.storage, self._database.system_keeper.last_commits
        if (
            self._database.replication is None
            and storage is not None
            and (status := last_commits.status(transaction_id))
        ):
            storage.settle(wait=True, own_bytes=0)
            return status
        return self.replication.transaction_status(transaction_id)

    def catch_up(self) -> None:
        """Wait until this node has applied all transactions committed so far."""
        self.replication.read_mark()

    def backup(self, step: str) -> Any:
        """Run one step of a backup. This also works without a cluster."""
        if step != "end":
            self._session.require_superuser("back up the database")
        return self._database.backups.step(self._session, step, self._session.coordination)


class ClusterSession(CommandSession, Protocol):
    """The session of a statement that acts on the cluster or reports on it."""

    @property
    def cluster(self) -> NodeCalls:
        """The cluster operations."""


def _shown(counts: dict[tuple[str, int, int], int]) -> dict[tuple[str, int, int], int]:
    return {(written_name(table), source, target): count for (table, source, target), count in counts.items()}


def _keep_of(call: str, on_conflict: str) -> str | None:
    valid = ("error", *SIDES, RELOAD) if call == "gather" else ("error", *SIDES)
    if on_conflict not in valid:
        *others, last = (f'"{one}"' for one in valid)
        raise wrong("on_conflict", f"{on_conflict!r} is unknown", f"{', '.join(others)} or {last}")
    return None if on_conflict == "error" else on_conflict
