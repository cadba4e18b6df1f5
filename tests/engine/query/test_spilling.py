"""Queries over tables on disk give the results of tables in memory, and keep few rows in memory."""

import errno
import gc
import tracemalloc
from collections import Counter
from contextlib import closing, contextmanager
from tempfile import TemporaryFile

import pytest
from typed_samples import SAMPLES, create_extensions

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.disk import contents
from exdbsql.engine.placement import settings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.runtime.spilling import row_file
from exdbsql.engine.txn import serializable
from exdbsql.schema.threads.cancellation import executing

pytestmark = pytest.mark.memory_store  # The tests move their own tables.

ORDERED = [
    "SELECT * FROM t ORDER BY s",
    "SELECT s FROM t ORDER BY a DESC, f NULLS FIRST, id",
    "SELECT s FROM t ORDER BY a DESC NULLS LAST, f DESC, id DESC",
    "SELECT * FROM t ORDER BY s LIMIT 100000 OFFSET 3",
    "SELECT * FROM t ORDER BY g, s LIMIT 100000",
    "SELECT DISTINCT ON (id / 2) id, s FROM t ORDER BY id / 2, s",
]
UNORDERED = [
    "SELECT * FROM t",
    "SELECT DISTINCT s, a FROM t",
    "SELECT id / 2, max(s), avg(a), sum(1 / a) FILTER (WHERE a > 0) FROM t GROUP BY 1",
    "SELECT id / 2, string_agg(s, '' ORDER BY id) FROM t GROUP BY 1",
    "SELECT count(DISTINCT s), count(DISTINCT f), sum(DISTINCT id / 2) FROM t",
    "SELECT g, count(DISTINCT s) FROM t GROUP BY g",
    "SELECT g, s, count(*) FROM t GROUP BY ROLLUP (g, s)",
    "SELECT s FROM t UNION SELECT s FROM h",
    "SELECT s FROM t EXCEPT SELECT s FROM h WHERE a > 2",
    "SELECT id / 3 FROM t INTERSECT ALL SELECT id / 2 FROM h",
    "SELECT t.id, h.id FROM t LEFT JOIN h ON t.s = h.s AND t.a = h.a",
    "SELECT t.id, h.id FROM t FULL JOIN h ON t.s = h.s AND t.a = h.a AND t.id + h.id > 50",
    "SELECT id, s IN (SELECT nullif(s, (SELECT min(s) FROM h)) FROM h WHERE a > 1) FROM t",
    "SELECT id FROM t WHERE NOT EXISTS (SELECT FROM h WHERE h.s = t.s AND a > 1)",
    "SELECT (SELECT max(id) FROM h WHERE h.s = t.s AND h.id <= t.id) FROM t",
    "SELECT id, rank() OVER (PARTITION BY id / 5 ORDER BY s) FROM t",
    "WITH c AS MATERIALIZED (SELECT * FROM t) SELECT max(s) FROM c UNION ALL SELECT min(s) FROM c",
    "SELECT looped()",
]
STREAMED = [
    "SELECT count(*) FROM t",
    "SELECT a, count(*), max(s) FROM t GROUP BY a",
    "SELECT * FROM t ORDER BY s DESC LIMIT 1",
    "SELECT * FROM t ORDER BY g, s LIMIT 1",
    "SELECT max(s) FROM t WHERE g = 1",
    "SELECT max(s) FROM t WHERE g IN (0, 1)",
    "SELECT count(*) FROM t WHERE id > 5",
    "SELECT max(s), count(ctid) FROM h",
    "SELECT max(s) FROM t WHERE is_odd(id)",
    "SELECT max(s) FROM (SELECT * FROM t ORDER BY id LIMIT 100000) x",
    "UPDATE h SET a = a WHERE id = 77 RETURNING s",
    "DELETE FROM t WHERE s = '' RETURNING s",
]
QUERIES = ORDERED + UNORDERED + STREAMED
SCRIPT = [
    "CREATE TABLE t (id integer PRIMARY KEY, g integer, a integer, f float8, s text)",
    """INSERT INTO t SELECT i, i & 1, nullif(mod(i, 7), 3), (ARRAY[1, 'NaN', -0.5, NULL]::float8[])[1 + mod(i, 4)],
       repeat(md5(i::text), {repeats}) FROM generate_series(1, {rows}) i""",
    "CREATE INDEX ON t (g)",
    "CREATE TABLE h AS SELECT * FROM t",
    "CREATE FUNCTION is_odd(i integer) RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RETURN i & 1 = 1; END'",
    """CREATE FUNCTION looped() RETURNS integer LANGUAGE plpgsql AS $$
       DECLARE r record; n integer := 0; c CURSOR FOR SELECT * FROM h;
       BEGIN
         FOR r IN SELECT * FROM t LOOP n := n + r.id; END LOOP;
         FOR r IN c LOOP n := n + r.id; END LOOP;
         RETURN n;
       END $$""",
]


