"""The lists of :mod:`exdbsql.engine.mvcc.memory.scan_cache`, and how row changes apply to them.

The lists follow dict order: an updated row stays in place, a new row is appended, and a deletion closes the gap. Rows
are located by bisection if the keys ascend, and otherwise by a limited number of linear searches.
"""

from bisect import bisect_left
from collections.abc import Hashable, Sequence
from typing import Any, Final

from exdbsql.engine.mvcc.base.fixed_point import BYTES
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.schema.memory.size_limits import POINTER_BYTES

ChangedRow = tuple[int, Key, bool, Row | None]
"""(version of the commit, key, whether the row is new, what it became; None: it went)."""

Step = tuple[int, Row | None]
"""(place, the row from now on or None where it goes); the place is -1 for a row that comes last."""

Steps = tuple[Step, ...]

_MOST_SEARCHES: Final = 4


def replayed(keys: list[Key], changes: Sequence[ChangedRow]) -> tuple[list[Key], Steps] | None:
    """The keys after some changes, and the changes as steps; None if making the lists anew is quicker."""
    steps: list[Step] = []
    made, searches = keys, 0
    for _, key, is_new, row in changes:
        place = -1
        if not is_new:
            place = _bisected(made, key)
            if place < 0:
                searches += 1
                place = _searched(made, key) if searches <= _MOST_SEARCHES else -1
        if (place < 0) is not is_new or (is_new and row is None):
            return None
        if made is keys and (is_new or row is None):
            made = keys.copy()
        if is_new:
            made.append(key)
        elif row is None:
            del made[place]
        steps.append((place, row))
    return made, tuple(steps)


def applied(values: list[Any], steps: Sequence[Step], position: int) -> list[Any]:
    """A copy of the list of a column (-1: of the rows) after some steps."""
    made = values.copy()
    for place, row in steps:
        if row is None:
            del made[place]
        elif place < 0:
            made.append(row if position < 0 else row[position])
        else:
            made[place] = row if position < 0 else row[position]
    return made


def _bisected(keys: list[Key], key: Key) -> int:
    """The place of a key in ascending ones; -1 where it is not there, or they do not ascend."""
    try:
        place = bisect_left(keys, key)
    except TypeError:
        return -1
    return place if place < len(keys) and keys[place] == key else -1


def _searched(keys: list[Key], key: Key) -> int:
    try:
        return keys.index(key)
    except ValueError:
        return -1


NUMBER_BYTES: Final = 32


class ScanCache:
    """The cached lists of a table at one version.

    Attributes:
        version: the table's `changed_at` for these lists.
        keys: the row keys in list order; None if later changes cannot be applied.
        steps: the row changes since the oldest list was built.
        lists: by column position, the number of steps applied and the list.
        read_once: the positions of columns whose numbers have not been copied yet.
        fixed: by column position, a numeric list, its scaled integers, and whether conversion was attempted.
        derived: caches that are valid at every version (see `derived`). Each has a method ``size``.
        unnoted: the row changes since the last use of `derived` that were too many to record.
    """

    __slots__ = ("derived", "fixed", "keys", "lists", "read_once", "steps", "unnoted", "version")

    def __init__(self, version: int, keys: list[Key] | None, steps: tuple[Step, ...] = ()) -> None:
        self.version = version
        self.keys = keys
        self.steps = steps
        self.read_once: dict[int, bool] = {}
        self.lists: dict[int, tuple[int, list[Any]]] = {}
        self.fixed: dict[int, tuple[list[Any], list[int] | None, bool]] = {}
        self.derived: dict[Hashable, Any] = {}
        self.unnoted = 0

    def size(self) -> int:
        """Estimated bytes that the lists take."""
        lists = list(self.lists.values())
        numbers = sum(len(values) for _, values in lists if values and type(values[0]) in (int, float))
        kept = sum(len(values) for _, values in lists) + len(self.keys or ())
        fixed = sum(len(made) for _, made, _ in list(self.fixed.values()) if made is not None)
        others = sum(cache.size() for cache in list(self.derived.values()))
        return kept * POINTER_BYTES + numbers * (NUMBER_BYTES - POINTER_BYTES) + fixed * BYTES + others
