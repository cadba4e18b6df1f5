"""A cursor or portal reads no setting before its first fetch, or the COMMIT that holds it."""

import os
import socket

import pytest

import exdbsql
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.session import streams

from .test_message_flow import SYNC, TERMINATE, bind, execute, parse, query, replies

TENANT = "SELECT n FROM bill WHERE n % 2 = current_setting('app.tenant')::int"
STREAMED = "SELECT extract(hour FROM to_timestamp(n)) FROM bill"
CHANGE = "SET LOCAL app.tenant = 0; SET LOCAL timezone = 5"


@pytest.fixture
def rows(pg, monkeypatch):
    def send(messages):
        with socket.socket(fileno=os.dup(pg.fileno())) as client:
            client.settimeout(30)
            client.sendall(query("BEGIN") + messages + query("ROLLBACK") + query(drop) + TERMINATE)
            return " ".join(one[2:] for one in replies(client) if one[0] in "DE")

    monkeypatch.setattr(streams, "BATCH_ROWS", 2)
    schema = f"cursors_{os.getpid()}"
    drop = f"DROP SCHEMA {schema} CASCADE"
    pg.execute(f"CREATE SCHEMA {schema}; SET search_path = {schema}; SET app.tenant = 1")
    pg.execute("CREATE TABLE bill AS SELECT generate_series(1, 6) AS n")
    return send


@pytest.mark.sampled
@pytest.mark.parametrize(("sql", "expected"), [(TENANT, "2 4 6"), (STREAMED, "5 5 5")])
@pytest.mark.parametrize(
    ("kind", "then"),
    [("CURSOR", "DELETE FROM bill"), ("SCROLL CURSOR", ""), ("CURSOR WITH HOLD", "COMMIT; TRUNCATE bill")],
)
def test_a_change_before_the_first_fetch(rows, sql, expected, kind, then):
    assert rows(query(f"DECLARE c {kind} FOR {sql}; {CHANGE}; {then}; FETCH 3 c")) == expected


def test_a_change_between_two_executes(rows):
    opened = parse(TENANT) + bind(portal="p") + execute(1, "p")
    assert rows(opened + query(CHANGE) + execute(0, "p") + SYNC) == "1 2 4 6"


@pytest.mark.parametrize("pg", ["exdbsql"], indirect=True)
def test_a_stream_that_has_not_started_survives_ddl(rows):
    assert rows(query(f"DECLARE c CURSOR FOR {STREAMED}; DROP TABLE bill; FETCH 3 c")) == "0 0 0"


@pytest.mark.parametrize("step", ["MOVE ALL c", "COMMIT", "an exchange"])
def test_many_rows_from_disk_go_to_a_file(tmp_path, step):
    with exdbsql.connect(str(tmp_path)) as con:
        con.execute("CREATE TABLE bill (n int PRIMARY KEY) WITH (storage = disk)")
        con.execute("INSERT INTO bill SELECT generate_series(1, 300)")
        con.commit()
        con.session.engine.placement.spill_bytes = 1000
        con.execute(f"DECLARE c SCROLL CURSOR WITH HOLD FOR {TENANT} ORDER BY n")
        con.execute("SET app.tenant = 0")
        con.session.renew() if step == "an exchange" else con.execute(step)
        assert [con.execute(f"FETCH {end} c").fetchone() for end in ("LAST", "FIRST")] == [(300,), (2,)]
        assert isinstance(con.session.block.cursors["c"].rows.kept, RowFile)
