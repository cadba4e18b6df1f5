"""Gives a statement its tables: their locks, a snapshot, and versions of the tables that fit that snapshot.

A plan refers to the newest version of each table (:mod:`exdbsql.engine.mvcc.tables.identity`). If DDL has added that
version after the snapshot, `check_versions` decides what the statement does:

| Statement | Result |
|---|---|
| It can take a new snapshot, under READ COMMITTED or in autocommit. | It starts over. |
| It only reads. | It is planned for the rows of the earlier version. |
| It changes or locks rows, its reads are validated, or its transaction has executed DDL. | 40001 |
"""

import operator
from collections.abc import Callable, Mapping
from contextlib import suppress
from decimal import getcontext

from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.common.result import Parameters
from exdbsql.engine.query.semantics.parameter_types import NeedsTypedPlan
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ConflictError, Error
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, SERIALIZABLE
from exdbsql.schema.isolation.lock_modes import TableLocks
from exdbsql.schema.threads.decimal_context import NumericContext
from exdbsql.session.plans import SessionPlans
from exdbsql.session.transactions.concurrency_guard import ConcurrencyGuard
from exdbsql.session.transactions.transaction_block import TransactionBlock


class TableAccess:
    """The access of one session to its tables."""

    def __init__(self, block: TransactionBlock, guard: ConcurrencyGuard, plans: SessionPlans) -> None:
        self._block, self._locks, self._guard, self._plans = block, block.locks, guard, plans
        self._engine = block.locks.database.engine

    def check_may_run(self, planned: PlannedStatement) -> None:
        """Refuse a statement in a failed (25P02) or read-only (25006) transaction, or a write without a quorum."""
        self._block.check_not_failed()
        if planned.changes_rows:
            if not planned.writes_temporary:
                self._block.check_writable(planned.shape.kind)
            if planned.writes_replicated:
                self._locks.require_quorum()

    # Locks

    def locks_of(self, planned: PlannedStatement, *runs: Parameters) -> TableLocks:
        """The table locks for executions with these parameters. Invalid parameters lock no partition."""
        wanted = planned.table_locks
        call = operator.call if type(getcontext()) is NumericContext else self._guard.in_own_context
        for parameters in runs if planned.statement.partition_locks and self._locks.waits else ():
            with suppress(Error):
                try:
                    typed, values = planned, planned.bind(parameters, call)
                except NeedsTypedPlan:
                    values = (typed := call(planned.typed_for, parameters)).bind(parameters, call)
                wanted |= call(typed.locks_for, values)
        return wanted

    def lock_weakly(self, wanted: TableLocks) -> None:
        """With waiting locks, take the table locks of a plan. The plan may be outdated afterwards."""
        block = self._block
        if block.modes.waits and not block.failed:
            catalog = None if block.transaction is None else block.transaction.catalog
            if catalog is not None and any(table >= catalog.base.next_table_id for table, _ in wanted):
                wanted = frozenset(lock for lock in wanted if lock[0] < catalog.base.next_table_id)
            self._locks.lock_weakly(wanted)
            if catalog is not None:
                self._plans.follow_ddl()

    def lock_tables(self, wanted: Mapping[int, int], names: Mapping[str, int] | None = None) -> None:
        """With waiting locks, take the locks of a utility statement on tables, by ID, and on names."""
        if self._locks.waits:
            transaction, dictionary = self._block.transaction, self._plans.catalog.dictionary
            base = dictionary if transaction is None or transaction.catalog is None else transaction.catalog.base
            committed = {table: mode for table, mode in wanted.items() if table < base.next_table_id}
            self._locks.lock_tables(committed, names or {})
            self._plans.follow_ddl()
            if self._plans.catalog.dictionary is not dictionary:
                raise DefinitionsChanged

    # The snapshot

    def renew_snapshot(self, transaction: Transaction) -> None:
        """Under READ COMMITTED, take the snapshot of a client's statement. Raises like `Transaction.refresh`."""
        try:
            self._block.refresh_snapshot(transaction)
        except ConflictError as conflict:
            self._locks.lost(transaction, conflict)
            raise

    def check_versions(
        self, planned: PlannedStatement, transaction: Transaction, locks: Callable[[], TableLocks], may_renew: bool
    ) -> bool:
        """Return False if the statement must be planned again. See the module.

        A caller may skip this if the transaction `is_plain` and its snapshot includes `DdlVersions.replaced_at`.

        Args:
            locks: computes the table locks of this execution, which tell the partitions that it uses.
            may_renew: whether the next attempt takes a new snapshot.
        """
        has_own_tables = transaction.catalog is not None or bool(transaction.emptied)
        if has_own_tables:
            transaction.note_statement(planned.tables, planned.read_tables)
        if transaction.snapshot >= self._engine.ddl_versions.replaced_at and not transaction.began_during_ddl:
            return True
        if may_renew and not has_own_tables and self._has_newer_version(planned, transaction):
            return False
        try:
            transaction.check_tables(planned.tables)
        except ConflictError:
            transaction.check_written_tables(planned.tables)  # The earlier version would lack its writes too.
            if transaction.isolation == READ_COMMITTED or transaction is not self._block.transaction:
                raise
            validates_reads = transaction.isolation == SERIALIZABLE and not transaction.is_read_only
            if not (planned.changes_rows or validates_reads or transaction.catalog is not None):
                self._plans.use_earlier_versions(transaction, planned.tables)
            elif transaction.takes_locks:  # Routing checks each further partition.
                transaction.check_tables(planned.locked_tables(locks()))
            else:
                raise
        return not self._block.has_old_tables or planned.dictionary is self._plans.catalog.dictionary

    def _has_newer_version(self, planned: PlannedStatement, transaction: Transaction) -> bool:
        """If DDL has replaced one of the tables after the snapshot, wait for the end of its commit and return True."""
        stores = filter(None, map(self._engine.tables.get, planned.tables))
        if all(store.since <= transaction.snapshot for store in stores):
            return False
        self._locks.settle()  # A statement with queued locks would keep its snapshot.
        with self._engine.commit_lock:
            if self._engine.health.failure is not None:  # After a halt, the rows of that commit never come.
                raise self._engine.health.failure.again()
        return True
