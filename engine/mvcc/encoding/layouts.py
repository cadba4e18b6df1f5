"""Encodes rows, and decodes those of every layout that the table has had.

A stored row is the number of its layout and the output of that layout's codec. A hidden row id is one more column.
ALTER TABLE only adds a layout: an older row is converted on each read, until a commit replaces it.

A column keeps its identity from one layout to the next. The conversion of a layout follows from these identities when
a read first needs it. Neither ALTER TABLE nor that read visits the other layouts.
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


_Source = tuple[int | None, object]
"""The position of a column in a stored row, or None and the value that such rows get."""


class _Column:
    """The identity of a column. In older rows, it has the value of the column `copied`, or else `missing_value`."""

    __slots__ = ("copied", "missing_value")

    def __init__(self, missing_value: object = None, copied: _Column | None = None) -> None:
        self.missing_value, self.copied = missing_value, copied


class _Layout(NamedTuple):
    codec: RowCodec
    width: int
    sources: dict[_Column, _Source]

    def source(self, column: _Column) -> _Source:
        while column not in self.sources and column.copied is not None:
            column = column.copied
        return self.sources.get(column, (None, column.missing_value))

    def conversion(self, columns: Sequence[_Column]) -> tuple[int, tuple[int | None, ...], tuple[object, ...]]:
        """Return the arguments of the `Projection` from a decoded row to `columns`."""
        sources = list(map(self.source, columns))
        return self.width, tuple(at for at, _ in sources), tuple(constant for _, constant in sources)


class _Readers(dict[bytes, tuple[RowCodec, Projection]]):
    """The codec of each tag, and the conversion to the present columns. It is filled on demand."""

    def __init__(self, layouts: Sequence[_Layout], columns: Sequence[_Column]) -> None:
        self.layouts, self.columns = layouts, columns

    def __missing__(self, tag: bytes) -> tuple[RowCodec, Projection]:
        if len(tag) != _TAG_BYTES or (number := int.from_bytes(tag)) >= len(self.layouts):
            raise KeyError(tag)
        layout = self.layouts[number]
        return self.setdefault(tag, (layout.codec, Projection(*layout.conversion(self.columns))))


class Layouts:
    """The immutable list of a table's layouts. The last is that of its definition."""

    __slots__ = ("_codec", "_key_of", "_positions", "_readers", "_tag", "decoders", "key_positions")

    def __init__(self, store: StoredTable, layouts: Sequence[_Layout] = (), columns: Sequence[_Column] = ()) -> None:
        if not layouts:
            columns = [_Column() for _ in store.definition.columns]
            layouts = [_present(store, columns)]
        self._readers = _Readers(layouts, columns)
        self._tag, self._codec = (len(layouts) - 1).to_bytes(_TAG_BYTES), layouts[-1].codec
        self._key_of: Callable[[Row], Key] | None = store.key_of
        self.key_positions = frozenset((-1,) if store.key_of is None else store.definition.key_positions)
        self.decoders, self._positions = self._codec.column_decoders, range(len(columns))

    def projected(self, store: StoredTable, projection: Projection) -> Layouts:
        """Return the layouts of the table's next definition, which has the same keys."""
        former = self._readers.columns
        unused = dict(enumerate(former))
        columns = [
            _Column(constant) if at is None else unused.pop(at) if at in unused else _Column(copied=former[at])
            for at, constant in zip(projection.positions, projection.constants, strict=True)
        ]
        return Layouts(store, [*self._readers.layouts, _present(store, columns)], columns)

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
        codec, projection = self._readers[data[:_TAG_BYTES]]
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
        codec, projection = self._readers[tags.pop()]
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
        codec, projection = self._readers[tags.pop()]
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
        return [[one.codec.to_wire(), *one.conversion(self._readers.columns)] for one in self._readers.layouts]

    @staticmethod
    def from_wire(store: StoredTable, wire: Sequence[Any]) -> Layouts:
        """The inverse of `to_wire`."""
        columns, layouts = [_Column() for _ in store.definition.columns], []
        for codec, width, positions, constants in wire:
            sources = zip(positions, constants, strict=True)
            layouts.append(_Layout(RowCodec.from_wire(codec), width, dict(zip(columns, sources, strict=True))))
        return Layouts(store, layouts, columns)


def codec_of(store: StoredTable) -> RowCodec:
    """Return the codec for new rows of a table."""
    types = [column.type for column in expanded(store.definition).columns]
    return RowCodec([*types, None] if store.key_of is None else types)


def _present(store: StoredTable, columns: Sequence[_Column]) -> _Layout:
    sources: dict[_Column, _Source] = {column: (at, None) for at, column in enumerate(columns)}
    return _Layout(codec_of(store), len(columns) + (store.key_of is None), sources)
