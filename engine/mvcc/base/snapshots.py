"""Tracks open snapshots and the oldest version that they may read.

Opening a snapshot takes no lock. The transaction registers first and reads the database version second. A commit that
misses the registration is therefore included in the snapshot.

The registered value is a *floor*: a version read before registration. The registry is a dict in registration order.
Every snapshot is read after its own registration, and hence after the first entry's floor was read. That floor is a
lower bound for all current and future snapshots, and is found in constant time.

An exported or imported snapshot breaks that order, because it can be older than its holder's floor. Such snapshots are
listed separately, and count for as long as their holder is open.
"""

from bisect import bisect_left
from collections.abc import Callable
from itertools import accumulate
from typing import NamedTuple, Protocol
from weakref import ref


class SnapshotHolder(Protocol):
    """A transaction, as the registry sees it."""

    snapshot: int
    """The version that it sees; -1 between registering and reading it."""


class Keeper(Protocol):
    """A transaction that keeps a shared snapshot, or a cursor that keeps its own."""

    @property
    def is_open(self) -> bool:
        """Whether it still needs the snapshot."""


class Readers(NamedTuple):
    """What the open snapshots read.

    Attributes:
        versions: those at which reads can begin.
        spans: the lowest and highest version of each holder. A read that has begun may use any between them.
    """

    versions: list[int]
    spans: list[tuple[int, int]]

    def any_between(self, begin: int, end: int) -> bool:
        """Whether a read can begin at a version from `begin` to before `end`."""
        return any(begin <= version < end for version in self.versions)

    def floor_from(self, begin: int) -> int:
        """The lowest version from `begin` on that a read may use."""
        return max(begin, min((low for low, high in self.spans if high >= begin), default=begin))

    def overlap_test(self) -> Callable[[int, int], bool]:
        """Return a function that tells whether a read may use a version from `begin` to before `end`."""
        lows, highs = zip(*sorted(self.spans), strict=True)
        # `highest[n]` is the highest version of the first n spans. The lowest `begin` is -1, for a row from before all
        # versions, so -2 makes the test false if no span starts before `end`.
        highest = [-2, *accumulate(highs, max)]
        return lambda begin, end: highest[bisect_left(lows, end)] >= begin


class SnapshotRegistry:
    """The open snapshots: `holders` maps each to its floor. `holders[x] = floor` registers, `del` ends.

    The holders in `moving` may read any version from their floor on. It maps each to the earlier snapshots at which its
    statements can still begin a read. No holder needs a version before `least_floor`,
    which passes the floors of idle transactions (:mod:`exdbsql.engine.txn.shared.pruning`).
    """

    __slots__ = ("_kept", "holders", "least_floor", "moving")

    def __init__(self) -> None:
        self.holders: dict[SnapshotHolder, int] = {}
        self.moving: dict[SnapshotHolder, tuple[int, ...]] = {}
        self.least_floor = 0
        self._kept: dict[tuple[ref[Keeper], int], None] = {}

    def __len__(self) -> int:
        return len(self.holders)

    def keep(self, holder: Keeper, version: int) -> None:
        """Preserve a version until a registered holder ends. The version must be preserved at the time of the call."""
        self._kept_versions()
        self._kept[ref(holder), version] = None

    def keeps(self, version: int) -> bool:
        """Whether `keep` preserves this version or an older one."""
        return bool(self._kept) and any(kept <= version for kept in self._kept_versions())

    def _kept_versions(self) -> list[int]:
        """Call this after reading `holders`: a holder keeps its version before it moves to a newer one."""
        versions = []
        for entry in list(self._kept):
            if (holder := entry[0]()) is not None and holder.is_open:
                versions.append(entry[1])
            else:
                self._kept.pop(entry, None)
        return versions

    def oldest_floor(self) -> int | None:
        """A version that no open snapshot is older than; None if none is open."""
        while self.holders:
            try:
                floor = max(next(iter(self.holders.values())), self.least_floor)
            except StopIteration, RuntimeError:  # another thread ended or registered between the two calls
                continue
            return min([floor, *self._kept_versions()]) if self._kept else floor
        return None

    def oldest(self) -> tuple[int, object] | None:
        """The oldest preserved version and who preserves it, for monitoring."""
        found: list[tuple[int, object]] = [
            (version, holder) for keeper, version in list(self._kept) if (holder := keeper()) and holder.is_open
        ]
        found += [(max(floor, self.least_floor), one) for one, floor in self.holders.copy().items()]
        return min(found, key=lambda pair: (pair[0], getattr(pair[1], "released", None) is not None), default=None)

    def readers(self, newest: int) -> Readers | None:
        """Describe the open and future snapshots, or return None if one is being taken. It needs the commit lock."""
        versions, spans = [newest], []
        for holder, floor in self.holders.copy().items():
            if (snapshot := holder.snapshot) < 0:
                return None
            versions.append(snapshot := max(snapshot, self.least_floor))
            if (earlier := self.moving.get(holder)) is not None:
                versions += earlier
                spans.append((max(floor, self.least_floor), snapshot))
        versions += self._kept_versions()
        return Readers(versions, spans + [(version, version) for version in versions])
