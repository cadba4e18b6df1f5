"""Removes rows of DISTRIBUTED tables from this node without leaving tombstones (R10 in docs/consensus.md).

A row goes if all of these hold:

1. It matches the condition.
2. Every receipt covers its current dot (cluster/exchange/evict.py).
3. No row references it.
4. No transaction or exchange has changed, referenced or locked it.

A tombstone needs only rule 2. Each step decides on one piece and commits it, under the commit lock. An eviction thus
reserves nothing that could fail another commit, and may stop after any step.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing
from functools import partial
from typing import TYPE_CHECKING, Protocol, TypeAlias

from exdbsql.engine.log.redo import take_in
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.causality import Causality
from exdbsql.engine.replication.pieces import cost_of, pieces, read_slices
from exdbsql.engine.replication.row_merge import altered_table
from exdbsql.engine.replication.rows_in_use import ReferenceCounts, without_pending_use
from exdbsql.engine.replication.shipments import form_of
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.reads import NEWEST_READS
from exdbsql.engine.txn.row_locker import Space
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import Condition, Inventory, RowFilter
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

Receipts: TypeAlias = Mapping[int, Mapping[str, Inventory]]
"""The synced inventories of the receivers, by node and table."""

Counts: TypeAlias = tuple[dict[str, int], dict[str, int]]
"""By table, the evicted rows, and the matching rows that stay."""

LockFreeRows: TypeAlias = Callable[[Space, Sequence[Key]], AbstractContextManager[Sequence[Key]]]


class Hooks(Protocol):
    """What an eviction uses of ``distributed.Exchange``."""

    compile_filter: Callable[[StoredTable, str], RowFilter]
    lock_free_rows: LockFreeRows


class Eviction:
    """One eviction of several tables. All calls and steps need the commit lock."""

    def __init__(
        self, database: "EngineState", hooks: Hooks, tables: Sequence[tuple[StoredTable, Dots, Condition | None]]
    ) -> None:
        self._tables = {table[0].name: _TableEviction(database, hooks, *table) for table in tables}

    def check_tables(self) -> None:
        """Raise ConflictError if DDL has outdated a condition, a receipt or the foreign keys."""
        for table in self._tables.values():
            table.check()

    def run(self, receipts: Receipts) -> Steps[Counts]:
        """Evict the rows. A table is read again if rows that referenced it have gone."""
        tables = self._tables
        for name, table in tables.items():
            table.accept({node: found[name] for node, found in receipts.items()})
        due = sorted(tables.values(), key=lambda table: -table.store.definition.id)  # children are usually newer
        while due:
            table = due.pop(0)
            if (yield from table.run()):
                due += [other for other in tables.values() if other not in due and other.waits_for(table.store)]
        return {name: one.evicted for name, one in tables.items()}, {name: one.kept for name, one in tables.items()}


class _TableEviction:
    def __init__(
        self, database: "EngineState", hooks: Hooks, store: StoredTable, dots: Dots, condition: Condition | None
    ) -> None:
        self.store = store
        self.evicted = self.kept = 0
        self._database = database
        self._hooks = hooks
        self._dots = dots
        self._condition = condition
        self._form = form_of(store, database.dictionary)
        self._references = database.links.incoming.get(store, ())
        self._receipts: Mapping[int, Inventory] = {}
        self._has_referenced_rows = False

    def check(self) -> None:
        store, links = self.store, self._database.links
        if store.dropped or store.distributed is not self._dots or links.incoming.get(store, ()) != self._references:
            raise altered_during("an eviction", store)

    def accept(self, receipts: Mapping[int, Inventory]) -> None:
        """The dots of another table with the same name would prove nothing."""
        for node, receipt in receipts.items():
            if receipt.form != self._form:
                raise altered_table(self.store.name, node)
        self._receipts = receipts

    def waits_for(self, child: StoredTable) -> bool:
        return self._has_referenced_rows and any(reference.child is child for reference in self._references)

    def run(self) -> Steps[bool]:
        """Read the table once, and return whether a row has gone."""
        before, self.kept, self._has_referenced_rows = self.evicted, 0, False
        with closing(ReferenceCounts(self._database, self._references)) as references:
            yield from references.count()
            for keys, rows in self._pieces():
                references.catch_up()
                self._evict_piece(keys, rows, references)
                yield cost_of(rows)
        return self.evicted > before

    def _pieces(self) -> Iterator[tuple[list[Key], list[Row | None]]]:
        """Nothing is read ahead, because commits run between the pieces."""
        store = self.store
        for keys in pieces(key for _, block in self._dots.blocks_unknown_to({}) for key in block.values()):
            while keys:
                part, rows = next(read_slices(store, keys, partial(NEWEST_READS.get_each, store)))
                yield keys[part], rows
                del keys[part]

    def _evict_piece(self, keys: list[Key], rows: list[Row | None], references: ReferenceCounts) -> None:
        database, store, condition = self._database, self.store, self._condition
        found = zip(keys, rows, strict=True)
        wanted = {key: row for key, row in found if row is None or condition is None or condition(row)}
        dots = self._confirmed(wanted)
        candidates = {key: row for key in dots if (row := wanted[key]) is not None}
        with self._hooks.lock_free_rows(rows_of(store), list(candidates)) as free:
            unused = without_pending_use(database, store, {key: candidates[key] for key in free})
            gone = references.release_unreferenced(unused)
            evict_keys(database, store, {key: dots[key] for key in dots if key in gone or key not in candidates}, gone)
        self._has_referenced_rows |= len(gone) < len(unused)
        self.evicted += len(gone)
        self.kept += sum(row is not None for row in wanted.values()) - len(gone)

    def _confirmed(self, rows: Mapping[Key, Row | None]) -> dict[Key, Dot]:
        dots = {key: dot for key, dot in zip(rows, self._dots.get_many(list(rows)), strict=True) if dot is not None}
        compile_filter = partial(self._hooks.compile_filter, self.store)
        for node, receipt in self._receipts.items():
            receiver = Causality(node, receipt.knowledge.with_bookmark(self._dots.epoch), compile_filter)
            dots = {key: dot for key, dot in dots.items() if receiver.holds(dot, rows[key])}
        return dots


def evict_keys(
    database: "EngineState", store: StoredTable, gone: Mapping[Key, Dot], with_rows: Collection[Key]
) -> None:
    """Commit the removal of some dots, and of the rows among them. The caller holds the commit lock."""
    if gone:
        assert store.distributed is not None
        knowledge = store.distributed.knowledge | Knowledge(evicted=dict(sorted(dot[:2] for dot in gone.values())))
        changes: Changes = [(store, dict.fromkeys(with_rows))] if with_rows else []
        database.publish(changes, database.head[1], (), [(store, knowledge, {}, list(gone), ConflictLog())])
        take_in(store.distributed, knowledge, {}, list(gone), ConflictLog())


def altered_during(work: str, store: StoredTable) -> ConflictError:
    """The error for DDL between two steps."""
    return ConflictError(f"table {store.name} was altered during {work}", hint="Run it again.", table=store.name)
