"""A unique index on a cast to bpchar ignores trailing spaces, unless it was stored without that rule."""

import pytest

import exdbsql
from exdbsql.engine.ddl import transactional

TABLE = "CREATE TABLE t AS SELECT 'a '::text AS b"
INDEX = "CREATE UNIQUE INDEX i ON t ((b::bpchar))"


def run(folder, *statements):
    with exdbsql.connect(str(folder)) as con:
        for sql in statements:
            cursor = con.execute(sql)
        rows = cursor.fetchall() if cursor.description else None
        con.commit()
        return rows


def test_a_new_index(tmp_path):
    run(tmp_path, TABLE, INDEX)
    run(tmp_path, "ALTER TABLE t RENAME b TO c", "ALTER TABLE t ADD n int")
    with pytest.raises(exdbsql.IntegrityError):
        run(tmp_path, "INSERT INTO t VALUES ('a')")
    run(tmp_path, "INSERT INTO t VALUES ('a  ') ON CONFLICT ((c::bpchar)) DO UPDATE SET n = 1")
    assert run(tmp_path, "SELECT c::bpchar, n FROM t WHERE c::bpchar = 'a   '") == [("a ", 1)]
    assert run(tmp_path, "SELECT n FROM t WHERE c = 'a'") == []


def test_a_stored_index_keeps_its_rows(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(transactional, "_ignoring_padding", lambda statement: statement)
        run(tmp_path, TABLE, "INSERT INTO t VALUES ('a')", INDEX)
    assert run(tmp_path, "SELECT count(*) FROM t WHERE b::bpchar = 'a'") == [(2,)]
    with pytest.raises(exdbsql.IntegrityError):
        run(tmp_path, "DROP INDEX i", INDEX)
