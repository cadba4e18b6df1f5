"""Predicts whether a session's next statement or commit is brief enough to run in an event loop."""

from typing import Final

from exdbsql.commands.planning.statement_cache import DefinitionsChanged, PlannedStatement
from exdbsql.common.result import Parameters
from exdbsql.schema.model.objects.table import REPLICATED
from exdbsql.schema.types.value_size import room_behind
from exdbsql.session.owner import SessionOwner
from exdbsql.session.plans import SessionPlans
from exdbsql.session.transactions.consistency import Consistency
from exdbsql.session.transactions.transaction_block import TransactionBlock

FEW_ROWS: Final = 1000
"""A commit of so many rows takes some milliseconds at most."""

FEW_BYTES: Final = 256 * 1024
"""So does one whose rows hold no more than this."""


class Overrun(DefinitionsChanged):
    """A query has run too long for an event loop. It has had no effect, and the caller of `run` starts it elsewhere."""


class Forecast:
    """The predictions for one session."""

    def __init__(
        self, database: SessionOwner, block: TransactionBlock, plans: SessionPlans, consistency: Consistency
    ) -> None:
        self._database, self._block, self._plans, self._consistency = database, block, plans, consistency

    def is_short(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether a cached text may run in a fiber of an event loop: it is brief, and all its waits yield."""
        planned = self._plans.planned.get(sql)
        return (
            planned is not None
            and planned.is_short
            and self.never_blocks(planned)
            and (parameters is None or (room_behind((parameters,), FEW_BYTES) >= 0 and planned.stays_short(parameters)))
        )

    def never_blocks(self, planned: PlannedStatement) -> bool:
        """Whether the steps before and after a plan's run are brief now, and all their waits yield."""
        transaction = self._block.transaction
        return (
            planned.dictionary is self._plans.catalog.dictionary
            and (
                transaction is None or transaction.snapshot >= self._database.engine.ddl_versions.replaced_at
            )  # It may build a table.
            and not (planned.writes and self._write_blocks(planned))
            and not (self._consistency.catches_up and planned.uses_replicated and self._awaits_start)
            and self._database.is_at_hand
        )

    @property
    def _awaits_start(self) -> bool:
        return self._database.replication is not None and self._database.replication.holds_up_writes

    @staticmethod
    def may_restart(planned: PlannedStatement) -> bool:
        """Whether a plan is a query that never blocks, and that `Overrun` may interrupt."""
        return not planned.writes and planned.statement.is_restartable.get() is True

    def table_rows(self, planned: PlannedStatement) -> int:
        """About how many rows the tables of a plan have, with the changes of the open transaction."""
        tables, transaction, rows = self._plans.catalog.tables, self._block.transaction, 0
        for name in planned.tables:
            if (store := tables.get(name)) is not None:
                rows += store.count()
                if transaction is not None and store in transaction.by_table:
                    rows += len(transaction.by_table[store].writes)
        return rows

    def _write_blocks(self, planned: PlannedStatement) -> bool:
        """Whether a write waits for early data or sequence values, or flushes the disk in this thread."""
        if self._database.replication is not None:
            demand = planned.statement.sequence_demand.get()
            if demand and self._block.locks.ordered is not None:  # a wait for the leader yields
                demand = self._block.locks.ordered.from_blocks(planned, demand)
            if self._block.early is not None or (demand and not self._database.engine.sequences.has_values(demand)):
                return True
        if self._database.storage is None or self._database.replication is None:
            return False
        if not planned.writes_replicated:
            return self._block.autocommitting
        return self._database.replication.holds_up_writes

    def is_logged(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether what this statement commits is in the cluster's log, or nothing: it changes rows of replicated tables, or none.

        Raises:
            Error: what planning it finds.
        """
        if self._consistency.catches_up and not self._is_planned(sql):
            self._consistency.before_statement(sql)
        planned = self._plans.current(sql, parameters)
        return isinstance(planned, PlannedStatement) and (planned.writes_replicated or not planned.writes)

    def _is_planned(self, sql: str) -> bool:
        planned = self._plans.planned.get(sql)
        return planned is not None and planned.dictionary is self._plans.catalog.dictionary

    def answers_at_once(self, sql: str, parameters: Parameters = None) -> bool:
        """Whether running this text surely ends soon, and waits for nothing at all."""
        may_wait = self._block.autocommitting or self._consistency.catches_up or self._block.locks.may_wait
        return not may_wait and self.is_short(sql, parameters)

    @property
    def commits_soon(self) -> bool:
        """Whether a commit surely ends soon, but for the cluster's answer: no more than some rows of no great size were changed, and no
        definitions."""
        block = self._block
        transaction = block.transaction
        if transaction is None:
            return True
        if transaction.deferred_events is not None or (block.cursors and block.cursors_to_complete()):
            return False
        if not self._database.is_at_hand:
            return False
        replication = None if self._database.storage is None else self._database.replication
        if replication is not None and (replication.holds_up_writes or transaction.written_kinds - {REPLICATED}):
            return False
        if transaction.catalog is not None or transaction.temporary is not None:
            return False
        rows, room = FEW_ROWS, FEW_BYTES
        for overlay in transaction.by_table.values():
            rows -= len(overlay.writes)
            if rows < 0 or overlay.store.costly_indexes:
                return False
            for row in overlay.writes.values():
                if row is not None and (room := room_behind(row, room - 8 * len(row))) < 0:
                    return False
        return True
