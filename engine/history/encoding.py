"""Encodes a commit for the history: a small one under the commit lock, and a large one later, from a snapshot."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

from exdbsql.engine.history.records import COMMIT, PART, framed
from exdbsql.engine.log.redo import LoggedChanges
from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.tables.storage import NEWEST, Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.model.objects.system_tables import EVENT_TABLES
from exdbsql.schema.types.codec import pack

SMALL_ROWS: Final = 1000
_PART_BYTES: Final = 2 << 20
_SAMPLED_ROWS: Final = 16
_KEY_BYTES: Final = 8

type Batch = tuple[Sequence[Key], Sequence[Row | None], Sequence[Any]]
"""Keys, their new rows, and their dots if they belong to a large exchange."""
type OldRows = Callable[[Sequence[Key], int], list[Row | None]]
"""Returns the rows that some keys had at a snapshot."""


class Ddl(NamedTuple):
    """The DDL of a commit. `encode` gives its fields of a `Commit`. `old_rows` reads the tables that it replaces."""

    encode: Callable[[], list[Any]]
    old_rows: Mapping[StoredTable, OldRows]


NO_DDL: Final = Ddl(lambda: [b"", b"", (), ()], {})


class TableChanges(NamedTuple):
    """The writes of a large commit to a table, in a form that later commits do not change."""

    store: StoredTable
    name: str
    batches: Iterable[Batch]
    origins: Mapping[Key, Any] | None = None
    size: int = 0
    """For a large exchange, the result of `size_of`."""


def frozen(store: StoredTable, writes: Writes) -> TableChanges:
    """Preserve writes before they are applied, because their table may take them over."""
    kept = writes.frozen() if type(writes) is SpilledWrites else dict(writes)
    return TableChanges(store, store.name, _batches(kept), getattr(writes, "origins", None))


def size_of(store: StoredTable, writes: Writes) -> int:
    """Estimate the bytes of some writes. Recovery gets the same result.

    It is at least the number of changes that the stream makes of them.
    """
    if type(writes) is SpilledWrites:
        size = writes.size
    elif store.definition.id in EVENT_TABLES:  # One event can have many changes, so a sample would not do.
        size = sum(len(row[-1]) for row in writes.values() if row)
    else:
        step = len(writes) // _SAMPLED_ROWS + 1
        size = step * len(pack([*islice(writes.values(), 0, None, step)]))
    return size + _KEY_BYTES * len(writes)


def _batches(writes: Writes) -> Iterator[Batch]:
    for batch in batches_of(writes):
        keys, rows = iter(batch), iter(batch.values())
        while some := list(islice(keys, SMALL_ROWS)):
            yield some, list(islice(rows, SMALL_ROWS)), ()


def small_commit(head: list[Any], changes: LoggedChanges, lists_replaced: bool) -> bytes | None:
    """Encode a commit without DDL before it is applied, or return None if it is large."""
    tables, parts, room = [], [], SMALL_ROWS
    for store, writes in changes:
        room -= (count := len(writes))
        if room < 0 or type(writes) is SpilledWrites or (count > 1 and count > store.storage.batch_rows()):
            return None
        table_id, keys, rows = store.definition.id, list(writes), list(writes.values())
        old = [store.newest(keys[0])] if count == 1 else store.get_many(keys, NEWEST)
        tables.append(counts := [table_id, store.name, 0, 0, 0])
        parts.append(_part(counts, (keys, rows, ()), old, getattr(writes, "origins", None), lists_replaced))
    return framed(COMMIT, pack([*head, *NO_DDL.encode(), tables, pack(parts)]))


def large_commit(
    head: list[Any], ddl: Ddl, changes: Iterable[TableChanges], snapshot: int, lists_replaced: bool
) -> Iterator[bytes]:
    """Yield the frames of the commit that follows `snapshot`."""
    tables = []
    for store, name, batches, origins, _ in changes:
        table_id, old_rows, step = store.definition.id, ddl.old_rows.get(store, store.get_many), 1
        tables.append(counts := [table_id, name, 0, 0, 0])
        for batch in batches:
            at = 0
            while at < len(batch[0]):
                keys, rows, dots = (one[at : at + step] for one in batch)
                part = _part(counts, (keys, rows, dots), old_rows(keys, snapshot), origins, lists_replaced)
                yield (frame := framed(PART, pack(part)))
                at, step = at + step, min(8 * step, SMALL_ROWS, 1 + len(keys) * _PART_BYTES // len(frame))
    yield framed(COMMIT, pack([*head, *ddl.encode(), tables, b""]))


def _part(
    counts: list[Any], batch: Batch, old: Sequence[Row | None], origins: Mapping[Key, Any] | None, lists_replaced: bool
) -> tuple[Any, ...]:
    """Return the stored form of a `Part`, and add its changes to `counts`, which is an item of `Commit.tables`."""
    (keys, rows, dots), replaced = batch, []
    for key, row, former in zip(keys, rows, old, strict=True):
        if former is None:
            counts[2] += row is not None
        elif row is None:
            counts[4] += 1
        elif origins and lists_replaced and key in origins:
            replaced.append(key)
            counts[2], counts[4] = counts[2] + 1, counts[4] + 1
        else:
            counts[3] += 1
    moved = [(key, origins[key]) for key in keys if origins.get(key) is not None] if origins else ()
    part = counts[0], keys, rows, old, moved, dots
    return (*part, replaced) if replaced else part
