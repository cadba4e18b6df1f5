"""The DDL of a transaction as logs store it: definitions and row conversions, without statements (R14).

:mod:`exdbsql.engine.ddl.resolution` makes it at the origin, and :mod:`exdbsql.engine.ddl.schema_change` applies it. The
ids of new tables and sequences are the origin's, here and in the transaction's write set, until it is applied.

`without_parts` separates the computed values of resolved DDL from its entry or record, so that a log can store them
ahead in parts.
"""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Any

from exdbsql.engine.txn.altering.computed_values import ComputedValues
from exdbsql.engine.txn.altering.row_mapping import RowMapping
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.delta import Delta, delta_from_wire, delta_to_wire
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.codec import pack, unpack, unpack_tuples

Positions = Mapping[int, tuple[int, bool]]
"""By sequence id, the next value, and whether it follows a RESTART with no value given since."""

Ahead = Mapping[int, list[bytes]]
"""By table id, the chunks of computed values that the log has as parts."""


@lazy_dataclass(frozen=True)
class TableChange:
    """What happens to the rows of an existing table. Without a mapping they are kept, unless it `is_emptied`.

    Attributes:
        table_id: the table.
        mapping: converts the rows for a table that replaces this one.
        is_emptied: an empty table replaces this one. The write set has all its rows.
        has_new_keys: the rows have other keys afterwards.
        is_validated: the origin has checked or computed each row, so the table must not have changed since.
        has_new_references: the origin has checked the rows of its snapshot against the table's foreign keys.
        is_overwritten: it `is_emptied`, but the write set has each old key. Only the history uses this (level 4).
    """

    table_id: int
    mapping: RowMapping | None = None
    is_emptied: bool = False
    has_new_keys: bool = False
    is_validated: bool = False
    has_new_references: bool = False
    is_overwritten: bool = False

    @property
    def is_kept(self) -> bool:
        """Whether the stored table stays, and only its definition and its set of indexes change."""
        return self.mapping is None and not self.is_emptied

    def to_wire(self) -> list[Any]:
        """Encode the change for the codec."""
        mapping = None if self.mapping is None else self.mapping.to_wire()
        flags = [self.is_emptied, self.has_new_keys, self.is_validated, self.has_new_references]
        return [self.table_id, mapping, *flags, *filter(None, [self.is_overwritten])]

    @staticmethod
    def from_wire(packed: Any) -> TableChange:
        """Decode the result of `to_wire`. Invalid input raises TypeError or ValueError."""
        table_id, mapping, *flags = packed
        return TableChange(int(table_id), None if mapping is None else RowMapping.from_wire(mapping), *map(bool, flags))


@lazy_dataclass(frozen=True)
class ResolvedDdl:
    """The result of a transaction's DDL statements.

    Attributes:
        delta: the changed definitions.
        tables: the existing tables that it changes, in the order of their ids.
        sequences: the positions of the created and restarted sequences.
        position: the log position whose rows the origin has validated.
        is_seed: it commits only as the first command of a log.
        build_key: the key of the builds that nodes may have made for it (R15), and the token of its parts.
        parts: for each table, how many leading chunks of computed values were logged ahead. Empty if none were.
        is_filtered: it is a confined site's copy, whose new REPLICATED tables are withheld (R21).
        replaced: the ids of the tables that it replaces because they were empty (level 6).
    """

    delta: Delta
    tables: tuple[TableChange, ...] = ()
    sequences: Positions = field(default_factory=dict)
    position: int = 0
    is_seed: bool = False
    build_key: bytes = b""
    parts: tuple[int, ...] = ()
    is_filtered: bool = False
    replaced: tuple[int, ...] = ()

    def to_bytes(self) -> bytes:
        """Encode it for a log."""
        tables = [table.to_wire() for table in self.tables]
        sequences = [[one, *position] for one, position in sorted(self.sequences.items())]
        return pack(
            [
                pack(delta_to_wire(self.delta)),
                tables,
                sequences,
                self.position,
                self.is_seed,
                self.build_key,
                self.parts,
                *([self.is_filtered, *self.replaced] if self.is_filtered or self.replaced else []),
            ]
        )

    @staticmethod
    def from_bytes(data: bytes) -> ResolvedDdl:
        """Decode the result of `to_bytes`. Invalid data raises ProtocolError."""
        try:
            delta, tables, sequences, position, is_seed, build_key, parts, *rest = unpack_tuples(data)
            return ResolvedDdl(
                delta_from_wire(unpack(delta)),
                tuple(map(TableChange.from_wire, tables)),
                {int(one): (int(upcoming), bool(is_unused)) for one, upcoming, is_unused in sequences},
                int(position),
                bool(is_seed),
                b"" + build_key,
                tuple(map(int, parts)),
                any(rest[:1]),
                tuple(map(int, rest[1:])),
            )
        except (TypeError, ValueError, OverflowError) as problem:
            raise ProtocolError(f"invalid definitions: {problem}") from problem


def chunks_of(change: TableChange) -> list[bytes]:
    """The encoded values that the origin has computed for a table."""
    return [] if change.mapping is None else change.mapping.computed.chunks()


def _with_chunks(change: TableChange, chunks: list[bytes]) -> TableChange:
    mapping = change.mapping
    return change if mapping is None else replace(change, mapping=replace(mapping, computed=ComputedValues(chunks)))


def without_parts(resolved: ResolvedDdl, ahead: Ahead) -> ResolvedDdl:
    """Leave out the chunks that went ahead. If one table's values have been computed anew, all chunks stay."""
    sent = [ahead.get(change.table_id, []) for change in resolved.tables]
    pairs = list(zip(resolved.tables, sent, strict=True))
    is_complete = sum(map(len, sent)) == sum(map(len, ahead.values()))
    if not ahead or not is_complete or any(chunks_of(change)[: len(chunks)] != chunks for change, chunks in pairs):
        return resolved
    tables = tuple(_with_chunks(change, chunks_of(change)[len(chunks) :]) for change, chunks in pairs)
    return replace(resolved, tables=tables, parts=tuple(map(len, sent)))


def with_parts(resolved: ResolvedDdl, parts: list[bytes]) -> ResolvedDdl:
    """The inverse of `without_parts`. Raises ProtocolError."""
    if len(resolved.parts) != len(resolved.tables):
        raise ProtocolError("the parts do not match the tables of a schema change")
    tables, start = [], 0
    for change, count in zip(resolved.tables, resolved.parts, strict=True):
        tables.append(_with_chunks(change, parts[start : start + count] + chunks_of(change)))
        start += count
    return replace(resolved, tables=tuple(tables), parts=())
