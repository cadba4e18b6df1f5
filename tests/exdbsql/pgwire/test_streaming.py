"""Large results are computed while the client reads them."""

import itertools
import threading

import psycopg
import pytest
from psycopg import errors

from exdbsql.commands.copy import writing
from exdbsql.commands.result_rows import ResultRows
from exdbsql.engine.query import compilation
from exdbsql.scheduling import scheduler
from exdbsql.schema.threads.preemption import is_scheduled
from exdbsql.session import streams
from waiting import eventually

ROWS = 3000
ENDLESS = "SELECT a.id, b.id, c.id, c.k FROM t a, t b, t c"


@pytest.fixture
def connect(conninfo):
    opened = []

    def connect():
        opened.append(psycopg.connect(conninfo, autocommit=True, sslmode="disable"))
        return opened[-1]

    first = connect()
    first.execute("DROP TABLE t")
    first.execute("CREATE TABLE t (id integer PRIMARY KEY, k integer, r real); CREATE INDEX t_k ON t (k)")
    first.execute(f"INSERT INTO t SELECT n, n, 4.7 FROM generate_series(1, {ROWS}) n")
    yield connect
    for one in opened:
        one.close()


@pytest.fixture
def small_batches(monkeypatch):
    monkeypatch.setattr(streams, "BATCH_ROWS", 5)


def first_rows(client, sql, count=3):
    client.execute(f"BEGIN; DECLARE c NO SCROLL CURSOR FOR {sql}")
    rows = client.execute(f"FETCH {count} FROM c").fetchall()
    client.execute("ROLLBACK")
    return rows


@pytest.mark.parametrize(
    "sql",
    [
        ENDLESS,
        ENDLESS + " LIMIT 1000000000000 OFFSET 2",
        f"SELECT * FROM ({ENDLESS}) s (a, b, c, d) WHERE a + b > 0",
        f"SELECT 1, 2, 3, 4 UNION ALL {ENDLESS}",
        "SELECT n, random(), gen_random_uuid(), now() FROM generate_series(1, 1000000000000) n",
        "SELECT generate_series(1, 1000000000000)",
        "SELECT a.id, s.k FROM t a CROSS JOIN t b CROSS JOIN t c LEFT JOIN (SELECT DISTINCT k FROM t) s ON s.k = c.k",
        "WITH w AS (SELECT max(k) FROM t) SELECT *, (TABLE w) FROM t a, t b, t c",
    ],
)
def test_a_cursor_reads_a_result_that_no_memory_could_hold(connect, sql):
    client = connect()
    client.execute("SET work_mem = '200MB'")
    assert len(first_rows(client, sql)) == 3


@pytest.mark.sampled
@pytest.mark.parametrize(
    "sql",
    [
        "SELECT * FROM t",
        "SELECT id, r, k / 7.0, 1 / 3.0 * k FROM t WHERE id % 3 > 0",
        "SELECT id FROM t WHERE k > 10 ORDER BY k DESC LIMIT 2500 OFFSET 7",
        "SELECT id FROM t ORDER BY id LIMIT 100",
        "SELECT a.id, (SELECT k FROM t WHERE id = a.id + 1) FROM t a LEFT JOIN t b ON a.id = 2 * b.k",
        "SELECT id, generate_series(1, 2), unnest(ARRAY[k]) FROM (SELECT * FROM t LIMIT 50) s",
        "SELECT id, repeat('x', 200000) FROM t WHERE id < 30",
        "SELECT id FROM t WHERE id <= 32",
        "SELECT id FROM t WHERE id <= 40",
        "SELECT id FROM t WHERE id < 0",
    ],
)
def test_batches_give_the_rows_of_the_whole_result(connect, service, small_batches, sql):
    client, session = connect(), service.database.open_session()
    expected = session.execute(sql).rows
    session.close()
    for binary in (False, True):
        cursor = client.execute(sql, binary=binary)
        assert cursor.statusmessage == f"SELECT {len(expected)}"
        assert binary or cursor.fetchall() == expected
    for options in ("", "(FORMAT binary)"):
        with client.cursor() as cursor:
            with cursor.copy(f"COPY ({sql}) TO STDOUT {options}") as copy:
                assert sum(1 for _ in copy.rows()) == len(expected)
            assert cursor.rowcount == len(expected)


@pytest.mark.parametrize(
    "wide", ["repeat('x', id * 500)", "ARRAY[repeat('x', id * 500)]", "to_jsonb(repeat('x', id * 500))"]
)
@pytest.mark.parametrize("query", ["{}", "SELECT s.* FROM ({}) s"])
def test_a_batch_ends_when_its_rows_widen(connect, service, wide, query):
    connect()
    session = service.database.open_session()
    session.streams.is_enabled = True
    _, first, _, more = session.run(query.format(f"SELECT id, CASE WHEN id > 1500 THEN {wide} END FROM t"))
    assert [len(first), len(more()), len(more())] == [1503, 3, 3]
    session.close()


