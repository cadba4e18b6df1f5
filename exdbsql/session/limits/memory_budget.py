"""Divides the memory of a node between rows and statements, and restricts writes when it runs out.

The estimate of the rows omits indexes, old versions, open transactions and cursors. Writes are therefore also limited by
the size of the process.

Python returns freed memory to the system only in part, and uses the rest again. A full node may therefore replace the
rows that it has lost, as far as the process has not shrunk by their size.
"""

import logging
from time import monotonic, thread_time
from typing import Final

from exdbsql.engine.txn.shared.state import EngineState
from exdbsql.schema.memory.allocator import release_free_memory
from exdbsql.schema.memory.caches import evict_caches
from exdbsql.schema.memory.collector import collect_all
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

_RELEASE_PAUSE_S: Final = 1.0
_TRIM_PAUSE_S: Final = 0.05
_PAUSE_PER_WORK: Final = 20
"""Releasing memory stops all threads, so it may take only this part of the time."""

_WARNING_PAUSE_S: Final = 60.0


def row_limit(budget_bytes: int) -> int:
    """The part of a budget that is for rows."""
    return budget_bytes // 2


class MemoryBudget:
    """The memory that the process of a node may use. Its engine must have a row limit.

    Attributes:
        statement_bytes: the default of `work_mem`.
    """

    def __init__(self, engine: EngineState, total_bytes: int) -> None:
        self.statement_bytes = total_bytes // 4
        self._engine, self._total_bytes, self._full_bytes = engine, total_bytes, int(total_bytes * _FULL)
        self._release_at = self._trim_at = self._warn_at = 0.0
        self._wants_release = self._has_much_reusable = False
        self._room_for_rows = self._resident_with_room = 0

    def is_scarce(self, resident: int, command: str = "") -> bool:
        """Whether a statement with this command tag must not enlarge a process of this size."""
        may_use_all = command == "DELETE" or (command == "INSERT" and self._has_much_reusable)
        return command != "TRUNCATE" and resident > self._total_bytes * (1 if may_use_all else _SCARCE)

    def release_soon(self) -> None:
        """Return the memory of a failing statement to the system, once the statement has freed it."""
        if not self._wants_release:
            self._wants_release, self._release_at = True, monotonic() + _RELEASE_PAUSE_S

    def enforce(self) -> int:
        """Restrict the engine's writes according to the size of the process, and return that size."""
        engine, resident, now = self._engine, resident_bytes(), monotonic()
        if (resident > self._full_bytes or self._wants_release) and now >= self._release_at:
            self._wants_release, started = False, thread_time()
            if resident > self._full_bytes:
                engine.memory.forget_scans()
                evict_caches()
                collect_all(engine.created_at)  # a dropped table is part of reference cycles
            release_free_memory()
            resident = resident_bytes()
            self._release_at = now + _RELEASE_PAUSE_S + (thread_time() - started) * _PAUSE_PER_WORK
        elif resident > self._full_bytes and now >= self._trim_at:  # memory that is already free must refuse no write
            self._trim(now)
            resident = resident_bytes()
        reusable = self._reusable_bytes(resident)
        self._has_much_reusable = reusable > self._total_bytes * _MUCH_REUSABLE
        if resident <= self._full_bytes:
            engine.memory.allowed_growth = None
            return resident
        is_exhausted = resident > self._total_bytes * (1 if self._has_much_reusable else _EXHAUSTED)
        engine.memory.allowed_growth = min(reusable, SMALL_BYTES) if is_exhausted else max(reusable, SMALL_BYTES)
        engine.memory.ceiling = 0  # fast paths then leave the check to `check_growth`
        if now >= self._warn_at:
            self._warn_at = now + _WARNING_PAUSE_S
            log.warning(
                "the node uses %d of its %d MB of memory: transactions that add many rows fail with 53200",
                resident // 2**20,
                self._total_bytes // 2**20,
            )
        return resident

    def tick(self) -> bool:
        """Return the free memory of a full node. `enforce` needs a session, which a node that catches up lacks."""
        if IS_MEASURABLE and resident_bytes() > self._full_bytes and (now := monotonic()) >= self._trim_at:
            self._trim(now)
        return False

    def _trim(self, now: float) -> None:
        started = thread_time()
        release_free_memory()
        self._trim_at = now + _TRIM_PAUSE_S + (thread_time() - started) * _PAUSE_PER_WORK

    def _reusable_bytes(self, resident: int) -> int:
        """Take a sample, and estimate the memory that removed rows have left free within the process."""
        row_bytes, returned = self._engine.memory.used, max(self._resident_with_room - resident, 0)
        self._room_for_rows -= returned
        self._resident_with_room -= returned
        if row_bytes >= self._room_for_rows:
            self._room_for_rows, self._resident_with_room = row_bytes, resident
        return self._room_for_rows - row_bytes
