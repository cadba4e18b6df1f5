"""Divides the memory of a node between rows and statements, and restricts writes when it runs out.

The estimate of the rows omits indexes, old versions, open transactions and cursors. Writes are therefore also limited by
the size of the process.

Python returns freed memory to the system only in part, and uses the rest again. A full node may therefore replace the
rows that it has lost, as far as the process has not shrunk by their size.
"""

import logging
from math import inf
from time import monotonic
from typing import Final

from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.memory.allocator import TRIM, release_free_memory, release_when_quiet
from exdbsql.schema.memory.caches import evict_caches
from exdbsql.schema.memory.collector import COLLECTION, collect_all
from exdbsql.schema.threads.jobs import PROCESS_JOBS, Priority
from exdbsql.schema.threads.on_demand import run_if_due
from exdbsql.session.limits.process_memory import IS_MEASURABLE, resident_bytes

log = logging.getLogger("exdbsql.service")

SMALL_BYTES: Final = 2**20
"""What a statement or a transaction may still take while memory is scarce."""

HISTORY_BYTES: Final = 64 * 2**20
"""A cursor without SCROLL can move backward until its result exceeds this size."""

_FULL: Final = 0.8
"""Large transactions fail first, which leaves room for the statements that read and delete rows."""

_SCARCE: Final = 0.9
_EXHAUSTED: Final = 0.95
_MUCH_REUSABLE: Final = 0.1
"""While so much of the budget is free for reuse, INSERT needs more memory only while it runs."""

_ROWS_PER_BUDGET: Final = 24
"""A node that is nearly full must still apply the largest row of another node."""

_COLLECTING: Final = Priority(20, inf, shortest_s=1.0)
_TRIMMING: Final = Priority(20, inf, shortest_s=0.05)
_UNWIND_S: Final = 1.0
"""A failing statement has dropped its references after this time."""
_WARNING_PAUSE_S: Final = 60.0


def row_limit(budget_bytes: int) -> int:
    """The part of a budget that is for rows."""
    return budget_bytes // 2


class MemoryBudget:
    """The memory that the process of a node may use. Its engine must have a row limit.

    Attributes:
        statement_bytes: the default of `work_mem`.
        scarce_bytes: the size of the process from which statements may not enlarge it.
    """

    def __init__(self, engine: EngineState, total_bytes: int) -> None:
        self.statement_bytes, self.scarce_bytes = total_bytes // 4, int(total_bytes * _SCARCE)
        engine.memory.largest_row = total_bytes // _ROWS_PER_BUDGET
        self.engine, self.total_bytes, self._full_bytes = engine, total_bytes, int(total_bytes * _FULL)
        self._collection, self._trim = PROCESS_JOBS.job(COLLECTION, _COLLECTING), PROCESS_JOBS.job(TRIM, _TRIMMING)
        self._warn_at, self._unwound_at = 0.0, inf
        self._has_much_reusable = False
        self._room_for_rows = self._resident_with_room = 0

    def is_scarce(self, resident: int, command: str = "") -> bool:
        """Whether a statement with this command tag must not enlarge a process of this size."""
        may_use_all = command == "DELETE" or (command == "INSERT" and self._has_much_reusable)
        return command != "TRUNCATE" and resident > self.total_bytes * (1 if may_use_all else _SCARCE)

    def release_soon(self) -> None:
        """Return the memory of a failing statement to the system, once the statement has freed it."""
        self._unwound_at = min(self._unwound_at, monotonic() + _UNWIND_S)
        release_when_quiet()

    def enforce(self) -> int:
        """Restrict the engine's writes according to the size of the process, and return that size."""
        engine, resident, now = self.engine, resident_bytes(), monotonic()
        if now >= self._unwound_at:  # A new job has no rest, so the statement's garbage refuses no later write.
            self._collection, self._unwound_at = PROCESS_JOBS.job(COLLECTION, _COLLECTING), inf
        if resident > self._full_bytes:
            if not run_if_due(self._collection, self._collect):
                run_if_due(self._trim, release_free_memory)  # Memory that is already free must refuse no write.
            resident = resident_bytes()
        reusable = self._reusable_bytes(resident)
        self._has_much_reusable = reusable > self.total_bytes * _MUCH_REUSABLE
        if resident <= self._full_bytes:
            engine.memory.allowed_growth = None
            return resident
        is_exhausted = resident > self.total_bytes * (1 if self._has_much_reusable else _EXHAUSTED)
        engine.memory.allowed_growth = min(reusable, SMALL_BYTES) if is_exhausted else max(reusable, SMALL_BYTES)
        engine.memory.ceiling = 0  # fast paths then leave the check to `check_growth`
        if now >= self._warn_at:
            self._warn_at = now + _WARNING_PAUSE_S
            log.warning(
                "the node uses %d of its %d MB of memory: transactions that add many rows fail with 53200",
                resident // 2**20,
                self.total_bytes // 2**20,
            )
        return resident

    def tick(self) -> bool:
        """Return the free memory of a full node. `enforce` needs a session, which a node that catches up lacks."""
        if IS_MEASURABLE and resident_bytes() > self._full_bytes:
            run_if_due(self._trim, release_free_memory)
        return False

    def _collect(self) -> None:
        self.engine.memory.forget_scans()
        evict_caches()
        collect_all(self.engine.created_at)  # Plans are reference cycles.
        release_free_memory()

    def _reusable_bytes(self, resident: int) -> int:
        """Take a sample, and estimate the memory that removed rows have left free within the process."""
        row_bytes, returned = self.engine.memory.used, max(self._resident_with_room - resident, 0)
        self._room_for_rows -= returned
        self._resident_with_room -= returned
        if row_bytes >= self._room_for_rows:
            self._room_for_rows, self._resident_with_room = row_bytes, resident
        return self._room_for_rows - row_bytes
