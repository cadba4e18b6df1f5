"""A build that follows commits ends like one that starts from the final rows (R15)."""

import gc
from contextlib import contextmanager
from functools import partial
from random import Random
from types import SimpleNamespace

import pytest

import exdbsql.engine.query.prepare  # installs the compiler of index expressions
from exdbsql.engine.builds.builder import AbandonedError, Builder, Builds, Completion, OnlineBuilder
from exdbsql.engine.ddl.stores import indexes_for
from exdbsql.engine.mvcc.builds import slices
from exdbsql.engine.mvcc.builds.table_build import Conversion
from exdbsql.engine.mvcc.indexing.operator_classes import Term
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn.altering.rebuilds import build_index, duplicate_key, rekeyed
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.memory import lazy_free
from exdbsql.schema.threads import jobs
from exdbsql.schema.threads.steps import run_steps
from waiting import eventually

COLUMNS = "id int, few int, many int, word text"
TABLE = f"CREATE TABLE t ({COLUMNS}, PRIMARY KEY (id))"
INDEXES = (
    "INDEX i ON t (many)",
    "INDEX i ON t (few)",
    "INDEX i ON t (few, many DESC)",
    "INDEX i ON t (word NULLS FIRST, few, many)",
    "INDEX i ON t (upper(word)) WHERE few > 0",
    "INDEX i ON t ((100 / many))",
    "UNIQUE INDEX i ON t (many)",
    "UNIQUE INDEX i ON t (few, many) NULLS NOT DISTINCT",
)
KEYS = ("id", "id, extra", "many, id", "many", None)


class Stop(Exception):
    pass


@pytest.fixture(autouse=True)
def small_steps(monkeypatch):
    monkeypatch.setattr(jobs, "MOST_STEP_ITEMS", 16)
    monkeypatch.setattr(slices, "RUN_VALUES", 16)
    monkeypatch.setattr(jobs, "STEP_S", 1e9)


class Writer:
    """Changes random rows. A few changes break an index, and the next one repairs it."""

    def __init__(self, db, rng):
        self.db, self.rng, self.store = db, rng, db.tables["t"]
        self.broken = None
        self.publish({key: self.row(key) for key in range(150)})

    def row(self, key):
        rng = self.rng
        return key, rng.choice((0, 1, 2, None)), rng.randrange(1, 10**9), rng.choice((None, "a", f"w{key}"))

    def publish(self, writes):
        with self.db.commit_lock:
            self.db.publish([(self.store, writes)], 0)

    def write(self):
        rng = self.rng
        keys = rng.sample(range(200), rng.choice((1, 1, 3, 20)))
        writes = {key: None if rng.random() < 0.3 else self.row(key) for key in keys}
        if self.broken is not None:
            writes[self.broken], self.broken = None, None
        elif rng.random() < 0.03:
            self.broken = key = rng.randrange(200, 300)
            other = rng.choice(list(self.store.rows_at().values()))
            writes[key] = (key, other[1], rng.choice((0, other[2])), None)
        self.publish(writes)


def outcome(make, builder):
    try:
        return make(builder)
    except Error:
        return None


def prepared(db, writer, make):
    """Prepare beside commits, perhaps only in part, and complete."""
    builds, rng = Builds(), writer.rng
    steps = iter(range(rng.choice((3, 15, 40, 300))))

    def between_steps():
        if next(steps, None) is None:
            raise Stop
        if rng.random() < 0.3:
            writer.write()

    try:
        builder = OnlineBuilder(builds, db.commit_lock, between_steps)
        make(builder)
        builder.catch_up()
    except Stop, Error:
        pass
    writer.write()
    return outcome(make, Completion(builds))


def content(index):
    return [(value, sorted(index._keys(value))) for value in (*index._sorted_part, None)]


@pytest.mark.sampled
@pytest.mark.parametrize("text", INDEXES)
@pytest.mark.memory_store
def test_an_index_follows_commits(make_database, text):
    for seed in range(15):
        db = make_database(TABLE, debug=False)
        store, writer = db.tables["t"], Writer(db, Random(seed))
        made = db.dictionary.with_all(parse_ddl(f"CREATE {text}"))
        reader = db.begin()
        writer.write()

        def make(builder, store=store, made=made):
            return build_index(store, made.indexes["i"], made, builder=builder)

        index, expected = prepared(db, writer, make), outcome(make, Builder())
        assert (index is None) == (expected is None), seed
        if index is not None:
            assert content(index) == content(expected), seed
            assert index._gone == expected._gone
            store.adopt_indexes({"i": index})
            store.check()
            for key, row in store.rows_at(reader.snapshot).items():
                if index.holds(value := index.value_of(row)):
                    assert (key, row) in reader.seek_items(index, value) or index.is_null(value)


