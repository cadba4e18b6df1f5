"""The contract of a store. It uses only the storage interface, and compares each read with a dict per version."""

from contextlib import nullcontext
from itertools import chain
from operator import itemgetter
from random import Random
from weakref import ref

import pytest

from exdbsql import load_dictionary
from exdbsql.database.database import Database
from exdbsql.engine.builds.builder import Builder
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.mvcc.base.generated_code import define_cached, indented
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.base.versions import ROWS
from exdbsql.engine.mvcc.builds.table_build import Conversion
from exdbsql.engine.mvcc.disk.store import DiskStore
from exdbsql.engine.mvcc.memory.store import MemoryStore
from exdbsql.engine.mvcc.moves import MoveToDisk, MoveToMemory
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.mvcc.staged_batch import apply_spilled
from exdbsql.engine.mvcc.tables.index import ALL_GROUPS
from exdbsql.engine.mvcc.tables.inverted_index import with_companions
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.shortcuts import Shortcuts
from exdbsql.engine.mvcc.tables.storage import View
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.altered_table import AlteredTable
from exdbsql.engine.txn.altering.rebuilds import build_index, empty_index
from exdbsql.schema.errors import IntegrityError
from exdbsql.schema.values.array import Array

DEFAULTS = {name: method for name, method in vars(Shortcuts).items() if not name.startswith("_")}
STORES = [MemoryStore, type("WithoutShortcuts", (MemoryStore,), DEFAULTS)]

INDEXES_SQL = """
    CREATE INDEX by_a ON t (a);
    CREATE INDEX by_both ON t (b, id);
    CREATE INDEX by_tags ON t USING gin (tags);
"""
DICTIONARY = load_dictionary(f"CREATE TABLE t (id int PRIMARY KEY, a int, b int NOT NULL, tags int[]); {INDEXES_SQL}")
INDEXES = with_companions(DICTIONARY.table("t"), DICTIONARY)
OTHER = load_dictionary(f"CREATE TABLE t (added text, id int PRIMARY KEY, b int, a int, tags int[]); {INDEXES_SQL}")
TO_OTHER = Projection(4, (None, 0, 2, 1, 3), ("x", None, None, None, None))
FROM_OTHER = Projection(5, (1, 3, 2, 4), [None] * 4)
TAGS = [Array([tag]) for tag in range(9)]
DISK = Disk(memory_bytes=100_000)
KEYS = range(900)
key_of = itemgetter(0)


def changed(rows, writes):
    return {key: row for key, row in (rows | writes).items() if row is not None}


class History:
    """A store, and the rows and the changed keys of each of its versions."""

    def __init__(self, store_class):
        self.rng = Random(1)
        self.store = StoredTable(DICTIONARY.table("t"), 0, store_class)
        self.rows, self.changes = [changed({}, self.writes(800))], [set()]
        self.load(dict(self.rows[0]))
        self.commit(self.writes(30))  # an index must also serve the snapshots from before its build
        indexes = {one.name: build_index(self.store, one, DICTIONARY) for one in INDEXES}
        self.store.adopt_indexes(indexes)
        for count in (3, 200):
            self.commit(self.writes(count))

    def load(self, rows):
        self.store.storage.load(rows)
        Builder().fill_index(self.store.primary, None, None, may_fail=False)

    def writes(self, count):
        rng = self.rng
        values = [None, *[0] * 40, *range(40)]
        return {
            key: None if rng.random() < 0.2 else (key, rng.choice(values), rng.randrange(40), rng.choice(TAGS))
            for key in rng.sample(KEYS, count)
        }

    def commit(self, writes):
        version = len(self.rows)
        self.changes.append({key for key, row in writes.items() if row or key in self.rows[-1]})
        self.rows.append(changed(self.rows[-1], writes))
        self.store.apply(self.store, version, writes)
        if self.store.storage.keep_versions(len(writes)):
            self.store.storage.thin(lambda begin, end: True)

    def views(self):
        """Yield each snapshot with none, few and many own writes, and the rows that it sees."""
        for snapshot, rows in enumerate(self.rows):
            for writes in map(self.writes, (0, 4, 60)):
                view, overlay = View(), Overlay(self.store)
                overlay.put_many(writes)
                view.snapshot, view.by_table = snapshot, {self.store: overlay} if writes else {}
                yield view, changed(rows, writes)


