"""Cancels a statement that runs in another thread.

`PyThreadState_SetAsyncExc` (https://docs.python.org/3/c-api/init.html) raises an exception in that thread between two
bytecodes. A long C call, such as a sort, finishes first.

- The exception must not arrive after the statement ends. As in Dekker's algorithm, the canceller sets `requested` and
  then reads `thread`, while the executing thread clears `thread` and then reads `requested`. The executing thread
  consumes any undelivered exception.
- The exception must not interrupt a commit, whose outcome must be definite, or the start or end of a transaction. Only
  statement execution is cancellable.
- If the exception arrives in a destructor or a garbage collector callback, Python passes it to `sys.unraisablehook` and
  continues. During a cancellation, a hook records that loss silently and forwards other exceptions. The hook takes no
  lock and starts no thread, because the interrupted code may hold any lock.
"""

import ctypes
import sys
import threading
from collections.abc import Callable
from time import monotonic, sleep
from typing import Any, ClassVar, Final

from exdbsql.schema.base.locks import new_lock
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.sqlstate import QUERY_CANCELED

_send = ctypes.pythonapi["PyThreadState_SetAsyncExc"]
_send.argtypes = (ctypes.c_ulong, ctypes.py_object)

ENDED: Final = -1
"""In the place of the running thread: the session has ended. One test of the session's finds this and "in use"."""

BUSY: Final = -2
"""In the place of the running thread: something runs that cannot be cancelled. A commit, so that its outcome stays
definite; the begin and the end of a transaction, so that no snapshot is left behind."""


_LOST_AFTER_S: Final = 0.1
"""A request that has had no effect for so long may be repeated."""

_PAUSE_S: Final = 0.005
"""How often it is looked whether the interpreter has swallowed a request: it does so with an exception that arrives in a destructor or in the
callback of a weak reference."""

_loss_handlers: Final[dict[int, Callable[[type[Any]], None]]] = {}
_hook_lock: Final = new_lock()


class _UnraisableHook:
    """In the place of `sys.unraisablehook`, which it hands on to."""

    def __init__(self, kind: type[BaseException], next_hook: Callable[[Any], None]) -> None:
        self.kind = kind
        self.next_hook = next_hook

    def __call__(self, unraisable: Any) -> None:
        if not issubclass(unraisable.exc_type, self.kind):
            self.next_hook(unraisable)
            return
        lost = _loss_handlers.get(threading.get_ident())
        if lost is not None:
            lost(unraisable.exc_type)


def _install_hook(thread: int, kind: type[BaseException], lost: Callable[[type[Any]], None]) -> None:
    """From here on an exception of this kind that is swallowed in `thread` is not printed; `lost` is called there instead."""
    with _hook_lock:
        _loss_handlers[thread] = lost
        if not isinstance(sys.unraisablehook, _UnraisableHook):
            sys.unraisablehook = _UnraisableHook(kind, sys.unraisablehook)


def _remove_hook(thread: int) -> None:
    """Nothing is under way in `thread` any more."""
    with _hook_lock:
        _loss_handlers.pop(thread, None)
        hook = sys.unraisablehook
        if not _loss_handlers and isinstance(hook, _UnraisableHook):
            sys.unraisablehook = hook.next_hook


class StatementCancelled(BaseException):
    """Raised in the executing thread and caught by the session. ``except Exception`` does not catch it.

    Attributes:
        message, sqlstate, hint: the fields of the error that the session reports.
    """

    message: ClassVar[str] = "the statement was cancelled"
    sqlstate: ClassVar[str] = QUERY_CANCELED
    hint: ClassVar[str | None] = None


