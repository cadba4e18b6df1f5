"""Removes rows of DISTRIBUTED tables from this node without leaving tombstones (R10 in docs/consensus.md).

A row goes if all of these hold:

1. It matches the condition.
2. Every receipt covers its current dot (cluster/exchange/evict.py).
3. No row references it.
4. No transaction or exchange has changed, referenced or locked it.

A tombstone needs only rule 2. Each step decides on one piece and commits it, under the commit lock. An eviction thus
reserves nothing that could fail another commit, and may stop after any step.

A cascade first tests rules 2 and 4 for all rows that depend on a matching row. If they pass, it evicts them children first.
"""

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, TypeAlias

from exdbsql.engine.log.redo import take_in
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.replication.causality import Causality
from exdbsql.engine.replication.pieces import cost_of, pieces, read_slices
from exdbsql.engine.replication.row_merge import altered_table
from exdbsql.engine.replication.rows_in_use import Children, without_pending_use
from exdbsql.engine.replication.shipments import form_of
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.reads import NEWEST_READS, Reads
from exdbsql.engine.txn.row_locker import Space
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import Condition, Inventory, RowChoice, RowFilter
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import is_identical

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

Receipts: TypeAlias = Mapping[int, Mapping[str, Inventory]]
"""The synced inventories of the receivers, by node and table."""

Counts: TypeAlias = tuple[dict[str, int], dict[str, int]]
"""By table, the evicted rows, and the matching rows that stay."""

LockFreeRows: TypeAlias = Callable[[Space, Sequence[Key]], AbstractContextManager[Sequence[Key]]]

MAX_DEPTH: Final = 100
"""A cascade follows so many references from a matching row. A row with a longer chain stays."""


class Hooks(Protocol):
    """What an eviction uses of ``distributed.Exchange``."""

    compile_filter: Callable[[StoredTable, str], RowFilter]
    lock_free_rows: LockFreeRows


class Eviction:
    """One eviction of several tables. All calls and steps need the commit lock."""

    def __init__(
        self, database: "EngineState", hooks: Hooks, tables: Sequence[tuple[StoredTable, Dots, Condition | None]]
    ) -> None:
        self._database = database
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
        with ExitStack() as stack:
            for table in due:
                table.children = stack.enter_context(closing(Children(self._database, table.references)))
                yield from table.children.prepare()
            while due:
                table, before = due.pop(0), {one: one.evicted for one in tables.values()}
                yield from self._read(table)
                shrunk = [one.store for one, count in before.items() if one.evicted > count]
                due += [other for other in tables.values() if other not in due and any(map(other.waits_for, shrunk))]
        return {name: one.evicted for name, one in tables.items()}, {name: one.kept for name, one in tables.items()}

    def _read(self, table: "_TableEviction") -> Steps[None]:
        table.kept, table.has_referenced_rows = 0, False
        with closing(table.matching()) as found:
            for cost, wanted in found:
                rows = {key: row for key, row in wanted.items() if row is not None}
                is_cascade = table.choice.cascades and table.references and rows
                if is_cascade:
                    yield from self._cascade(_Level(table, rows))
                table.kept += len(rows) - self._evict(table, table.unchanged(wanted) if is_cascade else wanted)
                yield cost

    def _evict(self, table: "_TableEviction", wanted: Mapping[Key, Row | None]) -> int:
        for other in self._tables.values():  # Otherwise one step would have to follow a whole table's eviction.
            other.children.catch_up()
        return table.evict(wanted)

    def _cascade(self, level: "_Level") -> Steps[None]:
        reader = self._database.begin(read_only=True)
        try:
            held = yield from self._held([level], reader)
            free = {key: row for key, row in level.rows.items() if key not in held}
            yield from self._evict_children([level, _Level(level.table, free)], reader)
        finally:
            reader.end()

    def _levels_below(self, path: Sequence["_Level"], reader: Reads) -> Iterator[tuple["_Level", dict[Key, Key]]]:
        """Yield pieces of the children of the last level, each with the keys of their parents. Cycles are cut."""
        table, rows = path[-1]
        table.children.catch_up()
        for reference in table.references:
            if (child := self._tables.get(reference.child.name)) is None:
                raise altered_during("an eviction", table.store)
            above = [level.rows for level in path if level.table is child]
            found = ((*item, key) for key, row in rows.items() for item in table.children.of(reference, row, reader))
            for piece in pieces(one for one in found if not any(one[0] in keys for keys in above)):
                yield _Level(child, {key: row for key, row, _ in piece}), {key: parent for key, _, parent in piece}

    def _held(self, path: Sequence["_Level"], reader: Reads) -> Steps[set[Key]]:
        """Return the keys of the last level that must stay, or on which such a row depends."""
        table, rows = path[-1]
        free = table.free_among(rows) if len(path) <= MAX_DEPTH + 1 else {}
        held = rows.keys() - free
        yield len(rows)
        for level, parents in self._levels_below([*path[:-1], _Level(table, free)], reader):
            held.update(map(parents.__getitem__, (yield from self._held([*path, level], reader))))
        return held

    def _evict_children(self, path: Sequence["_Level"], reader: Reads) -> Steps[None]:
        for level, _ in self._levels_below(path, reader) if len(path) <= MAX_DEPTH + 1 else ():
            yield from self._evict_children([*path, level], reader)
            self._evict(level.table, level.table.unchanged(level.rows))
            yield len(level.rows)


