"""DDL of one node beside the rows and the open transactions of another."""

import io
import tracemalloc

import pytest

import exdbsql as exdb
from exdbsql.commands.copy.copy_in import CopyIn
from exdbsql.engine.mvcc.disk.row_cache import cache_of
from exdbsql.schema.threads.steps import run_steps

from .absent_node import Cluster, ship
from .random_migrations import run


@pytest.fixture
def cluster(nodes, log, tmp_path):
    return Cluster(nodes, log, tmp_path)


@pytest.fixture(params=["log", "snapshot"])
def migrate(request, cluster):
    def by_snapshot(script):
        cluster.leave()
        run(cluster.origin, script)
        cluster.come_back()

    return by_snapshot if request.param == "snapshot" else lambda script: run(cluster.origin, script)


@pytest.fixture
def writer(cluster):
    con = cluster.absent.connect()
    con.autocommit = True
    con.execute("BEGIN ISOLATION LEVEL READ COMMITTED")
    return con


def rows(con, query="TABLE d"):
    return sorted(con.execute(query).fetchall())


@pytest.mark.parametrize("then", ["COMMIT", "UPDATE d SET id = id; COMMIT", "INSERT INTO t VALUES (1); COMMIT"])
def test_a_writer_follows_ddl(cluster, migrate, writer, then):
    cluster.away.execute("INSERT INTO d VALUES (1, 'a'), (2, 'b')")
    run(writer, "UPDATE d SET id = 4 WHERE id = 1; DELETE FROM d WHERE id = 2; INSERT INTO d VALUES (3, 'c')")
    migrate("ALTER TABLE d ADD n int DEFAULT 7; ALTER TABLE d ALTER id TYPE bigint; CREATE INDEX ON d (n)")
    run(writer, then)
    ship(cluster.absent, cluster.witness)
    assert rows(cluster.present) == rows(cluster.away, "SELECT * FROM d WHERE n = 7") == [(3, "c", 7), (4, "a", 7)]


def test_savepoints_and_a_rename(cluster, migrate, writer):
    run(writer, "INSERT INTO d VALUES (1, 'a'); SAVEPOINT s; UPDATE d SET note = 'b'; INSERT INTO d VALUES (2, 'c')")
    migrate("ALTER TABLE d ADD n int DEFAULT 7")
    assert rows(writer) == [(1, "b", 7), (2, "c", 7)]
    migrate("ALTER TABLE d RENAME TO e")
    run(writer, "ROLLBACK TO s; COMMIT")
    assert rows(cluster.away, "TABLE e") == [(1, "a", 7)]


@pytest.mark.parametrize(
    "statement", ["INSERT INTO d VALUES (2, meanwhile())", "DELETE FROM d WHERE note < meanwhile()"]
)
def test_ddl_during_a_statement(cluster, writer, statement):
    run(cluster.origin, "CREATE DISTRIBUTED TABLE child (id int PRIMARY KEY REFERENCES d ON DELETE CASCADE)")
    apply_during_a_statement(cluster, writer, "ALTER TABLE d ADD n int DEFAULT 7")
    run(writer, f"INSERT INTO d VALUES (1, 'a'); INSERT INTO child VALUES (1); {statement}; COMMIT")
    expected = ([(1, "a", 7), (2, "b", 7)], [(1,)]) if statement.startswith("INSERT") else ([], [])
    assert (rows(cluster.away), rows(cluster.away, "TABLE child")) == expected


def apply_during_a_statement(cluster, writer, ddl):
    """The first call of ``meanwhile()`` applies the DDL. Return a list with an element for each call."""
    cluster.leave()
    run(cluster.origin, ddl)
    calls = []

    def meanwhile():
        if not calls:
            cluster.come_back()
        calls.append(True)
        return "b"

    writer.create_function("meanwhile", [], "text", meanwhile)
    return calls


def test_ddl_on_another_table_repeats_no_statement(cluster, writer):
    run(cluster.origin, "CREATE LOCAL TABLE other (id int PRIMARY KEY)")
    calls = apply_during_a_statement(cluster, writer, "ALTER TABLE other ADD n int")
    run(writer, "INSERT INTO other VALUES (1); INSERT INTO d VALUES (1, meanwhile()); COMMIT")
    assert (len(calls), rows(cluster.away), rows(cluster.away, "TABLE other")) == (1, [(1, "b")], [(1, None)])


