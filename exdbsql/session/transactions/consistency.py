"""Implements the settings ``read_consistency`` and ``synchronous_commit``.

read_consistency
- ``current`` (default): before a statement resolves a name, the node applies all that any node has applied (R12). A
  read lease usually makes this a comparison. A node that is cut off refuses the statements that use replicated tables.
- ``linearizable``: the same without leases. A node that is cut off also refuses a snapshot for several statements.
- ``local``: a transaction reads this node's latest state, which may lag behind other nodes. A site lags much longer. It
  catches up for a statement that locks replicated rows, which needs the hub anyway.

synchronous_commit
- ``quorum`` (default): a commit returns when it is decided and applied on this node.
- ``all``: a commit returns when all active nodes have applied it.
- ``off``: like ``quorum``, but node-local writes (all writes in a standalone database) may be flushed shortly after the
  commit returns. They survive a process crash immediately, and a machine crash after the flush.

The wait until the node is current is a *barrier*. Three rules save most barriers:

1. Under a lease, a planned statement passes the unapplied entries that write no table of its footprint. The first
   snapshot above READ COMMITTED serves later statements too, so it passes none.
2. A barrier serves all messages that had arrived before it began, and the routines that they call. It ends when the
   session waits for a lock, takes an advisory lock or sleeps, because a client can order a commit before that ends.
   Under ``linearizable``, it also ends with each transaction of a procedure.
3. An optimistic ``current`` session plans first. It needs no barrier if the statement uses only node-local tables or
   the node's status. If planning fails, the session passes a barrier and plans again.

A snapshot *lags* if it was taken without a barrier, by rule 3 or on a node that is cut off. An optimistic transaction's
snapshot may also precede the commits of an advisory or table lock's former holder. In both cases, the session passes a
barrier and renews the snapshot. That is invisible if no table has changed that the transaction has read. Otherwise it
fails.

Standalone databases and detached nodes meet both guarantees without communication.
"""

from collections.abc import Collection
from typing import TYPE_CHECKING

from exdbsql.cluster.threads.request_queue import Call
from exdbsql.cluster.threads.waits import Wait
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.definition_use import is_node_local_utility, uses_definitions
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.common.notifications import NOTIFICATIONS, Sent
from exdbsql.engine.mvcc.tables.catalog import Catalog
from exdbsql.engine.query.footprint import footprint_of_checks
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, Error, NoQuorumError
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.session.locking.ordered_sequences import read_refusal
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.transaction_block import TransactionBlock

if TYPE_CHECKING:
    from exdbsql.session.owner import SessionOwner


