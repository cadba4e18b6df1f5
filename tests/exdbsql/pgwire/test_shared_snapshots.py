"""pg_export_snapshot() and SET TRANSACTION SNAPSHOT, on exdbsql and on PostgreSQL."""

import secrets

import psycopg
import pytest

REPEATABLE, SERIALIZABLE = "BEGIN ISOLATION LEVEL REPEATABLE READ", "BEGIN ISOLATION LEVEL SERIALIZABLE"


@pytest.fixture
def sessions(pg):
    """Three more connections, whose search path has the table s with one row."""
    schema = f"s{secrets.token_hex(6)}"
    pg.execute(f"CREATE SCHEMA {schema}; CREATE TABLE {schema}.s (k int PRIMARY KEY, v int)")
    pg.execute(f"INSERT INTO {schema}.s VALUES (1, 0)")
    made = [psycopg.connect(pg.info.dsn, autocommit=True, options=f"-c search_path={schema}") for _ in range(3)]
    yield made
    for connection in made:
        connection.close()
    pg.execute(f"DROP SCHEMA {schema} CASCADE")


def export(connection, begin):
    connection.execute(begin)
    return f"SET TRANSACTION SNAPSHOT '{connection.execute('SELECT pg_export_snapshot()').fetchone()[0]}'"


def state(connection, sql):
    try:
        connection.execute(sql)
    except psycopg.Error as error:
        return error.sqlstate
    return None


@pytest.mark.sampled
@pytest.mark.parametrize(("exporting", "importing"), [("BEGIN", REPEATABLE), (SERIALIZABLE, SERIALIZABLE)])
def test_the_importer_sees_the_exported_rows_after_the_exporter_has_ended(sessions, exporting, importing):
    exporter, importer, writer = sessions
    adopt = export(exporter, exporting)
    for step in range(24):
        writer.execute(f"UPDATE s SET v = v + 1 WHERE k = 1; INSERT INTO s VALUES ({step + 2}, 0)")
        if step == 4:
            exporter.execute("SELECT * FROM s")  # READ COMMITTED moves on
        elif step == 12:
            importer.execute(f"{importing}; {adopt}")
        elif step == 14:
            exporter.execute("COMMIT")
    assert importer.execute("SELECT * FROM s").fetchall() == [(1, 0)]
    assert importer.execute("SELECT v FROM s WHERE k = 1").fetchall() == [(0,)]
    assert state(importer, "UPDATE s SET v = 9 WHERE k = 1; COMMIT") == "40001"


def test_a_serializable_importer_notices_commits_before_its_own_start(sessions):
    exporter, importer, writer = sessions
    adopt = export(exporter, SERIALIZABLE)
    writer.execute(f"{SERIALIZABLE}; SELECT * FROM s; UPDATE s SET v = 1; COMMIT; {SERIALIZABLE}; SELECT 1")
    importer.execute(f"{SERIALIZABLE}; {adopt}")
    exporter.execute("COMMIT")
    assert state(importer, "INSERT INTO s SELECT 2, v FROM s; COMMIT") == "40001"


def test_rules(sessions):
    exporter, importer, _ = sessions
    for exporting, importing, expected in [
        (REPEATABLE, "BEGIN", "0A000"),
        (REPEATABLE, f"{REPEATABLE}; SELECT 1", "25001"),
        (REPEATABLE, f"{REPEATABLE}; SAVEPOINT s", "25001"),
        (REPEATABLE, f"{REPEATABLE}; LOCK s IN ACCESS SHARE MODE; SET work_mem = 999", None),
        (REPEATABLE, SERIALIZABLE, "0A000"),
        (f"{SERIALIZABLE} READ ONLY", SERIALIZABLE, "0A000"),
        (f"{SERIALIZABLE} READ ONLY", f"{SERIALIZABLE} READ ONLY", None),
        ("SELECT 1", REPEATABLE, "22023"),
    ]:
        assert state(importer, f"{importing}; {export(exporter, exporting)}") == expected, (exporting, importing)
        importer.execute("ROLLBACK")
        exporter.execute("ROLLBACK")
    adopt = export(exporter, REPEATABLE)
    assert state(exporter, "SAVEPOINT s; SELECT pg_export_snapshot()") == "25001"
    exporter.execute("ROLLBACK")
    assert state(importer, f"{REPEATABLE}; {adopt}") == "22023"


def test_old_versions_end_with_the_last_sharer(database):
    exporter, importer, writer = (database.connect() for _ in range(3))
    writer.autocommit = True
    writer.execute("INSERT INTO t (id, name) VALUES (1, 'a')")
    adopt = export(exporter, "BEGIN")
    writer.execute("UPDATE t SET name = 'b'")
    importer.execute(adopt)
    exporter.commit()
    assert importer.execute("SELECT name FROM t").fetchall() == [("a",)]
    importer.commit()
    assert writer.execute("SELECT n_dead_tup FROM pg_stat_user_tables WHERE relname = 't'").fetchall() == [(0,)]