def test_a_repeated_statement_reports_its_violation(cluster, writer):
    apply_during_a_statement(cluster, writer, "ALTER TABLE d ADD n int")
    with pytest.raises(exdb.IntegrityError):
        run(writer, "INSERT INTO d VALUES (1, 'a'); INSERT INTO d VALUES (1, meanwhile())")


def test_a_repeated_batch_has_its_effects_once(cluster, writer):
    body = "BEGIN RAISE NOTICE 'row %', n; PERFORM pg_notify('c', random()::text); RETURN n; END"
    cluster.origin.execute(f"CREATE FUNCTION loud(n int) RETURNS int LANGUAGE plpgsql AS $${body}$$")
    apply_during_a_statement(cluster, writer, "ALTER TABLE d ADD n int")
    writer.executemany("INSERT INTO d VALUES (loud(?), meanwhile())", ((n,) for n in (1, 2)))
    assert len(writer.take_notices()) == 2
    assert len(writer.session.block.locks.notifications.pending) == 2
    assert rows(writer) == [(1, "b", None), (2, "b", None)]


@pytest.mark.parametrize("is_inserting", [False, True])
def test_copy_follows_ddl(cluster, writer, monkeypatch, is_inserting):
    cluster.leave()
    run(cluster.origin, "ALTER TABLE d ADD n int DEFAULT 7; ALTER TABLE d ALTER id TYPE bigint")
    pending, step = [cluster.come_back], "_run" if is_inserting else "finish"
    original = getattr(CopyIn, step)
    monkeypatch.setattr(CopyIn, step, lambda *given: (pending and pending.pop()()) or original(*given))
    writer.execute("INSERT INTO d VALUES (1, 'a')")
    writer.cursor().copy_expert("COPY d FROM STDIN", io.StringIO("2\tb\n"))
    writer.execute("COMMIT")
    assert rows(cluster.away) == [(1, "a", 7), (2, "b", 7)]


def test_a_writer_does_not_overwrite_a_row_of_the_altered_table(cluster, writer):
    writer.execute("INSERT INTO d VALUES (1, 'late')")
    cluster.origin.execute("ALTER TABLE d ADD n int")
    cluster.present.execute("INSERT INTO d VALUES (1, 'first')")
    ship(cluster.witness, cluster.absent)
    with pytest.raises(exdb.ConflictError):
        writer.execute("COMMIT")
    assert rows(cluster.away) == [(1, "first", None)]


def test_a_writer_of_a_dropped_table_fails(cluster, migrate, writer):
    writer.execute("INSERT INTO d VALUES (1, 'a')")
    migrate("ALTER TABLE d ADD n int; DROP TABLE d; CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, note text)")
    with pytest.raises(exdb.ConflictError):
        writer.execute("COMMIT")


KEY = "CONSTRAINT fk FOREIGN KEY (parent) REFERENCES d (id) DEFERRABLE INITIALLY DEFERRED"


def test_keys_become_bigint_as_in_django(cluster, migrate):
    cluster.origin.execute(
        f"CREATE DISTRIBUTED TABLE c (id int PRIMARY KEY GENERATED BY DEFAULT AS IDENTITY, parent int, {KEY})"
    )
    cluster.away.execute("INSERT INTO d VALUES (1, 'shipped'), (2, 'deleted')")
    ship(cluster.absent, cluster.witness)
    run(cluster.away, "DELETE FROM d WHERE id = 2; INSERT INTO d VALUES (3, 'new'); INSERT INTO c (parent) VALUES (3)")
    before = cluster.absent.engine.exchange.vectors(["c", "d"])
    migrate(
        "BEGIN; SET CONSTRAINTS fk IMMEDIATE; ALTER TABLE c DROP CONSTRAINT fk;"
        "ALTER TABLE d ALTER id TYPE bigint USING id::bigint; ALTER TABLE c ALTER parent TYPE bigint, ALTER id TYPE bigint;"
        f"ALTER SEQUENCE c_id_seq AS bigint; ALTER TABLE c ADD {KEY}; COMMIT"
    )
    assert cluster.absent.engine.exchange.vectors(["c", "d"]) == before
    run(cluster.away, f"INSERT INTO d VALUES ({2**40}, 'wide'); INSERT INTO c (parent) VALUES ({2**40})")
    with pytest.raises(exdb.IntegrityError):
        cluster.away.execute("DELETE FROM d WHERE id = 3")
    ship(cluster.absent, cluster.witness)
    assert rows(cluster.present) == [(1, "shipped"), (3, "new"), (2**40, "wide")] and not cluster.saved()


