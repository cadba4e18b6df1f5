"""The walk over the constraints of a bulk change. A subclass keeps the results true beside other commits."""

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Generator, Iterator, Mapping
from itertools import islice
from typing import Final

from exdbsql.engine.disk.key_space import BATCH_KEYS
from exdbsql.engine.mvcc.base.batches import batches_of
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.storage import Writes
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.foreign_key_checks import references_of, relied_on, removal_of
from exdbsql.engine.txn.integrity.foreign_keys import ForeignKeyGraph, Value
from exdbsql.engine.txn.integrity.removals import Removal
from exdbsql.schema.threads.steps import Steps

KEYS_PER_STEP: Final = BATCH_KEYS

Batches = Generator[Writes]


def in_steps(items: Iterator[tuple[Key, Row | None]], size: int = KEYS_PER_STEP) -> Batches:
    """Yield items in batches that keep the commit lock briefly."""
    while batch := dict(islice(items, size)):
        yield batch


def short_batches(rows: Writes, size: int = KEYS_PER_STEP) -> Batches:
    """Like `in_steps`. Batches from disk also have bounded bytes."""
    for batch in batches_of(rows):
        yield from in_steps(iter(batch.items()), size)


def all_rows(table: StoredTable, size: int = KEYS_PER_STEP) -> Batches:
    """Yield the rows that a table has when the first batch is requested."""
    yield from short_batches(table.rows_at(), size)


class Validation(ABC):
    """The checks of the writes to some tables. `references` has the foreign keys from and to these."""

    def __init__(self, links: ForeignKeyGraph, written: Mapping[StoredTable, Writes]) -> None:
        self.links, self.written, self.references = links, written, references_of(links, written)

    def steps(self) -> Steps[None]:
        """Check all constraints. Each step yields its number of rows."""
        for store in self.written:
            for index in store.checked_indexes:
                yield from self._check_index(store, index)
        for one in self.references:
            parents, children = self.written.get(one.parent, {}), self.written.get(one.child, {})
            yield from self._check_reference(Removal(removal_of(one), one, one, parents, children))
        yield from self.reserve()

    @abstractmethod
    def _check_index(self, store: StoredTable, index: Index) -> Steps[None]:
        """The writes must fit a unique index, an exclusion constraint or the expressions of an index."""

    @abstractmethod
    def _check_reference(self, removal: Removal) -> Steps[None]:
        """Apply the two rules of :mod:`exdbsql.engine.txn.integrity.foreign_key_checks`."""

    @abstractmethod
    def reserve(self) -> Steps[None]:
        """Collect what others must not take while node-local rows await their outcome."""

    def _needs_of(
        self, store: StoredTable, batch: Writes
    ) -> tuple[list[tuple[str, Value]], dict[StoredTable, list[Key]]]:
        """Return the unique values of some rows, and the keys of their parents by table."""
        parents = defaultdict(list)
        for parent, key in relied_on(self.links, [(store, batch)]):
            parents[parent].append(key)
        return constraints.claimed_values(store, list(filter(None, batch.values()))), parents
