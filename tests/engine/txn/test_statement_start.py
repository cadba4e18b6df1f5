"""A statement reads the rows that it found at its start, also beside a large write buffer."""

import pytest

import exdbsql
from exdbsql.engine.txn.statement_start import StatementStart


@pytest.mark.parametrize(("key", "rows"), [(1, [(2, 1)]), (150, [(1, 0)])])
def test_a_read_by_key_after_a_write_does_not_copy_the_buffer(monkeypatch, key, rows):
    connection = exdbsql.connect()
    connection.execute("CREATE TABLE t (id integer PRIMARY KEY, n integer)")
    connection.execute("INSERT INTO t SELECT g, 0 FROM generate_series(1, 200) g")
    connection.commit()
    connection.execute("UPDATE t SET n = 1 WHERE id <= 100")
    monkeypatch.delattr(StatementStart, "copy")
    sql = "WITH u AS (UPDATE t SET n = n + 1 WHERE id = :id RETURNING n) SELECT u.n, t.n FROM u, t WHERE id = :id"
    assert connection.execute(sql, {"id": key}).fetchall() == rows
    connection.close()
