"""Decides when the slot is read, because each read costs the source.

A read decodes the WAL again from the oldest transaction that the slot holds. A transaction that exceeds
logical_decoding_work_mem is then written to the source's disk again, which PostgreSQL calls a spill.
"""

from typing import Final

from exdbsql.shell.importing.following.slot import SlotStatus

_FIRST_PAUSE_S: Final = 2.0
_LONGEST_PAUSE_S: Final = 30.0


class Pacing:
    """It gets each status of the slot in `observe`, and learns of each read that has caught up from `note_read`."""

    def __init__(self) -> None:
        self._snapshot = ""
        self._spilled_bytes: int | None = None
        self._has_read = False
        self._pause_s = 0.0
        self.wanted = 0  # A target at this position has all transactions that are known to have committed.
        self.resume_at = 0.0  # No read is due before this time.

    def observe(self, status: SlotStatus, now: float) -> None:
        """Without an open writer, a read is cheap. It then also frees the WAL of work without commits, as of VACUUM."""
        if status.snapshot != self._snapshot or not status.has_writer:
            self._snapshot, self.wanted = status.snapshot, status.inserted  # An asynchronous commit is not yet flushed.
        if self._spilled_bytes is None:
            self._spilled_bytes = status.spilled_bytes
        if self._has_read:
            has_spilled = status.spilled_bytes > self._spilled_bytes
            self._pause_s = min(max(2 * self._pause_s, _FIRST_PAUSE_S), _LONGEST_PAUSE_S) if has_spilled else 0.0
            self._has_read, self._spilled_bytes, self.resume_at = False, status.spilled_bytes, now + self._pause_s

    def note_read(self) -> None:
        """If the read has spilled, a pause follows. Each further such read doubles the pause."""
        self._has_read = True
