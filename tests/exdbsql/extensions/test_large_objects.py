"""Large objects: contents, concurrency, privileges and storage."""

import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.database.startup_schema import load_startup_schema
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.detached.discarded_rows import save_replicated
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_PAGES
from exdbsql.shell.execution.dump import write_dump
from waiting import eventually

from ..real_nodes import nodes

READ, WRITE = 0x40000, 0x20000
LISTING = """SELECT oid, lomowner::regrole::text, lomacl::text, obj_description(oid, 'pg_largeobject'), lo_get(oid)
    FROM pg_largeobject_metadata ORDER BY 1"""


def run(con, script):
    con.autocommit = True
    return [con.execute(sql) for sql in script.split(";")][-1]


def value(con, script):
    return run(con, script).fetchone()[0]


def state(con, script):
    with pytest.raises(exdbsql.Error) as caught:
        run(con, script)
    return caught.value.sqlstate


@pytest.fixture
def database():
    with Database("objects", Engine(Dictionary())) as made:
        run(made.connect(), "SELECT lo_from_bytea(1, 'abc'); CREATE ROLE ann; CREATE ROLE bob")
        yield made


@pytest.fixture
def con(database):
    return database.connect()


def test_an_object_behaves_like_a_file(con):
    rng, model = random.Random(1), b"abc"
    for _ in range(20):
        run(con, f"BEGIN; SELECT lo_open(1, {WRITE})")
        for _ in range(5):
            at, data = rng.choice([0, 2047, 2048, 4096, rng.randrange(20_000)]), rng.randbytes(rng.randrange(1, 5000))
            if rng.random() < 0.3:
                con.execute("SELECT lo_truncate(0, ?)", (at,))
                model = model[:at].ljust(at, b"\0")
            else:
                con.execute("SELECT lo_lseek(0, ?, 0), lowrite(0, ?)", (at, data))
                model = model[:at].ljust(at, b"\0") + data + model[at + len(data) :]
            assert value(con, "SELECT lo_get(1, 2000, 3000)") == model[2000:5000]
        assert value(con, "COMMIT; SELECT lo_get(1)") == model


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("SELECT lo_get(2)", "42704"),
        ("SELECT lo_create(1)", "23505"),
        ("SELECT lo_open(1, 0)", "22023"),
        ("SELECT lo_put(1, -1, 'x')", "22023"),
        ("SELECT lo_import('file')", "0A000"),
        ("SELECT lo_put(1, 5000000000, 'x'); SELECT lo_get(1)", "54000"),
        (f"SELECT lo_open(1, {READ}); SELECT lo_tell(0)", "42704"),
        (f"BEGIN; SAVEPOINT s; SELECT lo_open(1, {READ}); ROLLBACK TO s; SELECT lo_tell(0)", "42704"),
        (f"SELECT lowrite(lo_open(1, {READ}), 'x')", "55000"),
        ("BEGIN READ ONLY; SELECT lo_unlink(1)", "25006"),
        ("SET ROLE ann; SELECT lo_get(1)", "42501"),
        ("SET ROLE ann; TABLE pg_largeobject", "42501"),
        ("SET ROLE ann; GRANT ALL ON LARGE OBJECT 1 TO ann", "42501"),
        ("SET ROLE ann; ALTER LARGE OBJECT 1 OWNER TO ann", "42501"),
        ("SET ROLE ann; COMMENT ON LARGE OBJECT 1 IS 'x'", "42501"),
        ("GRANT SELECT ON LARGE OBJECT 1 TO ann; SET ROLE ann; SELECT lo_put(1, 0, 'x')", "42501"),
        ("GRANT ALL ON LARGE OBJECT 1 TO PUBLIC; SET ROLE ann; SELECT lo_unlink(1)", "42501"),
        ("GRANT INSERT ON LARGE OBJECT 1 TO ann", "0LP01"),
        ("GRANT SELECT ON LARGE OBJECT 1 TO ann; DROP ROLE ann", "2BP01"),
        ("BEGIN; CREATE ROLE eve; GRANT SELECT ON LARGE OBJECT 1 TO eve", "0A000"),
    ],
)
def test_errors(con, script, expected):
    assert state(con, script) == expected


