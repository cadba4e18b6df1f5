"""Reports briefly that a listener lacks file descriptors. asyncio retries each second, with many tracebacks."""

import logging
from asyncio import AbstractEventLoop
from time import monotonic
from typing import Any, Final

log = logging.getLogger("exdbsql")

_REPORT_S: Final = 10.0


class AcceptFailures:
    """The exception handler of an event loop."""

    _report_at = 0.0

    def __call__(self, loop: AbstractEventLoop, context: dict[str, Any]) -> None:
        """Leave all other exceptions to asyncio."""
        if "socket" not in context or not isinstance(problem := context.get("exception"), OSError):
            loop.default_exception_handler(context)
        elif monotonic() >= self._report_at:
            self._report_at = monotonic() + _REPORT_S
            log.warning("could not accept a new connection: %s", problem.strerror)
