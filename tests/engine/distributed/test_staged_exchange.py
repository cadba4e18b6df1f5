"""Large exchanges, with readers and writers between their steps."""

import random
from contextlib import closing, suppress

import pytest
from long_runs import soak_after

import exdbsql
from crash_images import copy_at_one_moment
from exdbsql.engine.ddl import ddl_commits
from exdbsql.engine.distributed import pieces
from exdbsql.engine.placement import settings
from exdbsql.schema.distribution.shipment import Phase
from exdbsql.schema.threads.steps import run_steps

SCHEMA = """
CREATE DISTRIBUTED TABLE parent (id int PRIMARY KEY, code int UNIQUE, kind int);
CREATE INDEX ON parent (kind, code);
CREATE DISTRIBUTED TABLE child (id int PRIMARY KEY, parent int REFERENCES parent);
CREATE DISTRIBUTED TABLE note (body text);
"""
TABLES = ["child", "parent", "note"]


class Node:
    def __init__(self, origin, *folder):
        self.con = exdbsql.connect(*folder)
        self.con.autocommit = True
        for statement in SCHEMA.strip().splitlines():
            self.con.execute(statement)
        self.engine = self.con.session.engine
        self.engine.origin = origin
        self.exchange = self.engine.exchange

    def connect(self):
        return exdbsql.Connection(self.con.session.open_sibling(self.con.session.database_name))

    def rows(self, sql):
        return self.con.execute(sql).fetchall()

    def content(self):
        return [self.rows(f"SELECT * FROM {table} ORDER BY 1") for table in TABLES]

    def pull(self, source, keep=None):
        shipped = list(source.exchange.read_changes(self.exchange.vectors(TABLES)))
        yield from self.exchange.prepare("op", [(0, shipped)], keep)
        yield from self.exchange.finish("op", True)

    def assert_clean(self):
        self.engine.pruner.prune()
        assert not (self.exchange._pending or self.engine.snapshots.holders)
        for store in self.engine.tables.values():
            store.check()
            assert not (store.reserved.keys or store.reserved.values or store.reserved.relied or store.version_count())
            assert not store.reserved.spilled


@pytest.fixture(params=["default", pytest.param("spilled", marks=pytest.mark.slow)])
def pair(monkeypatch, request):
    if request.param == "spilled":
        monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings("disk", cache=1 << 22, spill=4000))
    monkeypatch.setattr(pieces, "PIECE_ROWS", 3)
    monkeypatch.setattr("exdbsql.engine.mvcc.memory.index_reads._SORTED_AT_ONCE", 4)
    source, target = Node(1), Node(2)
    source.con.execute("INSERT INTO parent SELECT g, g, g % 3 FROM generate_series(1, 30) g")
    source.con.execute("INSERT INTO child SELECT g, g FROM generate_series(1, 20) g")
    run_steps(target.pull(source))
    yield source, target
    for node in (source, target):
        node.con.close()
        node.engine.disk.close()


def change_much(source):
    source.con.execute("UPDATE parent SET code = -code, kind = kind + 1 WHERE id <= 10")
    source.con.execute("UPDATE parent SET code = 12 + code WHERE id BETWEEN 2 AND 10")
    source.con.execute("DELETE FROM child WHERE id > 14")
    source.con.execute("DELETE FROM parent WHERE id > 26")
    source.con.execute("INSERT INTO parent SELECT g, g, 0 FROM generate_series(31, 36) g")
    source.con.execute("INSERT INTO child SELECT g, g FROM generate_series(31, 36) g")
    source.con.execute("INSERT INTO note SELECT g::text FROM generate_series(1, 9) g")


def run_until_installed(target, steps, rows):
    for _ in steps:
        if target.exchange.progress("op")[:2] >= (Phase.APPLYING, rows):
            assert target.exchange.is_installing
            return
    raise AssertionError("the exchange has ended")


def test_all_tables_change_in_one_step_while_others_commit(pair):
    source, target = pair
    queries = [
        "SELECT * FROM parent WHERE id > 0 ORDER BY id",
        "SELECT id FROM parent WHERE code = 3",
        "SELECT code FROM parent WHERE id = 3",
        "SELECT code FROM parent WHERE kind = 1 ORDER BY code",
        "SELECT sum(code), max(code) FROM parent",
        "SELECT count(*) FROM note",
        "SELECT * FROM child ORDER BY id",
    ]
    before = list(map(target.rows, queries))
    change_much(source)
    after = list(map(source.rows, queries))
    seen, readers = [], []
    for number, _ in enumerate(target.pull(source), 1):
        target.con.execute("INSERT INTO parent (id) VALUES (?)", [-number])
        assert target.rows("SELECT count(*) FROM parent WHERE id < 0") == [(number,)]
        seen.append([before, after].index(list(map(target.rows, queries))))
        if target.exchange.is_installing and number % 5 == 0:
            readers.append(target.connect())
            readers[-1].execute("SELECT * FROM note")
    assert seen == sorted(seen) and set(seen) == {0, 1} and readers
    for reader in readers:
        assert [reader.execute(sql).fetchall() for sql in queries] == before
        reader.close()
    run_steps(source.pull(target))
    assert source.content() == target.content()
    target.assert_clean()


