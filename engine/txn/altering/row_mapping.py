"""Describes how DDL turns the rows of a table into those of its new definition, without any SQL expression.

Each new column takes an old value, a constant, or a value that the origin has computed for that row. Applying a mapping
therefore has the same result on every node and in every version (R14).
"""

from collections.abc import Mapping
from dataclasses import field
from operator import itemgetter
from typing import Any, NamedTuple

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.txn.altering.computed_values import ComputedValues
from exdbsql.engine.txn.altering.rebuilds import RowChange
from exdbsql.schema.changes.relabelling import relabelled
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.wider_types import as_numeric


class Source(NamedTuple):
    """Where the values of a new column come from.

    Attributes:
        position: of the old column, or None. For a computed column, it is the one whose values may be unchanged.
        constant: the value of all rows, if there is no position.
        labels: None if the values keep their form. Otherwise the renamed labels of their enum type, if any.
        is_computed: an expression gives the value.
        scale: from feature level 4, the scale of the numerics that integers become.
    """

    position: int | None = None
    constant: Any = None
    labels: Mapping[str, str] | None = None
    is_computed: bool = False
    scale: int | None = None

    def converted(self, value: Any, sql_type: SqlType) -> Any:
        """Return an old value as one of the new type."""
        if self.scale is not None:
            return as_numeric(value, self.scale)
        return value if self.labels is None else relabelled(sql_type, value, self.labels)

    @property
    def is_plain(self) -> bool:
        """Whether the values are a constant or the unchanged ones of an old column."""
        return self.labels is None and not self.is_computed

    @property
    def is_null(self) -> bool:
        """Whether all values are the constant NULL."""
        return self.is_plain and self.position is None and self.constant is None

    def then(self, later: Source, sql_type: SqlType) -> Source:
        """The source of a column that a `later` action derives from this one."""
        if later.is_computed:
            return Source(self.position if self.labels is None else None, is_computed=True)
        if later.labels is None:
            return self
        if self.is_computed:
            return Source(is_computed=True)
        if self.position is None:
            return Source(constant=later.converted(self.constant, sql_type))
        if later.scale is not None:
            return later._replace(position=self.position)
        earlier = self.labels or {}
        added = {old: new for old, new in later.labels.items() if old not in earlier.values()}
        return Source(self.position, labels=added | {old: later.labels.get(new, new) for old, new in earlier.items()})


@lazy_dataclass(frozen=True)
class RowMapping:
    """The conversion of a table's rows.

    Attributes:
        sources: one for each new column.
        computed: the values of the computed columns, by the old key of each row.
    """

    sources: tuple[Source, ...]
    computed: ComputedValues = field(default_factory=ComputedValues)

    @staticmethod
    def unchanged(table: Table) -> RowMapping:
        """The mapping that keeps all values."""
        return RowMapping(tuple(map(Source, range(len(table.columns)))))

    @property
    def has_computed(self) -> bool:
        """Whether a column is computed."""
        return any(source.is_computed for source in self.sources)

    @property
    def recomputed(self) -> dict[int, int]:
        """By the position of a computed column, that of the old column whose values it may have."""
        return {at: one.position for at, one in enumerate(self.sources) if one.is_computed and one.position is not None}

    def then(self, later: RowMapping, new: Table) -> RowMapping:
        """One mapping with the effect of both, without computed values. `later` gives the rows of `new`."""
        pairs = zip(later.sources, new.column_types, strict=True)
        return RowMapping(
            tuple(one if one.position is None else self.sources[one.position].then(one, kind) for one, kind in pairs)
        )

    def projection(self, old: Table) -> Projection | None:
        """The mapping in the form that a store applies when it reads, or None if a source is not plain."""
        sources = self.sources
        if not all(source.is_plain for source in sources):
            return None
        return Projection(len(old.columns), [one.position for one in sources], [one.constant for one in sources])

    def row_change(self, old: Table, new: Table) -> RowChange | None:
        """The function of an old row, followed by its computed values. None if it would return its argument."""
        if self.sources == RowMapping.unchanged(old).sources:
            return None
        constants: Row = ()
        positions, width = [], len(old.columns) + sum(source.is_computed for source in self.sources)
        computed = iter(range(len(old.columns), width))
        for source in self.sources:
            if source.is_computed:
                positions.append(next(computed))
            elif source.position is not None:
                positions.append(source.position)
            else:
                positions.append(width + len(constants))
                constants += (source.constant,)
        return self._with_labels(_picker(positions, constants, width), new)

    def _with_labels(self, change: RowChange, new: Table) -> RowChange:
        columns = zip(self.sources, new.column_types, strict=True)
        changed = [(at, kind, source) for at, (source, kind) in enumerate(columns) if source.labels is not None]

        def with_labels(row: Row) -> Row:
            values = list(change(row))
            for at, sql_type, source in changed:
                values[at] = source.converted(values[at], sql_type)
            return tuple(values)

        return with_labels if changed else change

    def convert(self, rows: dict[Key, Row], old: Table, new: Table, disk: Disk | None = None) -> dict[Key, Row]:
        """The new rows under their old keys. `rows` may be any part. Rows without computed values are omitted.

        With a `disk`, the computed values are not decoded into memory.
        """
        change = self.row_change(old, new)
        if change is None:
            return rows
        if self.has_computed:
            computed = self.computed.by_key() if disk is None else self.computed.of(rows, disk)
            return {key: change(row + computed[key]) for key, row in rows.items() if key in computed}
        return dict(zip(rows, map(change, rows.values()), strict=True))

    def to_wire(self) -> list[Any]:
        """Encode the mapping for the codec."""
        return [self.sources_to_wire(), self.computed.chunks()]

    def sources_to_wire(self) -> list[Any]:
        """Encode the mapping without its computed values."""
        return [
            [position, constant, None if labels is None else list(labels.items()), is_computed]
            + ([] if scale is None else [scale])
            for position, constant, labels, is_computed, scale in self.sources
        ]

    @staticmethod
    def from_wire(packed: Any) -> RowMapping:
        """Decode the result of `to_wire`, unpacked as tuples. Invalid input raises TypeError or ValueError."""
        sources, chunks = packed
        return RowMapping(
            tuple(
                Source(position, constant, None if labels is None else dict(labels), bool(is_computed), *scale)
                for position, constant, labels, is_computed, *scale in sources
            ),
            ComputedValues(chunks),
        )


def _picker(positions: list[int], constants: Row, width: int) -> RowChange:
    """The function that takes these positions of a row of `width` values, followed by the constants."""
    if positions == list(range(width + len(constants))):
        return lambda row: row + constants
    if len(positions) < 2:
        return lambda row: tuple([(row + constants)[at] for at in positions])
    pick = itemgetter(*positions)
    return (lambda row: pick(row + constants)) if constants else pick
