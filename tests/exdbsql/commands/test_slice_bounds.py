"""``a[:n]`` has a placeholder only if the statement's values have that name."""

from contextlib import closing

import exdbsql


def test_the_values_decide_each_execution():
    with closing(exdbsql.connect()) as con:
        con.execute("CREATE TABLE t AS SELECT ARRAY[4, 5, 6] AS a, 2 AS n")
        for _ in range(3):
            assert con.execute("SELECT a[:n]::text FROM t").fetchall() == [("{4,5}",)]
            assert con.execute("SELECT a[:n]::text FROM t", {"n": 3}).fetchall() == [("6",)]
            assert con.execute("SELECT a[:n]::text, a[:i + 1] FROM t", {"i": 0}).fetchall() == [("{4,5}", 4)]
            assert con.execute("SELECT a[:n]::text FROM t WHERE n = ?", (2,)).fetchall() == [("{4,5}",)]
        con.executemany("UPDATE t SET a[:n] = :v", [{"n": 1, "v": 7}, {"n": 2, "v": 8}])
        assert con.execute("SELECT (ARRAY[:i] || a[:i : :j])::text FROM t", {"i": 1, "j": 2}).fetchall() == [
            ("{1,7,8}",)
        ]
