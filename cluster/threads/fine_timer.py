"""A timer with a finer resolution than epoll's one millisecond.

On Linux it uses a timerfd through the C library, because Python has no binding before 3.13. Elsewhere it uses the event
loop's timers, since kqueue is precise enough.
"""

import asyncio
import ctypes
import os
import struct
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from exdbsql.schema.base.c_module import c_calls

_SETTING: Final = struct.Struct("4l")
"""struct itimerspec: the interval, which stays 0, and the time until it rings; each in s and ns."""


class TimerDescriptor:
    """A thread-safe Linux timerfd. It closes only when unreferenced, so no thread can set a reused descriptor.

    Attributes:
        descriptor: can be read from when it expires until it is set again.

    Raises:
        OSError: the system gives none.
    """

    def __init__(self) -> None:
        self.descriptor = -1
        library = ctypes.PyDLL(None, use_errno=True)  # the calls are short, and keep the interpreter's lock
        self._set_time: Any = library.timerfd_settime
        self.descriptor = library.timerfd_create(time.CLOCK_MONOTONIC, os.O_NONBLOCK | os.O_CLOEXEC)
        if self.descriptor < 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def set(self, seconds: float) -> None:
        """Set the delay, replacing any earlier one. 0 disarms the timer."""
        nanoseconds = int(seconds * 1e9)
        if c_calls is not None:
            c_calls.set_timer(self.descriptor, nanoseconds)
        else:
            self._set_time(self.descriptor, 0, _SETTING.pack(0, 0, *divmod(nanoseconds, 1_000_000_000)), None)

    def __del__(self) -> None:
        if self.descriptor >= 0:
            os.close(self.descriptor)


class FineTimer:
    """Calls something once, in an event loop, after a time that can be set again and again."""

    def __init__(self, action: Callable[[], None]) -> None:
        """Made in the running loop."""
        self._loop = asyncio.get_running_loop()
        self._action = action
        self._handle: asyncio.TimerHandle | None = None
        self._timer: TimerDescriptor | None = None
        self._is_set = self._is_closed = False
        if sys.platform == "linux":
            with suppress(OSError):
                self._timer = TimerDescriptor()
        if self._timer is not None:
            self._loop.add_reader(self._timer.descriptor, self._expire)

    def set(self, seconds: float) -> None:
        """Set the delay, replacing any earlier one."""
        if self._timer is not None:
            self._timer.set(max(seconds, 1e-6))
            self._is_set = True
            return
        if self._is_closed:
            return
        if self._handle is not None:
            self._handle.cancel()
        self._handle = self._loop.call_later(seconds, self._action)

    def _expire(self) -> None:
        self._is_set = False
        self._action()
        if not self._is_set and self._timer is not None:
            self._timer.set(0)

    def close(self) -> None:
        """Disarm the timer permanently."""
        self._is_closed = True
        if self._handle is not None:
            self._handle.cancel()
        if self._timer is not None:
            self._loop.remove_reader(self._timer.descriptor)
            self._timer = None
