"""Background work that must also happen while a database is idle."""

import logging
import weakref
from collections.abc import Callable
from threading import Event, Thread, current_thread
from typing import Final

log = logging.getLogger("exdbsql.engine")

TICK_S: Final = 0.5
_BUSY_TICK_S: Final = 0.005


class Ticker:
    """Calls a method from a thread until `stop`, or until its object is freed. It returns whether it has more work."""

    def __init__(self, name: str, method: Callable[[], bool]) -> None:
        self._method = weakref.WeakMethod(method)
        self._stopped = Event()
        self._thread = Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def stop(self) -> None:
        """End the thread, and wait for a running call."""
        self._stopped.set()
        if self._thread.is_alive() and self._thread is not current_thread():
            self._thread.join()

    def _run(self) -> None:
        has_work = False
        while not self._stopped.wait(_BUSY_TICK_S if has_work else TICK_S) and (method := self._method()):
            try:
                has_work = method()
            except Exception:
                log.exception("background work of %s failed", self._thread.name)
                has_work = False
            del method
