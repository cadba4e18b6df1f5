"""Decides when a lack of space calls for a checkpoint, which frees the log and the data of dropped tables."""

from math import inf
from time import monotonic
from typing import Final

from exdbsql.engine.disk.reserve import SMALL_BALLAST
from exdbsql.engine.log.wal import WriteAheadLog
from exdbsql.engine.txn.shared.state import EngineState

PAUSE_S: Final = 0.5
"""The pause after a checkpoint is at least this long, and as long as the checkpoint took."""
_PAUSES_AFTER_FAILURE: Final = 5
_WRITTEN_PER_FREED: Final = 8
_LONGEST_PAUSE_S: Final = 300.0
_GAIN_BYTES: Final = 32 << 10


class SpaceSchedule:
    """Follows the reserve of one database. It also repeats a checkpoint that has lacked space or file descriptors.

    Attributes:
        failures: the number of such attempts since the last valid checkpoint.
    """

    def __init__(self, database: EngineState, log: WriteAheadLog) -> None:
        self._database, self._log, self._reserve = database, log, database.disk.reserve
        self._was_short = False
        self._captured: object = None
        self._begun_at, self._pause_ends, self._retry_at = 0.0, 0.0, inf
        self.failures = self._room_at_failure = 0
        self._failing_since = self._futile_until = 0.0

    def _state(self) -> object:
        return self._database.head, self._database.disk.compactions

    def is_due(self) -> bool:
        """Whether a checkpoint should begin. Each commit may ask."""
        spare, size = self._reserve.spare, self._log.size
        self._was_short |= spare < 0
        is_near = size > spare and size > max(SMALL_BALLAST, self._log.checkpoint_size // _WRITTEN_PER_FREED)
        if (self._was_short or is_near) and self._state() != self._captured:
            return monotonic() >= self._pause_ends
        return self._retry_at < inf and monotonic() >= self._retry_at

    def _room(self) -> int:
        return self._reserve.available - self._reserve.data_bytes

    def is_futile(self) -> bool:
        """Whether the last attempt has not fitted, and neither space nor data has been freed since.

        Each attempt risks the ballast and can begin a segment. The sizes are estimates, so this state expires.
        """
        is_unchanged = self._reserve.spare < 0 and self._room() < self._room_at_failure + _GAIN_BYTES
        return self.failures > 0 and is_unchanged and monotonic() < self._futile_until

    def begin(self) -> None:
        """Note that a checkpoint is about to capture the state."""
        self._captured, self._begun_at, self._retry_at = self._state(), monotonic(), inf
        self._was_short = self._reserve.spare < 0
        self._reserve.lend("checkpoint", self._database.disk.unflushed_bytes())

    def end(self) -> None:
        """Note that it has become valid or was discarded."""
        if self._begun_at:
            now = monotonic()
            self._pause_ends, self._begun_at = now + max(PAUSE_S, now - self._begun_at), 0.0
            self._reserve.take_back("checkpoint")

    def retry(self) -> None:
        """After `end`, ask for another attempt."""
        now = monotonic()
        self._retry_at = now + (self._pause_ends - now) * _PAUSES_AFTER_FAILURE
        self._failing_since = self._failing_since if self.failures else now
        self._futile_until = self._retry_at + min(now - self._failing_since, _LONGEST_PAUSE_S)
        self._room_at_failure = self._room()
        self.failures += 1
