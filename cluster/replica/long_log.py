"""Replays a saved log that is too long for memory.

The oldest committed commands wait in a spool. Shared placeholders take their places, so the core still sees every term
and configuration. The replay applies each command in its turn, and then compacts the log past the placeholders.
"""

from collections.abc import Callable, Iterable
from typing import Final

import msgpack

from exdbsql.cluster.core.entries import COMMAND, Entry
from exdbsql.cluster.core.log import ENTRY_OVERHEAD
from exdbsql.cluster.core.message_codec import entries_to_wire
from exdbsql.cluster.core.phases import NOBODY
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.core.spool import Spool

HELD_BYTES: Final = 64 << 20
"""Entries up to this size stay in memory."""


class CommandSpooler:
    """Moves commands out of a list of entries while the saved log is read."""

    def __init__(self, new_spool: Callable[[], Spool]) -> None:
        self.spool: Spool | None = None
        self._new_spool = new_spool
        self._placeholders: dict[Entry, Entry] = {}
        self._held_bytes = self._index = 0

    def make_room(self, added: Iterable[Entry], entries: list[Entry], base: int, committed: int) -> None:
        """Call this after `added` have joined `entries`, which follow the index `base`."""
        self._held_bytes += sum(len(entry.data) + ENTRY_OVERHEAD for entry in added)
        self._index = max(self._index, base)
        while self._held_bytes > HELD_BYTES and self._index < min(committed, base + len(entries)):
            entry = entries[place := self._index - base]
            self._index += 1
            self._held_bytes -= len(entry.data) + ENTRY_OVERHEAD
            if entry.kind == COMMAND:
                if self.spool is None:
                    self.spool = self._new_spool()
                self.spool.append(msgpack.packb([self._index, *entries_to_wire((entry,))]))
                placeholder = Entry(entry.term, COMMAND, NOBODY, entry.incarnation, 0, 0, b"")
                entries[place] = self._placeholders.setdefault(placeholder, placeholder)


def replay_spooled(core: Core, spooled: Iterable[bytes], replay_to: Callable[[int], None]) -> None:
    """Apply the log up to its last placeholder, and compact it that far."""
    log = core.log
    for index, fields in map(msgpack.unpackb, spooled):
        # A later save may have replaced the placeholder.
        if log.base_index < index <= log.last_index and (placeholder := log.entry(index)).node_id == NOBODY:
            log.replace(index, Entry(*fields))
            replay_to(index)
            if core.applied >= index:  # a damaged node keeps the entries that it cannot apply
                log.replace(index, placeholder)
    if core.applied > log.base_index:
        core.compact_to(core.applied)