@pytest.mark.parametrize("seed", soak_after(4, range(25)))
def test_constraints_hold_in_every_snapshot(pair, seed):
    source, target = pair
    change_much(source)
    rng, writer = random.Random(seed), target.connect()
    statements = [
        "INSERT INTO parent VALUES (100 + :a, :b, 0)",
        "INSERT INTO child VALUES (100 + :a, :b)",
        "DELETE FROM parent WHERE id IN (:a, :b)",
        "UPDATE child SET parent = :b WHERE id = :a",
    ]
    with suppress(exdbsql.IntegrityError):
        for step, _ in enumerate(target.pull(source, "source")):
            if step >= seed * 17 % 70:
                with suppress(exdbsql.IntegrityError, exdbsql.ConflictError):
                    writer.execute(rng.choice(statements), {"a": rng.randrange(40), "b": rng.randrange(40)})
                    writer.commit()
                writer.rollback()
            children, parents, _ = target.content()
            assert len({code for _, code, _ in parents}) == len(parents)
            assert {parent for _, parent in children} <= {row[0] for row in parents}
    writer.close()
    target.assert_clean()


@pytest.mark.parametrize("sql", ["INSERT INTO parent VALUES (99, 50, 0)", "DELETE FROM parent WHERE id = 25"])
def test_an_old_snapshot_cannot_use_what_invisible_rows_have_freed(pair, sql):
    source, target = pair
    writer = target.connect()
    writer.execute(sql)
    source.con.execute("INSERT INTO parent VALUES (50, 50, 0)")
    source.con.execute("INSERT INTO child VALUES (50, 25)")
    run_steps(target.pull(source))
    for table in ("child", "parent"):
        source.con.execute(f"DELETE FROM {table} WHERE id = 50")
    change_much(source)
    run_until_installed(target, target.pull(source), 35)
    is_still_there = "INSERT" in sql and target.engine.tables["parent"].is_on_disk
    with pytest.raises(exdbsql.IntegrityError if is_still_there else exdbsql.ConflictError):
        writer.commit()
    writer.close()


@pytest.mark.sampled
@pytest.mark.parametrize("index", [None, "parent", "parent, id"])
@pytest.mark.parametrize(
    ("sql", "sqlstate"),
    [
        ("INSERT INTO parent VALUES (99, 36, 0)", "23505"),
        ("INSERT INTO child VALUES (99, 30)", "23503"),
        ("DELETE FROM parent WHERE id = 22", "23503"),
        ("INSERT INTO parent VALUES (36, 99, 0)", "40001"),
    ],
)
def test_a_failure_in_a_late_piece_leaves_nothing(pair, sql, sqlstate, index):
    source, target = pair
    if index:
        target.con.execute(f"CREATE INDEX ON child ({index})")
    change_much(source)
    source.con.execute("INSERT INTO child VALUES (40, 22)")
    target.con.execute(sql)
    before = target.content()
    with pytest.raises(exdbsql.Error) as caught:
        run_steps(target.pull(source))
    assert caught.value.sqlstate == sqlstate
    assert target.content() == before
    target.assert_clean()


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("ddl", "completes"),
    [
        ("CREATE TABLE other (id int)", False),
        ("ALTER TABLE apart ADD COLUMN more int DEFAULT 7", False),
        ("DROP TABLE apart", False),
        ("ALTER TABLE apart ADD FOREIGN KEY (id) REFERENCES parent NOT VALID", True),
        ("ALTER TABLE related ADD COLUMN more int", True),
        ("ALTER TABLE parent ADD COLUMN more int DEFAULT 7", True),
        ("CREATE INDEX ON child (parent)", True),
    ],
)
def test_ddl_completes_an_installation_only_if_it_changes_one_of_its_tables(pair, ddl, completes):
    source, target = pair
    for node in pair:
        node.con.execute("CREATE DISTRIBUTED TABLE apart AS SELECT 1 AS id")
        node.con.execute("CREATE DISTRIBUTED TABLE related (id int REFERENCES parent)")
    change_much(source)
    steps = target.pull(source)
    run_until_installed(target, steps, 15)
    for node in pair:
        node.con.execute(ddl)
    assert target.exchange.is_installing is not completes
    run_steps(steps)
    assert target.content() == source.content()
    target.assert_clean()


@pytest.mark.parametrize("kind", ["", "DISTRIBUTED"])
def test_a_snapshot_sees_the_old_rows_of_ddl_that_completes_an_installation(pair, monkeypatch, kind):
    source, target = pair
    for node in pair:
        node.con.execute(f"CREATE {kind} TABLE early AS SELECT generate_series(1, 3) AS id")
        node.con.execute("CREATE DISTRIBUTED TABLE late (id int REFERENCES parent)")
    change_much(source)
    run_until_installed(target, steps := target.pull(source), 15)
    reader, check_rows = target.connect(), ddl_commits._check_rows
    reader.execute("SET default_transaction_isolation = 'repeatable read'")
    reader.commit()
    monkeypatch.setattr(ddl_commits, "_check_rows", lambda *given: (reader.execute("TABLE note"), check_rows(*given)))
    for sql in ("BEGIN", "ALTER TABLE early ADD n int", "DELETE FROM early WHERE id = 2", "ALTER TABLE late ADD n int"):
        target.con.execute(sql)
    target.con.execute("COMMIT")
    assert reader.execute("SELECT id FROM early ORDER BY 1").fetchall() == [(1,), (2,), (3,)]
    reader.close()
    run_steps(steps)