def test_a_finished_stream_keeps_no_plan(connect, service):
    connect()
    session = service.database.open_session()
    session.streams.is_enabled = True
    more = session.run("SELECT * FROM t")[3]
    assert more.__self__._query is not None
    assert len(more()) == ROWS - streams.BATCH_ROWS
    assert more.__self__._query is None and more() is None
    session.close()


def test_copy_writes_wide_rows_one_by_one():
    narrow, wide = [("x",)] * 500, [(None,), *[("x" * 100_000,)] * 99]
    assert [len(part) for part in writing._in_parts([narrow + wide])] == [500, *[1] * 100]


@pytest.mark.parametrize(
    ("sql", "is_compiled"),
    [
        ("SELECT m.a, t.k FROM m JOIN t ON t.id = m.a", False),
        ("SELECT a + 1, t.k FROM m LEFT JOIN t ON t.id = m.a ORDER BY 1", False),
        ("SELECT a, (SELECT max(k) FROM t WHERE k < a) FROM m WHERE a IN (SELECT k FROM t)", False),
        ("SELECT m.a, t.k FROM m JOIN t ON t.k = m.a", True),
        ("SELECT a FROM m UNION ALL SELECT k FROM t", True),
        ("SELECT repeat('x', a) FROM m", True),
        ("SELECT generate_series(1, a) FROM m", True),
    ],
)
def test_the_streaming_form_is_compiled_only_if_the_result_can_be_large(connect, monkeypatch, sql, is_compiled):
    client, compiled, compile_stream = connect(), [], compilation.compile_stream
    client.execute("CREATE TABLE m AS SELECT generate_series(1, 20) a")
    monkeypatch.setattr(compilation, "compile_stream", lambda *given: compiled.append(1) or compile_stream(*given))
    assert len(client.execute(sql).fetchall()) >= 20
    assert bool(compiled) == is_compiled


CHANGES = [
    "UPDATE t SET k = -k",
    "DELETE FROM t WHERE id % 2 = 0; INSERT INTO t VALUES (0, 500, 1)",
    "TRUNCATE t",
    "DROP TABLE t",
    "DROP INDEX t_k; UPDATE t SET k = 3001 - k; DELETE FROM t WHERE id % 3 = 0",
    "UPDATE t SET k = k + 1; ALTER TABLE t DROP COLUMN k",
    "UPDATE t SET k = k + 1; ALTER TABLE t ALTER k TYPE text; UPDATE t SET k = 'x'",
    "UPDATE t SET k = k + 1; ALTER TABLE t ADD COLUMN n integer DEFAULT 1; UPDATE t SET k = 0",
    "ALTER TABLE t RENAME TO u; UPDATE u SET k = 0",
]


@pytest.mark.sampled
@pytest.mark.parametrize("change", CHANGES)
def test_a_cursor_keeps_its_snapshot(connect, small_batches, change):
    client, other = connect(), connect()
    queries = {
        "scan": "SELECT id, k FROM t LIMIT 5000",
        "range": "SELECT id, k FROM t WHERE k > 0 ORDER BY k",
        "lookup": "SELECT n, (SELECT k FROM t WHERE id = n) FROM generate_series(1, 3000) n",
        "seek": "SELECT (SELECT id FROM t WHERE k = n), n FROM generate_series(1, 3000) n",
    }
    for name, sql in queries.items():
        client.execute(f"DECLARE {name} CURSOR WITH HOLD FOR {sql}")
    for statement in change.split(";"):
        other.execute(statement)
    for name in queries:
        assert sorted(client.execute(f"FETCH ALL FROM {name}")) == [(n, n) for n in range(1, ROWS + 1)], name


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_cursor_sees_only_the_earlier_writes_of_its_transaction(connect, small_batches, isolation):
    client = connect()
    client.execute(f"BEGIN ISOLATION LEVEL {isolation}; UPDATE t SET k = 0 WHERE id > 50")
    client.execute("DECLARE c CURSOR WITH HOLD FOR SELECT (SELECT k FROM t WHERE id = n) FROM generate_series(1, 99) n")
    client.execute("UPDATE t SET k = 1")
    rows = client.execute("FETCH 60 FROM c").fetchall()
    client.execute("COMMIT")
    assert rows + client.execute("FETCH ALL FROM c").fetchall() == [(n * (n <= 50),) for n in range(1, 100)]


