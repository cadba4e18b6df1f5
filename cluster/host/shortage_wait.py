"""Lets a node outlast a lack of disk space or file descriptors.

The write waits in the strand's thread, so the node sends nothing that depends on it, and soon counts as stalled.
"""

import logging
from collections.abc import Callable
from threading import Event
from time import monotonic

from exdbsql.schema.errors import Error
from exdbsql.schema.files.shortages import RETRY_S, SHORTAGES
from exdbsql.schema.sqlstate import DISK_FULL

log = logging.getLogger("exdbsql.cluster")


class ShortageWait:
    """Repeats the writes of one node.

    Attributes:
        closing: any thread sets it to end the waiting. The write then fails.
        is_waiting: a write has been refused, and has not succeeded yet.
    """

    def __init__(self, node_id: int) -> None:
        self.closing = Event()
        self.is_waiting = False
        self._node_id = node_id

    def persist(self, write: Callable[[], object], make_room: Callable[[], object] = bool) -> None:
        """Call `write` until it succeeds, or fails for another reason than a shortage."""
        while True:
            began = monotonic()
            try:
                write()
                break
            except Error as error:
                if error.sqlstate not in SHORTAGES or self.closing.is_set():
                    raise
                if not self.is_waiting:
                    log.warning("node %d waits until it can write: %s", self._node_id, error.message)
                self.is_waiting, is_full = True, error.sqlstate == DISK_FULL
            self.closing.wait(max(RETRY_S, monotonic() - began))
            if is_full:
                make_room()
        if self.is_waiting:
            self.is_waiting = False
            log.info("node %d can write again", self._node_id)
