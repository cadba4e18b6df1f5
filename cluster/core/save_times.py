"""Measures how long a node's disk takes to sync."""

from collections import deque
from typing import Final

WINDOW_MS: Final = 1000
WINDOW_SAVES: Final = 3
"""A window lasts at least `WINDOW_MS`, and has at least so many saves."""

KEPT_MS: Final = 5000
"""A disk that has been idle for about so long no longer counts as slow."""

UNIT_BYTES: Final = 256 * 1024
"""The time of a larger save is divided by its size in these units."""

SERIES_SYNCS: Final = 12
LONGEST_SERIES_MS: Final = 8000
"""Opening or copying the table files takes a series of syncs, during which the whole process stands still."""


class SaveTimes:
    """The durations of the recent saves.

    Attributes:
        latest_ms: that of the last one.
        fastest_ms: the minimum since the last complete window began. A busy machine or a single hang delays only some
            saves, so neither raises it.
        series_ms: estimates a series of syncs from the last few small saves, however old these are.
    """

    def __init__(self) -> None:
        self.latest_ms = self.fastest_ms = self.series_ms = 0
        self._last = deque([0], maxlen=WINDOW_SAVES)
        self._window: list[int] = []
        self._began_ms = self._saved_ms = 0

    def add(self, now_ms: int, took_ms: int, size_bytes: int) -> None:
        """Record a synced save that has just ended."""
        if size_bytes < UNIT_BYTES:
            self._last.append(took_ms)
            self.series_ms = min(SERIES_SYNCS * min(self._last), LONGEST_SERIES_MS)
        if not self._window:
            self._began_ms = now_ms - took_ms
        self.latest_ms, self._saved_ms = took_ms // (1 + size_bytes // UNIT_BYTES), now_ms
        self._window.append(self.latest_ms)
        self.fastest_ms = min(self.fastest_ms, self.latest_ms)
        if len(self._window) >= WINDOW_SAVES and now_ms >= self._began_ms + WINDOW_MS:
            self.fastest_ms, self._window = min(self._window), []

    @property
    def allowance_ms(self) -> int:
        """The time by which a slow disk lengthens the timeouts."""
        return 2 * self.fastest_ms + self.series_ms

    def expire(self, now_ms: int) -> None:
        """Forget the slowness of an idle disk, which may have recovered."""
        if now_ms > self._saved_ms + KEPT_MS + 4 * self.fastest_ms:
            self.fastest_ms = 0