def test_a_reading_descriptor_keeps_its_snapshot(database, con):
    run(con, f"BEGIN ISOLATION LEVEL READ COMMITTED; SELECT lo_open(1, {READ}), lo_open(1, {WRITE})")
    for letter in "xyz":
        run(database.connect(), f"SELECT lo_put(1, 0, '{letter}')")
        assert value(con, "SELECT lo_get(1, 0, 1)") == letter.encode()
    run(con, f"SELECT lo_put(1, 1, '1'), lo_open(1, {READ}), lo_put(1, 2, '2')")
    assert run(con, "SELECT loread(0, 9), loread(1, 9), loread(2, 9)").fetchone() == (b"abc", b"z12", b"z1c")


def write_own_bytes(connections):
    def write(number):
        con = connections[number]
        run(con, "SET default_transaction_isolation = 'read committed'")
        for at in range(number, 60, len(connections)):
            run(con, f"BEGIN; SELECT lo_put(1, {at}, 'x'); COMMIT" if at % 2 else f"SELECT lo_put(1, {at}, 'x')")

    with ThreadPoolExecutor() as pool:
        list(pool.map(write, range(len(connections))))


def test_a_writer_waits_and_then_sees_the_commit(database, con):
    begin = "SET row_locks = wait; BEGIN ISOLATION LEVEL READ COMMITTED"
    run(con, f"{begin}; SELECT lo_put(1, 0, 'x')")
    with ThreadPoolExecutor() as pool:
        done = pool.submit(run, database.connect(), f"{begin}; SELECT lo_put(1, 1, 'y'); COMMIT")
        eventually(lambda: value(con, "SELECT count(*) FROM pg_locks WHERE NOT granted"))
        run(con, "COMMIT")
        done.result()
    assert value(con, "SELECT lo_get(1)") == b"xyc"