def test_other_wider_types(cluster, migrate):
    run(cluster.origin, "CREATE LOCAL TABLE w (k varchar(3) PRIMARY KEY, a int2, b real, c int[], e timestamp(0))")
    cluster.origin.execute("CREATE INDEX ON w ((a << 15))")
    cluster.away.execute("INSERT INTO w VALUES ('k', 1, 0.1, '{{1},{2}}', '2020-01-01')")
    migrate(
        "ALTER TABLE w ALTER k TYPE text, ALTER a TYPE int, ALTER b TYPE float8, ALTER c TYPE int8[], ALTER e TYPE timestamp"
    )
    found = rows(cluster.away, "SELECT w::text FROM w WHERE a << 15 = 32768")
    assert found == [('(k,1,0.10000000149011612,"{{1},{2}}","2020-01-01 00:00:00")',)]


@pytest.mark.parametrize(
    "actions",
    [
        "ALTER parent TYPE smallint",
        "ALTER parent TYPE bigint USING parent + 1",
        "ALTER parent TYPE bigint USING parent::smallint",
        "ALTER n TYPE bigint",
        *(f"ALTER {column} TYPE numeric" for column in ("id", "parent")),
        "ADD m int CHECK (m / 2 = 1); ALTER TABLE c ALTER m TYPE numeric",
        "ADD m int; ALTER TABLE c ALTER m TYPE numeric(11, 2)",
        "ADD m int; ALTER TABLE c ALTER m TYPE numeric USING m::numeric(12, 2)",
        "ADD CONSTRAINT k CHECK (n > 0) NOT VALID; ALTER TABLE c VALIDATE CONSTRAINT k",
        "ADD CONSTRAINT k FOREIGN KEY (n) REFERENCES d NOT VALID; ALTER TABLE c VALIDATE CONSTRAINT k",
        "ADD m int DEFAULT 1 CHECK (m > n)",
        "ADD m int DEFAULT 1; ALTER TABLE c ADD FOREIGN KEY (m) REFERENCES d",
        f"DROP CONSTRAINT fk; COMMIT; ALTER TABLE c ADD {KEY}",
        f"DROP parent; ALTER TABLE c RENAME n TO parent; ALTER TABLE c ADD {KEY}",
        "DROP CONSTRAINT fk, ADD CONSTRAINT fk FOREIGN KEY (parent) REFERENCES c",
    ],
)
def test_changes_that_rows_could_violate_are_refused(cluster, actions):
    create = f"CREATE DISTRIBUTED TABLE c (id int PRIMARY KEY, parent int, n int, {KEY})"
    run(cluster.origin, f"BEGIN; {create}; CREATE UNIQUE INDEX ON c ((n >> 32)); COMMIT")
    cluster.away.execute("INSERT INTO c (id) VALUES (1)")
    with pytest.raises(exdb.DdlNotSupportedError):
        run(cluster.origin, f"BEGIN; ALTER TABLE c {actions}")


@pytest.mark.parametrize(
    "index", ["(n, (note::int))", "(n) WHERE note::int > 0 OR n = 5", "USING gin ((note::jsonb))", "(n, checked(note))"]
)
def test_rows_that_an_index_cannot_hold_stay_usable(cluster, migrate, index):
    body = "BEGIN IF t = 'n/a' THEN RAISE 'no'; END IF; RETURN 1; END"
    cluster.origin.execute(f"CREATE FUNCTION checked(t text) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $${body}$$")
    cluster.origin.execute("ALTER TABLE d ADD n int")
    cluster.away.execute("INSERT INTO d VALUES (1, '17'), (2, 'n/a'), (3, 'n/a')")
    migrate(f"CREATE INDEX i ON d {index}")
    query = "SELECT id FROM d WHERE n = 5"
    assert rows(cluster.present, query) == []
    with pytest.raises(exdb.Error):
        cluster.present.execute("INSERT INTO d VALUES (9, 'n/a')")
    run(cluster.away, "UPDATE d SET n = 5; UPDATE d SET id = 4 WHERE id = 2; DELETE FROM d WHERE id = 3")
    ship(cluster.absent, cluster.witness)
    assert rows(cluster.present, query) == [(1,), (4,)]
    migrate("BEGIN; ALTER TABLE d ADD more int; ALTER TABLE d ALTER id TYPE bigint; COMMIT")
    run(cluster.present, "BEGIN; ALTER TABLE d ADD last int; UPDATE d SET last = 1; COMMIT")
    assert rows(cluster.present, query) == rows(cluster.away, query) == [(1,), (4,)]
    run(cluster.present, "UPDATE d SET note = '1'; REINDEX INDEX i")
    assert cluster.witness.engine.tables["d"].indexes["i"].is_usable