class _Level(NamedTuple):
    """Some rows of one table, on the way from the matching rows to their dependents."""

    table: "_TableEviction"
    rows: dict[Key, Row]


class _TableEviction:
    children: Children

    def __init__(
        self, database: "EngineState", hooks: Hooks, store: StoredTable, dots: Dots, condition: Condition | None
    ) -> None:
        self.store = store
        self.evicted = self.kept = 0
        self._database = database
        self._hooks = hooks
        self._dots, self._indexes = dots, store.indexes
        self.choice = RowChoice.of(condition)
        self._form = form_of(store, database.dictionary)
        self.references = database.links.incoming.get(store, ())
        self._receipts: Mapping[int, Inventory] = {}
        self.has_referenced_rows = False

    def check(self) -> None:
        store, links = self.store, self._database.links
        is_replaced = store.dropped or store.distributed is not self._dots
        has_lost_index = self.choice.bounds and not self._indexes.items() <= store.indexes.items()
        if is_replaced or has_lost_index or links.incoming.get(store, ()) != self.references:
            raise altered_during("an eviction", store)

    def accept(self, receipts: Mapping[int, Inventory]) -> None:
        """The dots of another table with the same name would prove nothing."""
        for node, receipt in receipts.items():
            if receipt.form != self._form:
                raise altered_table(self.store.name, node)
        self._receipts = receipts

    def waits_for(self, child: StoredTable) -> bool:
        return self.has_referenced_rows and any(reference.child is child for reference in self.references)

    def matching(self) -> Generator[tuple[int, dict[Key, Row | None]], None, None]:
        """Yield pieces of the matching rows and of the tombstones, each after its cost."""
        store, choice = self.store, self.choice
        plain = (
            one for one in (store.primary, *self._indexes.values()) if one and not (one.is_computed or one.is_inverted)
        )
        usable = [index for index in plain if index.positions[0] in choice.bounds]
        if usable:
            index = max(usable, key=lambda one: store.distinct(one, 1) or 0)
            low, high = (
                one if one is None or index.width == 1 else (one,) for one in choice.bounds[index.positions[0]]
            )
            reader = self._database.begin(read_only=True)
            try:
                yield from self._pieces((key for key, _ in reader.range_items(index, low, high)), choice)
            finally:
                reader.end()
        if choice.matches is not None and not usable:
            yield from self._pieces(self._keys_after({}), choice)
        elif len(self._dots.items()) > store.count():
            yield from self._pieces(self._keys_after(self._dots.swept), RowChoice(None))

    def unchanged(self, rows: Mapping[Key, Row | None]) -> dict[Key, Row | None]:
        """Return the rows that are still the newest."""
        return {key: row for key, row in rows.items() if is_identical(self.store.newest(key), row)}

    def _keys_after(self, vector: Mapping[int, int]) -> Iterator[Key]:
        return (key for _, block in self._dots.blocks_unknown_to(vector) for key in block.values())

    def _pieces(self, wanted: Iterable[Key], choice: RowChoice) -> Iterator[tuple[int, dict[Key, Row | None]]]:
        """Nothing is read ahead, because commits run between the pieces."""
        store = self.store
        for keys in pieces(wanted):
            while keys:
                part, rows = next(read_slices(store, keys, partial(NEWEST_READS.get_each, store)))
                found = zip(keys[part], rows, strict=True)
                yield cost_of(rows), {key: row for key, row in found if row is None or choice(row)}
                del keys[part]

    def free_among(self, rows: dict[Key, Row]) -> dict[Key, Row]:
        """Return the rows that pass rules 2 and 4."""
        with self._hooks.lock_free_rows(rows_of(self.store), list(self._confirmed(rows))) as free:
            return without_pending_use(self._database, self.store, {key: rows[key] for key in free})

    def evict(self, wanted: Mapping[Key, Row | None]) -> int:
        """Evict those of some newest rows and tombstones that pass rules 2 to 4. Return the number of the rows."""
        database, store, dots = self._database, self.store, self._confirmed(wanted)
        candidates = {key: row for key in dots if (row := wanted[key]) is not None}
        with self._hooks.lock_free_rows(rows_of(store), list(candidates)) as free:
            unused = without_pending_use(database, store, {key: candidates[key] for key in free})
            gone = self.children.unreferenced(unused)
            evict_keys(database, store, {key: dots[key] for key in dots if key in gone or key not in candidates}, gone)
        self.has_referenced_rows |= len(gone) < len(unused)
        self.evicted += len(gone)
        return len(gone)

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
