"""Copies the rows of a table, wherever it is, without loading a table on disk."""

from collections.abc import Iterator, Mapping
from itertools import islice

from exdbsql.engine.mvcc.disk.pinned_rows import PinnedRows
from exdbsql.engine.mvcc.versions import Key, Row


def row_batches(rows: Mapping[Key, Row], size: int) -> Iterator[tuple[list[Key], list[Row]]]:
    """Yield a result of `Storage.rows_at` in batches of at most `size`. Those from disk are also bounded in bytes."""
    for all_keys, all_rows in rows.batches() if isinstance(rows, PinnedRows) else [(rows.keys(), rows.values())]:
        keys, values = iter(all_keys), iter(all_rows)
        while batch := list(islice(values, size)):
            yield list(islice(keys, size)), batch
