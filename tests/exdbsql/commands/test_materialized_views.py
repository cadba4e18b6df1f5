"""Materialized views: refreshing, dependencies, privileges and durability."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire

SETUP = """CREATE TABLE t (a integer, b varchar(5)); INSERT INTO t VALUES (1, 'x'), (2, 'x');
CREATE MATERIALIZED VIEW m (k) AS SELECT b, sum(a) AS total FROM t GROUP BY b; CREATE UNIQUE INDEX ON m (k)"""


def run(con, script):
    for statement in script.split(";"):
        cursor = con.execute(statement)
    return cursor.fetchall() if cursor.description else None


def connect(folder):
    made = exdbsql.connect(str(folder / "db"))
    made.autocommit = True
    return made


def state(con, script):
    with pytest.raises(exdbsql.Error) as caught:
        run(con, script)
    return caught.value.sqlstate


@pytest.fixture
def con(tmp_path):
    made = connect(tmp_path)
    run(made, SETUP)
    yield made
    made.close()


def test_rows_change_only_with_a_committed_refresh(con):
    assert run(con, "INSERT INTO t VALUES (4, 'x'); SELECT k, total FROM m") == [("x", 3)]
    assert run(con, "BEGIN; REFRESH MATERIALIZED VIEW m; ROLLBACK; SELECT * FROM m") == [("x", 3)]
    assert run(con, "REFRESH MATERIALIZED VIEW CONCURRENTLY m; SELECT * FROM m WHERE k = 'x'") == [("x", 7)]


def test_an_unpopulated_view_can_be_used_in_definitions_only(con):
    run(con, "REFRESH MATERIALIZED VIEW m WITH NO DATA; CREATE VIEW v AS SELECT * FROM m")
    run(con, "CREATE MATERIALIZED VIEW n AS SELECT total FROM v WITH NO DATA")
    assert state(con, "SELECT * FROM v") == state(con, "REFRESH MATERIALIZED VIEW n") == "55000"
    assert run(con, "REFRESH MATERIALIZED VIEW m; REFRESH MATERIALIZED VIEW n; SELECT * FROM n") == [(3,)]


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("script", "code"),
    [
        ("INSERT INTO m VALUES ('y', 1)", "42809"),
        ("UPDATE m SET total = 0", "42809"),
        ("DELETE FROM m", "42809"),
        ("MERGE INTO m USING t ON k = b WHEN MATCHED THEN DELETE", "42809"),
        ("TRUNCATE m", "42809"),
        ("DROP TABLE m", "42809"),
        ("DROP VIEW m", "42809"),
        ("DROP MATERIALIZED VIEW t", "42809"),
        ("REFRESH MATERIALIZED VIEW t", "42809"),
        ("REFRESH MATERIALIZED VIEW missing", "42P01"),
        ("ALTER TABLE m ADD c integer", "42809"),
        ("CREATE TABLE c (k varchar(5) REFERENCES m (k))", "42809"),
        ("DROP TABLE t", "2BP01"),
        ("ALTER TABLE t DROP a", "2BP01"),
        ("CREATE MATERIALIZED VIEW m AS SELECT 1", "42P07"),
        ("CREATE MATERIALIZED VIEW n AS", "42601"),
        ("CREATE TEMP TABLE x (a integer); CREATE MATERIALIZED VIEW n AS SELECT * FROM x", "0A000"),
        ("CREATE UNIQUE INDEX ON m (total); INSERT INTO t VALUES (3, 'y'); REFRESH MATERIALIZED VIEW m", "23505"),
        ("CREATE ROLE r; GRANT ALL ON t, m TO r; SET ROLE r; REFRESH MATERIALIZED VIEW m", "42501"),
        ("CREATE ROLE r; ALTER MATERIALIZED VIEW m OWNER TO r; REFRESH MATERIALIZED VIEW m", "42501"),
    ],
)
def test_a_rejected_statement_keeps_the_rows(con, script, code):
    assert state(con, script) == code
    assert run(con, "SELECT * FROM m") == [("x", 3)]


@pytest.mark.parametrize("drop", ["TABLE t", "MATERIALIZED VIEW m", "SCHEMA public"])
def test_cascade_reaches_through_views(con, drop):
    run(con, "CREATE VIEW v AS SELECT * FROM m; CREATE MATERIALIZED VIEW n AS SELECT * FROM v")
    assert run(con, f"DROP {drop} CASCADE; SELECT relname FROM pg_class WHERE relname <> 't' AND oid >= 16384") == []


def test_the_query_survives_moves_and_new_columns(con):
    run(con, "CREATE SCHEMA s; CREATE MATERIALIZED VIEW n AS SELECT * FROM t; ALTER MATERIALIZED VIEW n SET SCHEMA s")
    run(con, "ALTER TABLE t ADD c date; ALTER TABLE t SET SCHEMA s; ALTER MATERIALIZED VIEW s.n RENAME TO o")
    assert run(con, "DELETE FROM s.t WHERE a = 1; REFRESH MATERIALIZED VIEW s.o; SELECT * FROM s.o") == [(2, "x")]


@pytest.mark.sampled
@pytest.mark.parametrize("ending", ["", "WITH NO DATA"])
@pytest.mark.parametrize("limit", [1, 5])
def test_concurrent_refreshes_do_not_duplicate_rows(con, tmp_path, ending, limit):
    run(
        con, f"CREATE MATERIALIZED VIEW n AS SELECT a FROM t WHERE a > {limit} {ending}; UPDATE t SET a = 9 WHERE a = 2"
    )
    other = connect(tmp_path)
    run(other, "BEGIN ISOLATION LEVEL REPEATABLE READ; REFRESH MATERIALIZED VIEW n")
    run(con, "REFRESH MATERIALIZED VIEW n")
    assert state(other, "COMMIT") == "40001"
    other.close()
    assert run(con, "SELECT * FROM n") == [(9,)]


def test_a_view_survives_a_restart(tmp_path):
    con = connect(tmp_path)
    run(con, SETUP)
    con.close()
    again = connect(tmp_path)
    assert run(again, "DELETE FROM t; SELECT * FROM m") == [("x", 3)]
    assert run(again, "REFRESH MATERIALIZED VIEW m; SELECT * FROM m") == []
    again.close()


def test_the_definition_round_trips():
    script = "CREATE VIEW v AS SELECT 1 AS a; CREATE MATERIALIZED VIEW m (a integer) AS SELECT a FROM v"
    made = Dictionary().with_all(parse_ddl(script))
    assert dictionary_from_wire(Dictionary, dictionary_to_wire(made)) == made
    assert Dictionary().with_all(parse_ddl(made.to_sql())) == made


def test_only_the_owner_can_run_the_stored_query():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE ROLE reader")
        con.execute("CREATE MATERIALIZED VIEW m AS SELECT 1")
        con.execute("GRANT SELECT ON m TO reader")
        assert con.execute("TABLE pg_query_of.m").fetchall() == [(1,)]
        con.execute("SET ROLE reader")
        with pytest.raises(exdbsql.ProgrammingError, match="must be owner"):
            con.execute("TABLE pg_query_of.m")


def test_a_refresh_calls_python_functions_and_keeps_the_dates_beside_them():
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.create_function("twice", ["integer"], "integer", lambda n: 2 * n)
        con.execute("SET datestyle = dmy")
        con.execute("CREATE MATERIALIZED VIEW m AS SELECT twice(2), date '02/01/2020'::text")
        con.execute("RESET datestyle")
        con.execute("REFRESH MATERIALIZED VIEW m")
        assert con.execute("TABLE m").fetchall() == [(4, "2020-01-02")]
