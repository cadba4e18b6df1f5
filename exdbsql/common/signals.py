"""The signals that stop a server. The command imports this module before the engine, so it imports nothing else."""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from types import FrameType


@contextmanager
def handling_stop_signals(handler: Callable[[int, FrameType | None], object]) -> Iterator[None]:
    """Call `handler` for SIGTERM, SIGINT and SIGHUP during the block. Enter it in the main thread."""
    numbers = [signal.SIGTERM, signal.SIGINT]
    if hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # as nohup has it
        numbers.append(signal.SIGHUP)
    before = [signal.signal(number, handler) for number in numbers]
    try:
        yield
    finally:
        for number, old in zip(numbers, before, strict=True):
            signal.signal(number, old)


def exit_on_stop_signals() -> AbstractContextManager[None]:
    """End the process with status 0 at a stop signal, except while a server has installed its own handler.

    Linux drops a signal for which the first process of a container has no handler. The handler does not raise, because
    the cleanup would then write to a half-opened database. The files survive an exit at any point, as they do a crash.
    """
    return handling_stop_signals(lambda number, frame: os._exit(0))