def beside(old, table, version):
    """An empty store in the place of another."""
    return StoredTable(table, version, old.storage.beside)


def successor(old, dictionary, projection, version, without=()):
    store = beside(old, dictionary.table("t"), version)
    store.adopt_indexes({one.name: empty_index(store, one, dictionary) for one in INDEXES})
    inheritance = store.inherit(old, without)
    inheritance.rows(projection)
    for name, index in store.indexes.items():
        inheritance.entries(index, old.indexes[name])
    return store, inheritance


class InheritedHistory(History):
    """The first rows have another layout, and their conversion has begun."""

    def load(self, rows):
        old = new_table(OTHER.table("t"), 0)
        old.apply(old, 0, {key: TO_OTHER.convert(row) for key, row in rows.items()})
        inheritance = self.store.inherit(old, ())
        inheritance.rows(FROM_OTHER)
        inheritance.complete(0)
        self.store.storage.convert_some()


class MovedHistory(History):
    """The table moves to disk beside the third commit, with the old versions of the others."""

    def commit(self, writes):
        move = self.new_move() if len(self.rows) == 3 else None
        if move:
            move.step()
        super().commit(writes)
        if move:
            move.finish(3)

    def new_move(self):
        return MoveToDisk(self.store, DISK)


class DiskHistory(History):
    def commit(self, writes):
        if len(self.rows) == 2:
            MoveToDisk(self.store, DISK).finish(1)
        super().commit(writes)


class ReturnedHistory(MovedHistory, DiskHistory):
    def new_move(self):
        return MoveToMemory(self.store)

    def commit(self, writes):
        super().commit(writes)
        self.rows[-1] = {
            key: self.rows[-1][key] for key in [*self.store.rows_at(), *self.rows[-1]]
        }  # A move changes the order.


class BulkHistory(History):
    """The second commit ends a generation."""

    def commit(self, writes):
        if len(self.rows) != 2:
            return super().commit(writes)
        writes = dict([min(self.rows[-1].items())]) | writes  # An equal row is a change too.
        self.changes.append({key for key, row in writes.items() if row or key in self.rows[-1]})
        self.rows.append(changed(self.rows[-1], writes))
        MoveToDisk(self.store, DISK).finish(1)
        spilled = SpilledWrites(DISK, self.store)
        spilled.update({key: writes[key] for key in self.changes[2]})
        return apply_spilled([(self.store, spilled)], 2)


HISTORIES = [InheritedHistory, DiskHistory, MovedHistory, ReturnedHistory, BulkHistory]


@pytest.fixture(params=[*((History, one) for one in STORES), *((one, STORES[0]) for one in HISTORIES)])
def history(request):
    return request.param[0](request.param[1])


@pytest.fixture
def store(history):
    return history.store


@pytest.mark.sampled
def test_each_snapshot_has_its_rows(history, store):
    writes = history.writes(20)
    for snapshot, rows in enumerate(history.rows):
        assert [store.get(key, snapshot) for key in KEYS] == list(map(rows.get, KEYS))
        for keys in ([], [5, 5], KEYS, list(rows)):
            assert store.get_many(keys, snapshot) == list(map(rows.get, keys))
        assert dict(store.rows_at(snapshot)) == rows
        assert dict(store.rows_at(snapshot, writes)) == changed(rows, writes)
    assert list(map(store.newest, KEYS)) == store.get_many(KEYS) == list(map(rows.get, KEYS))


