"""pg_stat_statements, the transaction counters and the slow-statement log."""

from contextlib import suppress

import psycopg
import pytest

import exdbsql
from exdbsql.monitoring import statements
from exdbsql.monitoring.query_text import HIDDEN, normalize
from exdbsql.monitoring.status import database_status

ERRORS = (exdbsql.Error, psycopg.Error)


def figures(admin, pattern, columns="calls, rows"):
    return admin.execute(f"SELECT {columns} FROM pg_stat_statements WHERE query LIKE ?", (pattern,)).fetchall()


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("SELECT 1, 'it''s', E'\\'', $$x$$, true;", "SELECT $1, $2, $3, $4, $5"),
        ("SELECT a - 1 FROM t2 WHERE b = -2.5 AND c = $2", "SELECT a - $3 FROM t2 WHERE b = $4 AND c = $2"),
        ("SELECT a IS TRUE, b ORDER BY 1, f(a, 7), 2 LIMIT 5", "SELECT a IS TRUE, b ORDER BY 1, f(a, $1), 2 LIMIT $2"),
        ("ALTER ROLE a PASSWORD secret", "ALTER ROLE a PASSWORD $1"),
        ("SELECT '" + "x" * 9000 + "'", "SELECT $1"),
        (";", ""),
    ],
    ids=range(6),
)
def test_constants_become_parameters(sql, expected):
    assert normalize(sql)[1] == expected


def test_the_id_depends_on_the_shape_only():
    assert normalize("SELECT a FROM t WHERE k=-1")[0] == normalize("select a /* c */ from T where k = ?;")[0]
    assert normalize("SELECT a, b FROM t ORDER BY 1")[0] != normalize("SELECT a, b FROM t ORDER BY 2")[0]


@pytest.mark.parametrize("begin", [None, "BEGIN", "BEGIN ISOLATION LEVEL READ COMMITTED"])
def test_calls_and_rows_are_exact_while_times_are_sampled(admin, database, begin, monkeypatch):
    monkeypatch.setattr("exdbsql.session.statement_timer.FAST_S", 60)
    before = database.statistics.totals().commits
    for i in range(400):
        if begin:
            admin.execute(begin)
        admin.execute("SELECT v FROM w WHERE k = ?", (i % 4,))
        admin.execute("UPDATE w SET v = v + 1 WHERE k = ?", (i % 4,))
        if begin:
            admin.commit()
    assert database.statistics.totals().commits - before == 400
    assert figures(admin, "% WHERE k = ?") == [(400, 300)] * 2
    assert figures(admin, "UPDATE%", "mean_exec_time BETWEEN min_exec_time AND max_exec_time") == [(True,)]
    if begin == "BEGIN":
        assert max(usage.timed for usage in database.statistics.statements.entries().values()) < 110
    admin.execute("SELECT pg_stat_statements_reset()")
    admin.execute("SELECT v FROM w WHERE k = ?", (1,))
    assert figures(admin, "% WHERE k = ?") == [(1, 1)]


def test_a_slow_call_of_a_usually_fast_shape_is_recorded(admin, caplog, monkeypatch):
    monkeypatch.setattr("exdbsql.session.statement_timer.FAST_S", 60)
    admin.execute("SET log_min_duration_statement = 5")
    for seconds in [0.0] * 150 + [0.006]:
        caplog.clear()
        admin.execute("SELECT pg_sleep(?)", (seconds,))
    assert logged(caplog) == ["SELECT pg_sleep(?)"]
    assert figures(admin, "%sleep%", "calls, rows, max_exec_time >= 6") == [(151, 151, True)]


def test_every_kind_of_client_is_counted(admin, client):
    connection, _ = client()
    for k in range(8):
        connection.execute(f"SELECT v FROM w WHERE k = {k}")
        connection.execute(f"SET application_name = 'a{k}'")
    mark = "%s" if client.kind == "postgresql" else "?"
    connection.cursor().executemany(f"INSERT INTO w VALUES ({mark}, 0)", [(k,) for k in range(10, 40)])
    with pytest.raises(ERRORS):
        connection.execute("INSERT INTO w VALUES (1, 0)")
    assert figures(admin, "SELECT v FROM w WHERE k = $1") == [(8, 3)]
    assert figures(admin, "SET application_name = $1") == [(8, 0)]
    assert figures(admin, "INSERT INTO w VALUES%") == [(30, 30)]


def test_copy_and_prepared_statements(admin):
    with admin.cursor().copy("COPY w FROM STDIN") as copy:
        copy.write("7\t0\n8\t0\n")
    admin.execute("PREPARE p AS SELECT k FROM w")
    admin.execute("EXECUTE p")
    assert [figures(admin, start) for start in ("COPY%", "SELECT k %", "EXECUTE%")] == [[(1, 2)], [(1, 5)], []]


def test_the_usual_report_runs(admin):
    admin.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
    admin.execute("SELECT pg_sleep(0.01)")
    report = """
        SELECT rolname, datname, round(total_exec_time::numeric, 2) >= 10,
               100.0 * shared_blks_hit / nullif(shared_blks_hit + shared_blks_read, 0)
        FROM public.pg_stat_statements JOIN pg_roles r ON r.oid = userid JOIN pg_database d ON d.oid = dbid
        WHERE query = 'SELECT pg_sleep($1)' ORDER BY total_exec_time + total_plan_time DESC LIMIT 5"""
    assert admin.execute(report).fetchall() == [("exdb", "test", True, None)]
    admin.execute("SELECT pg_stat_statements_reset(0, 0, queryid) FROM pg_stat_statements WHERE query ~ 'pg_sleep'")
    assert (figures(admin, "%pg_sleep%"), figures(admin, "INSERT%")) == ([], [(1, 3)])