def test_serializable_validates_what_later_batches_have_read(connect, small_batches):
    client = connect()
    client.execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
    client.execute("DECLARE c CURSOR FOR SELECT (SELECT k FROM t WHERE id = n) FROM generate_series(1, 99) n")
    client.execute("FETCH ALL FROM c; UPDATE t SET k = 0 WHERE id = 1000")
    connect().execute("UPDATE t SET k = 0 WHERE id = 99")
    with pytest.raises(errors.SerializationFailure):
        client.execute("COMMIT")


MOVES = ["FETCH 3", "MOVE 50", "FETCH BACKWARD 20", "FETCH ABSOLUTE 150", "FETCH RELATIVE -2", "FETCH RELATIVE 0"]
MOVES += ["FETCH LAST", "FETCH ABSOLUTE -30", "MOVE ALL", "FETCH ALL", "FETCH BACKWARD ALL", "FETCH RELATIVE 500"]


@pytest.mark.sampled
def test_a_streamed_cursor_moves_like_a_stored_one(connect, small_batches):
    client = connect()
    client.execute("BEGIN")
    for moves in itertools.product(MOVES, repeat=2):
        client.execute("CLOSE ALL; DECLARE a CURSOR FOR SELECT generate_series(1, 200)")
        client.execute("DECLARE b SCROLL CURSOR FOR SELECT generate_series(1, 200)")
        for move in (*moves, "FETCH 2"):
            a, b = (client.execute(f"{move} FROM {name}") for name in "ab")
            assert a.statusmessage == b.statusmessage, moves
            assert a.description is None or a.fetchall() == b.fetchall(), moves


def test_rows_beyond_the_history_are_discarded():
    batches = ([(n,)] * 10 for n in itertools.count(1))
    rows = ResultRows([(0,)] * 10, lambda: next(batches), history_bytes=5000)
    rows.load(30, 1)
    assert rows.offset(0) == 0
    rows.load(10_000, 25)
    assert len(rows.kept) < 50 and rows.kept[rows.offset(10_000 - 25)] == (997,)
    with pytest.raises(Exception, match="can only scan forward"):
        rows.offset(0)


def test_the_history_counts_the_wide_row_that_ends_a_batch():
    rows = ResultRows([], lambda: [(None,), ("x" * 10_000,)], history_bytes=50_000)
    rows.load(100, 1)
    assert len(rows.kept) < 10


def test_an_error_follows_the_rows_that_were_sent(connect, service):
    client, rows = connect(), []
    sql = "SELECT n / (9000 - n) FROM generate_series(1, 10000) n"
    with pytest.raises(errors.DivisionByZero):
        rows.extend(client.cursor().stream(sql))
    assert 0 < len(rows) < 9000
    with pytest.raises(errors.DivisionByZero), client.cursor().copy(f"COPY ({sql}) TO STDOUT") as copy:
        list(copy)
    with pytest.raises(errors.DivisionByZero):
        client.execute(f"DELETE FROM t; {sql}; SELECT 1")
    assert client.execute("SELECT count(*) FROM t").fetchone() == (ROWS,)
    client.execute(f"BEGIN; DECLARE c CURSOR FOR {sql}; SAVEPOINT s")
    with pytest.raises(errors.DivisionByZero):
        client.execute("FETCH ALL FROM c")
    client.execute("ROLLBACK TO s")
    with pytest.raises(errors.ObjectNotInPrerequisiteState):
        client.execute("FETCH 1 FROM c")
    client.execute("ROLLBACK")
    assert not service.database.engine.snapshots.holders


FAILS_LATE = "DECLARE c CURSOR WITH HOLD FOR SELECT n / (9000 - n) FROM generate_series(1, 10000) n"


@pytest.mark.parametrize(
    "statements",
    [
        ["BEGIN", "INSERT INTO w VALUES (1)", FAILS_LATE, "COMMIT"],
        ["BEGIN ISOLATION LEVEL SERIALIZABLE", FAILS_LATE, "INSERT INTO w VALUES (1)", "COMMIT AND CHAIN"],
        [f"INSERT INTO w VALUES (1); {FAILS_LATE}"],
    ],
)
def test_an_error_in_a_held_cursor_fails_the_commit_of_writes(pg, statements):
    for statement in statements[:-1]:
        pg.execute(statement)
    with pytest.raises(errors.DivisionByZero):
        pg.execute(statements[-1])
    assert pg.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    assert pg.execute("SELECT count(*) FROM w").fetchone() == (0,)
    with pytest.raises(errors.InvalidCursorName):
        pg.execute("FETCH 1 FROM c")


def test_a_held_cursor_that_has_failed_does_not_fail_the_commit(pg):
    pg.execute(f"BEGIN; INSERT INTO w VALUES (1); {FAILS_LATE}; SAVEPOINT s")
    with pytest.raises(errors.DivisionByZero):
        pg.execute("FETCH ALL FROM c")
    pg.execute("ROLLBACK TO s; COMMIT")
    assert pg.execute("SELECT count(*) FROM w").fetchone() == (1,)


