"""Results from tables on disk reach the clients of both protocols in bounded parts."""

from contextlib import closing

import psycopg
import pytest

import exdbsql
from exdbsql.engine.query.runtime.spilling.row_file import RowFile
from exdbsql.session import streams

ROWS = [(n, 4.7, f"{n:04}" * 250) for n in range(1, 601)]


@pytest.fixture
def client(conninfo):
    with psycopg.connect(conninfo, autocommit=True, sslmode="disable") as connection:
        connection.execute("CREATE TABLE w (id integer PRIMARY KEY, r real, s text) WITH (storage = disk)")
        connection.execute(
            "INSERT INTO w SELECT n, 4.7, repeat(to_char(n, 'FM0000'), 250) FROM generate_series(1, 600) n"
        )
        yield connection


@pytest.mark.parametrize("is_native", [False, True])
def test_a_result_in_a_file_arrives_whole(service, client, monkeypatch, is_native):
    starts, page = [], RowFile.page
    monkeypatch.setattr(RowFile, "page", lambda file, start: starts.append(start) or page(file, start))
    with closing(exdbsql.connect(f"exdb://127.0.0.1:{service.address.port}") if is_native else client) as con:
        con.autocommit = True
        con.execute("SET work_mem = '1MB'")
        cursor = con.execute("SELECT * FROM w ORDER BY s DESC")
        assert (cursor.rowcount, cursor.fetchall()) == (len(ROWS), ROWS[::-1])
        assert len(starts) > 2
        con.execute("DECLARE c SCROLL CURSOR WITH HOLD FOR SELECT * FROM w ORDER BY id")
        assert con.execute("FETCH LAST FROM c").fetchall() == ROWS[-1:]
        assert con.execute("FETCH BACKWARD ALL FROM c").fetchall() == ROWS[-2::-1]


def test_stored_values_count_towards_the_size_of_a_batch(client, monkeypatch):
    batches, take = [], streams._take_batch
    monkeypatch.setattr(streams, "BATCH_ROWS", 500)
    monkeypatch.setattr(streams, "_BATCH_BYTES", 50_000)
    monkeypatch.setattr(streams, "_take_batch", lambda *arguments: batches.append(take(*arguments)) or batches[-1])
    assert client.execute("SELECT * FROM w").fetchall() == ROWS
    assert max(len(rows) for rows, _ in batches) == 51