def test_a_result_outlives_its_snapshot(history, store):
    rows, keys = store.rows_at(), store.lookup(store.indexes["by_a"], [0])
    history.commit(dict.fromkeys(KEYS))
    assert store.storage.prune(None)
    assert (store.count(), store.version_count(), store.sample(8)) == (0, 0, [])
    assert dict(rows) == history.rows[3]
    assert set(keys) == {key for key in rows if rows[key][1] == 0}


@pytest.mark.sampled
@pytest.mark.parametrize("count", [0, 5, 300])
def test_batches_ignore_the_commits_between_them(history, store, count):
    odd = store.scan(3, lambda rows: [row for row in rows if row[2] % 2], False, key_of)
    pairs, export = store.scan(3, list, True, key_of), store.export(3, 100)
    first = [next(odd), next(pairs), next(export)]
    if count:
        history.commit(history.writes(count))
    expected, batches = sorted(history.rows[3].items()), [first[2], *export]
    assert sorted(sum(odd, first[0])) == [row for _, row in expected if row[2] % 2]
    assert sorted(sum(pairs, first[1])) == expected
    assert sorted(pair for batch in batches for pair in zip(*batch, strict=True)) == expected
    assert max(len(keys) for keys, _ in batches) <= 100


def move(store, version):
    (MoveToMemory(store) if store.is_on_disk else MoveToDisk(store, DISK)).finish(version)


@pytest.mark.parametrize("kind", [History, DiskHistory])
def test_reads_that_have_begun_continue_after_a_move(kind):
    history = kind(MemoryStore)
    store, view, rows = history.store, View(), history.rows[2]
    view.snapshot, view.by_table, old, index = 2, {}, store.storage, store.indexes["by_a"]
    reads = [chain.from_iterable(store.scan(2, list, False, key_of)), iter(store.seek(view, index, 0, False))]
    firsts = list(map(next, reads))
    ranged, rest = store.read_range(view, index, None, None, False, False, 5, False)
    move(store, 3)
    history.commit(history.writes(200))
    store.storage.prune(2)
    assert not isinstance(store.storage, type(old)) and type(store) is StoredTable
    scanned, sought = (sorted([first, *read]) for first, read in zip(firsts, reads, strict=True))
    assert scanned == sorted(rows.values())
    assert sought == [row for row in scanned if row[1] == 0]
    ranged += store.read_range(view, index, rest, None, False, False, len(KEYS), True)[0]
    assert sorted(ranged) == [row for row in scanned if row[1] is not None]
    assert old.get_many(KEYS, 2) == list(map(rows.get, KEYS))


@pytest.mark.parametrize(("kind", "target"), [(History, DiskStore), (DiskHistory, MemoryStore)])
def test_an_interrupted_switch_leaves_the_table_in_one_store(kind, target, monkeypatch):
    def interrupt(_):
        patch.undo()
        raise KeyboardInterrupt

    history = kind(MemoryStore)
    store, old = history.store, ref(history.store.storage)
    with monkeypatch.context() as patch:
        patch.setattr(target, "attach", interrupt)
        with pytest.raises(KeyboardInterrupt):
            move(store, 3)
    history.commit(history.writes(5))
    assert type(store.storage) is target and old() is None
    assert list(map(store.newest, KEYS)) == store.get_many(KEYS) == list(map(history.rows[-1].get, KEYS))
    store.check()


def test_changes_are_known_until_they_are_pruned(history, store):
    assert store.changed_at == 3
    for snapshot, rows in enumerate(history.rows):
        for _ in range(40):  # a store may postpone the work
            store.storage.prune(snapshot)
        expected = sorted(set().union(*history.changes[snapshot + 1 :]))
        assert sorted(store.changed_keys(snapshot)) == expected
        assert store.changed_keys(snapshot, dict.fromkeys(reversed(KEYS))) == expected[::-1]
        assert [key for key in KEYS if store.changed_since(key, snapshot)] == expected
        assert dict(store.rows_at(snapshot)) == rows