def test_an_index_that_is_newer_than_a_prepared_exchange(cluster):
    cluster.away.execute("INSERT INTO d VALUES (1, 'n/a')")
    target, query = cluster.witness.engine.exchange, "SELECT id FROM d WHERE note = 'n/a'"
    run_steps(target.prepare("exchange", [(2, list(cluster.absent.engine.exchange.read_changes({"d": {}})))]))
    cluster.origin.execute("CREATE INDEX ON d (note, (note::int))")
    assert rows(cluster.present, query) == []
    run_steps(target.finish("exchange", True))
    assert rows(cluster.present, query) == [(1,)]


SHOP = "CREATE SCHEMA s; CREATE TYPE s.mood AS ENUM ('ok'); CREATE DISTRIBUTED TABLE s.r (id int PRIMARY KEY, m s.mood)"


@pytest.mark.parametrize(
    "drop",
    [
        "DROP TABLE s.r",
        "DROP SCHEMA s CASCADE",
        f"BEGIN; DROP SCHEMA s CASCADE; {SHOP}; COMMIT",
        "CREATE ROLE o; ALTER TABLE s.r OWNER TO o; DROP OWNED BY o",
        "ALTER TABLE s.r DROP m",
        "DROP TYPE s.mood CASCADE",
    ],
)
def test_dropped_rows_load_again(cluster, migrate, drop):
    run(cluster.origin, SHOP)
    run(cluster.away, "INSERT INTO s.r VALUES (1, 'ok'), (2, 'ok'); DELETE FROM s.r WHERE id = 2")
    migrate(drop)
    script = cluster.saved()
    assert script.replace("\n", "").isprintable()
    run(cluster.origin, f"DROP SCHEMA IF EXISTS s CASCADE; {SHOP}")
    cluster.origin.execute(script)
    assert rows(cluster.origin, "SELECT id, m::text FROM s.r") == [(1, "ok")]


def test_rows_stay_if_they_cannot_be_saved(cluster, migrate, tmp_path):
    cluster.away.execute("INSERT INTO d VALUES (1, 'a')")
    (tmp_path / "file").touch()
    cluster.absent.replication._kept.save_folder = tmp_path / "file"
    with pytest.raises(exdb.OperationalError, match="cannot be saved"):
        migrate("DROP TABLE d")
    assert cluster.absent.engine.tables["d"].count() == 1


def test_constraints_of_new_columns(cluster, migrate):
    cluster.away.execute("INSERT INTO d VALUES (1, 'a')")
    with pytest.raises(exdb.IntegrityError):
        cluster.origin.execute("ALTER TABLE d ADD n int DEFAULT -1 CHECK (n >= 0)")
    migrate("BEGIN; ALTER TABLE d ADD n int CHECK (n > 0); ALTER TABLE d ADD FOREIGN KEY (n) REFERENCES d; COMMIT")
    for value, constraint in ((0, "check"), (2, "foreign key")):
        with pytest.raises(exdb.IntegrityError, match=constraint):
            cluster.away.execute(f"UPDATE d SET n = {value}")
    assert rows(cluster.away) == [(1, "a", None)]


def test_an_index_that_is_recreated_with_another_function(cluster, migrate):
    create = "CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT $1 + {}'; CREATE INDEX i ON d (f(id))"
    run(cluster.origin, create.format(1))
    cluster.away.execute("INSERT INTO d VALUES (1, 'a')")
    migrate(f"DROP INDEX i; {create.format(2)}")
    assert rows(cluster.away, "SELECT id FROM d WHERE f(id) = 3") == [(1,)]