@pytest.mark.parametrize("declare", ["{}", "BEGIN; {}; COMMIT"])
def test_a_held_cursor_without_writes_stays_lazy(connect, declare):
    client = connect()
    client.execute("SET work_mem = '200MB'")
    client.execute(declare.format(f"DECLARE c NO SCROLL CURSOR WITH HOLD FOR {ENDLESS}"))
    client.execute("BEGIN; UPDATE t SET k = 0 WHERE id = 1; COMMIT")
    assert len(client.execute("FETCH 5000 FROM c").fetchall()) == 5000


def test_a_commit_that_completes_a_cursor_runs_in_the_pool_and_can_time_out(connect, monkeypatch):
    client, threads, load = connect(), [], ResultRows.load
    monkeypatch.setattr(ResultRows, "load", lambda *arguments: threads.append(is_scheduled()) or load(*arguments))
    client.execute(f"BEGIN; UPDATE t SET k = 0 WHERE id = 1; DECLARE c CURSOR WITH HOLD FOR {ENDLESS}")
    client.execute("SET statement_timeout = 100")
    with pytest.raises(errors.QueryCanceled):
        client.execute("COMMIT")
    assert set(threads) == {True}
    assert client.execute("SELECT k FROM t WHERE id = 1").fetchone() == (1,)


def read_endlessly(client, how):
    """Yield once per row."""
    if how == "copy":
        with client.cursor().copy(f"COPY ({ENDLESS}) TO STDOUT") as copy:
            yield from copy
    else:
        yield from client.cursor().stream(ENDLESS)


@pytest.mark.sampled
@pytest.mark.parametrize("how", ["query", "copy"])
@pytest.mark.parametrize("by", ["request", "function", "timeout"])
def test_a_stalled_result_can_be_cancelled(connect, service, how, by):
    client, other = connect(), connect()
    pid = client.info.backend_pid
    if by == "timeout":
        client.execute("SET statement_timeout = 200")
    with pytest.raises(errors.QueryCanceled):
        rows = read_endlessly(client, how)
        next(rows)
        if by == "request":
            client.cancel_safe()
        elif by == "function":
            assert other.execute("SELECT state FROM pg_stat_activity WHERE pid = %s", [pid]).fetchone() == ("active",)
            other.execute("SELECT pg_cancel_backend(%s)", [pid])
        for _ in rows:
            pass
    assert other.execute("SELECT state FROM pg_stat_activity WHERE pid = %s", [pid]).fetchone() == ("idle",)
    assert not service.database.engine.snapshots.holders


def test_a_stalled_client_blocks_nobody_and_can_be_terminated(connect, service):
    client, other = connect(), connect()
    client.pgconn.send_query(ENDLESS.encode())
    while not service.database.engine.snapshots.holders:
        threading.Event().wait(0.01)
    other.execute("TRUNCATE t")
    assert other.execute("SELECT pg_terminate_backend(%s, 60000)", [client.info.backend_pid]).fetchone() == (True,)
    assert not service.database.engine.snapshots.holders


@pytest.mark.sampled
def test_a_terminated_client_that_reads_the_rest_is_not_cut_off_again(connect, service, monkeypatch):
    monkeypatch.setattr(scheduler, "TERMINATE_S", 600)
    client, other = connect(), connect()
    rows = read_endlessly(client, "query")
    next(rows)
    (link,) = [link for link in list(service.links) if link._handler.session.streams.is_sending]
    eventually(lambda: not link._may_write)
    other.execute("SELECT pg_terminate_backend(%s)", [client.info.backend_pid])
    eventually(link._transport.is_closing)
    with pytest.raises(psycopg.OperationalError):
        list(rows)
    eventually(lambda: link not in service.links and link._transport.get_protocol() is None)
    link.cut_off()


def test_the_statistics_count_all_rows_of_one_call(connect):
    client = connect()
    client.execute("SELECT k + id FROM t")
    found = client.execute("SELECT calls, rows FROM pg_stat_statements WHERE query = 'SELECT k + id FROM t'")
    assert found.fetchall() == [(1, ROWS)]


@pytest.mark.parametrize("cursor_class", [psycopg.Cursor, psycopg.ClientCursor])
def test_only_some_variants_of_a_statement_may_stream(connect, cursor_class):
    cursor, ids = cursor_class(connect()), [(n,) for n in range(1, ROWS + 1)]
    for order in ("up", "down") * 2:
        cursor.execute("SELECT id FROM t ORDER BY CASE WHEN %s = 'up' THEN id ELSE -id END", (order,), prepare=True)
        assert cursor.fetchall() == (ids if order == "up" else ids[::-1])
