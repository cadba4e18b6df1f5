"""Tracks open snapshots and the oldest version that they may read.

Opening a snapshot takes no lock. The transaction registers first and reads the database version second. A commit that
misses the registration is therefore included in the snapshot.

The registered value is a *floor*: a version read before registration. The registry is a dict in registration order.
Every snapshot is read after its own registration, and hence after the first entry's floor was read. That floor is a
lower bound for all current and future snapshots, and is found in constant time.
"""

from typing import Protocol


class SnapshotHolder(Protocol):
    """A transaction, as the registry sees it."""

    snapshot: int
    """The version that it sees; -1 between registering and reading it."""


class SnapshotRegistry:
    """The open snapshots: `holders` maps each to its floor. `holders[x] = floor` registers, `del` ends."""

    __slots__ = ("holders",)

    def __init__(self) -> None:
        self.holders: dict[SnapshotHolder, int] = {}

    def __len__(self) -> int:
        return len(self.holders)

    def oldest_floor(self) -> int | None:
        """A version that no open snapshot is older than; None if none is open."""
        while self.holders:
            try:
                return next(iter(self.holders.values()))
            except (StopIteration, RuntimeError):  # another thread ended or registered between the two calls
                continue
        return None

    def all_open(self) -> list[int] | None:
        """Every open snapshot, ascending; None if one is just being opened and its version is not known."""
        snapshots = [holder.snapshot for holder in list(self.holders)]
        if snapshots and min(snapshots) < 0:
            return None
        return sorted(snapshots)
