"""Implements the settings ``read_consistency`` and ``synchronous_commit``.

read_consistency
- ``local`` (default): a transaction reads this node's latest state, which may lag behind other nodes.
  A site lags much longer. It catches up for a statement that locks replicated rows, which needs the hub anyway.
- ``current``: before a statement resolves a name, the node applies all that any node has applied (R12). A read lease
  usually makes this a comparison. A node that is cut off continues with its own state.
- ``linearizable``: the same without leases. A node that is cut off refuses a snapshot for replicated tables. A snapshot
  that several statements share counts as such.

synchronous_commit
- ``quorum`` (default): a commit returns when it is decided and applied on this node.
- ``all``: a commit returns when all active nodes have applied it.
- ``off``: like ``quorum``, but node-local writes (all writes in a standalone database) may be flushed shortly after the
  commit returns. They survive a process crash immediately, and a machine crash after the flush.

The wait until the node is current is a *barrier*. Two rules save most barriers:

1. Under a lease, a planned statement passes the unapplied entries that write no table of its footprint. The first
   snapshot above READ COMMITTED serves later statements too, so it passes none.
2. A barrier serves all messages that had arrived before it began, and the routines that they call. It ends when the
   session waits for a lock, takes an advisory lock or sleeps, because a client can order a commit before that ends.
   Under ``linearizable``, it also ends with each transaction of a procedure.

Standalone databases and detached nodes meet both guarantees without communication.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.definition_use import uses_definitions
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.common.notifications import NOTIFICATIONS, Sent
from exdbsql.engine.query.footprint import footprint_of_checks
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import Error
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.transaction_block import TransactionBlock

if TYPE_CHECKING:
    from exdbsql.session.owner import SessionOwner


class Consistency:
    """The read and commit guarantees of one session.

    Attributes:
        catches_up: statements wait until the node is current.
        lags: they do not, and the node is a site.
        linearizable: statements do not rely on a lease, and fail if the node is cut off.
        is_ahead: a barrier has begun after the running messages arrived, and still serves them.
        has_only_definitions: the definitions are current for the running statement, but some rows may not be.
        everywhere: a commit waits for all active nodes.
        sync: a commit waits for the disk.
    """

    __slots__ = (
        "_block",
        "_database",
        "_guard",
        "_is_current",
        "_shares_barriers",
        "catches_up",
        "everywhere",
        "has_only_definitions",
        "is_ahead",
        "lags",
        "linearizable",
        "sync",
    )

    def __init__(self, database: "SessionOwner", block: TransactionBlock, guard: ConcurrencyGuard) -> None:
        self._database, self._block, self._guard = database, block, guard
        self.catches_up = self.lags = self.linearizable = self.is_ahead = self.everywhere = False
        self.has_only_definitions = self._shares_barriers = False
        self._is_current = False
        """Whether the node has caught up for the running statement, which has not taken its snapshot yet."""
        self.sync = True

    def refresh(self, settings: Settings) -> None:
        """Apply changed settings."""
        replication = self._database.replication
        in_cluster = replication is not None
        self.catches_up = in_cluster and settings.get("read_consistency") != "local"
        self.lags = not self.catches_up and replication is not None and replication.hub_only
        self.linearizable = in_cluster and settings.get("read_consistency") == "linearizable"
        self.everywhere = in_cluster and settings.get("synchronous_commit") == "all"
        self.sync = settings.get("synchronous_commit") != "off"
        self.is_ahead = self._is_current = False
        self.has_only_definitions &= self.catches_up

    def note_arrival(self) -> None:
        """Begin the messages that have just arrived. One barrier can serve them all."""
        self._shares_barriers = True
        self.is_ahead = self._is_current = False

    def end_barrier(self) -> None:
        """Have the next snapshot catch up again."""
        self.is_ahead = self._is_current = False

    def before_planning(self, sql: str, is_planned: bool = False) -> None:
        """Make the definitions current for a statement, unless it uses none. Requires `catches_up`."""
        if not self._is_known_current():
            self.has_only_definitions = not self.linearizable and self._is_current_for(())
            if not self.has_only_definitions and (is_planned or uses_definitions(sql)):
                self._catch_up()

    def before_utility(self, sql: str) -> None:
        """Catch up for a statement without a plan, unless it uses neither definitions nor rows. Requires `catches_up`."""
        if not self._is_known_current() and uses_definitions(sql):
            self._catch_up()

    def _is_known_current(self) -> bool:
        """Whether a statement may begin without catching up."""
        self.has_only_definitions = False
        if self.is_ahead:
            self._is_current = True
        else:
            replication = self._database.replication
            assert replication is not None
            self._is_current = not self.linearizable and replication.node.reads.is_current()
            self.is_ahead = self._is_current and self._shares_barriers
        return self._is_current

    def _catch_up(self) -> None:
        """Wait until the node is current or cut off. A cancellation or `statement_timeout` fails the transaction.

        A node that has never had its cluster's rows does not wait here. Its statements wait after planning, if at all.
        """
        if not (self._database.is_joining or self._block.failed or self._is_cut_off()):
            self._is_current = self._guard.run_guarded(lambda *_: self._wait(), None, None) is None

    def before_snapshot(self, uses_replicated: bool, planned: PlannedStatement | None = None) -> None:
        """Catch up for a snapshot if `before_planning` has not. It serves only `planned`, if that is given.

        Raises:
            NoQuorumError: the session is linearizable, and the node is cut off.
        """
        if self._is_current or self.is_ahead:
            self._is_current = False
        elif self.catches_up:
            self._catch_up_for(uses_replicated, planned)

    def _catch_up_for(self, uses_replicated: bool, planned: PlannedStatement | None) -> None:
        block, replication = self._block, self._database.replication
        assert replication is not None
        is_due, self.has_only_definitions = self.has_only_definitions, False
        is_its_own = block.autocommitting or block.modes.isolation == READ_COMMITTED
        is_shared = not is_its_own and block.transaction is None
        if not (is_due or is_shared or (is_its_own and uses_replicated)):
            return
        if self.linearizable:
            replication.wait_member()
            error = self._wait()
            if error is not None:
                raise error
        elif not (self._database.is_joining or replication.node.reads.is_current() or self._is_cut_off()):
            tables = None if is_shared or planned is None else self._footprint(planned)
            if tables is None or not self._is_current_for(tables):
                self._wait()

    def _footprint(self, planned: PlannedStatement) -> frozenset[int] | None:
        """The tables of a statement, and those of the checks that the commit may make after it."""
        tables, transaction = planned.footprint.get(), self._block.transaction
        if tables is None or transaction is None:
            return tables
        if not transaction.is_plain or planned.dictionary is not transaction.dictionary:
            return None
        if transaction.deferred_events is not None:  # The triggers may read any table.
            return None
        if not (transaction.by_table and self._database.engine.code.has_deferrable):
            return tables
        checked = footprint_of_checks(planned.dictionary, [store.definition for store in transaction.by_table])
        return None if checked is None else tables | checked

    def _is_current_for(self, tables: Collection[int]) -> bool:
        replication = self._database.replication
        assert replication is not None
        if self._block.locks.notifications.is_listening:
            tables = (*tables, NOTIFICATIONS)
        return bool(replication.node.reads.is_current_for(tables, replication.unapplied))

    def before_replicated_write(self) -> None:
        """Catch up, so that a statement with waiting locks overlooks no committed row. Requires `lags`."""
        block = self._block
        takes_snapshot = block.transaction is None or block.modes.isolation == READ_COMMITTED
        if block.modes.waits and takes_snapshot and not (self._database.is_joining or self._is_cut_off()):
            self._wait()

    def _is_cut_off(self) -> bool:
        replication = self._database.replication
        return replication is not None and bool(replication.node.reads.is_cut_off)

    def _wait(self) -> Error | None:
        """Wait until the node is current. Return the reason if it cannot be.

        Raises:
            NoQuorumError: the node is sick. Unlike one that is cut off, it knows that its rows are outdated.
        """
        replication = self._database.replication
        if replication is None or replication.is_detached:
            return None
        call: Call = replication.node.reads.begin(by_lease=not self.linearizable)
        if not call.done:
            self._block.locks.wait_for(call, replication.node.refuse_if_left_behind)
        if isinstance(call.result, Error):
            return call.result
        self.is_ahead = self.catches_up and self._shares_barriers
        return None

    def after_query(self) -> None:
        """Flush the sequence values of an autocommit query, so that they are not repeated after a crash.

        Raises:
            OperationalError: the flush has failed; see :meth:`Storage.settle`.
        """
        if self.sync and self._database.group_commit is not None:
            self._database.group_commit.flush(only_sequences=True)

    def commit(self, transaction: Transaction, sent: Sent | None = None) -> None:
        """Commit, and wait for as many nodes as the session asks for; errors as ``Database.commit``."""
        replicated = self.everywhere and (
            sent is not None or transaction.catalog is not None or TableKind.REPLICATED in transaction.written_kinds
        )
        self._database.commit(transaction, self.sync, sent)
        if replicated:
            self.after_replicated_commit()

    def after_replicated_commit(self) -> None:
        """Wait for all active nodes if the session asks for that."""
        if self.everywhere and self._database.replication is not None:
            self._database.replication.wait_applied_everywhere()
