"""SHOW UNSHIPPED."""

import pytest

import exdbsql as exdb

from ..real_nodes import nodes

SCHEMA = "CREATE DISTRIBUTED TABLE x (id integer PRIMARY KEY, v integer); CREATE TABLE r (id integer PRIMARY KEY)"


def unshipped(con):
    return con.execute("SHOW UNSHIPPED").fetchall()


def test_rows_are_counted_once_until_a_node_has_them_from_anywhere(tmp_path):
    with nodes(tmp_path, (1, 1, 1), SCHEMA) as made:
        a, b, c = (made.connect(i) for i in range(3))
        a.execute("INSERT INTO x SELECT g, 0 FROM generate_series(1, 3000) g")
        a.execute("UPDATE x SET v = 1 WHERE id <= 10")
        assert unshipped(a) == [("x", 1, 3000), ("x", 2, 3000)]
        a.execute("SCATTER x TO 1")
        a.execute("DELETE FROM x WHERE id <= 2")
        assert unshipped(a) == [("x", 1, 2), ("x", 2, 3000)]
        assert unshipped(b) == [("x", 0, 0), ("x", 2, 3000)]
        c.execute("GATHER x FROM 1")
        assert unshipped(a) == [("x", 1, 2), ("x", 2, 2)]
        a.execute("CREATE ROLE guest")
        a.execute("SET ROLE guest")
        assert unshipped(a) == [("x", 1, None), ("x", 2, None)]


def test_it_needs_a_cluster():
    with exdb.connect() as con, pytest.raises(exdb.NotClusterError):
        unshipped(con)