@pytest.mark.sampled
@pytest.mark.parametrize("done", [0, 5, 40])
def test_an_interrupted_commit_can_be_finished(history, store, done):
    writes = history.writes(40)
    store.apply(store, 4, dict(list(writes.items())[:done]))
    store.storage.apply_again(4, writes)
    for snapshot, rows in ((3, history.rows[3]), (4, changed(history.rows[3], writes))):
        assert dict(store.rows_at(snapshot)) == rows
        assert set(store.lookup(store.indexes["by_a"], [0], snapshot)) == {key for key in rows if rows[key][1] == 0}


@pytest.mark.sampled
def test_lookups_are_exact(history, store):
    for index in (store.primary, store.indexes["by_a"], store.indexes["by_both"]):
        values = {index.value_of(row) for rows in history.rows for row in rows.values() if row[0] < 200}
        for snapshot, rows in enumerate(history.rows):
            found = {key: value for key, row in rows.items() if (value := index.value_of(row)) in values}
            assert sorted(store.lookup(index, values, snapshot)) == sorted(found)
            assert all(store.may_contain(index, [value], snapshot) for value in found.values())
        assert not store.may_contain(index, values.difference(found.values()))


@pytest.mark.sampled
def test_a_seek_merges_own_writes(history, store):
    index = store.indexes["by_a"]
    for view, rows in history.views():
        for value in (None, 0, 7, -1):
            expected = sorted(row for row in rows.values() if row[1] == value)
            assert sorted(store.seek(view, index, value, False)) == expected
            assert sorted(store.seek(view, index, value, True)) == [(row[0], row) for row in expected]
            short = store.storage.seek_short(index, value, 100, view.snapshot, view.by_table)
            assert short is None or len(set(short) & set(expected)) == len(short) == min(100, len(expected))


@pytest.mark.sampled
@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize(("name", "low", "high"), [(None, 50, 200), ("by_a", 3, 20), ("by_both", (3,), (9,))])
def test_a_range_is_read_in_order(history, store, name, low, high, reverse):
    index = store.indexes.get(name, store.primary)
    value_of, bounds = index.value_of, index.order.bounds(low, high, True, False)
    for view, rows in history.views():
        expected = sorted(row for row in rows.values() if value_of(row) is not None and low <= value_of(row) < high)
        (near, far), found = bounds[::-1] if reverse else bounds, []
        short = store.storage.read_short(index, ALL_GROUPS, near, far, reverse, 9, view.snapshot, view.by_table)
        while near is not None:
            batch, near = store.read_range(view, index, near, far, reverse, False, 20, False)
            found += batch
        assert sorted(found) == expected
        assert found == sorted(found, key=value_of, reverse=reverse)
        assert short is None or list(map(value_of, short)) == list(map(value_of, found[:9]))
        assert store.storage.count_short(index, ALL_GROUPS, *bounds, view.snapshot, view.by_table) in (None, len(found))


def test_a_search_finds_all_matches(history, store):
    (index,) = (index for index in store.indexes.values() if index.is_inverted)
    branches = [(index, [(0, index.classes[0].searches["&&"](TAGS[4]))])]
    for view, rows in history.views():
        keys = store.search(branches, view.snapshot, view.by_table.get(store), len(KEYS))
        assert len(keys) == len(set(keys))
        assert set(keys) >= {key for key, row in rows.items() if 4 in row[3]}


@pytest.mark.sampled
def test_estimates_are_near_the_truth(history, store):
    assert store.count() == len(history.rows[-1])
    assert all(20 <= (store.distinct(store.indexes[name], 1) or 40) <= 80 for name in ("by_a", "by_both"))
    assert 10 <= len(store.sample(20)) <= 40
    assert set(store.sample(20)) <= {row for rows in history.rows for row in rows.values()}


