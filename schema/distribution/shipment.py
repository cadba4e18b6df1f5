"""The values that the engine and the cluster pass to each other in SCATTER and GATHER."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import field
from enum import IntEnum
from itertools import compress
from typing import Any, Final, NamedTuple, Protocol

from exdbsql.schema.distribution.dot_set import Dot, Provenance
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

type Change = tuple[Any, Any, int, int] | tuple[Any, Any, int, int, Provenance]
"""The key, the row or None for a tombstone, and the fields of the dot."""

type Condition = Callable[[Any], bool]
"""Whether a row is to be evicted."""

EXCLUDED: Final = False
"""Takes the place of a changed row that a filter rejects. The receiver may hold an earlier version that passed."""

# The values of an operation's `keep`. With None, the policy of each table decides a conflict.
KEEP_SOURCE: Final = "source"
KEEP_TARGET: Final = "target"
SIDES: Final = KEEP_SOURCE, KEEP_TARGET
"""The side whose row wins a conflict."""
RELOAD: Final = "reload"
"""A GATHER fetches all rows again."""
ACCEPT: Final = "accept"
"""QUARANTINE applies entries as changes of the table's owner."""
DISCARD: Final = "discard"
"""QUARANTINE undoes entries. It is also their rule in the conflict log."""

MAX_PIECE_BYTES: Final = 2 << 20
"""The decoded size of a piece that a confined site sends. EXCLUDED takes the place of a larger row."""


class RowFilter(NamedTuple):
    """A compiled row filter. It has `matches_key` if it reads only the primary key."""

    matches: Callable[[Any], bool]
    matches_key: Callable[[Any], bool] | None = None


@lazy_dataclass(frozen=True)
class RowChoice:
    """A `Condition` with what else an eviction can use.

    Attributes:
        matches: None for a table that only loses rows through a cascade.
        bounds: by the position of a column, the least and the greatest value that can match. None is no bound.
        cascades: whether a row takes the rows that reference it along.
    """

    matches: Condition | None
    bounds: Mapping[int, tuple[Any, Any]] = field(default_factory=dict)
    cascades: bool = False

    @staticmethod
    def of(condition: Condition | None) -> RowChoice:
        """None chooses all rows."""
        return condition if isinstance(condition, RowChoice) else RowChoice(condition or (lambda _: True))

    def __call__(self, row: Any) -> bool:
        return self.matches is not None and self.matches(row)


@lazy_dataclass(frozen=True)
class ChangeColumns(Sequence[Change]):
    """Changes stored by column, which saves a tuple for each row. `provenances` is empty, or has 0 for none."""

    keys: Sequence[Any]
    rows: Sequence[Any]
    origins: Sequence[int]
    counters: Sequence[int]
    provenances: Sequence[Provenance] = ()

    def dots(self) -> list[Dot]:
        """Return the dot of each change."""
        if not self.provenances:
            return list(zip(self.origins, self.counters, strict=True))
        dots = zip(self.origins, self.counters, self.provenances, strict=True)
        return list(dots) if all(self.provenances) else [dot if dot[2] else dot[:2] for dot in dots]

    def only(self, wanted: Sequence[object]) -> ChangeColumns:
        """Return the changes whose flag is set."""
        columns: Any = self.keys, self.rows, self.origins, self.counters, self.provenances
        return self if all(wanted) else ChangeColumns(*(list(compress(column, wanted)) for column in columns))

    def __len__(self) -> int:
        return len(self.keys)

    def __iter__(self) -> Iterator[Change]:
        if not self.provenances:
            return zip(self.keys, self.rows, self.origins, self.counters, strict=True)
        changes = zip(self.keys, self.rows, self.origins, self.counters, self.provenances, strict=True)
        return changes if all(self.provenances) else (one if one[4] else one[:4] for one in changes)

    def __getitem__(self, at: Any) -> Any:
        parts = self.keys[at], self.rows[at], self.origins[at], self.counters[at]
        if isinstance(at, slice):
            return ChangeColumns(*parts, self.provenances[at])
        return (*parts, self.provenances[at]) if self.provenances and self.provenances[at] else parts


def columns_of(changes: Sequence[Change]) -> ChangeColumns:
    """The same changes by column."""
    if isinstance(changes, ChangeColumns):
        return changes
    keys, rows, origins, counters = (list[Any]([change[at] for change in changes]) for at in range(4))
    provenances = [change[4] if len(change) == 5 else 0 for change in changes]
    return ChangeColumns(keys, rows, origins, counters, provenances if any(provenances) else ())


@lazy_dataclass(frozen=True)
class TableShipment:
    """A piece of the changes that a node sends of one table.

    Attributes:
        vector: the sender's version vector or knowledge. It is valid only for all pieces together.
        form: equal on two nodes whose rows of the table mean the same.
        more: whether another piece of this table follows.
        row_filter: the text of the filter that has selected the changes.
    """

    table: str
    vector: Mapping[int, int]
    changes: Sequence[Change]
    form: str = ""
    more: bool = False
    row_filter: str | None = None


class Inventory(NamedTuple):
    """What a node has of one table.

    Attributes:
        form: as in `TableShipment`, or None if the node has not told it.
        absent: the node has no row or tombstone that this vector covers.
    """

    knowledge: Knowledge
    form: str | None
    absent: Mapping[int, int]


class ScratchMap(Protocol):
    """A dict, or a map on disk for an exchange that does not fit in memory."""

    def __contains__(self, key: object, /) -> bool: ...

    def get(self, key: Any, default: Any, /) -> Any: ...

    def update(self, items: Iterable[tuple[Any, Any]], /) -> None: ...


class Phase(IntEnum):
    """The phases of an exchange, in order."""

    TRANSFERRING = 0
    MERGING = 1
    CHECKING = 2
    LOGGING = 3
    APPLYING = 4


class Progress(NamedTuple):
    """The rows done in a phase, and their total, which is 0 if unknown."""

    phase: Phase
    done: int = 0
    total: int = 0
