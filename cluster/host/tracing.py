"""`DEBUG_OUTPUT`: all that the logger ``exdbsql.cluster`` says goes to stderr while a node of this process asks for that."""

import logging
from typing import Final

from exdbsql.schema.base.locks import new_reentrant_lock

log = logging.getLogger("exdbsql.cluster")


class Tracing:
    """The logger is the process's, so the first node that asks begins the trace, and the last one leaves the logger as it was found."""

    def __init__(self) -> None:
        self._lock = new_reentrant_lock()  # the handler of a signal may close a node
        self._askers: set[object] = set()
        self._handler: logging.Handler | None = None
        self._former_level = logging.NOTSET

    def ask(self, node: object, *, wanted: bool) -> None:
        """Say whether this node wants the trace from now on. To say the same twice does no harm."""
        if not wanted and self._handler is None:
            return  # as nearly always; without the lock, which a fork would leave taken
        with self._lock:
            if wanted:
                self._askers.add(node)
            else:
                self._askers.discard(node)
            if self._askers and self._handler is None:
                self._handler, self._former_level = logging.StreamHandler(), log.level
                self._handler.setFormatter(logging.Formatter("%(asctime)s %(name)s %(levelname)s %(message)s"))
                log.addHandler(self._handler)
                log.setLevel(logging.DEBUG)
            elif not self._askers and self._handler is not None:
                log.setLevel(self._former_level)
                log.removeHandler(self._handler)
                self._handler = None


TRACING: Final = Tracing()