class Cancellation:
    """The cancellation state of one session.

    Attributes:
        thread: the ID of the executing thread, or 0. The session writes it directly for speed.
        at_rest: the value that `thread` takes when a statement ends: 0, or ENDED if the session has closed.
        requested: whether a cancellation is pending. The executing thread must then call `settle`.
        limits_memory: whether `work_mem` applies to what runs.
        command: the command tag of what runs, or "". The limit on the node's memory depends on it.
    """

    __slots__ = (
        "_followed",
        "_lock",
        "_lost",
        "_sent_at",
        "at_rest",
        "command",
        "limits_memory",
        "requested",
        "thread",
    )

    def __init__(self) -> None:
        self.thread = self.at_rest = 0
        self.requested, self.limits_memory, self.command = False, True, ""
        self._sent_at = 0.0
        self._lost: type[StatementCancelled] | None = None
        self._followed = False
        self._lock = new_lock()

    def end(self) -> None:
        """The session has ended."""
        # First: who runs something reads this and writes `thread` without a switch of threads in between.
        self.at_rest = ENDED
        self.thread = ENDED

    def end_when_at_rest(self) -> bool:
        """End the session, from another thread: now, or as soon as what runs is over, before something else can begin. Whether nothing runs.
        No thread can begin something between the look and the mark, for there is no switch of threads."""
        self.at_rest = ENDED
        if not self.thread:
            self.thread = ENDED
        return self.thread == ENDED

    @property
    def has_ended(self) -> bool:
        """Whether the session has, though something may run still."""
        return self.at_rest == ENDED

    def cancel(self, reason: type[StatementCancelled] = StatementCancelled, number: int | None = None) -> None:
        """Stop the statement that runs now; nothing happens where none does.

        Args:
            reason: what arrives there.
            number: the very object that was in `thread`, where only the statement that put it there is meant.
        """
        with self._lock:
            now = monotonic()
            if self.requested and now < self._sent_at + _LOST_AFTER_S:
                return  # one is enough: a second would hit who deals with the first
            self.requested, self._sent_at = True, now
            thread = self.thread
            if thread <= 0 or (number is not None and number is not thread):
                self.requested = False
                return
            self._lost = None
            _install_hook(thread, StatementCancelled, self._note_lost)
            if not self._followed:
                self._followed = True
                threading.Thread(target=self._follow, name="exdbsql cancel", daemon=True).start()
            _send(thread, ctypes.py_object(reason))  # last: it may be this thread's own

    def _note_lost(self, reason: type[StatementCancelled]) -> None:
        self._lost = reason

    def _follow(self) -> None:
        """Send the request again whenever it was swallowed, until the runner has settled it."""
        while True:
            sleep(_PAUSE_S)
            with self._lock:
                if not self.requested:
                    self._followed = False
                    return
                reason, thread = self._lost, self.thread
                if reason is not None and thread > 0:
                    self._lost, self._sent_at = None, monotonic()
                    _send(thread, ctypes.py_object(reason))

    def run(self, work: Callable[[], object]) -> None:
        """Run the cancellable part of an operation. A cancellation raises OperationalError."""
        before = self.thread
        try:
            try:
                self.thread = before if before > 0 else threading.get_ident()
                work()
            finally:
                self.thread = BUSY
                if self.requested:
                    try:
                        self.settle()
                    except StatementCancelled:
                        self.settle()
        except StatementCancelled as cancelled:
            raise OperationalError(cancelled.message, sqlstate=cancelled.sqlstate, hint=cancelled.hint) from None
        finally:
            self.thread = before or self.at_rest

    def shield(self) -> None:
        """For the runner, when the part that can be cancelled has gone well: nothing is delivered after this."""
        self.thread = BUSY
        if self.requested:
            self.settle()

    def settle(self) -> None:
        """For the runner, after it cleared `thread` and found `requested`: take back what was not delivered.

        What was sent may still arrive at the call of this method: then it is called again. It is taken back by receiving
        it: to set NULL in its place would leave the interpreter's mark that something has arrived, and in Python 3.11
        a function that begins with that mark and under `sys.settrace` never gets past its first instruction.
        """
        with self._lock:
            self.requested = False
            try:
                _send(threading.get_ident(), ctypes.py_object(StatementCancelled))  # in the place of the other
                while True:
                    pass
            except StatementCancelled:
                _remove_hook(threading.get_ident())
