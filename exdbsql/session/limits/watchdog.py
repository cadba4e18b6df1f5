"""A watchdog thread that enforces `statement_timeout` and `work_mem`.

Compiled statements do not check the clock. The thread starts when a session sets a limit and stops when no session has
one. It is a thread of the operating system, also under gevent. A statement stops at its next yield point.

- `statement_timeout` (milliseconds, or a value such as ``'5s'``) raises 57014 up to 10% late, and at most 50 ms late. A
  long C call, such as a sort, finishes first.
- `work_mem` (kilobytes, or a value such as ``'64MB'``) raises 53200 if the statement enlarges the process by more than
  the limit. If concurrent statements do so together, the largest one fails. The default comes from the node's
  `MemoryBudget`. Without one, it is twice the database's row limit, which allows a load that fills the database.
- While the budget is nearly used up, every statement that enlarges the process fails with 53200, whatever `work_mem` is.
  The statements that make room are exceptions: DELETE may use the whole budget, and TRUNCATE is never refused.

Without /proc the size of the process is unknown, so `work_mem` limits only the size of one computed value.

In all cases the statement is rolled back and the database stays available.
"""

import threading
from contextlib import suppress
from math import inf
from queue import Empty
from typing import Final

from exdbsql.engine.mvcc.base.atomic import copy_of
from exdbsql.engine.mvcc.base.row_sizes import MAKING_ROOM
from exdbsql.schema.memory.size_limits import MEMORY_CHECKS
from exdbsql.schema.sqlstate import OUT_OF_MEMORY
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.cancellation import Cancellation, StatementCancelled, executing
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.threads.preemption import unpatched
from exdbsql.schema.threads.supervisor import PROCESS, Supervisor
from exdbsql.session.limits.memory_budget import SMALL_BYTES, MemoryBudget
from exdbsql.session.limits.process_memory import IS_MEASURABLE, page_faults, resident_bytes
from exdbsql.session.limits.reservations import Reservations
from exdbsql.session.limits.snapshot_limit import SnapshotLimit

_LONGEST_PAUSE_S: Final = 0.05
_SHORTEST_PAUSE_S: Final = 0.001
_MEMORY_PAUSE_S: Final = 0.01
_IDLE_PAUSE_S: Final = 0.025
_LEAST_GROWTH_BYTES: Final = 16 * 2**20
"""A smaller `work_mem` would fail short statements at random, depending on the sample and on the allocator's reserves."""


class StatementTooLarge(StatementCancelled):
    """The statement needed more memory than `work_mem`."""

    message = "out of memory: the statement needs more than work_mem, whose default follows from the memory limit"
    sqlstate = OUT_OF_MEMORY
    hint = "Process fewer rows in each statement, or raise the limit with SET work_mem."


class NodeOutOfMemory(StatementCancelled):
    """The statement needed more memory than the node had left."""

    message = "out of memory: the node has used up the memory that its configuration allows"
    sqlstate = OUT_OF_MEMORY
    hint = MAKING_ROOM


class DeleteTooLarge(NodeOutOfMemory):
    """A DELETE needed more memory than `work_mem`, or than the node had left."""

    message = "out of memory: the DELETE needs more than work_mem, or than the node has left"
    hint = "Delete fewer rows in each transaction. TRUNCATE and DROP TABLE also work on a full node."


@lazy_dataclass(frozen=True)
class Limits:
    """The statement limits of one session. None means unlimited."""

    timeout_s: float | None = None
    memory_bytes: int | None = None

    def pause_s(self, runs: bool) -> float:
        """How often to look, while a statement runs and while none does."""
        pause = _LONGEST_PAUSE_S
        if self.memory_bytes is not None and IS_MEASURABLE:
            pause = _MEMORY_PAUSE_S if runs else _IDLE_PAUSE_S
        if self.timeout_s is not None:
            pause = min(pause, self.timeout_s / 10)
        return max(pause, _SHORTEST_PAUSE_S)


@lazy_dataclass(frozen=True)
class _Seen:
    """A step of a running statement, and the counters at which it was first seen."""

    step: int
    started: float
    resident: int = 0
    native_thread_id: int | None = None
    own_faults: int = 0
    all_faults: int = 0

    def used_bytes(self, resident: int, all_faults: int) -> int:
        """Its share of the growth of the process. That is all of it on a system that counts no page faults."""
        growth, faults = max(resident - self.resident, 0), all_faults - self.all_faults
        if faults <= 0:
            return growth
        return growth * min(max(page_faults(self.native_thread_id) - self.own_faults, 0), faults) // faults