def test_the_row_of_a_pending_commit_is_saved(cluster, migrate):
    cluster.away.execute("INSERT INTO d VALUES (1, 'replaced')")
    cluster.log.lose_command = True
    with pytest.raises(exdb.CommitOutcomeUnknownError):
        run(cluster.away, "BEGIN; UPDATE d SET note = 'pending'; INSERT INTO t VALUES (1); COMMIT")
    migrate("DROP TABLE d")
    assert cluster.saved().count("INSERT") == 1 and "'pending'" in cluster.saved()


@pytest.mark.slow
def test_spilled_writes_follow_ddl(cluster, writer):
    engine = cluster.absent.engine
    cluster.origin.execute("ALTER TABLE d SET (storage = 'disk')")
    engine.placement.spill_bytes = 1000
    run(writer, "INSERT INTO d SELECT generate_series(1, 2000), 'a'; SAVEPOINT s; UPDATE d SET note = 'b'")
    assert any(one.has_spilled for one in engine.snapshots.holders)
    cluster.origin.execute("ALTER TABLE d ADD n int DEFAULT 7")
    run(writer, "DELETE FROM d WHERE n = 7; ROLLBACK TO s")
    cluster.origin.execute("ALTER TABLE d ALTER id TYPE bigint")
    writer.execute("COMMIT")
    assert rows(cluster.away, "SELECT note, n, count(*) FROM d GROUP BY 1, 2") == [("a", 7, 2000)]


@pytest.mark.slow
def test_rows_on_disk_are_saved_in_flat_memory(cluster, monkeypatch):
    monkeypatch.setattr("exdbsql.replication.detached.local_changes.ORDERED_BYTES", 100_000)
    engine, peaks = cluster.absent.engine, []
    cache_of(engine.disk).capacity = 100_000
    for count in (3000, 12000):
        cluster.origin.execute("CREATE DISTRIBUTED TABLE r (id int PRIMARY KEY, note text)")
        cluster.away.execute(f"INSERT INTO r SELECT generate_series(1, {count}), repeat('x', 500)")
        with engine.commit_lock:
            engine.placement.move_now(engine.tables["r"])
        tracemalloc.start()
        cluster.origin.execute("DROP TABLE r")
        engine.await_saved_drops(engine.unsaved_drops)
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert cluster.saved().count("INSERT") == 15000 and peaks[1] < 1.5 * peaks[0]


@pytest.mark.parametrize("form", ["{}", "BEGIN; {}; COMMIT"])
def test_integers_become_numerics(cluster, migrate, writer, form):
    run(cluster.origin, "ALTER TABLE d ADD a int CHECK (a + 1 > -9), ADD b bigint; CREATE INDEX ON d (a)")
    cluster.away.execute("INSERT INTO d VALUES (1, 'a', -5, 6), (2, 'b', NULL, 0)")
    writer.execute("INSERT INTO d VALUES (3, 'c', 7, 8)")
    actions = "ADD c int DEFAULT 9", "ALTER a TYPE numeric(12, 2), ALTER b TYPE numeric USING b::numeric"
    actions += "ALTER a TYPE numeric", "ALTER c TYPE numeric(11, 1)"
    migrate(form.format("; ".join(f"ALTER TABLE d {one}" for one in actions)))
    writer.execute("COMMIT")
    ship(cluster.absent, cluster.witness)
    assert rows(cluster.present, "SELECT d::text FROM d") == [
        ("(1,a,-5.00,6,9.0)",),
        ("(2,b,,0,9.0)",),
        ("(3,c,7.00,8,9.0)",),
    ]
    assert rows(cluster.away, "SELECT scale(b) FROM d WHERE a = -5.0") == [(0,)]


@pytest.mark.parametrize("constraint", ["CHECK (n < 5)", "FOREIGN KEY (n) REFERENCES d"])
def test_a_constraint_that_is_not_valid_binds_only_new_rows(cluster, migrate, constraint):
    cluster.origin.execute("ALTER TABLE d ADD n int")
    cluster.away.execute("INSERT INTO d VALUES (1, 'a', 9)")
    migrate(f"ALTER TABLE d ADD {constraint} NOT VALID")
    with pytest.raises(exdb.IntegrityError):
        cluster.away.execute("INSERT INTO d VALUES (2, 'b', 9)")
    assert rows(cluster.away) == [(1, "a", 9)]