class Consistency:
    """The read and commit guarantees of one session.

    Attributes:
        catches_up: statements wait until the node is current.
        lags: they do not, and the node is a site.
        linearizable: statements do not rely on a lease.
        is_ahead: a barrier has begun after the running messages arrived, and still serves them.
        has_only_definitions: the definitions are current for the running statement, but some rows may not be.
        everywhere: a commit waits for all active nodes.
        sync: a commit waits for the disk.
    """

    __slots__ = (
        "_block",
        "_database",
        "_guard",
        "_has_lagged",
        "_is_current",
        "_is_deferred",
        "_is_due",
        "_plans_first",
        "_shares_barriers",
        "_snapshot_lags",
        "catches_up",
        "everywhere",
        "has_only_definitions",
        "is_ahead",
        "lags",
        "linearizable",
        "sync",
    )

    def __init__(self, database: SessionOwner, block: TransactionBlock, guard: ConcurrencyGuard) -> None:
        self._database, self._block, self._guard = database, block, guard
        self.catches_up = self.lags = self.linearizable = self.is_ahead = self.everywhere = False
        self.has_only_definitions = self._shares_barriers = False
        self._is_current = False
        """Whether the node has caught up for the running statement, which has not taken its snapshot yet."""
        self._is_due = False
        """Whether the running statement has gone without the barrier for its definitions."""
        self._plans_first = self._is_deferred = False
        """Whether rule 3 applies to optimistic transactions, and whether it has postponed this statement's barrier."""
        self._has_lagged = False
        """Whether a transaction has failed because its snapshot lagged. The next one then begins with a barrier."""
        self._snapshot_lags, self.sync = False, True
        block.locks.after_explicit_lock = self._after_explicit_lock

    def refresh(self, settings: Settings) -> None:
        """Apply changed settings."""
        replication = self._database.replication
        in_cluster = replication is not None
        self.catches_up = in_cluster and settings.get("read_consistency") != "local"
        self.lags = not self.catches_up and replication is not None and replication.hub_only
        self.linearizable = in_cluster and settings.get("read_consistency") == "linearizable"
        self._plans_first = self.catches_up and not self.linearizable
        self.everywhere = in_cluster and settings.get("synchronous_commit") == "all"
        self.sync = settings.get("synchronous_commit") != "off"
        self.is_ahead = self._is_current = False
        self.has_only_definitions &= self.catches_up
        self._is_deferred &= self.catches_up
        self._snapshot_lags |= in_cluster and not self.catches_up

    def note_arrival(self) -> None:
        """Begin the messages that have just arrived. One barrier can serve them all."""
        self._shares_barriers = True
        self.is_ahead = self._is_current = False

    def end_barrier(self) -> None:
        """Have the next snapshot catch up again."""
        self.is_ahead = self._is_current = False

    def before_statement(self, sql: str) -> None:
        """Like `before_planning`, but it applies rule 3. The caller's planning must call `after_planning`."""
        if self._plans_first and not (self.is_ahead or self._block.modes.waits):
            self._is_current = self.has_only_definitions = False
            self._is_deferred = self._is_due = True
        else:
            self.before_planning(sql)

    def after_planning(self, sql: str, utility: object, catalog: Catalog) -> bool:
        """Pass a postponed barrier for a `utility` statement, or with None after an error. Return whether it did.

        The text must then be planned again.
        """
        if not self._is_deferred or is_node_local_utility(utility, catalog) or not uses_definitions(sql):
            return False
        if not self._is_known_current() and self._may_wait():
            self._is_current = self._wait() is None
        self._is_due = not self._is_current
        return True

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
        self.has_only_definitions = self._is_deferred = self._is_due = False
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
        if self._may_wait():
            self._is_current = self._guard.run_guarded(lambda *_: self._wait(), None, None) is None
        self._is_due = not self._is_current

    def _may_wait(self) -> bool:
        return not (self._database.is_joining or self._block.failed or self._is_cut_off())

    def before_snapshot(self, uses_replicated: bool, planned: PlannedStatement | None = None) -> None:
        """Catch up for a statement if `before_planning` has not. Its snapshot serves only `planned`, if that is given.

        Raises:
            NoQuorumError: the statement uses replicated tables, and the node is cut off.
            ConflictError: as for `_confirm_snapshot`.
        """
        transaction = self._block.transaction
        if transaction is not None and transaction.isolation == READ_COMMITTED:
            transaction = None
        if transaction is not None and self._snapshot_lags and uses_replicated and self.catches_up:
            self._confirm_snapshot(transaction, planned)
        elif self._is_current or self.is_ahead:
            self._snapshot_lags &= transaction is not None
        elif self.catches_up:
            self._catch_up_for(uses_replicated, planned, takes_snapshot=transaction is None)
        self._is_current = self._is_due = self._is_deferred = self.has_only_definitions = False

    def before_nested(self, transaction: Transaction, planned: PlannedStatement) -> None:
        """Prepare for a plan that runs within another statement. Errors are those of `_confirm_snapshot`."""
        if self._snapshot_lags and planned.uses_replicated and self.catches_up:
            self._confirm_snapshot(transaction, planned)
        if not planned.observed_tables <= transaction.observed_tables:
            transaction.observe(planned.observed_tables)

    def before_procedure_transaction(self) -> None:
        """Catch up for the transaction that follows a procedure's COMMIT or ROLLBACK."""
        self._is_due = True
        self.before_snapshot(uses_replicated=self.linearizable)

    def _catch_up_for(self, uses_replicated: bool, planned: PlannedStatement | None, *, takes_snapshot: bool) -> None:
        block, is_retry = self._block, self._has_lagged and takes_snapshot
        if self._is_deferred and not is_retry and self._stays_on_node(uses_replicated, planned):
            self._snapshot_lags |= takes_snapshot
            return
        is_shared = takes_snapshot and not (block.autocommitting or block.modes.isolation == READ_COMMITTED)
        needs_rows = takes_snapshot and (uses_replicated or (is_shared and self.linearizable))
        if not (needs_rows or is_shared or is_retry or self._is_due or self.has_only_definitions):
            return
        error = self._barrier(None if is_shared else planned, awaits_start=needs_rows)
        if takes_snapshot:
            self._snapshot_lags, self._has_lagged = error is not None, False
        if error is not None and needs_rows:
            raise read_refusal(error)

    def _stays_on_node(self, uses_replicated: bool, planned: PlannedStatement | None) -> bool:
        """Whether rule 3 saves the barrier. A statement without tables follows the others of its transaction."""
        if uses_replicated or planned is None:
            return not uses_replicated
        if planned.tables:
            return not planned.reads_definitions.get()
        if planned.statement.calls_routines or planned.reads_definitions.get():
            return False
        is_node_local = self._snapshot_lags and self._block.transaction is not None
        return is_node_local or bool(planned.statement.reads_status.get())

    def _barrier(self, planned: PlannedStatement | None, *, awaits_start: bool) -> Error | None:
        """Wait until the node is current, at least for `planned`. Return the reason if it cannot be."""
        replication = self._database.replication
        assert replication is not None
        if replication.holds_up_writes:
            if awaits_start:
                try:
                    replication.wait_member(Wait(self._guard.running.check))
                except NoQuorumError as error:
                    if not replication.is_ready:  # The node has no rows that a local read could return.
                        raise
                    return error
            elif self._database.is_joining:
                return NoQuorumError("this node has not joined its cluster")
        if not self.linearizable:
            if replication.node.reads.is_current():
                return None
            tables = None if planned is None else self._footprint(planned)
            if tables is not None and self._is_current_for(tables):
                return None
        if not (awaits_start or replication.is_detached) and self._is_cut_off():
            return NoQuorumError("this node is cut off from its cluster")
        return self._wait()

    def require_current(self) -> None:
        """Catch up for a read of replicated rows, unless the session reads locally. Raises NoQuorumError."""
        is_due = self.catches_up and not (self._is_current or self.is_ahead)
        if is_due and (error := self._barrier(None, awaits_start=True)):
            raise read_refusal(error)

    def _confirm_snapshot(self, transaction: Transaction, planned: PlannedStatement | None) -> None:
        """Make a snapshot that lags fit for a statement on replicated tables.

        Raises:
            NoQuorumError: the node is cut off.
            ConflictError: the snapshot lacks commits that the statement may see, and cannot be renewed.
        """
        self.require_current()
        engine = self._database.engine
        # Under READ COMMITTED, the caller is a routine that must share the snapshot of the running statement.
        may_renew = transaction.isolation != READ_COMMITTED
        if transaction.position == engine.head[1] or (may_renew and transaction.renew_snapshot()):
            self._snapshot_lags = False
            return
        tables = None if planned is None else planned.footprint.get()
        if tables is None or transaction.lacks_changes(map(engine.tables_by_id.get, tables)):
            self._has_lagged = True
            raise ConflictError(
                "could not serialize access because the snapshot may lack commits to replicated tables",
                detail="The transaction began on node-local tables, and tables that it has read have changed since.",
                hint="Run the transaction again, or use a replicated table in its first statement.",
            )

    def _after_explicit_lock(self, transaction: Transaction, cluster_wide: bool) -> None:
        """Let an optimistic transaction see the commits of a lock's former holder, or raise ConflictError."""
        if cluster_wide and (error := self._wait()) is not None:
            raise error
        if not transaction.renew_snapshot():
            raise ConflictError(
                "could not serialize access because the snapshot may lack the commits of the lock's last holder",
                detail="The transaction has exported its snapshot, or tables that it used before the lock have changed.",
                hint="Run the transaction again, or take the lock in its first statement.",
            )
        if cluster_wide:
            self._snapshot_lags = False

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
        if not self.linearizable and replication.node.reads.has_stopped_with_cluster:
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
