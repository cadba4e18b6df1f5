"""An optimistic transaction must not read a table without its own writes, after DDL has replaced that table."""

from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress

import pytest

import exdbsql

LEVELS = ["REPEATABLE READ", "SERIALIZABLE"]
READS = ["SELECT e FROM t WHERE id = 1", "SELECT max(e) FROM t", "SELECT newest()"]
WRITE = "UPDATE t SET e = e || 'b' WHERE id = 1"


@pytest.fixture(params=LEVELS)
def sessions(request, tmp_path):
    with closing(exdbsql.connect(str(tmp_path))) as writer, closing(exdbsql.connect(str(tmp_path))) as other:
        other.autocommit = True
        other.execute("CREATE TABLE t (id int PRIMARY KEY, e text, spare int)")
        other.execute("INSERT INTO t VALUES (1, 'a')")
        other.execute(
            "CREATE FUNCTION newest() RETURNS text AS 'BEGIN RETURN (SELECT max(e) FROM t); END' LANGUAGE plpgsql"
        )
        writer.execute(f"SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {request.param}")
        writer.execute("SET row_locks = optimistic")
        writer.commit()
        yield writer, other


@pytest.mark.sampled
@pytest.mark.parametrize("read", READS)
@pytest.mark.parametrize("ddl", ["TRUNCATE t", "ALTER TABLE t DROP spare", "ALTER TABLE t ADD n int DEFAULT 1"])
def test_ddl_after_the_write(sessions, ddl, read):
    writer, other = sessions
    other.execute("INSERT INTO t SELECT generate_series(2, 20000)")  # TRUNCATE replaces only a large table.
    writer.execute(WRITE)
    other.execute(ddl)
    with pytest.raises(exdbsql.ConflictError):
        print(writer.execute(read).fetchall())


@pytest.mark.sampled
@pytest.mark.parametrize("read", READS)
def test_a_write_between_the_version_of_ddl_and_its_dictionary(sessions, read, monkeypatch):
    writer, other = sessions
    engine = writer.session.engine
    writer.execute(WRITE)
    writer.rollback()
    with ThreadPoolExecutor(1) as thread:
        written = []

        def write_now(*arguments, follow=engine.sequences.follow, **options):
            written.append(thread.submit(writer.execute, WRITE))
            wait(written, timeout=1)  # SERIALIZABLE waits for the end of the DDL.
            follow(*arguments, **options)

        monkeypatch.setattr(engine.sequences, "follow", write_now)
        other.execute("ALTER TABLE t DROP spare")
        written[0].result()
    with suppress(exdbsql.ConflictError):
        assert writer.execute(read).fetchall() == [("ab",)]


@pytest.mark.parametrize("sessions", ["REPEATABLE READ"], indirect=True)
def test_a_foreign_key_does_not_miss_a_written_parent(sessions, tmp_path):
    writer, other = sessions
    other.execute("INSERT INTO t SELECT generate_series(2, 20000)")
    other.execute("CREATE TABLE child (id int REFERENCES t)")
    with closing(exdbsql.connect(str(tmp_path))) as reader:
        reader.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        reader.execute("SELECT 1")
        writer.execute("INSERT INTO t VALUES (0)")
        other.execute("TRUNCATE t, child")
        assert reader.execute("SELECT count(*) FROM t").fetchall() == [(20000,)]
        with pytest.raises(exdbsql.ConflictError):
            writer.execute("INSERT INTO child VALUES (0)")


@pytest.mark.parametrize("sessions", ["REPEATABLE READ"], indirect=True)
def test_an_undone_write_does_not_hide_one_to_the_next_table(sessions):
    writer, other = sessions
    fill = "INSERT INTO t SELECT generate_series(2, 20000)"
    other.execute(fill)
    for sql in ("SAVEPOINT s", WRITE, "ROLLBACK TO s"):
        writer.execute(sql)
    other.execute("TRUNCATE t")
    other.execute(fill)
    writer.execute("INSERT INTO t VALUES (0, 'own')")
    other.execute("TRUNCATE t")
    with pytest.raises(exdbsql.ConflictError):
        writer.execute("SELECT e FROM t WHERE id = 0")