def test_a_write_conflicts_with_an_unlink(database, con):
    run(con, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT lo_get(1)")
    run(database.connect(), "SELECT lo_unlink(1)")
    assert state(con, "SELECT lo_put(1, 9000, 'x'); COMMIT") == "40001"


def test_objects_follow_their_roles(con):
    run(con, "ALTER LARGE OBJECT 1 OWNER TO ann; GRANT SELECT ON LARGE OBJECT 1 TO bob; ALTER ROLE ann RENAME TO amy")
    assert value(con, "SET ROLE bob; SELECT lo_get(1)") == b"abc"
    assert run(con, f"RESET ROLE; {LISTING}").fetchall() == [(1, "amy", "{amy=rw/amy,bob=r/amy}", None, b"abc")]
    run(con, "DROP OWNED BY bob; REASSIGN OWNED BY amy TO bob; DROP ROLE amy")
    assert run(con, LISTING).fetchall() == [(1, "bob", None, None, b"abc")]
    assert run(con, f"CREATE TABLE t (); ALTER TABLE t OWNER TO bob; DROP OWNED BY bob; {LISTING}").fetchall() == []


def test_routines_defaults_and_ddl(con):
    run(con, "BEGIN; CREATE TABLE t (id int, o oid DEFAULT lo_from_bytea(0, 'new')); INSERT INTO t VALUES (1), (2)")
    con.execute("""DO $$ DECLARE n int; BEGIN n := lo_unlink(1); RAISE 'undo';
        EXCEPTION WHEN raise_exception THEN COMMENT ON LARGE OBJECT 1 IS 'kept'; END $$""")
    run(con, "COMMIT; DELETE FROM t WHERE id = 1 RETURNING lo_unlink(o)")
    assert [row[-2:] for row in run(con, LISTING)] == [("kept", b"abc"), (None, b"new")]
    assert value(con, "SELECT description FROM pg_description WHERE objoid = 1") == "kept"


def test_dump(con):
    run(con, "ALTER LARGE OBJECT 1 OWNER TO ann; GRANT SELECT ON LARGE OBJECT 1 TO bob; SELECT lo_create(2)")
    run(con, "COMMENT ON LARGE OBJECT 1 IS 'it''s'; SELECT lo_put(1, 6000, repeat('x', 3000)::bytea)")
    expected, parts = run(con, f"SELECT lo_truncate(lo_open(1, {WRITE}), 20480); {LISTING}").fetchall(), []
    write_dump(con, parts.append, lambda *_: None)
    with Database("copy", Engine(Dictionary())) as copy:
        run(copy.connect(), "CREATE ROLE ann; CREATE ROLE bob")
        assert run(copy.connect(), b"".join(parts).decode() + LISTING).fetchall() == expected
    refusal = load_startup_schema(b"".join(parts).decode()).seed.refusal
    assert isinstance(refusal, exdbsql.NotSupportedError) and "large objects in a start-up schema" in refusal.message


def test_discarded_objects_are_saved(database, tmp_path):
    assert "lo_put('1', 0, '\\x616263')" in save_replicated(database.engine, tmp_path).read_text()


@pytest.mark.sampled
@pytest.mark.parametrize("options", [{"db_segment_size": 4 << 20}, {"storage": "disk"}])
@pytest.mark.rocksdb
def test_pages_move_to_disk(tmp_path, monkeypatch, options):
    monkeypatch.setattr("exdbsql.api._runtime", None)
    exdbsql.init_runtime(is_disk=True)

    def opened():
        return exdbsql.open_database("big", Dictionary(), is_disk=True, state_dir=tmp_path, **options)

    with opened() as database:
        con = database.connect()
        run(con, f"BEGIN; SELECT lo_open(lo_create(1), {WRITE})")
        for number in range(40):
            con.execute("SELECT lowrite(0, ?)", (bytes([number]) * 250_000,))
        assert value(con, f"SELECT lo_truncate(0, 9000001); SELECT loread(lo_open(1, {READ}), 1)") == bytes(1)
        run(con, "COMMIT")
        assert database.engine.tables_by_id[LARGE_OBJECT_PAGES.id].is_on_disk
    with opened() as database:
        con = database.connect()
        assert value(con, "SELECT lo_get(1, 8999999, 9)") == bytes([35, 36])
        assert value(con, "SELECT lo_unlink(1), lo_create(1); SELECT count(*) FROM pg_largeobject") == 0


def test_restart_and_backup(tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        expected = run(con, f"SELECT lo_from_bytea(0, repeat('x', 9000)::bytea); {LISTING}").fetchall()
        con.backup(tmp_path / "backup")
    exdbsql.restore(tmp_path / "backup", tmp_path / "restored")
    for folder in "db", "restored":
        with closing(exdbsql.connect(tmp_path / folder)) as con:
            assert run(con, LISTING).fetchall() == expected


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [False, True])
def test_writers_on_three_nodes(tmp_path, is_disk):
    with nodes(tmp_path, (1, 1, 1), "CREATE TABLE t (id int PRIMARY KEY)", is_disk=is_disk) as cluster:
        connections = [cluster.connect(node) for node in range(3)]
        for con in connections:
            run(con, "SET read_consistency = 'current'")
        run(con, "SELECT lo_create(1)")
        write_own_bytes(connections)
        cluster.crash(2)
        cluster.start(2)
        cluster.ready(2)
        assert value(cluster.connect(2), "SET read_consistency = 'current'; TABLE pg_largeobject") == 1
        assert value(cluster.connect(2), "SELECT lo_get(1)") == b"x" * 60
        first = connections[0]
        first.detach()
        with pytest.raises(exdbsql.ClusterError, match="detached node cannot change large objects"):
            run(first, "RESET read_consistency; SELECT lo_unlink(1)")
