"""Logs what a node without a quorum waits for. In a container, the log may be all that an operator sees."""

import logging
import math
from typing import Final

log = logging.getLogger("exdbsql.cluster")

SETTLE_S: Final = 3.0
"""A reason must last this long, because it changes several times in an ordinary start."""
REPEAT_S: Final = 300.0


class WaitLog:
    """Logs each lasting reason, and repeats it at long intervals. `subject` names the node."""

    def __init__(self, subject: str) -> None:
        self._subject = subject
        self._reason = ""
        self._due = math.inf

    def look(self, reason: str, now: float) -> None:
        """Take the present reason, or "" if the node waits for nothing."""
        if reason != self._reason:
            self._reason, self._due = reason, now + SETTLE_S
        elif reason and now >= self._due:
            self._due = now + REPEAT_S
            log.warning("%s waits for %s", self._subject, reason)
