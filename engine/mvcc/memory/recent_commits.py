"""Lists the keys of a table's last small commits, while an old snapshot keeps many row versions alive.

A reader with a recent snapshot then examines these keys instead of all old versions. A commit is recorded before it
changes anything. Each record names the version before it, so a reader notices a commit that was not recorded.
"""

from collections.abc import Collection
from typing import Final

from exdbsql.engine.mvcc.base.versions import Key

RecentCommits = tuple[tuple[int, int, tuple[Key, ...]], ...]
"""The table's version before each commit, its version afterwards and the written keys, newest first."""

MANY_VERSIONS: Final = 128
_COMMITS: Final = 64
_KEYS_PER_COMMIT: Final = 256


def with_commit(recent: RecentCommits, before: int, version: int, keys: Collection[Key]) -> RecentCommits:
    """Return the records after a commit."""
    is_small = len(keys) <= _KEYS_PER_COMMIT
    return ((before, version, tuple(keys)), *recent[:_COMMITS]) if is_small else ()


def keys_since(known_from: int, recent: RecentCommits, snapshot: int) -> Collection[Key] | None:
    """Return at least the keys that commits have changed after a snapshot, or None if they are not all recorded.

    `known_from` is the table's `changed_at`, read before `recent`.
    """
    if not recent or recent[-1][0] > snapshot:
        return None
    found: list[Key] = []
    for before, version, keys in recent:
        if version < known_from:
            break
        found += keys
        if (known_from := before) <= snapshot:
            return dict.fromkeys(reversed(found))
    return None
