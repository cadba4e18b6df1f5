"""Makes imports wait for a file descriptor. Modules load on first use, also in a commit that must not fail."""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from exdbsql.schema.files.shortages import awaiting_descriptors


class _Waiter:
    def __init__(self, can_stall: Callable[[], bool]) -> None:
        self._can_stall = can_stall

    def find_spec(self, name: str, path: object, target: object = None, /) -> None:
        """Leave the search to the other finders, once they can open a file."""
        with suppress(OSError):
            os.close(awaiting_descriptors(lambda: os.open(os.devnull, os.O_RDONLY), self._can_stall))


@contextmanager
def waiting_imports(can_stall: Callable[[], bool]) -> Iterator[None]:
    """Apply to the whole process during the block. See `awaiting_descriptors`."""
    sys.meta_path.insert(0, waiter := _Waiter(can_stall))
    try:
        yield
    finally:
        sys.meta_path.remove(waiter)