@contextmanager
def tables(rows, repeats=1):
    """A connection, a function that moves all tables to disk and sets the work area, and the database."""
    engine = Engine(Dictionary())

    def move(spill_bytes=8000):
        for store in engine.tables.values():
            engine.placement.move_to_disk(store)
        engine.placement.spill_bytes = spill_bytes

    with Database("spilling", engine) as database, closing(database.connect()) as con:
        for sql in SCRIPT:
            con.execute(sql.format(rows=rows, repeats=repeats))
        con.commit()
        yield con, move, database


@pytest.fixture
def files(monkeypatch):
    opened = []

    def recorded(**options):
        opened.append(TemporaryFile(**options))  # noqa: SIM115  # the query must close it
        return opened[-1]

    monkeypatch.setattr(row_file, "TemporaryFile", recorded)
    return opened


def result(con, sql):
    rows = list(map(repr, con.execute(sql).fetchall()))
    return rows if sql in ORDERED else Counter(rows)


@pytest.mark.sampled
@pytest.mark.parametrize("has_own_writes", [False, True])
def test_cached_plans_spill_after_a_move_and_keep_their_results(files, has_own_writes):
    with tables(400) as (con, move, _):
        if has_own_writes:
            con.execute("DELETE FROM t WHERE id < 40")
            con.execute("UPDATE t SET id = -id, g = 1 WHERE id > 330")
        expected = [result(con, sql) for sql in QUERIES]
        assert not files
        move()
        for sql, rows in zip(QUERIES, expected, strict=True):
            assert result(con, sql) == rows, sql
            assert bool(files) == (sql not in STREAMED), sql
            assert all(file.closed for file in files), sql
            files.clear()


@pytest.mark.sampled
@pytest.mark.rocksdb
def test_a_spilled_write_buffer_is_read_in_batches(files, tmp_path):
    with tables(400) as (con, _, database):
        change = "INSERT INTO t SELECT -id, g, a, f, s || '-' FROM h"
        con.execute(change)
        expected = [result(con, sql) for sql in QUERIES]
        con.rollback()
        database.engine.placement.spill_bytes, database.engine.disk.folder = 4000, tmp_path / "tables"
        con.execute(change)
        assert [result(con, sql) for sql in QUERIES] == expected
        assert files


