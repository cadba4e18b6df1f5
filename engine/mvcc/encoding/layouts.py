"""Encodes rows, and decodes those of every layout that the table has had.

A stored row is the number of its layout and the output of that layout's codec. A hidden row id is one more column.
ALTER TABLE only adds a layout: an older row is converted on each read, until a commit replaces it.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import repeat
from operator import itemgetter
from typing import Any, Final, NamedTuple

from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.model.objects.domains import expanded
from exdbsql.schema.types.row_encoding import ColumnDecoder, RowCodec, stored_rows

Item = tuple[Key, Row]
Columns = frozenset[int] | None
StoredColumns = dict[int, tuple[ColumnDecoder, Sequence[Any]]]
"""Columns that are not yet decoded, by position. That of a hidden row id is -1."""

_TAG_BYTES: Final = 3
FIRST_TAG: Final = bytes(_TAG_BYTES)
_tag: Final = itemgetter(slice(_TAG_BYTES))
_payload: Final = itemgetter(slice(_TAG_BYTES, None))


class _Layout(NamedTuple):
    codec: RowCodec
    projection: Projection
    """Converts a decoded row to the present columns."""


class Layouts:
    """The immutable list of a table's layouts. The last is that of its definition."""

    __slots__ = ("_codec", "_key_of", "_layouts", "_positions", "_tag", "decoders", "key_positions")

    def __init__(self, store: StoredTable, layouts: Sequence[_Layout] = ()) -> None:
        layouts = layouts or [_present(store)]
        self._layouts = {number.to_bytes(_TAG_BYTES): layout for number, layout in enumerate(layouts)}
        self._tag, self._codec = max(self._layouts), layouts[-1].codec
        self._key_of: Callable[[Row], Key] | None = store.key_of
        self.key_positions = frozenset((-1,) if store.key_of is None else store.definition.key_positions)
        self.decoders, self._positions = self._codec.column_decoders, range(len(layouts[-1].projection.positions))

    def projected(self, store: StoredTable, projection: Projection) -> "Layouts":
        """Return the layouts of the table's next definition, which has the same keys."""
        earlier = [_Layout(codec, before.then(projection)) for codec, before in self._layouts.values()]
        return Layouts(store, [*earlier, _present(store)])

    @property
    def present(self) -> tuple[bytes, bytes]:
        """The number and the codec of the layout that new rows get."""
        return self._tag, self._codec.to_wire()

    def tag_of(self, codec: RowCodec) -> bytes | None:
        """Return the number of the present layout, if it has this codec."""
        return self._tag if codec.to_wire() == self._codec.to_wire() else None

    def encode(self, keys: Sequence[Key], rows: Sequence[Row]) -> list[bytes]:
        """Return the stored form of rows."""
        if self._key_of is None:
            rows = [(*row, key) for key, row in zip(keys, rows, strict=True)]
        return list(map(self._tag.__add__, self._codec.encode_many(rows)))

    def decode(self, data: bytes) -> Item:
        """Return the key and the row."""
        codec, projection = self._layouts[data[:_TAG_BYTES]]
        stored = codec.decode(data[_TAG_BYTES:])
        row = projection.convert(stored)
        return stored[-1] if self._key_of is None else self._key_of(row), row

    def decode_many(self, datas: Sequence[bytes], columns: Columns = None) -> tuple[list[Key], list[Row]]:
        """Return the keys and the rows. Values outside `columns` may be None."""
        tags = set(map(_tag, datas))
        if len(tags) != 1:
            items = list(map(self.decode, datas))
            return [key for key, _ in items], [row for _, row in items]
        if columns is not None:
            return self.join(self.split(datas, columns | self.key_positions), len(datas), True)
        codec, projection = self._layouts[tags.pop()]
        stored = codec.decode_many(list(map(_payload, datas)))
        rows = list(map(projection.convert, stored))
        return list(map(itemgetter(-1), stored) if self._key_of is None else map(self._key_of, rows)), rows

    def split(self, datas: Sequence[bytes], positions: frozenset[int]) -> StoredColumns:
        """Return some columns of stored rows. Rows of several layouts are converted to the present one first."""
        if not positions:
            return {}
        if len(tags := set(map(_tag, datas))) != 1:
            converted = iter(self.encode(*self.decode_many([one for one in datas if _tag(one) != self._tag])))
            datas, tags = [one if _tag(one) == self._tag else next(converted) for one in datas], {self._tag}
        codec, projection = self._layouts[tags.pop()]
        rows, found = stored_rows(list(map(_payload, datas))), StoredColumns()
        for at in positions:
            if (stored := at if at < 0 else projection.positions[at]) is None:
                found[at] = partial(map, projection.constants.__getitem__), [at] * len(rows)
            else:
                found[at] = codec.column_decoders[stored], list(map(itemgetter(stored), rows))
        return found

    def join(self, columns: StoredColumns, count: int, with_keys: bool) -> tuple[list[Key], list[Row]]:
        """Decode columns into keys and rows. The other values are None."""
        decoded = {at: decode(stored) for at, (decode, stored) in columns.items()}
        values = [decoded[at] if at in columns else repeat(None, count) for at in self._positions]
        rows = list(zip(*values, strict=True)) if columns and values else [(None,) * len(values)] * count
        if not with_keys:
            return [], rows
        return list(decoded[-1] if self._key_of is None else map(self._key_of, rows)), rows

    def to_wire(self) -> list[Any]:
        """Return the form for a checkpoint."""
        return [[codec.to_wire(), one.width, one.positions, one.constants] for codec, one in self._layouts.values()]

    @staticmethod
    def from_wire(store: StoredTable, wire: Sequence[Any]) -> "Layouts":
        """The inverse of `to_wire`."""
        return Layouts(store, [_Layout(RowCodec.from_wire(codec), Projection(*rest)) for codec, *rest in wire])


def codec_of(store: StoredTable) -> RowCodec:
    """Return the codec for new rows of a table."""
    return _present(store).codec


def _present(store: StoredTable) -> _Layout:
    columns = expanded(store.definition).columns
    types = [*(column.type for column in columns), *([None] if store.key_of is None else [])]
    return _Layout(RowCodec(types), Projection(len(types), range(len(columns)), [None] * len(columns)))