class Watchdog:
    """Enforces the statement limits of one database.

    Attributes:
        budget: the memory of the node, or None.
        reservations: what the sessions have set aside of it.
        is_running: whether the thread exists.
    """

    def __init__(self, supervisor: Supervisor = PROCESS) -> None:
        self._supervisor = supervisor
        self.budget: MemoryBudget | None = None
        self.reservations = Reservations()
        self._snapshot_limit: SnapshotLimit | None = None
        self._limits: dict[Cancellation, Limits] = {}
        self._seen: dict[Cancellation, _Seen] = {}
        self._lock = new_lock(is_native=True)
        self._changes = unpatched("queue", "SimpleQueue")()
        self.is_running = False

    def use_budget(self, budget: MemoryBudget) -> None:
        """Limit the node's memory. Call this before the first session opens."""
        self.budget, self._snapshot_limit = budget, SnapshotLimit(budget.engine, budget.total_bytes)
        if IS_MEASURABLE:
            self.reservations.limit_bytes = budget.scarce_bytes

    def default_work_memory(self, row_limit: int | None) -> int | None:
        """The bytes that a statement may take if `work_mem` is 0, or None for any number."""
        if row_limit is None or not IS_MEASURABLE:
            return None
        return 2 * row_limit if self.budget is None else self.budget.statement_bytes

    def set(self, running: Cancellation, limits: Limits) -> None:
        """Watch a session's statements, or watch them no more."""
        running.timeout_s = limits.timeout_s or inf
        if limits == Limits():  # without a lock: the collector may end a session in a thread that has it
            self._limits.pop(running, None)
            return
        if limits == self._limits.get(running):
            return
        with self._lock:
            self._limits[running] = limits
            if not self.is_running:
                self._supervisor.start_bare("watchdog", self._run, is_native=True)
                self.is_running = True
                MEMORY_CHECKS.append(self._check_allocation)
        if self._changes.empty():
            self._changes.put(True)

    def _check_allocation(self, size: int) -> None:
        """Fail the calling thread's statement before it builds a value that exceeds its memory limit or the node's."""
        running = executing.get()
        if running and running.is_caller and (limits := self._limits.get(running)) and limits.memory_bytes is not None:
            if running.limits_memory and size > limits.memory_bytes:
                raise StatementTooLarge
            if size > SMALL_BYTES and self._is_scarce(resident_bytes() + size, running.command):
                raise NodeOutOfMemory

    def check_room(self, size: int) -> None:
        """Raise 53200 if the node cannot spare so many bytes for work outside a statement."""
        if size > SMALL_BYTES and self.budget is not None and self._is_scarce(resident_bytes() + size):
            self.budget.release_soon()
            raise NodeOutOfMemory.error()

    def _is_scarce(self, resident: int, command: str = "") -> bool:
        return self.budget is not None and self.budget.is_scarce(resident, command)

    def _run(self) -> None:
        idle_pause_s, counted = _LONGEST_PAUSE_S, 0
        while True:
            with self._lock:
                limited = copy_of(self._limits)
                if not limited:
                    self.is_running = False
                    self._seen.clear()
                    MEMORY_CHECKS.remove(self._check_allocation)
                    return
            if len(limited) != counted:  # most of a server's sessions are idle, and must cost little
                idle_pause_s, counted = min(limits.pause_s(False) for limits in limited.values()), len(limited)
            watched = [(running, limited[running]) for running in limited if running.thread > 0]
            self._supervisor.attempt("watchdog", self._look, watched)
            with suppress(Empty):
                self._changes.get(timeout=min([idle_pause_s, *(limits.pause_s(True) for _, limits in watched)]))
                counted = 0

    def _look(self, watched: list[tuple[Cancellation, Limits]]) -> None:
        if self.budget is not None and IS_MEASURABLE:
            resident = self.budget.enforce()
            if self._snapshot_limit is not None:
                self._snapshot_limit.watch(resident)
        else:
            resident = resident_bytes() if any(limits.memory_bytes is not None for _, limits in watched) else 0
        before, self._seen = self._seen, {}  # without sessions that are gone
        measured: dict[Cancellation, int] = {}
        for running, limits in watched:
            running.enforce_timeout()
            if limits.memory_bytes is None or not resident:
                continue
            seen = before.get(running)
            if seen is None or seen.step != running.steps:
                seen = _first_seen(running, resident)
            elif seen.started:
                measured[running] = max(limits.memory_bytes, _LEAST_GROWTH_BYTES)
            self._seen[running] = seen
        self._limit_memory(measured, resident)

    def _limit_memory(self, limits: dict[Cancellation, int], resident: int) -> None:
        """Cancel the statements that exceed their limit, and the largest one if all together do."""
        seen, is_scarce = self._seen, self._is_scarce(resident)
        if not any(resident - seen[one].resident > (SMALL_BYTES if is_scarce else limits[one]) for one in limits):
            return
        all_faults = page_faults()
        used = {running: seen[running].used_bytes(resident, all_faults) for running in limits}
        total, largest = sum(used.values()), max(used.values())
        for running, size in used.items():
            is_delete = running.command == "DELETE"
            if running.limits_memory and (total if size == largest else size) > limits[running]:
                running.cancel(DeleteTooLarge if is_delete else StatementTooLarge, seen[running].started)
            elif size > SMALL_BYTES and self._is_scarce(resident, running.command):
                running.cancel(DeleteTooLarge if is_delete else NodeOutOfMemory, seen[running].started)
        if self.budget is not None:
            self.budget.release_soon()


def _first_seen(running: Cancellation, resident: int) -> _Seen:
    step, started, ident = running.steps, running.started, running.thread
    native_id = next((thread.native_id for thread in threading.enumerate() if thread.ident == ident), None)
    return _Seen(step, started, resident, native_id, page_faults(native_id), page_faults())
