"""What another thread might do in the middle of some work, done at each point in turn: no luck is needed, and no thread."""

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count


@contextmanager
def at_each_line(point: Callable[[], None]) -> Iterator[None]:
    """Call `point` at each line, call and return of the functions that are called within."""

    def trace(*_: object) -> Callable[..., object]:
        point()
        return trace

    former = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(former)


@contextmanager
def at_each_collection(point: Callable[[], None]) -> Iterator[None]:
    """Call `point` wherever the collector may run, and with it a destructor."""
    hoard: list[object] = []

    def collected(phase: str, _: object) -> None:
        if phase == "stop":
            point()
            # The interpreter keeps up to 80 spare ones of each, which it gives out without a collection. This has the next one due, too.
            hoard.append([([], {}) for _ in range(80)])

    threshold = gc.get_threshold()
    hoard.append([(n, n) for n in range(2000)])  # and so many pairs
    gc.callbacks.append(collected)
    gc.set_threshold(1, 1 << 30)
    try:
        yield
    finally:
        gc.set_threshold(*threshold)
        gc.callbacks.remove(collected)


class Intruder:
    """Does something at one of the points.

    Args:
        after: so many pass before.
        deed: what it does.
        can: whether another thread could do it now, or would wait for a lock.
    """

    def __init__(self, after: int, deed: Callable[[], object], can: Callable[[], bool] = lambda: True) -> None:
        self.after = self._left = after
        self._deed, self._can = deed, can
        self.has_come = False

    def __call__(self) -> None:
        if not self.has_come and self._can():
            self._left -= 1
            if self._left < 0:
                self.has_come = True
                self._deed()


def intruders(deed: Callable[[], object], can: Callable[[], bool] = lambda: True) -> Iterator[Intruder]:
    """One for each point in turn; the last is the one for which no point was left."""
    for after in count():
        intruder = Intruder(after, deed, can)
        yield intruder
        if not intruder.has_come:
            assert after, "there was no point at all"
            return