@pytest.mark.slow
def test_memory_does_not_grow_with_the_table(monkeypatch):
    monkeypatch.setattr(contents, "BATCH_BYTES", 2**17)
    monkeypatch.setattr(settings, "DEFAULT", settings.StorageSettings(cache=2**20))
    peaks = {sql: [] for sql in [*QUERIES, "COPY t TO STDOUT"]}
    for rows in (150, 300):
        with tables(rows, repeats=600) as (con, move, _):
            move(2**18)
            for sql, found in peaks.items():
                tracemalloc.start()
                try:
                    if sql.startswith("COPY"):
                        with con.cursor().copy(sql) as copy:
                            assert sum(map(len, copy)) > rows * 19_200
                    else:
                        sum(1 for _ in con.execute(sql))
                    found.append(tracemalloc.get_traced_memory()[1])
                finally:
                    tracemalloc.stop()
    added_bytes = 150 * 19_200
    assert {sql: pair for sql, pair in peaks.items() if pair[1] - pair[0] > added_bytes // 5} == {}


def test_values_of_all_types_survive_a_file(files):
    values = ["'{}'::{}".format(text.replace("'", "''"), name) for name, texts in SAMPLES.items() for text in texts]
    values += ["'infinity'::date", "'-infinity'::timestamptz", "'NaN'::numeric", "1.50", "0.1::real", "'a '::bpchar"]
    values += ["""'{"a": [1.0, null]}'::jsonb""", "'{ }'::json", "ROW(a, s)", "t", "ARRAY[[f]]", "'1 mon'::interval"]
    values += ["'10.0.0.1/8'::inet", "md5(s)::uuid", "s::bytea", "'12:00'::time", "'t'::regclass"]
    with tables(20) as (con, move, _):
        create_extensions(con)
        con.commit()
        sql = f"SELECT {', '.join(values)} FROM t ORDER BY s"
        expected = result(con, sql)
        move()
        assert result(con, sql) == expected
        assert files


def test_an_own_row_from_a_file_does_not_count_as_modified(files):
    with tables(400) as (con, move, _):
        move(2**24)
        con.execute("SET work_mem = '64kB'")
        con.execute("UPDATE t SET a = 0 WHERE id < 9")
        actions = "WHEN MATCHED THEN UPDATE SET a = is_odd(h.id)::integer WHEN NOT MATCHED THEN INSERT VALUES (0)"
        assert con.execute(f"MERGE INTO t USING h ON t.s = h.s {actions}").rowcount == 400
        assert files


def test_a_cursor_scrolls_through_a_file(files):
    with tables(400) as (con, move, _):
        move()
        con.execute("DECLARE c SCROLL CURSOR WITH HOLD FOR SELECT id FROM t ORDER BY -id")
        con.commit()
        assert con.execute("FETCH LAST FROM c").fetchall() == [(1,)]
        assert con.execute("FETCH BACKWARD 300 FROM c").fetchall() == [(i,) for i in range(2, 302)]
        assert not files[-1].closed
        con.execute("CLOSE c")
        assert files[-1].closed


def test_work_mem_limits_the_work_area(files):
    with tables(400) as (con, move, _):
        move(2**24)
        expected = result(con, ORDERED[0])
        assert not files
        con.execute("SET work_mem = '64kB'")
        assert result(con, ORDERED[0]) == expected
        assert files


def _fill_disk(file):
    raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("fault", "state"),
    [(_fill_disk, "53100"), (lambda file: executing.get().cancel(), "57014"), (lambda file: file.truncate(0), "XX001")],
)
def test_a_fault_fails_the_query_and_frees_its_files(files, monkeypatch, fault, state):
    def faulty(**options):
        file = opened(**options)
        write = file.write
        file.write = lambda data: (file.tell() > 2000 and fault(file), write(data))[1]
        return file

    opened = row_file.TemporaryFile
    with tables(400) as (con, move, _):
        move()
        with monkeypatch.context() as patch, pytest.raises(exdbsql.OperationalError) as caught:
            patch.setattr(row_file, "TemporaryFile", faulty)
            con.execute(ORDERED[0])
        assert caught.value.sqlstate == state
        del caught
        con.rollback()
        gc.collect()
        assert all(file.closed for file in files)
        assert len(result(con, ORDERED[0])) == 400


def test_a_limit_keeps_its_rows_if_the_table_moves_during_the_scan():
    with tables(2000) as (con, move, _):
        con.execute("CREATE TABLE r (id integer PRIMARY KEY)")
        con.execute("INSERT INTO r SELECT -id FROM t")
        con.commit()
        con.create_function("moving", ["integer"], "integer", lambda key: (key == -3 and move(), key)[1])
        rows = con.execute("SELECT moving(id) FROM r LIMIT 5000").fetchall()
        assert sorted(rows) == [(key,) for key in range(-2000, 0)]


def test_a_long_serializable_range_still_detects_conflicts(monkeypatch):
    monkeypatch.setattr(serializable, "MOST_DISK_KEYS", 20)
    with tables(400) as (con, move, database), closing(database.connect()) as other:
        move()
        con.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        assert con.execute("SELECT count(s) FROM t WHERE id < 100").fetchall() == [(99,)]
        con.execute("INSERT INTO h (id) VALUES (0)")
        other.execute("DELETE FROM t WHERE id = 90")
        other.commit()
        with pytest.raises(exdbsql.ConflictError):
            con.commit()
