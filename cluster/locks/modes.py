"""Lock modes and their conflicts. A mode is one bit, and its value is part of the cluster protocol."""

from typing import Final

SHARED: Final = 1
EXCLUSIVE: Final = 2
CLAIM: Final = 4
"""SKIP LOCKED or NOWAIT in an optimistic transaction. It does not delay optimistic commits."""
PRIORITY: Final = 8
"""Delays other writers while a transaction that has lost conflicts runs again. It has a lease."""
COMMIT: Final = 16
"""An optimistic commit in progress."""

# PostgreSQL's modes, for table locks and advisory locks. They do not guard their spaces.
ACCESS_SHARE_LOCK: Final = 1 << 5
ROW_SHARE_LOCK: Final = 1 << 6
ROW_EXCLUSIVE_LOCK: Final = 1 << 7
SHARE_UPDATE_EXCLUSIVE_LOCK: Final = 1 << 8
SHARE_LOCK: Final = 1 << 9
SHARE_ROW_EXCLUSIVE_LOCK: Final = 1 << 10
EXCLUSIVE_LOCK: Final = 1 << 11
ACCESS_EXCLUSIVE_LOCK: Final = 1 << 12

KEYWORDS: Final = {
    ACCESS_SHARE_LOCK: "access share",
    ROW_SHARE_LOCK: "row share",
    ROW_EXCLUSIVE_LOCK: "row exclusive",
    SHARE_UPDATE_EXCLUSIVE_LOCK: "share update exclusive",
    SHARE_LOCK: "share",
    SHARE_ROW_EXCLUSIVE_LOCK: "share row exclusive",
    EXCLUSIVE_LOCK: "exclusive",
    ACCESS_EXCLUSIVE_LOCK: "access exclusive",
}
OBJECT_LOCKS: Final = sum(KEYWORDS)


def _at_least(weakest: int) -> int:
    return sum(mode for mode in KEYWORDS if mode >= weakest)


NAMES: Final = {
    SHARED: "shared",
    EXCLUSIVE: "exclusive",
    CLAIM: "claim",
    PRIORITY: "priority",
    COMMIT: "commit",
    **{mode: words.title().replace(" ", "") + "Lock" for mode, words in KEYWORDS.items()},
}

CONFLICTS: Final = {
    SHARED: EXCLUSIVE | CLAIM | PRIORITY | COMMIT,
    EXCLUSIVE: SHARED | EXCLUSIVE | CLAIM | PRIORITY | COMMIT,
    CLAIM: SHARED | EXCLUSIVE | CLAIM,
    PRIORITY: SHARED | EXCLUSIVE | PRIORITY | COMMIT,
    COMMIT: SHARED | EXCLUSIVE | PRIORITY,
    ACCESS_SHARE_LOCK: ACCESS_EXCLUSIVE_LOCK,
    ROW_SHARE_LOCK: _at_least(EXCLUSIVE_LOCK),
    ROW_EXCLUSIVE_LOCK: _at_least(SHARE_LOCK),
    SHARE_UPDATE_EXCLUSIVE_LOCK: _at_least(SHARE_UPDATE_EXCLUSIVE_LOCK),
    SHARE_LOCK: _at_least(ROW_EXCLUSIVE_LOCK) & ~SHARE_LOCK,
    SHARE_ROW_EXCLUSIVE_LOCK: _at_least(ROW_EXCLUSIVE_LOCK),
    EXCLUSIVE_LOCK: _at_least(ROW_SHARE_LOCK),
    ACCESS_EXCLUSIVE_LOCK: OBJECT_LOCKS,
}

EXPLICIT: Final = SHARED | EXCLUSIVE | OBJECT_LOCKS
"""The modes that an application can hold for any length of time."""

IMPLICIT: Final = PRIORITY | COMMIT
"""The modes that optimistic transactions wait for. Their wait for an explicit lock is bounded."""

GUARDING: Final = CONFLICTS[COMMIT]
"""The modes that oblige optimistic commits to request COMMIT."""
