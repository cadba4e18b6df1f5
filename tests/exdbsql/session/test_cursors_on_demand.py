"""Cursors and loops compute the rows that they fetch, as of their start, and keep many rows in a file."""

import pytest

import exdbsql
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.session import streams

FAILS_LATE = "SELECT id, 1 / (id - 300) FROM t ORDER BY id"


@pytest.fixture(params=["memory", "disk"])
def con(request, monkeypatch):
    monkeypatch.setattr(streams, "BATCH_ROWS", 20)
    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute(f"CREATE TABLE t (id int PRIMARY KEY, v int) WITH (storage = {request.param})")
        con.execute("INSERT INTO t SELECT generate_series(1, 300), 1")
        con.session.engine.placement.spill_bytes = 5000
        yield con


@pytest.mark.parametrize("before", ["SELECT", "UPDATE t SET v = 2", "ALTER TABLE t ADD c int"])
def test_a_scroll_cursor(con, before):
    for sql in ("BEGIN", before, f"DECLARE c SCROLL CURSOR FOR {FAILS_LATE}", "DELETE FROM t WHERE id > 1"):
        con.execute(sql)
    moves = ("ABSOLUTE 150", "PRIOR", "RELATIVE 51", "FIRST")
    assert [con.execute(f"FETCH {move} c").fetchone()[0] for move in moves] == [150, 149, 200, 1]
    assert isinstance(con.session.block.cursors["c"].rows.kept, RowFile)
    assert con.execute("DELETE FROM t WHERE CURRENT OF c RETURNING id").fetchall() == [(1,)]
    with pytest.raises(exdbsql.DataError):
        con.execute("FETCH LAST c")
    con.rollback()


def test_commit_stores_a_held_cursor_in_a_file(con):
    for sql in ("BEGIN", "DECLARE c CURSOR WITH HOLD FOR TABLE t ORDER BY id", "MOVE 100 c", "DELETE FROM t", "COMMIT"):
        con.execute(sql)
    assert isinstance(con.session.block.cursors["c"].rows.kept, RowFile)
    assert con.execute("FETCH ALL c").fetchall() == [(n, 1) for n in range(101, 301)]


@pytest.mark.parametrize("volatility", ["VOLATILE", "STABLE"])
def test_a_routine_stops_early(con, volatility):
    con.execute(f"""CREATE FUNCTION f() RETURNS int[] {volatility} LANGUAGE plpgsql AS $$
        DECLARE a record; b record; d record; c SCROLL CURSOR FOR {FAILS_LATE};
        BEGIN
            FOR a IN {FAILS_LATE} LOOP EXIT WHEN a.id = 70; END LOOP;
            FOR b IN EXECUTE '{FAILS_LATE}' LOOP EXIT; END LOOP;
            FOR r IN c LOOP EXIT; END LOOP;
            OPEN c; MOVE 200 IN c; FETCH RELATIVE -195 FROM c INTO d; CLOSE c;
            RETURN ARRAY[a.id, b.id, d.id];
        END $$""")
    assert con.execute("SELECT DISTINCT f() FROM generate_series(1, 10)").fetchall() == [([70, 1, 5],)]


@pytest.mark.sampled
@pytest.mark.parametrize("source", ["c", "SELECT id, b.v FROM t JOIN t b USING (id) ORDER BY id"])
@pytest.mark.parametrize(
    ("before", "midway"),
    [("NULL", "COMMIT"), ("UPDATE t SET v = 1", "NULL"), ("ALTER TABLE t ADD x int", "CREATE TABLE u ()")],
)
def test_a_loop_does_not_see_its_writes(con, source, before, midway):
    con.execute(f"""DO $$ DECLARE r record; n int = 0; c CURSOR FOR TABLE t; BEGIN
        {before};
        FOR r IN {source} LOOP
            n = n + r.v;
            UPDATE t SET v = v + 1 WHERE id = 301 - r.id;
            INSERT INTO t VALUES (r.id + 300, r.v);
            IF n = 170 THEN {midway}; END IF;
        END LOOP;
    END $$""")
    assert con.execute("SELECT v, count(*) FROM t GROUP BY v ORDER BY v").fetchall() == [(1, 300), (2, 300)]
