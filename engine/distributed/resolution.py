"""Chooses between two concurrent versions of a row (R10 in docs/internals/consensus.md).

1. Identical versions do not conflict, except for users' rows under ``strict_conflicts``.
   Otherwise ON CONFLICT KEEP decides, or else the table's policy.
2. "newest" prefers the greater (counter, origin), if that counter is a timestamp. So do identical versions.
3. "greatest" prefers a row to a deletion, then the greater value, with NULL lowest, then the greater encoded row.
   "newest" treats two changes without timestamps likewise.
4. The winner gets a new dot, which dominates both. With an old dot, two nodes could each discard the other's version
   and diverge silently.
5. A winner by rule 2 keeps its dot, because all nodes share that order, and it extends causality. A new dot would beat
   a newer change of a third node.

New dots of identical versions are timestamps, so that rule 5 applies when they meet. Otherwise a ring of nodes could
resolve each other's resolutions for ever.
"""

from collections.abc import Sequence
from functools import cached_property
from typing import Any, NamedTuple

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import ResolvedConflict
from exdbsql.engine.mvcc.dots.origins import is_resolution, node_of
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.hybrid_clock import is_timestamp
from exdbsql.schema.distribution.shipment import KEEP_SOURCE
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.codec import is_identical, pack
from exdbsql.schema.types.key_encoding import encode_key
from exdbsql.schema.types.sql_types import JSON


class Version(NamedTuple):
    """A row, or None for a deletion, with the dot of that change."""

    row: Row | None
    dot: Dot


class Resolution(NamedTuple):
    """The outcome for two versions. It has no `loser` if they are identical, or one is a successor."""

    winner: Version
    loser: Version | None
    keeps_dot: bool


class ColumnNames(NamedTuple):
    """The names of all columns of a table, of its key columns, and of its json columns."""

    columns: Sequence[str]
    key_columns: Sequence[str]
    json_columns: Sequence[str]


class Resolver:
    """Resolves the conflicts of one table in one exchange. `keep` is one of `SIDES`, or None."""

    def __init__(self, table: Table, keep: str | None) -> None:
        policy = table.on_conflict
        self._keep = keep
        self._rule = policy.rule if keep is None else None
        self._rule_text = str(policy) if keep is None else f"keep {keep}"
        self._position = None if policy.column is None else table.column_index(policy.column)
        self._table, self._keys = table, table.key_positions

    def resolve(self, target: Version, source: Version, is_successor: bool = False) -> Resolution | None:
        """Return None if the user has to choose a side. A successor continues an alias of the target."""
        older, newer = sorted((target, source), key=_time_order)
        is_ordered = is_timestamp(newer.dot[1])
        if is_identical(target.row, source.row):
            if is_successor or not (self._table.strict_conflicts and are_separate_writes(target, source)):
                return Resolution(newer, None, keeps_dot=is_ordered)
        elif is_successor:
            return Resolution(source, None, keeps_dot=False)
        if self._rule == "error":
            return None
        if self._rule == "newest" and is_ordered:
            return Resolution(newer, older, keeps_dot=True)
        if self._keep is None:
            loser, winner = sorted((target, source), key=self._value_order)
        else:
            loser, winner = (target, source) if self._keep == KEEP_SOURCE else (source, target)
        return Resolution(winner, loser, keeps_dot=False)

    def _value_order(self, version: Version) -> tuple[Any, ...]:
        if version.row is None:
            return ()
        value = None if self._position is None else version.row[self._position]
        return b"" if value is None else encode_key(value), pack(version.row)

    def describe(
        self, loser: Version, winner: Version, time_us: int, rule: str | None = None, columns: Sequence[int] = ()
    ) -> ResolvedConflict:
        """Return the entry for the conflict log, by default with the rule of `resolve`.

        With the positions of some `columns`, its rows have only those and the primary key, if the table has one.
        """
        (names, key_names, json_names), losing, winning = self._columns, loser.row, winner.row
        if columns and losing and winning and self._keys:
            shown = sorted({*self._keys, *columns})
            names, losing, winning = [tuple(map(one.__getitem__, shown)) for one in (names, losing, winning)]
        losing_node, winning_node = node_of(loser.dot[0]), node_of(winner.dot[0])
        return ResolvedConflict(
            time_us, rule or self._rule_text, names, key_names, json_names, losing, losing_node, winning, winning_node
        )

    @cached_property
    def _columns(self) -> ColumnNames:
        return column_names(self._table)


def column_names(table: Table) -> ColumnNames:
    """Return the names with which a row can be shown after DDL."""
    json_columns = tuple(column.name for column in table.columns if JSON in (column.type, column.type.element))
    return ColumnNames(tuple(table.column_names), table.primary_key.columns if table.primary_key else (), json_columns)


def row_of_key(table: Table, key: Key) -> Row:
    """Return a row with this primary key, and NULL in its other columns."""
    positions = table.key_positions
    parts = dict(zip(positions, key if len(positions) > 1 else (key,) * len(positions), strict=True))
    return tuple(map(parts.get, range(len(table.columns))))


def are_separate_writes(target: Version, source: Version) -> bool:
    """Whether merging two identical versions may hide a user's change. Two deletions or resolutions hide none."""
    return source.row is not None and not (is_resolution(target.dot) and is_resolution(source.dot))


def _time_order(version: Version) -> tuple[int, int]:
    return version.dot[1], version.dot[0]
