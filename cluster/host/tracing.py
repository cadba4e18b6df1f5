"""Implements `DEBUG_OUTPUT`: copies the ``exdbsql.cluster`` logger to stderr while any local node requests it."""

import logging
from typing import Final

from exdbsql.schema.threads.locks import new_reentrant_lock

log = logging.getLogger("exdbsql.cluster")


class Tracing:
    """Enables tracing for the first node that requests it, and restores the shared logger after the last."""

    def __init__(self) -> None:
        self._lock = new_reentrant_lock()  # the handler of a signal may close a node
        self._askers: set[object] = set()
        self._handler: logging.Handler | None = None
        self._former_level = logging.NOTSET

    def ask(self, node: object, *, wanted: bool) -> None:
        """Enable or disable tracing for this node. Idempotent."""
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
