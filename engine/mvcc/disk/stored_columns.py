"""Splits stored rows into columns, and decodes columns into rows."""

from collections.abc import Sequence
from functools import partial
from itertools import repeat
from operator import call, itemgetter
from typing import Any

from exdbsql.engine.mvcc.disk.layouts import Layouts, _payload, _tag
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.schema.types.row_encoding import ColumnDecoder, stored_rows

StoredColumns = dict[int, tuple[ColumnDecoder, Sequence[Any]]]
"""Columns that are not yet decoded, by position. That of a hidden row id is -1."""


def split(layouts: Layouts, datas: Sequence[bytes], positions: frozenset[int]) -> StoredColumns:
    """Return some columns of stored rows. Rows of several layouts are converted to the present one first."""
    if not positions:
        return {}
    if len(tags := set(map(_tag, datas))) != 1:
        converted = iter(layouts.encode(*layouts.decode_many([one for one in datas if _tag(one) != layouts._tag])))
        datas, tags = [one if _tag(one) == layouts._tag else next(converted) for one in datas], {layouts._tag}
    codec, projection = layouts._layouts[tags.pop()]
    rows, found = stored_rows(list(map(_payload, datas))), StoredColumns()
    for at in positions:
        if (stored := at if at < 0 else projection.positions[at]) is None:
            found[at] = partial(map, projection.constants.__getitem__), [at] * len(rows)
        else:
            found[at] = codec.column_decoders[stored], list(map(itemgetter(stored), rows))
    return found


def join(layouts: Layouts, columns: StoredColumns, count: int, with_keys: bool) -> tuple[list[Key], list[Row]]:
    """Decode columns into keys and rows. The other values are None."""
    values = [
        call(*columns[at]) if at in columns else repeat(None, count)
        for at in range(len(layouts._layouts[layouts._tag].projection.positions))
    ]
    rows = list(zip(*values, strict=True)) if columns and values else [(None,) * len(values)] * count
    if not with_keys:
        return [], rows
    return list(call(*columns[-1]) if layouts._key_of is None else map(layouts._key_of, rows)), rows
