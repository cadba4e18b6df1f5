"""Lock modes and their conflicts. A mode is one bit, and its value is part of the cluster protocol."""

from typing import Final

RELATIONS: Final = ("relation",)
"""The lock space whose keys are the ids of tables and sequences."""

ADVISORY: Final = "advisory"
"""With the name of a database, the lock space of its advisory locks."""

CATALOG: Final = ("catalog",)
"""The lock space whose keys are the names of new relations and of types."""

EXCLUSION: Final = "exclusion"
"""With a table id, operators and what identifies the constraint, the lock space of the values of an exclusion
constraint. Two of its keys conflict if they satisfy the operators."""

TableLocks = frozenset[tuple[int, int]]
"""Pairs of a table id and a mode."""


class ProvisionalLocks(TableLocks):
    """Locks of which a statement releases those that no row has needed, except `kept`. They equal no other locks."""

    kept: TableLocks = frozenset()
    __hash__ = frozenset.__hash__

    def __eq__(self, other: object) -> bool:
        return type(other) is ProvisionalLocks and super().__eq__(other)

    def __ne__(self, other: object) -> bool:
        return not self == other


SHARED: Final = 1
"""FOR SHARE."""
EXCLUSIVE: Final = 2
"""A new unique value or name."""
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

KEY_SHARE: Final = 1 << 13
NO_KEY_UPDATE: Final = 1 << 14
FOR_UPDATE: Final = 1 << 15
UPDATED: Final = 1 << 16
"""NO_KEY_UPDATE on a row that the holder has changed."""
REPLACED: Final = 1 << 17
"""FOR_UPDATE on a row that the holder has inserted or deleted, or in which it has changed a unique column."""
PROBE: Final = 1 << 18
"""Waits for an open change of a row, as a unique check does. It is released as soon as it is granted."""
COMMIT_REPLACE: Final = 1 << 19
"""COMMIT, for what a waiting transaction locks as REPLACED."""
COMMIT_REFERENCE: Final = 1 << 20
"""COMMIT, for a referenced row."""
COMMIT_DDL: Final = 1 << 21
"""An optimistic commit of DDL on a table."""
UNREPORTED: Final = 1 << 22
"""Stands for the weak table locks that a node has yet to report."""
AWAIT_WRITERS: Final = 1 << 23
"""Waits for the transactions that are writing to a table. It admits new writers, and is never held."""
COMMIT_REWRITE: Final = 1 << 24
"""COMMIT_DDL that also excludes the holders of row locks, because it changes or drops the rows (level 6)."""

ROW_STRENGTHS: Final = {"KEY SHARE": KEY_SHARE, "SHARE": SHARED, "NO KEY UPDATE": NO_KEY_UPDATE, "UPDATE": FOR_UPDATE}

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


ROW_LOCKS: Final = KEY_SHARE | SHARED | NO_KEY_UPDATE | FOR_UPDATE | UPDATED | REPLACED
COMMITS: Final = COMMIT | COMMIT_REPLACE | COMMIT_REFERENCE

STRONG: Final = _at_least(SHARE_LOCK) | COMMIT_DDL | COMMIT_REWRITE | AWAIT_WRITERS
"""The table lock modes that conflict with a weak one."""

EXPLICIT: Final = ROW_LOCKS | EXCLUSIVE | PROBE | OBJECT_LOCKS | AWAIT_WRITERS
"""The modes that an application can hold or await for any length of time."""

IMPLICIT: Final = PRIORITY | COMMITS | COMMIT_DDL | COMMIT_REWRITE
"""The modes that optimistic transactions wait for. Their wait for an explicit lock is bounded."""

GUARDING: Final = ROW_LOCKS | EXCLUSIVE | PRIORITY
"""The modes that oblige optimistic commits to lock their rows."""

NAMES: Final = {mode: words.title().replace(" ", "") + "Lock" for mode, words in KEYWORDS.items()}

_CHANGES: Final = UPDATED | REPLACED | EXCLUSIVE
_PAIRS: Final = (
    (FOR_UPDATE | REPLACED | EXCLUSIVE, ROW_LOCKS | EXCLUSIVE | COMMITS),
    (NO_KEY_UPDATE | UPDATED, SHARED | NO_KEY_UPDATE | UPDATED),
    (SHARED | NO_KEY_UPDATE | UPDATED, COMMIT | PRIORITY),
    (COMMIT_REPLACE | CLAIM, ROW_LOCKS | EXCLUSIVE),
    (CLAIM, CLAIM),
    (PRIORITY, FOR_UPDATE | _CHANGES | PRIORITY | COMMIT | COMMIT_REPLACE),
    (PROBE, _CHANGES),
    (ACCESS_SHARE_LOCK, ACCESS_EXCLUSIVE_LOCK),
    (ROW_SHARE_LOCK, _at_least(EXCLUSIVE_LOCK) | COMMIT_REWRITE),
    (ROW_EXCLUSIVE_LOCK | COMMIT | UNREPORTED, STRONG),
    (SHARE_UPDATE_EXCLUSIVE_LOCK | COMMIT_DDL | COMMIT_REWRITE, _at_least(SHARE_UPDATE_EXCLUSIVE_LOCK)),
    (_at_least(SHARE_ROW_EXCLUSIVE_LOCK), _at_least(SHARE_LOCK)),
)
"""Each mode on one side conflicts with each mode on the other."""


def _conflicts(mode: int) -> int:
    found = 0
    for left, right in _PAIRS:
        found |= (right if mode & left else 0) | (left if mode & right else 0)
    return found


CONFLICTS: Final = {1 << bit: _conflicts(1 << bit) for bit in range(COMMIT_REWRITE.bit_length())}