@pytest.mark.memory_store
def test_an_inverted_index_follows_commits(make_database):
    for seed in range(8):
        db = make_database(TABLE, debug=False)
        store, writer = db.tables["t"], Writer(db, Random(seed))
        made = db.dictionary.with_all(parse_ddl("CREATE INDEX i ON t USING gin (word, (ARRAY[few, many]))"))
        reader = db.begin()
        writer.write()
        index = prepared(db, writer, lambda builder: build_index(store, made.indexes["i"], made, builder=builder))  # noqa: B023 - called at once
        index.check(index.store.rows_at())
        found = reader.search(store, [(index, [(1, Term(1))])], 1000, False)
        assert {row for row in store.rows_at(reader.snapshot).values() if row[1] == 1} <= set(found), seed


@pytest.mark.sampled
@pytest.mark.parametrize("key", KEYS)
def test_a_converted_table_follows_commits(make_database, key):
    constraint = f", PRIMARY KEY ({key})" if key else ""
    indexes = "CREATE INDEX ON t (few, many DESC); CREATE INDEX ON t (word) WHERE few > 0"
    made = Dictionary().with_all(parse_ddl(f"CREATE TABLE t ({COLUMNS}, extra int{constraint}); {indexes}"))
    for seed in range(15):
        db = make_database(TABLE, debug=False, memory_limit=10**9)
        old, writer = db.tables["t"], Writer(db, Random(seed))

        def make(builder, old=old):
            store = new_table(made.tables["t"], 1, sized=True)
            convert = partial(rekeyed, old, store, change=lambda values: (*values, 7))
            conversion = Conversion(convert, key == "id", partial(duplicate_key, store), without={3, 4})
            builder.fill_table(store, old, conversion, "recipe")
            store.adopt_indexes(indexes_for(store, store.definition, made, builder=builder))
            return store

        store, expected = prepared(db, writer, make), outcome(make, Builder())
        assert (store is None) == (expected is None), seed
        if store is not None:
            assert store.rows_at() == expected.rows_at(), seed
            assert {row[0] for row in store.rows_at().values()} == old.rows_at().keys() - {3, 4}
            store.check()


class MovingWriter(Writer):
    """The table moves to disk at some point, and then takes a few bulk commits."""

    def publish(self, writes):
        db, store, choice = self.db, self.store, self.rng.random()
        if choice > 0.6:
            db.placement.move_now(store)
        if store.is_on_disk and choice < 0.02:
            writes, rows = SpilledWrites(db.disk, store), writes
            writes.update(rows)
        super().publish(writes)


@pytest.mark.sampled
@pytest.mark.parametrize("key", ["", "id", "many"])
@pytest.mark.parametrize(
    "definition", [INDEXES[5], INDEXES[7], "EXCLUDE USING gist (int4range(many, many + 1) WITH &&)"]
)
def test_builds_on_disk_end_like_builds_in_memory(make_database, key, definition):
    added = f"CREATE {definition}" if "INDEX" in definition else f"ALTER TABLE t ADD {definition}"
    made = Dictionary().with_all(parse_ddl(f"CREATE TABLE t ({COLUMNS}, PRIMARY KEY ({key or 'id'})); {added}"))

    def make(old, builder):
        store = new_table(made.tables["t"], 1) if key else old
        if key:
            conversion = Conversion(
                partial(rekeyed, old, store, change=None), key == "id", partial(duplicate_key, store)
            )
            builder.fill_table(store, old, conversion, "recipe")
        return store, indexes_for(store, store.definition, made, builder=builder)

    for seed in range(5):
        db = make_database(TABLE, debug=False)
        writer = MovingWriter(db, Random(f"{key} {definition} {seed}"))
        if not seed:
            writer.publish({300: (300, 1, 0, None), 301: (301, 1, 0, None)})
        found = prepared(db, writer, partial(make, writer.store))
        twin = new_table(writer.store.definition, 0)
        twin.storage.load(writer.store.rows_at())
        expected = outcome(partial(make, twin), Builder())
        assert (found is None) == (expected is None), seed
        if found is not None:
            store, indexes = found
            store.adopt_indexes(indexes)
            store.check()
            assert (store.is_on_disk, dict(store.rows_at())) == (writer.store.is_on_disk, expected[0].rows_at())
        db.disk.close()


