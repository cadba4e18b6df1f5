"""asyncio's loop of the listener's thread, which waits at the lookout (``poller.py``) instead of in a system call."""

import asyncio
import selectors
from collections.abc import Callable
from contextvars import Context
from typing import TypeVarTuple

from exdbsql.cluster.threads.fine_timer import TimerDescriptor
from exdbsql.cluster.threads.io_lock import Helm
from exdbsql.cluster.threads.polled_connections import Lines
from exdbsql.cluster.threads.poller import Lookout
from exdbsql.cluster.threads.request_queue import Mailbox

Ts = TypeVarTuple("Ts")


class HelmLoop(asyncio.SelectorEventLoop):
    """asyncio's loop, which tells its selector when there is something to do before it should wait again."""

    def __init__(self, selector: "HelmSelector") -> None:
        self._stir = selector.stir
        super().__init__(selector)

    def call_soon(
        self, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.Handle:
        self._stir()
        return super().call_soon(callback, *args, context=context)

    def call_at(
        self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.TimerHandle:
        self._stir()
        return super().call_at(when, callback, *args, context=context)


class HelmSelector(selectors.DefaultSelector):
    """What asyncio waits with."""

    def __init__(self, helm: Helm, lines: Lines, mailbox: Mailbox) -> None:
        super().__init__()
        self._lookout = Lookout(helm, lines, mailbox, self._poll)
        if lines.available:
            helm.timer = TimerDescriptor()
            lines.watch(self.fileno(), helm.timer.descriptor)

    def _poll(self, timeout: float | None) -> bool:
        return bool(super().select(timeout))

    def stir(self) -> None:
        """asyncio has got something to do."""
        self._lookout.stirred = True

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._lookout.wait(timeout)
        return super().select(0)
