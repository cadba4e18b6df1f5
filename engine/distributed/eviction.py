"""Removes rows of DISTRIBUTED tables from this node without leaving tombstones (R10 in docs/internals/consensus.md).

A row goes if all of these hold:

1. It matches the condition.
2. Every receipt covers its current dot (cluster/exchange/evict.py).
3. No row references it.
4. No transaction or exchange has changed, referenced or locked it.

A tombstone needs only rule 2. Each step decides on one piece and commits it, under the commit lock. An eviction thus
reserves nothing that could fail another commit, and may stop after any step.

A cascade first tests rules 2 and 4 for all rows that depend on a matching row. If they pass, it evicts them children first.
Otherwise a dependent row goes only if it matches the condition itself, or depends on another row that goes. Beyond
`MAX_FAMILY` references, even such a row can stay.

A vector covers the evicted dots. A confined site also keeps the *spared* dots of other nodes: those under the vector that
it has not evicted. They may belong to rows that a policy hides, which must arrive when they become visible.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing
from functools import partial
from itertools import chain, groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Final, Protocol

from exdbsql.engine.distributed.causality import Causality
from exdbsql.engine.distributed.pieces import cost_of, pieces, read_slices
from exdbsql.engine.distributed.rows_in_use import Children, without_pending_use
from exdbsql.engine.distributed.shipments import altered_table, form_of
from exdbsql.engine.log.redo import take_in
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.commits import Changes
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.reading.reads import NEWEST_READS, Reads
from exdbsql.engine.txn.row_locker import Space
from exdbsql.schema.distribution.dot_set import Dot, DotSet, Edges
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import Condition, Inventory, RowChoice, RowFilter
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.threads.steps import Steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

type Receipts = Mapping[int, Mapping[str, Inventory]]
"""The synced inventories of the receivers, by node and table."""

type Counts = tuple[dict[str, int], dict[str, int]]
"""By table, the evicted rows, and the matching rows that stay."""

type LockFreeRows = Callable[[Space, Sequence[Key]], AbstractContextManager[Sequence[Key]]]

MAX_FAMILY: Final = 50_000
"""A cascade follows at most this many references at once. It orders them in one step."""


class Hooks(Protocol):
    """What an eviction uses of ``distributed.Exchange``."""

    compile_filter: Callable[[StoredTable, str], RowFilter]
    lock_free_rows: LockFreeRows


class Eviction:
    """One eviction of several tables. All calls and steps need the commit lock."""

    def __init__(
        self, database: EngineState, hooks: Hooks, tables: Sequence[tuple[StoredTable, Dots, Condition | None]]
    ) -> None:
        self._database = database
        self._staying: set[_Member] = set()  # of a recent family, so that the next pieces do not read it again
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

    def _read(self, table: _TableEviction) -> Steps[None]:
        table.kept, table.has_referenced_rows = 0, False
        with closing(table.matching()) as found:
            for cost, wanted in found:
                rows = {key: row for key, row in wanted.items() if row is not None}
                gone = self._evict(table, wanted)
                left = [key for key in rows if key not in gone]
                if left and table.choice.cascades:
                    yield from self._cascade(table, left)
                    left = list(filter(table.store.newest, left))
                table.kept += len(left)
                yield cost

    def _evict(self, table: _TableEviction, wanted: Mapping[Key, Row | None]) -> Collection[Key]:
        for other in self._tables.values():  # Otherwise one step would have to follow a whole table's eviction.
            other.children.catch_up()
        return table.evict(wanted)

    def _cascade(self, table: _TableEviction, keys: Sequence[Key]) -> Steps[None]:
        """Evict rows with their dependents. If these are too many, it takes each half of the rows in turn."""
        reader = self._database.begin(read_only=True)
        try:
            family = _Family((table, key) for key in keys if (row := table.store.newest(key)) and table.choice(row))
            is_whole = yield from self._find_dependents(family, reader)
            order = family.free_members() if is_whole else []
            if (is_whole or len(keys) == 1) and (staying := family.parents.keys() - order):
                self._staying = staying if len(self._staying) > 2 * MAX_FAMILY else self._staying | staying
            for owner, members in groupby(family.below_roots(order), itemgetter(0)):
                for some in pieces(key for _, key in members):
                    for cost, rows in owner.read(some, RowChoice.of(None)):
                        changed = set(owner.store.changed_keys(reader.snapshot, rows))
                        self._evict(owner, {key: row for key, row in rows.items() if key not in changed})
                        yield cost
        finally:
            reader.end()
        if not is_whole and (half := len(keys) // 2):
            yield from self._cascade(table, keys[:half])
            yield from self._cascade(table, keys[half:])

    def _find_dependents(self, family: _Family, reader: Reads) -> Steps[bool]:
        """Complete a family, or return False if it is too large."""
        while family.unread:
            table, keys = family.unread.popitem()
            table.children.catch_up()
            for cost, rows in table.read(keys, RowChoice.of(None)):
                free = table.free_among(
                    {key: row for key, row in rows.items() if row and (table, key) not in self._staying}
                )
                family.held.update((table, key) for key in rows.keys() - free)
                yield cost
                for one in table.references:
                    if (below := self._tables.get(one.child.name)) is None:
                        raise altered_during("an eviction", table.store)
                    found = ((key, child) for key, row in free.items() for child in table.children.of(one, row, reader))
                    for pairs in pieces(found):
                        for key, child in pairs:
                            family.add((table, key), (below, child))
                        if family.size > MAX_FAMILY:
                            return False
                        yield len(pairs)
        return True


type _Member = tuple[_TableEviction, Key]


class _Family:
    """Some matching rows, and the rows that depend on them.

    Attributes:
        parents: for each member, the members that it references.
        unread: by table, the members whose children are still to be added.
        held: the members that fail rule 2 or 4.
        size: the number of references.
    """

    def __init__(self, roots: Iterable[_Member]) -> None:
        self.parents: dict[_Member, list[_Member]] = {root: [] for root in roots}
        self._roots, self.held, self.size = set(self.parents), set[_Member](), 0
        self.unread: dict[_TableEviction, list[Key]] = defaultdict(list)
        for table, key in self.parents:
            self.unread[table].append(key)

    def add(self, parent: _Member, child: _Member) -> None:
        if child not in self.parents:
            self.unread[child[0]].append(child[1])
        if child != parent:
            self.parents.setdefault(child, []).append(parent)
            self.size += 1

    def free_members(self) -> list[_Member]:
        """Return the members without a held dependent or a cycle, each after its dependents.

        A held member is a leaf, because its children were not read. Without it, its ancestors never come up.
        """
        children, order = Counter(chain.from_iterable(self.parents.values())), []
        level = [one for one in self.parents if not children[one] and one not in self.held]
        while level:
            order += sorted(level, key=lambda one: one[0].store.name)
            parents = [parent for one in level for parent in self.parents[one]]
            children.subtract(parents)
            level = [one for one in dict.fromkeys(parents) if not children[one]]
        return order

    def below_roots(self, order: Sequence[_Member]) -> list[_Member]:
        """Keep the roots among `free_members`, and their dependents."""
        chosen: dict[_Member, None] = {}
        for member in reversed(order):
            if member in self._roots or any(parent in chosen for parent in self.parents[member]):
                chosen[member] = None
        return list(reversed(chosen))


class _TableEviction:
    children: Children

    def __init__(
        self, database: EngineState, hooks: Hooks, store: StoredTable, dots: Dots, condition: Condition | None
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
        is_replaced = store.is_obsolete or store.distributed is not self._dots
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
        has_rest = self.has_referenced_rows and self.kept > 0
        return has_rest and any(reference.child is child for reference in self.references)

    def matching(self) -> Generator[tuple[int, dict[Key, Row | None]]]:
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
                yield from self.read((key for key, _ in reader.range_items(index, low, high)), choice)
            finally:
                reader.end()
        if choice.matches is not None and not usable:
            yield from self.read(self._keys_after({}), choice)
        elif len(self._dots.items()) > store.count():
            yield from self.read(self._keys_after(self._dots.swept), RowChoice(None))

    def _keys_after(self, vector: Mapping[int, int]) -> Iterator[Key]:
        return (key for _, block in self._dots.blocks_unknown_to(vector) for key in block.values())

    def read(self, wanted: Iterable[Key], choice: RowChoice) -> Iterator[tuple[int, dict[Key, Row | None]]]:
        """Like `matching`, for some keys. Nothing is read ahead, because commits run between the pieces."""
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

    def evict(self, wanted: Mapping[Key, Row | None]) -> Collection[Key]:
        """Evict those of some newest rows and tombstones that pass rules 2 to 4. Return the keys of the rows."""
        database, store, dots = self._database, self.store, self._confirmed(wanted)
        candidates = {key: row for key in dots if (row := wanted[key]) is not None}
        with self._hooks.lock_free_rows(rows_of(store), list(candidates)) as free:
            unused = without_pending_use(database, store, {key: candidates[key] for key in free})
            gone = self.children.unreferenced(unused)
            evict_keys(database, store, {key: dots[key] for key in dots if key in gone or key not in candidates}, gone)
        self.has_referenced_rows |= len(gone) < len(unused)
        self.evicted += len(gone)
        return gone

    def _confirmed(self, rows: Mapping[Key, Row | None]) -> dict[Key, Dot]:
        dots = {key: dot for key, dot in zip(rows, self._dots.get_many(list(rows)), strict=True) if dot is not None}
        compile_filter = partial(self._hooks.compile_filter, self.store)
        for node, receipt in self._receipts.items():
            receiver = Causality(node, receipt.knowledge.with_bookmark(self._dots.epoch), compile_filter)
            dots = {key: dot for key, dot in dots.items() if receiver.holds(dot, rows[key])}
        return dots


def evict_keys(database: EngineState, store: StoredTable, gone: Mapping[Key, Dot], with_rows: Collection[Key]) -> None:
    """Commit the removal of some dots, and of the rows among them. The caller holds the commit lock."""
    if gone:
        assert store.distributed is not None
        knowledge = store.distributed.knowledge | Knowledge(evicted=dict(sorted(dot[:2] for dot in gone.values())))
        changes: Changes = [(store, dict.fromkeys(with_rows))] if with_rows else []
        log = ConflictLog(spared=_spared(database, store.distributed, knowledge, map(gone.__getitem__, with_rows)))
        database.publish(changes, database.head[1], (), [(store, knowledge, {}, list(gone), log)])
        take_in(store.distributed, knowledge, {}, list(gone), log)


def _spared(database: EngineState, dots: Dots, after: Knowledge, evicted: Iterable[Dot]) -> list[tuple[int, Edges]]:
    """Return the spared dots of the origins for which an eviction changes them."""
    node = node_of(database.origin)
    if node not in database.dictionary.access.admissions:
        return []
    foreign = DotSet.up_to({origin: at for origin, at in after.evicted.items() if node_of(origin) != node})
    former = dots.conflicts.spared_dots()
    spared = (former | (foreign - DotSet.up_to(dots.knowledge.evicted))) - DotSet.of(evicted)
    return dots.conflicts.changes_to_spare(spared)


def altered_during(work: str, store: StoredTable) -> ConflictError:
    """The error for DDL between two steps."""
    return ConflictError(f"table {store.name} was altered during {work}", hint="Run it again.", table=store.name)
