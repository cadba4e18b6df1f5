"""Parameter values reach neither the log nor a view, whichever statement and protocol carries them."""

import logging
from contextlib import closing
from datetime import date
from decimal import Decimal

import psycopg
import pytest

import exdbsql

SECRET = "s3cret"
ACTIVITY = "(SELECT query FROM pg_stat_activity WHERE pid = pg_backend_pid())"
QUERY = f"SELECT $1::text AS v, {ACTIVITY} AS shown"
VIEWS = (
    "SELECT query FROM pg_stat_activity",
    "SELECT query FROM pg_stat_statements",
    "SELECT statement FROM pg_cursors",
    "SELECT statement FROM pg_prepared_statements",
    "SELECT exdb_status()::text",
)
ERRORS = exdbsql.Error, psycopg.Error


@pytest.fixture(params=["native", "postgresql"])
def client(request, service):
    if request.param == "native":
        connection = exdbsql.connect(f"exdb://{service.address}/")
    else:
        connection = psycopg.connect(f"postgresql://exdb@{service.address}/test", cursor_factory=psycopg.RawCursor)
    with closing(connection):
        connection.autocommit = True
        connection.execute("SET log_min_duration_statement = 0")
        yield connection


@pytest.fixture
def shown(database, client, caplog):
    """Returns all that the log and the views show. Another session reads the views before the client does."""
    caplog.set_level(logging.DEBUG, "exdbsql")

    def collect():
        with closing(database.connect()) as other:
            return str([one.execute(view).fetchall() for one in (other, client) for view in VIEWS]) + caplog.text

    return collect


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("statement", "reading"),
    [
        (QUERY, None),
        (f"DECLARE c CURSOR WITH HOLD FOR {QUERY}", "FETCH c"),
        (f"CREATE TABLE made AS {QUERY}", "TABLE made"),
        (f"CREATE TEMP TABLE made AS {QUERY}", "TABLE made"),
        (f"{QUERY} INTO made", "TABLE made"),
    ],
)
def test_a_statement_uses_its_parameter_without_showing_it(client, shown, statement, reading):
    result = client.execute(statement, [SECRET])
    texts = shown()
    value, while_running = (client.execute(reading) if reading else result).fetchone()
    assert value == SECRET
    assert "$1" in while_running and SECRET not in while_running
    assert "$1" in texts and SECRET not in texts


@pytest.mark.sampled
@pytest.mark.parametrize(
    "statement",
    [
        "DECLARE c CURSOR WITH HOLD FOR SELECT 1 / (length($1::text) - 6)",
        "CREATE TABLE made AS SELECT 1 / (length($1::text) - 6)",
        "CREATE TABLE t AS SELECT $1::text",
        "CREATE MATERIALIZED VIEW made AS SELECT $1::text",
        "CREATE VIEW made AS SELECT $1::text",
        "ALTER TABLE t ALTER name SET DEFAULT $1",
        "COPY (SELECT $1::text) TO STDOUT",
        "SET application_name = $1",
        "EXECUTE p($1)",
    ],
)
def test_a_failed_statement_does_not_show_its_parameter(client, shown, statement):
    with pytest.raises(ERRORS):
        client.execute(statement, [SECRET])
    assert SECRET not in shown()


@pytest.mark.parametrize("prefix", ["EXPLAIN", "EXPLAIN ANALYZE"])
def test_explain_does_not_show_its_parameter(client, shown, prefix):
    assert client.execute(f"{prefix} SELECT * FROM t WHERE name = $1", [SECRET]).fetchall()
    assert SECRET not in shown()


@pytest.mark.sampled
@pytest.mark.parametrize("comment", ["", "/* traced */ "])
def test_the_arguments_of_execute_are_parameters(client, shown, comment):
    client.execute(f"PREPARE p (text, integer) AS {QUERY}, 1 / $2")
    value, while_running, _ = client.execute(f"{comment}EXECUTE p('{SECRET}', 1)").fetchone()
    assert value == SECRET and SECRET not in while_running
    for failing in ("p('{}', 0)", "p('{}', 1 / 0)", "p('{}')", "missing('{}')"):
        with pytest.raises(ERRORS):
            client.execute(f"{comment}EXECUTE {failing.format(SECRET)}")
        assert SECRET not in shown()


def test_parameters_keep_their_types(client):
    values = [1.5, Decimal("2.50"), date(2024, 3, 4), None, "it's 100%"]
    query = "SELECT $1 * 2 AS a, $2 + 1 AS b, $3::date AS c, $4::integer AS d, $5 AS e"
    expected = [(3.0, Decimal("3.50"), *values[2:])]
    client.execute(f"CREATE TABLE made AS {query}", values)
    client.execute(f"DECLARE c CURSOR WITH HOLD FOR {query}", values)
    for reading in ("TABLE made", "FETCH c"):
        assert repr(client.execute(reading).fetchall()) == repr(expected)
