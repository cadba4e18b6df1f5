"""WHERE CURRENT OF finds its row by key, and must not take another row for it."""

from contextlib import closing

import pytest

import exdbsql


def test_a_row_that_took_the_key_is_left_alone():
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t (id int PRIMARY KEY, n int)")
        con.execute("INSERT INTO t VALUES (1, 1), (2, 2)")
        con.execute("UPDATE t SET id = id + 10")
        con.execute("DECLARE c CURSOR FOR SELECT n FROM t WHERE n = 1")
        con.execute("FETCH c")
        assert con.execute("UPDATE t SET n = 5 WHERE CURRENT OF c RETURNING id").fetchall() == [(11,)]
        con.execute("UPDATE t SET id = id - 1")
        with pytest.raises(exdbsql.NotSupportedError, match="primary key"):
            con.execute("DELETE FROM t WHERE CURRENT OF c")
