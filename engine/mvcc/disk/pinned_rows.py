"""The result of `Storage.rows_at` for a table on disk."""

from collections.abc import ItemsView, Iterator, Mapping, ValuesView
from functools import cached_property
from itertools import chain, compress, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from exdbsql.engine.mvcc.disk.layouts import Item
from exdbsql.engine.mvcc.storage import Writes
from exdbsql.engine.mvcc.versions import Key, Row

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.disk.contents import Contents


class PinnedRows(Mapping[Key, Row]):
    """The rows of one snapshot, read on demand. Writes that are not a dict must stay unchanged."""

    def __init__(self, contents: "Contents", snapshot: int, writes: Writes) -> None:
        self._space, self._layouts, self._encode = contents.rows.pinned(), contents.layouts, contents.encode
        self._former, self._committed_count = (
            contents.versions.former_rows(snapshot),
            contents.versions.count_at(snapshot),
        )
        self.disk, self._batch_rows = contents.disk, contents.batch_rows
        self._writes = dict(writes) if isinstance(writes, dict) else writes

    def _committed(self, key: Key) -> Row | None:
        if key in self._former:
            return self._former[key]
        data = self._space.get(self._encode(key))
        return None if data is None else self._layouts.decode(data)[1]

    def __getitem__(self, key: Key) -> Row:
        row = self._writes[key] if key in self._writes else self._committed(key)
        if row is None:
            raise KeyError(key)
        return row

    @cached_property
    def _count(self) -> int:
        growth = sum((self._committed(key) is None) - (row is None) for key, row in self._writes.items())
        return self._committed_count + growth

    def __len__(self) -> int:
        return self._count

    def pairs(self) -> Iterator[Item]:
        """Iterate over the keys and rows, in the same order each time."""
        return chain.from_iterable(zip(*batch, strict=True) for batch in self.batches())

    def batches(self) -> Iterator[tuple[list[Key], list[Row]]]:
        """Yield the keys and rows in batches. Those of stored rows are bounded in bytes, however the widths vary."""
        former, writes = self._former, self._writes
        for _, datas in self._space.batches():
            keys, rows = self._layouts.decode_many(datas)
            if former or writes:
                are_kept = [key not in former and key not in writes for key in keys]
                keys, rows = list(compress(keys, are_kept)), list(compress(rows, are_kept))
            if keys:
                yield keys, rows
        changed = chain((one for one in former.items() if one[0] not in writes), writes.items())
        rest = ((key, row) for key, row in changed if row is not None)
        while batch := dict(islice(rest, self._batch_rows)):
            yield list(batch), list(batch.values())

    def __iter__(self) -> Iterator[Key]:
        return map(itemgetter(0), self.pairs())

    def items(self) -> ItemsView[Key, Row]:
        return _Items(self)

    def values(self) -> ValuesView[Row]:
        return _Values(self)


class _Items(ItemsView[Key, Row]):
    def __init__(self, rows: PinnedRows) -> None:
        super().__init__(rows)
        self._rows = rows

    def __iter__(self) -> Iterator[Item]:
        return self._rows.pairs()


class _Values(ValuesView[Row]):
    def __init__(self, rows: PinnedRows) -> None:
        super().__init__(rows)
        self._rows = rows

    def __iter__(self) -> Iterator[Any]:
        return map(itemgetter(1), self._rows.pairs())
