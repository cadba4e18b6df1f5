"""The result of `Storage.rows_at` for a table on disk."""

from collections.abc import Iterator
from functools import cached_property
from itertools import chain, compress, islice
from typing import TYPE_CHECKING

from exdbsql.engine.mvcc.base.batches import BatchedMapping
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.storage import Writes

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.disk.contents import Contents


class PinnedRows(BatchedMapping[Row]):
    """The rows of one snapshot, read on demand. Writes that are not a dict must stay unchanged."""

    def __init__(self, contents: Contents, snapshot: int, writes: Writes) -> None:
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

    def batches(self) -> Iterator[dict[Key, Row]]:
        """The batches of stored rows are bounded in bytes, however the widths vary."""
        former, writes = self._former, self._writes
        for _, datas in self._space.batches():
            keys, rows = self._layouts.decode_many(datas)
            if former or writes:
                are_kept = [key not in former and key not in writes for key in keys]
                keys, rows = list(compress(keys, are_kept)), list(compress(rows, are_kept))
            if keys:
                yield dict(zip(keys, rows, strict=True))
        changed = chain((one for one in former.items() if one[0] not in writes), writes.items())
        rest = ((key, row) for key, row in changed if row is not None)
        while batch := dict(islice(rest, self._batch_rows)):
            yield batch
