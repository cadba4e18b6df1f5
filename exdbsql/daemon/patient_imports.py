"""Makes imports wait for a file descriptor. Modules load on first use, also in a commit that must not fail."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from exdbsql.schema.base.shortages import awaiting_descriptors


class _Waiter:
    def find_spec(self, name: str, path: object, target: object = None, /) -> None:
        """Leave the search to the other finders, once they can open a file."""
        with suppress(OSError):
            os.close(awaiting_descriptors(lambda: os.open(os.devnull, os.O_RDONLY)))


@contextmanager
def patient_imports() -> Iterator[None]:
    """Apply to the whole process during the block."""
    sys.meta_path.insert(0, waiter := _Waiter())
    try:
        yield
    finally:
        sys.meta_path.remove(waiter)
