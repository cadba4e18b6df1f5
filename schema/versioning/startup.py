"""Tells whether a start-up schema is running.

Its definitions are compared with those of stored data and of other nodes. A correction of SQL must therefore neither
change nor refuse them.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

_is_running: Final = ContextVar("in_startup_schema", default=False)

in_startup_schema: Final = _is_running.get


@contextmanager
def running_startup_schema() -> Iterator[None]:
    """Make `in_startup_schema` true."""
    token = _is_running.set(True)
    try:
        yield
    finally:
        _is_running.reset(token)
