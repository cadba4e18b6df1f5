"""Keeps a failure of advisory work from failing a commit or a recovery.

Work is *advisory* if no row, index entry or outcome depends on it: sizes, statistics and metrics. It also runs while a
logged commit is applied, where an exception would stop every node, and again at each restart.
"""

import logging
from collections.abc import Callable
from functools import wraps
from time import monotonic
from typing import Any, Final, cast

log = logging.getLogger("exdbsql.advisory")


_QUIET_S: Final = 60.0
"""Work that fails for each row is logged once in this time."""
_quiet_until: Final[dict[str, float]] = {}


def advisory[F: Callable[..., Any]](purpose: str, fallback: Callable[[], object] = lambda: None) -> Callable[[F], F]:
    """Make a function log its exceptions and return `fallback()`. `purpose` completes the message "could not ..."."""

    def decorate(work: F) -> F:
        @wraps(work)
        def guarded(*arguments: Any) -> Any:
            try:
                return work(*arguments)
            except Exception:
                if monotonic() >= _quiet_until.get(purpose, 0.0):
                    _quiet_until[purpose] = monotonic() + _QUIET_S
                    log.exception("could not %s; no data is affected", purpose, stack_info=True)
                return fallback()

        return cast(F, guarded)

    return decorate


size_estimate: Final = advisory("estimate a size", int)
"""Decorates a function that returns a number of bytes. A failed estimate counts as 0."""


@advisory("estimate a size", lambda: lambda rows: 0)
def size_estimator[T, F: Callable[..., Any]](build: Callable[[T], F], table: T) -> F:
    """Return ``build(table)`` as a `size_estimate`. A function that cannot be built counts all rows as 0."""
    return size_estimate(build(table))
