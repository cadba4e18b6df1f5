"""Which statements an event loop may run in its own thread."""

import pytest

import exdbsql as exdb
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.session.forecast import FEW_BYTES
from exdbsql.session.session import Session

SCHEMA = (
    "CREATE TABLE p (id integer PRIMARY KEY, u integer UNIQUE, v text, n numeric(6, 2) CHECK (n > 0))",
    "CREATE TABLE c (id serial PRIMARY KEY, pu integer REFERENCES p (u) ON DELETE CASCADE, w integer DEFAULT 5, t timestamp DEFAULT now())",
    "CREATE TABLE own (id integer PRIMARY KEY, up integer REFERENCES own)",
    "CREATE VIEW all_of_p AS SELECT * FROM p",
    "CREATE TABLE computed (id integer PRIMARY KEY, v text, n integer)",
    "CREATE INDEX by_length ON computed (length(repeat(v, 1000000)))",
    "CREATE TABLE partial (id integer PRIMARY KEY, v text, n integer)",
    "CREATE UNIQUE INDEX those_like_that ON partial (n) WHERE v ~ '(a+)+b'",
    "CREATE TABLE lowered (id integer PRIMARY KEY, v text, n integer)",
    "CREATE UNIQUE INDEX by_lower ON lowered (lower(v), (n + 1)) WHERE n > 5",
    "CREATE TABLE tree (id integer PRIMARY KEY, up integer REFERENCES tree)",
    "CREATE INDEX by_up ON tree (up)",
)

SHORT = (
    "DELETE FROM tree WHERE id IN (1, 2, 3)",
    "UPDATE p SET v = CASE WHEN u = 1 THEN 'a' WHEN u = 2 THEN 'b' END WHERE u IN (1, 2)",
    "SELECT 1",
    "SELECT count(*) FROM p WHERE id = 1",
    "SELECT * FROM p WHERE u = ?",
    "UPDATE p SET v = md5(v) WHERE u = ?",
    "SELECT * FROM c LEFT JOIN p ON p.id = 5 WHERE c.id = 1",
    "SELECT EXISTS (SELECT 1 FROM p WHERE id = ?)",
    "INSERT INTO c (pu) VALUES (1)",
    "SELECT * FROM p WHERE id = ?",
    "SELECT v, id + 1 FROM p WHERE id = 3 AND v > 'a'",
    "INSERT INTO p VALUES (?, ?, ?, ?)",
    "INSERT INTO p (id) VALUES (1), (2) ON CONFLICT (id) DO NOTHING",
    "INSERT INTO c (id, pu, w, t) VALUES (1, 1, 1, '2020-01-01') RETURNING id",
    "UPDATE p SET v = 'x' WHERE id = 1",
    "UPDATE p SET n = n + 1, v = ? WHERE id = ? AND n > 5",
    "UPDATE p SET v = upper(coalesce(v, '') || 'x'), n = CASE WHEN u IN (1, 2) THEN n ELSE n / 2 END WHERE id = 1",
    "INSERT INTO c (id, pu) VALUES (1, 1)",
    "UPDATE c SET pu = 7 WHERE id = 1",
    "DELETE FROM c WHERE id = 3",
    "INSERT INTO own VALUES (1, 1)",
    "UPDATE own SET up = 2 WHERE id = 1",
    "INSERT INTO lowered VALUES (1, 'A', 6)",
    "UPDATE lowered SET v = 'B' WHERE id = 1",
    "SELECT v FROM computed WHERE id = 1",
)

