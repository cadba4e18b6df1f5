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

NAMES: Final = {SHARED: "shared", EXCLUSIVE: "exclusive", CLAIM: "claim", PRIORITY: "priority", COMMIT: "commit"}

CONFLICTS: Final = {
    SHARED: EXCLUSIVE | CLAIM | PRIORITY | COMMIT,
    EXCLUSIVE: SHARED | EXCLUSIVE | CLAIM | PRIORITY | COMMIT,
    CLAIM: SHARED | EXCLUSIVE | CLAIM,
    PRIORITY: SHARED | EXCLUSIVE | PRIORITY | COMMIT,
    COMMIT: SHARED | EXCLUSIVE | PRIORITY,
}

EXPLICIT: Final = SHARED | EXCLUSIVE
"""The modes that an application can hold for any length of time."""

IMPLICIT: Final = PRIORITY | COMMIT
"""The modes that optimistic transactions wait for. Their wait for an explicit lock is bounded."""

GUARDING: Final = CONFLICTS[COMMIT]
"""The modes that oblige optimistic commits to request COMMIT."""
