"""Lets a node outlast a lack of disk space or file descriptors.

The write waits in the strand's thread, so the node sends nothing that depends on it, and soon counts as stalled.
"""

import logging
from collections.abc import Callable
from threading import Event
from time import monotonic

from exdbsql.schema.base.shortages import RETRY_S, SHORTAGES
from exdbsql.schema.errors import Error
from exdbsql.schema.sqlstate import DISK_FULL

log = logging.getLogger("exdbsql.cluster")


class ShortageWait:
    """Repeats the writes of one node.

    Attributes:
        closing: any thread sets it to end the waiting. The write then fails.
    """

    def __init__(self, node_id: int) -> None:
        self.closing = Event()
        self._node_id = node_id

    def persist(self, write: Callable[[], object], make_room: Callable[[], object] = bool) -> None:
        """Call `write` until it succeeds, or fails for another reason than a shortage."""
        has_waited = False
        while True:
            began = monotonic()
            try:
                write()
                break
            except Error as error:
                if error.sqlstate not in SHORTAGES or self.closing.is_set():
                    raise
                if not has_waited:
                    log.warning("node %d waits until it can write: %s", self._node_id, error.message)
                has_waited, is_full = True, error.sqlstate == DISK_FULL
            self.closing.wait(max(RETRY_S, monotonic() - began))
            if is_full:
                make_room()
        if has_waited:
            log.info("node %d can write again", self._node_id)