@pytest.fixture
def indexing(make_database):
    db = make_database(TABLE)
    made = db.dictionary.with_all(parse_ddl(f"CREATE {INDEXES[0]}"))
    return db, Writer(db, Random(0)), partial(build_index, db.tables["t"], made.indexes["i"], made)


@pytest.mark.memory_store
def test_a_completion_takes_the_entries_of_the_online_build(indexing):
    db, writer, make = indexing
    builds = Builds()
    entries = make(builder=OnlineBuilder(builds, db.commit_lock))._entries
    writer.write()
    assert make(builder=Completion(builds))._entries is entries
    assert not writer.store._journals


@pytest.mark.memory_store
def test_another_recipe_gets_another_build(indexing):
    db, writer, make = indexing
    builds = Builds()
    make(builder=OnlineBuilder(builds, db.commit_lock))
    made = db.dictionary.with_all(parse_ddl(f"CREATE {INDEXES[1]}"))
    assert list(build_index(writer.store, made.indexes["i"], made, builder=Completion(builds))._sorted_part) == [
        0,
        1,
        2,
    ]


def test_closing_stops_an_online_build_and_its_journal(indexing):
    db, writer, make = indexing
    builds = Builds()
    with pytest.raises(AbandonedError):
        make(builder=OnlineBuilder(builds, db.commit_lock, builds.close))
    assert not writer.store._journals


@pytest.mark.parametrize("size", [0, 16, 17, 5000])
def test_sorting_in_steps(size):
    values, parts = Random(size).sample(range(10**6), size), []
    run_steps(slices.sort_in_steps(values, sorted, parts.append))
    assert [value for part in parts for value in part] == sorted(values)


def test_another_thread_frees_the_rows_of_a_large_table(monkeypatch):
    monkeypatch.setattr(lazy_free, "LARGE", 2)
    started, freed = [], []
    monkeypatch.setattr(lazy_free._job, "request", bool)
    eventually(lambda: not lazy_free._job._running)
    monkeypatch.setattr(lazy_free, "_queue", started)

    class Value:
        def __del__(self):
            freed.append(None)

    gc.collect()
    started.clear()
    store = new_table(Dictionary().with_all(parse_ddl("CREATE TABLE t (v int)")).tables["t"], 0)
    store.storage.load({key: (Value(),) for key in range(3)})
    store.use(store.storage.beside(store))  # The collector would finalize the values before it frees them.
    assert not freed
    run_steps(lazy_free._free_queued())
    assert len(freed) == 3


def test_rows_that_a_table_has_adopted_are_freed_only_with_that_table(monkeypatch):
    monkeypatch.setattr(lazy_free, "LARGE", 2)
    started = []
    monkeypatch.setattr(lazy_free, "_enqueue", started.extend)
    table = Dictionary().with_all(parse_ddl("CREATE TABLE t (v int)")).tables["t"]
    source, store = new_table(table, 0), new_table(table, 0)
    source.storage.load({key: (key,) for key in range(3)})
    Builder().fill_table(store, source, Conversion(dict, True, ValueError), None)
    rows = store.storage._rows
    gc.collect()
    assert not any(container is rows for container in started)
    del store
    gc.collect()
    assert sum(container is rows for container in started) == 1


@pytest.mark.memory_store
def test_only_a_large_table_gets_a_finalizer_when_it_is_dropped(monkeypatch):
    monkeypatch.setattr(lazy_free, "LARGE", 3)
    finalized = []
    monkeypatch.setattr(lazy_free, "_Finalizer", finalized.append)
    with exdbsql.connect() as con:
        for rows, expected in ((2, []), (3, [3])):
            con.execute("CREATE TABLE t (v int)")
            con.commit()
            con.execute("INSERT INTO t SELECT generate_series(1, ?)", (rows,))
            con.commit()
            con.execute("DROP TABLE t")
            con.commit()
            assert [len(contents) for contents in finalized] == expected


def test_an_online_build_that_ends_at_the_claim_does_not_release_the_builds():
    builds, closed = Builds(), []
    builds.kept = [SimpleNamespace(build=SimpleNamespace(close=lambda: closed.append(1)))]

    @contextmanager
    def after_the_online_build():
        builds.close()
        yield

    builds.lock = after_the_online_build()
    completion = Completion(builds)
    assert not closed
    completion.close()
    assert closed
