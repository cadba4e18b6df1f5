"""The committed entries that a leader has compacted away, but that a follower still needs.

A follower that receives a large snapshot needs all entries that are committed meanwhile. Without them, it would need one
snapshot after another. The backlog keeps them in spools, so the log in memory stays within its bounds. It is empty or
ends at the log's base index. Safety does not depend on it: a follower whose entries are gone receives a snapshot.

It may grow to four times the log's bounds, or to the size of the follower's snapshot. A durable node keeps it in
temporary files and allows 1 GiB more. A node can therefore join under load if it receives faster than the cluster
writes.
"""

from bisect import bisect_left
from operator import attrgetter
from typing import Final, NamedTuple

import msgpack

from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.log import ENTRY_OVERHEAD, Log
from exdbsql.cluster.core.message_codec import entries_to_wire
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.core.spool import IndexedSpool
from exdbsql.schema.errors import OperationalError

PAGES_PER_SPOOL: Final = 128
"""A spool is released as a whole, when none of its pages is needed."""


class _Page(NamedTuple):
    """The entries of one Append, and the term of the entry before them."""

    first: int
    last: int
    previous_term: int
    size: int
    spool: IndexedSpool
    number: int


class Backlog:
    """Consecutive entries. If a spool fails, all are dropped.

    Attributes:
        size: their bytes, as the log counts them.
    """

    def __init__(self, config: ReplicaConfig) -> None:
        self.size = 0
        self._new_spool = config.new_spool
        self._max_entries, self._max_bytes = config.max_append_entries, config.max_append_bytes
        self._pages: list[_Page] = []

    def __len__(self) -> int:
        return self._pages[-1].last - self._pages[0].first + 1 if self._pages else 0

    def extend(self, log: Log, first: int, last: int) -> None:
        """Copy entries from the log before it is compacted."""
        pages = self._pages
        assert not pages or pages[-1].last + 1 == first, f"the backlog has a gap before entry {first}"
        try:
            while first <= last:
                entries = log.batch(first, min(self._max_entries, last - first + 1), self._max_bytes)
                spool = pages[-1].spool if pages and len(pages[-1].spool) < PAGES_PER_SPOOL else self._new_spool()
                spool.append(msgpack.packb(entries_to_wire(entries)))
                term, size = log.term_at(first - 1), sum(len(entry.data) + ENTRY_OVERHEAD for entry in entries)
                assert term is not None
                pages.append(_Page(first, first + len(entries) - 1, term, size, spool, len(spool) - 1))
                self.size += size
                first += len(entries)
        except OperationalError:
            self.clear()

    def read(self, first: int) -> tuple[int, tuple[Entry, ...]] | None:
        """Return the term before an entry and a batch that begins with it, or None if the entry is not here."""
        at = self._page_of(first)
        if at == len(self._pages) or first < (page := self._pages[at]).first:
            return None
        try:
            entries = tuple(Entry(*fields) for fields in msgpack.unpackb(page.spool[page.number]))
        except OperationalError:
            self.clear()
            return None
        skipped = first - page.first
        return entries[skipped - 1].term if skipped else page.previous_term, entries[skipped:]

    def drop_before(self, index: int) -> None:
        """Drop the pages that end before an entry."""
        count = self._page_of(index)
        self.size -= sum(page.size for page in self._pages[:count])
        del self._pages[:count]

    def clear(self) -> None:
        """Drop all entries."""
        self._pages.clear()
        self.size = 0

    def _page_of(self, index: int) -> int:
        return bisect_left(self._pages, index, key=attrgetter("last"))