def test_the_least_called_shapes_are_evicted(admin, monkeypatch):
    monkeypatch.setattr(statements, "MAX_SHAPES", 10)
    for i in range(30):
        admin.execute("SELECT 1 AS frequent")
        admin.execute(f"SELECT 1 AS rare{i}")
    assert len(figures(admin, "%")) == 10
    assert figures(admin, "%frequent") == [(30, 30)]
    assert admin.execute("SELECT dealloc > 0 FROM pg_stat_statements_info").fetchone() == (True,)


def test_a_role_reads_only_its_own_statements(admin, database):
    admin.execute("CREATE ROLE guest")
    admin.execute("SET log_min_duration_statement = 0")
    for sql in ("SELECT 1 AS shared", "SELECT 1 AS private", "SET ROLE guest", "SELECT 1 AS shared"):
        admin.execute(sql)
    assert (figures(admin, "%shared"), figures(admin, "%private")) == ([(1, 1)], [])
    assert figures(admin, HIDDEN, "DISTINCT queryid") == [(None,)]
    assert "private" not in admin.execute("SELECT exdb_status()::text").fetchone()[0]
    assert {table.rows for table in database_status(database, "guest").tables} == {None}
    assert admin.execute("SELECT DISTINCT n_live_tup FROM pg_stat_user_tables").fetchall() == [(None,)]


def test_only_a_superuser_controls_the_log_and_the_reset(admin, service):
    admin.execute("CREATE ROLE guest LOGIN")
    admin.execute("ALTER ROLE guest SET log_min_duration_statement = '2s'")
    url = f"postgresql://guest@{service.address}/test?sslmode=disable"
    with psycopg.connect(url, autocommit=True) as guest:
        assert guest.execute("SHOW log_min_duration_statement").fetchone() == ("2s",)
        for sql in (
            "SET log_min_duration_statement = -1",
            "ALTER ROLE guest SET log_min_duration_statement = -1",
            "SELECT pg_stat_statements_reset()",
        ):
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                guest.execute(sql)
    with pytest.raises(psycopg.OperationalError, match="permission denied"):
        psycopg.connect(url, options="-c log_min_duration_statement=-1")


def test_commits_rollbacks_and_conflicts(admin, client):
    connection, _ = client()
    totals = "SELECT xact_commit, xact_rollback, conflicts FROM pg_stat_database WHERE datname = current_database()"
    before = admin.execute(totals).fetchone()
    for sql in ("BEGIN", "DELETE FROM w", "ROLLBACK", "BEGIN ISOLATION LEVEL REPEATABLE READ", "SELECT * FROM w"):
        connection.execute(sql)
    admin.execute("UPDATE w SET v = 1 WHERE k = 1")
    for sql in ("UPDATE w SET v = 2 WHERE k = 1", "COMMIT", "INSERT INTO w VALUES (1, 1)"):
        with suppress(*ERRORS):
            connection.execute(sql)
    assert [now - then for now, then in zip(admin.execute(totals).fetchone(), before, strict=True)] == [1, 3, 1]
    by_table = "SELECT relname, n_live_tup, conflicts FROM pg_stat_user_tables WHERE conflicts > 0"
    assert admin.execute(by_table).fetchall() == [("w", 3, 1)]


def logged(caplog):
    return [record.fields["query"] for record in caplog.records if record.name == "exdbsql.statements"]


def test_the_log_follows_the_threshold(client, caplog):
    connection, _ = client()
    for threshold in ("'1h'", "5", "-1"):
        connection.execute(f"SET log_min_duration_statement = {threshold}")
        connection.execute(f"SELECT pg_sleep(0.006), {threshold}")
    assert [query for query in logged(caplog) if "sleep" in query] == ["SELECT pg_sleep(0.006), 5"]


def test_each_statement_is_logged_once_on_one_line(client, caplog):
    connection, _ = client()
    connection.execute("SET log_min_duration_statement = 0")
    caplog.clear()
    script = ["BEGIN", "UPDATE w\nSET v = 1 WHERE k = 1", "COMMIT", "SELECT 1 / (v - 1) FROM w"] * 3
    for sql in script:
        with suppress(*ERRORS):
            connection.execute(sql)
    assert [query for query in logged(caplog) if query != "BEGIN"] == [sql for sql in script if sql != "BEGIN"]
    assert all("\n" not in message for message in caplog.messages)


def test_passwords_appear_nowhere(admin, database, caplog):
    admin.execute("SET log_min_duration_statement = 0")
    for sql in (
        "CREATE ROLE ann PASSWORD 'hunter2'",
        "ALTER USER ann PASSWORD $x$hunter2$x$",
        'ALTER ROLE ann PASSWORD "hunter2"',
        "ALTER ROLE ann PASWORD 'hunter2'",
        "SELECT 'hunter2' AS password_hash",
    ):
        with suppress(exdbsql.ProgrammingError):
            admin.execute(sql)
    assert "CREATE ROLE ann PASSWORD $1" in logged(caplog)
    assert "hunter2" not in caplog.text + str(figures(admin, "%", "query")) + str(database_status(database))