@pytest.mark.sampled
def test_index_entries_are_estimated(history, store):
    rows, by_a, by_both = history.rows[-1].values(), store.indexes["by_a"], store.indexes["by_both"]
    for value in (None, 0, 7, 99):
        assert store.estimate_value(by_a, value) == pytest.approx(sum(row[1] == value for row in rows), rel=0.5)
    ranges = [(store.primary, 5, 20), (store.primary, 100, 880), (store.primary, 880, 3), (by_a, 0, 3), (by_a, 2, 35)]
    ranges += [(by_both, (3,), (30,)), (by_both, (3, 100), (3, 700)), (by_both, (3, 800), (5, 100))]
    for index, low, high in ranges:
        count = sum(value is not None and low <= value < high for value in map(index.value_of, rows))
        assert store.estimate_range(index, *index.order.bounds(low, high, True, False)) == pytest.approx(count, rel=0.5)
    overlay = Overlay(store)
    overlay.put_many({key: (key, 99, 1, TAGS[0]) for key in range(1000, 1050)})
    assert store.estimate_value(by_a, 99, overlay) == store.estimate_range(by_a, (50, False), None, overlay) == 50


@pytest.mark.parametrize("key", ["", ", PRIMARY KEY (n)", ", PRIMARY KEY (a, n)", ", PRIMARY KEY (b, n)"])
def test_estimates_cover_all_parts_of_a_large_table(key):
    dictionary = load_dictionary(f"CREATE TABLE t (n int, a int, b int{key}); CREATE INDEX i ON t (a, b, n)")
    store = new_table(dictionary.table("t"), 0)
    rows = [(n, n % 10, n // 20) for n in range(12_000)]
    store.apply(store, 1, {(store.key_of or key_of)(row): row for row in rows})
    sample = store.sample(200)
    assert 25 <= sum(5000 <= row[0] < 7400 for row in sample) <= 55
    assert 8 <= sum(row[1] == 0 for row in sample) <= 35
    index = build_index(store, dictionary.indexes["i"], dictionary)
    assert [store.distinct(index, width) for width in (1, 2, 3)] == pytest.approx([10, 6000, 12_000], rel=0.3)


def test_a_build_converts_the_rows(history, store):
    def negated(rows):
        return {-key: (-key, *row[1:]) for key, row in rows.items()}

    new = beside(store, store.definition, 4)
    Builder().fill_table(new, store, Conversion(negated, False, IntegrityError), None)
    assert dict(new.rows_at()) == negated(history.rows[-1])


def check_reads(store, snapshot, rows):
    view = View()
    view.snapshot, view.by_table = snapshot, {}
    assert dict(store.rows_at(snapshot)) == rows
    assert sorted(key for keys, _ in store.export(snapshot, 100) for key in keys) == sorted(rows)
    for index in (store.primary, store.indexes["by_both"]):
        found, _ = store.read_range(view, index, None, None, False, False, len(KEYS), False)
        assert found == sorted(rows.values(), key=index.value_of)
    by_a, by_tags = store.indexes["by_a"], next(index for index in store.indexes.values() if index.is_inverted)
    assert set(store.lookup(by_a, [0], snapshot)) == {key for key, row in rows.items() if by_a.value_of(row) == 0}
    keys = store.search([(by_tags, [(0, by_tags.classes[0].searches["&&"](TAGS[4]))])], snapshot, None, len(KEYS))
    assert set(keys) >= {key for key, row in rows.items() if 4 in row[-1]}


def in_other_layout(rows):
    return {key: row and TO_OTHER.convert(row) for key, row in rows.items()}


@pytest.mark.sampled
def test_both_stores_of_a_takeover_stay_exact(history, store):
    new, inheritance = successor(store, OTHER, TO_OTHER, 4, range(50))
    rows = in_other_layout(changed(history.rows[3], dict.fromkeys(range(50))))
    check_reads(new, 4, rows)
    store.check()
    inheritance.complete(4)
    for version in range(5, 9):
        writes, before = in_other_layout(history.writes(60 if version % 2 else 5)), rows
        new.apply(new, version, writes)
        new.storage.convert_some()
        check_reads(new, version - 1, before)
        check_reads(new, version, rows := changed(rows, writes))
        assert list(new.rows_at()) == (sorted if new.is_on_disk else list)(rows)
        new.check()
    assert not new.storage.is_converting
    for snapshot, rows in enumerate(history.rows):
        check_reads(store, snapshot, rows)


@pytest.mark.sampled
@pytest.mark.parametrize("snapshot", [1, 3])
def test_a_borrower_ignores_later_commits(history, store, snapshot):
    altered = AlteredTable.unaltered(store, snapshot)
    altered.borrow(OTHER.table("t"), OTHER, TO_OTHER, store.indexes)
    borrower = altered.store
    for count in (4, 300, 1):
        check_reads(borrower, snapshot, in_other_layout(history.rows[snapshot]))
        history.commit(history.writes(count))


@pytest.mark.sampled
def test_an_emptied_table_serves_older_snapshots(history):
    for version in (4, 6):
        old, history.store = history.store, beside(history.store, DICTIONARY.table("t"), version)
        history.store.adopt_indexes({one.name: empty_index(history.store, one, DICTIONARY) for one in INDEXES})
        history.store.since = version
        history.store.follow(old)
        history.rows.append({})
        history.commit(history.writes(200))
    for snapshot, rows in reversed(list(enumerate(history.rows))):
        assert history.store.storage.serves(snapshot, nullcontext())
        check_reads(history.store, snapshot, rows)


def test_lists_have_the_order_of_the_rows(history, store):
    for snapshot in range(len(history.rows)):
        rows = list(store.rows_at(snapshot).values())
        assert store.storage.cached_columns(snapshot, (ROWS, 0), None, None) in (None, [rows, list(map(key_of, rows))])
        assert store.storage.scan_short(2, 3, snapshot) in (None, {row[0]: row for row in rows[2:5]})


def test_templates_agree_with_the_operations(history, store):
    def compiled(*lines):
        return define_cached("run", ["def run(store, index, value, key):", *indented(list(lines))], {})

    row = compiled(f"return {store.row_code('store', 'key')}")
    taken = compiled(f"return {store.taken_code('index', 'value', 'key')}")
    lookup = compiled(*store.lookup_code("index", "value", ["return keys"]), "return [] if key is None else [key]")
    history.commit({0: (0, 77, 0, None)})
    index = store.indexes["by_a"]
    for value in (None, 0, 77, -1):
        keys = store.lookup(index, [value])
        assert lookup(store, index, value, None) == keys
        for key in (None, 0, 1):
            assert taken(store, index, value, key) == any(other != key for other in keys)
            assert row(store, index, value, key) == store.newest(key)


def test_statements_need_no_shortcut(monkeypatch):
    statements = [
        "INSERT INTO t SELECT i, nullif(i % 90, 0), i % 7, ARRAY[i % 50] FROM generate_series(1, 600) i RETURNING id",
        "UPDATE t SET b = 9 WHERE id % 50 = 0 RETURNING id",
        *(f"SELECT * FROM t WHERE {test}" for test in ("id = 3", "a = 3", "b = 3", "a < 3", "tags && '{3}'")),
        "SELECT id FROM t WHERE a = 3",
        "SELECT a FROM t ORDER BY a DESC LIMIT 9",
        "SELECT id FROM t WHERE b = 3 ORDER BY id LIMIT 4",
        "SELECT id FROM t WHERE a + b > 30 LIMIT 2",
        "SELECT count(*) FROM t WHERE a BETWEEN 3 AND 9",
        "SELECT b, sum(a) FROM t GROUP BY b",
    ]

    def results():
        with Database("shortcuts", Engine(DICTIONARY)) as database, database.connect() as connection:
            connection.autocommit = True
            return [sorted(connection.execute(sql).fetchall(), key=repr) for sql in statements]

    expected = results()
    for name, method in DEFAULTS.items():
        monkeypatch.setattr(MemoryStore, name, method)
    assert all(expected)
    assert results() == expected
