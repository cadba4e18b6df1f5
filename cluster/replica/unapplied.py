"""Tells a lease holder's readers whether its unapplied entries write their tables (R12, clause d).

An entry is examined once, and only when a reader finds the node behind. An entry whose tables are unknown conflicts
with every reader.

Readers run in any thread, beside the one that changes the log. They take no lock, for these reasons:

1. The read index is read before the lease, and the applied index after it, as in `Lease.is_current`.
2. An entry that any node had applied when the read began is committed, so it is the same in every later state of the
   log. Entries that have replaced others can only add conflicts.
3. A summary is never changed. It is used only while the log still has its last entry, and thus all earlier ones.
"""

from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

from exdbsql.cluster.core.entries import COMMAND, NOOP, READ_MARK, Entry
from exdbsql.cluster.core.log import Log
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.replica.lock_epochs import split_epoch
from exdbsql.cluster.state_machine import TablesWritten

MAX_ENTRIES: Final = 2048
"""A reader waits for the whole log if the node is further behind."""

MAX_ENTRY_BYTES: Final = 16 * 1024
MAX_READ_BYTES: Final = 256 * 1024
"""One reader decodes at most so much, because it may run in the event loop. The other entries count as unknown."""

_ANY_TABLE: Final = None


class _Summary(NamedTuple):
    """The unapplied entries up to `entry`, at `last`. `writers` has the index of the last one that writes each table."""

    last: int
    entry: Entry | None
    writers: Mapping[int | None, int]


_EMPTY: Final = _Summary(0, None, {})


class UnappliedWrites:
    """The tables that one node's unapplied entries write."""

    def __init__(self, tables_written: TablesWritten) -> None:
        self._tables_written = tables_written
        self._summary = _EMPTY

    def is_current_for(self, core: Core, tables: Collection[int], now_ms: int) -> bool:
        """Like `Lease.is_current`, for a reader of the definitions and of these tables."""
        index = core.read_index()
        if not core.lease.is_valid(now_ms):
            return False
        applied = core.applied
        if index <= applied:
            return True
        writers = self._writers(core.log, applied, index) if index - applied <= MAX_ENTRIES else None
        return writers is not None and all(writers.get(table, 0) <= applied for table in (_ANY_TABLE, *tables))

    def _writers(self, log: Log, applied: int, index: int) -> Mapping[int | None, int] | None:
        """The writers among at least the entries after `applied` up to `index`, or None if the log lacks some."""
        summary = self._summary
        first = max(summary.last, applied + 1)
        entries = _entries_from(log, first)
        if summary.last <= applied:
            summary = _Summary(applied, None, {})
        elif not entries or entries[0] is not summary.entry:
            self._summary = _EMPTY
            return self._writers(log, applied, index)
        if index <= summary.last:
            return summary.writers
        if first + len(entries) <= index:
            return None
        writers, room = {table: at for table, at in summary.writers.items() if at > applied}, MAX_READ_BYTES
        for at in range(summary.last + 1, index + 1):
            entry, written = entries[at - first], None
            if len(entry.data) <= min(room, MAX_ENTRY_BYTES):
                written, room = self._written_by(entry), room - len(entry.data)
            for table in (_ANY_TABLE,) if written is None else written:
                writers[table] = at
        self._summary = _Summary(index, entries[index - first], writers)
        return writers

    def _written_by(self, entry: Entry) -> Collection[int] | None:
        if entry.kind == COMMAND:
            return self._tables_written(split_epoch(entry.data)[1])
        return () if entry.kind in (NOOP, READ_MARK) else None


def _entries_from(log: Log, first: int) -> tuple[Entry, ...]:
    """The entries from `first` on. There are none if another thread's compaction may have shifted them."""
    base = log.base_index
    entries = log.entries_from(first)
    is_settled = base + len(log) == log.last_index and base == log.base_index
    return entries if is_settled and base < first else ()
