"""Runs a connection's calls on one thread, so that the main thread can handle Ctrl-C.

Calls run in order, so a catalog refresh never races with a statement. The thread is a daemon, so an endless statement
cannot keep the process alive.
"""

import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, TypeVar

T = TypeVar("T")


class Worker:
    """A thread with a queue of calls."""

    def __init__(self, name: str) -> None:
        self._jobs: queue.SimpleQueue[tuple[Callable[[], Any], Future[Any]] | None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def submit(self, job: Callable[[], T], future: "Future[T] | None" = None) -> "Future[T]":
        """Queue `job`; its result or exception comes with the future, with which it runs once, however often it is queued."""
        if future is None:
            future = Future()
        self._jobs.put((job, future))
        return future

    def stop(self) -> None:
        """Let the thread end after the jobs that are queued; does not wait."""
        self._jobs.put(None)

    def _run(self) -> None:
        while (item := self._jobs.get()) is not None:
            job, future = item
            if future.done() or not future.set_running_or_notify_cancel():
                continue
            try:
                result = job()
            except BaseException as error:  # noqa: BLE001 - the waiting thread decides what it means
                future.set_exception(error)
            else:
                future.set_result(result)
            del item, job, future