NOT_SHORT = (
    "DELETE FROM tree WHERE up IN (1, 2, 3)",
    "DELETE FROM tree WHERE id IN (SELECT 1)",
    f"DELETE FROM tree WHERE id IN {tuple(range(200))}",
    "SELECT * FROM p",
    "SELECT * FROM p WHERE v = 'a'",
    "SELECT * FROM p WHERE u IS NULL",
    "UPDATE p SET n = (SELECT count(*) FROM c) WHERE id = 1",
    "SELECT * FROM (VALUES (1), (2)) a, (VALUES (1), (2)) b",
    "SELECT * FROM p WHERE id > 1",
    "SELECT * FROM p WHERE id = 1 OR v = 'a'",
    "SELECT (SELECT count(*) FROM c) FROM p WHERE id = 1",
    "SELECT * FROM p JOIN c ON p.u = c.pu WHERE p.id = 1",
    "SELECT repeat(v, 1000000) FROM p WHERE id = 1",
    "SELECT v FROM p WHERE id = 1 AND v ~ '(a+)+b'",
    "SELECT * FROM generate_series(1, 10)",
    "SELECT nextval('c_id_seq')",
    "SELECT md5(id) FROM p WHERE id = 1",
    "SELECT slow(id) FROM p WHERE id = 1",
    "INSERT INTO p SELECT * FROM p",
    "INSERT INTO p (id) VALUES (slow(1))",
    "INSERT INTO p (id, u) VALUES (1, 2) ON CONFLICT (id) DO UPDATE SET u = excluded.u",  # rows of c would have to be looked at
    "UPDATE p SET v = 'x'",
    "UPDATE p SET u = u + 1 WHERE id = 1",
    "UPDATE own SET id = 7 WHERE id = 1",
    "DELETE FROM p WHERE id = 3",
    "DELETE FROM own WHERE id = 3",
    "INSERT INTO computed VALUES (1, 'a', 1)",
    "UPDATE computed SET v = 'b' WHERE id = 1",
    "DELETE FROM computed WHERE id = 1",
    "INSERT INTO partial VALUES (1, 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaac', 1)",
    "UPDATE partial SET v = 'b' WHERE id = 1",
    "DELETE FROM p",
    "WITH gone AS (DELETE FROM c WHERE id = 1 RETURNING 1) SELECT * FROM gone",
    "INSERT INTO p (id) VALUES " + ", ".join(f"({i})" for i in range(200)),
)


@pytest.fixture(scope="module")
def session() -> Session:
    con = exdb.connect()
    con.create_function("slow", ["integer"], "integer", lambda value: value)
    con.create_function("md5", ["integer"], "integer", lambda value: value)
    for statement in SCHEMA:
        con.execute(statement)
    con.commit()
    assert isinstance(con.session, Session)
    session = con.session
    session.kept = con  # type: ignore[attr-defined]  # the connection ends its session
    return session


def planned(session: Session, sql: str) -> PlannedStatement:
    found = session.plans.prepare(sql)
    assert isinstance(found, PlannedStatement)
    return found


@pytest.mark.parametrize("sql", SHORT)
def test_what_touches_rows_by_their_keys_is_short(session: Session, sql: str) -> None:
    assert planned(session, sql).is_short


@pytest.mark.parametrize("sql", NOT_SHORT)
def test_everything_else_is_not(session: Session, sql: str) -> None:
    assert not planned(session, sql).is_short


@pytest.mark.parametrize(
    ("sql", "is_restartable"),
    [
        ("SELECT c.id, count(*) OVER () FROM p JOIN c ON u = pu WHERE upper(v) LIKE '%A%' ORDER BY t LIMIT 5", True),
        ("WITH w AS MATERIALIZED (SELECT id FROM p) SELECT * FROM w UNION SELECT id FROM c WHERE w IN (1, 2)", True),
        ("SELECT date_trunc('day', t AT TIME ZONE 'UTC') FROM c WHERE pu IN (SELECT u FROM p)", True),
        ("SELECT * FROM p FOR UPDATE", False),
        ("SELECT * FROM p WHERE v ~ 'a+'", False),
        ("SELECT slow(id) FROM p", False),
        ("SELECT nextval('c_id_seq') FROM p", False),
        ("SELECT relname FROM pg_class", False),
        ("WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT * FROM r", False),
    ],
)
def test_queries_without_effects_or_waits_are_restartable(session, sql, is_restartable):
    assert planned(session, sql).statement.is_restartable.get() is is_restartable


def test_a_session_knows_it_of_texts_that_were_planned(session: Session) -> None:
    text = "SELECT v FROM p WHERE id = 77"
    assert not session.forecast.is_short(text)
    session.run(text)
    assert session.forecast.is_short(text)
    assert not session.forecast.is_short("CREATE TABLE x (id integer)")
    assert not session.forecast.is_short("COMMIT")
    session.rollback()


def test_large_values_are_not_packed_in_a_loop(session: Session) -> None:
    text = "INSERT INTO p (id, v) VALUES (?, ?)"
    session.run(text, (1, "x"))
    assert session.forecast.is_short(text, (2, "x"))
    assert session.forecast.commits_soon
    assert not session.forecast.is_short(text, (2, "x" * FEW_BYTES))
    session.run(text, (2, "x" * FEW_BYTES))
    assert not session.forecast.commits_soon
    session.commit()
    session.run(text, (3, "x" * FEW_BYTES))  # alone: by the shortcut of one row
    assert not session.forecast.commits_soon
    session.rollback()
    session.run("UPDATE p SET v = 'y' WHERE id = 2")
    assert session.forecast.commits_soon