@pytest.mark.sampled
@pytest.mark.parametrize("seed", soak_after(2, range(20)))
def test_ddl_on_another_table_between_the_steps_survives_a_crash(pair, tmp_path, seed):
    source, target, twin, rng = pair[0], Node(3, tmp_path / "live"), Node(4), random.Random(seed)
    scripts = (
        "ALTER TABLE apart ADD c{0} int DEFAULT {0}; UPDATE apart SET c{0} = id WHERE id % 2 = 0",
        "ALTER TABLE apart ALTER id TYPE bigint; INSERT INTO apart VALUES ({0})",
        "CREATE INDEX ON apart (id); DELETE FROM apart WHERE id % 5 = {0} % 5",
    )
    with closing(target.con), closing(twin.con):
        for node in (target, twin):
            node.con.execute("CREATE DISTRIBUTED TABLE apart AS SELECT generate_series(-9, -1) AS id")
        empty, kept_installing = target.content(), 0
        for number, _ in enumerate(target.pull(source)):
            if target.exchange.is_installing and rng.random() < 0.4:
                for sql in f"BEGIN; {rng.choice(scripts).format(number)}; COMMIT".split(";"):
                    for node in (target, twin):
                        node.con.execute(sql)
                kept_installing += target.exchange.is_installing
                assert target.content() == empty
        assert kept_installing
        copy_at_one_moment(tmp_path / "live", tmp_path / "copy")
        with closing(exdbsql.connect(tmp_path / "copy")) as recovered:
            for table, model in (("apart", twin), *((one, source) for one in TABLES)):
                query = f"TABLE {table} ORDER BY 1"
                assert recovered.execute(query).fetchall() == target.rows(query) == model.rows(query)


def test_a_serializable_transaction_notices_the_exchange(pair):
    source, target = pair
    change_much(source)
    steps = target.pull(source)
    run_until_installed(target, steps, 35)
    target.con.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
    target.con.execute("INSERT INTO parent SELECT 99, 99, kind FROM parent WHERE id = 1")
    run_steps(steps)
    with pytest.raises(exdbsql.ConflictError):
        target.con.execute("COMMIT")


def test_a_shipment_is_a_snapshot(pair):
    source, target = pair
    change_much(source)
    expected, shipped = source.content(), []
    for number, piece in enumerate(source.exchange.read_changes(target.exchange.vectors(TABLES))):
        shipped.append(piece)
        source.con.execute("UPDATE parent SET kind = ?", [number])
    run_steps(target.exchange.prepare("op", [(0, shipped)]))
    run_steps(target.exchange.finish("op", True))
    assert target.content() == expected
    source.assert_clean()


def test_a_complete_shipment_removes_rows_whose_tombstones_are_gone(pair):
    source, target = pair
    change_much(source)
    assert run_steps(source.exchange.forget_tombstones("child", [])) == 6
    run_steps(target.pull(source))
    assert target.content() == source.content()
    assert target.exchange.tombstones("child") == 0


def test_wide_rows_travel_in_smaller_pieces(pair):
    source, _ = pair
    source.con.execute("INSERT INTO note SELECT repeat('x', 1000) FROM generate_series(1, 4)")
    assert [len(piece.changes) for piece in source.exchange.read_changes({"note": {}})] == [1] * 4


def test_ddl_between_the_checks_aborts_the_exchange(pair):
    source, target = pair
    change_much(source)
    steps = target.pull(source)
    next(_ for _ in steps if target.exchange.progress("op").phase is Phase.CHECKING)
    target.con.execute("ALTER TABLE parent ADD COLUMN more int")
    with pytest.raises(exdbsql.ConflictError, match="being altered"):
        run_steps(steps)
    target.assert_clean()


def test_a_crash_leaves_all_rows_or_none_even_with_ddl_between_the_logged_pieces(pair, tmp_path):
    source, target = pair[0], Node(3, str(tmp_path / "db"))
    outcomes, is_altered = [], False
    for step, _ in enumerate(target.pull(source)):
        if target.exchange.progress("op").phase < Phase.LOGGING or step % 4:
            continue
        for node in () if is_altered else (source, target):
            node.con.execute("ALTER TABLE child ADD COLUMN more int DEFAULT 7")
        is_altered = True
        with closing(exdbsql.connect(str(copy_at_one_moment(tmp_path / "db", tmp_path / str(step))))) as con:
            found = [con.execute(f"SELECT * FROM {table} ORDER BY 1").fetchall() for table in TABLES]
        outcomes.append([[[], [], []], source.content()].index(found))
    target.con.close()
    assert outcomes == sorted(outcomes) and set(outcomes) == {0, 1}
