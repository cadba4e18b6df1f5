"""lag and lead evaluate a volatile default only for the rows that need it."""

from contextlib import closing

import pytest

import exdbsql


@pytest.mark.parametrize("where", ["", "WHERE id > 0"])
@pytest.mark.parametrize(("name", "expected"), [("lag", [101, 7, None]), ("lead", [None, 9, 103])])
def test_a_volatile_default_runs_only_outside_the_partition(name, expected, where):
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        con.execute("CREATE SEQUENCE s START 100")
        con.execute("CREATE TABLE t (id integer, v bigint)")
        con.execute("INSERT INTO t VALUES (2, NULL), (3, 9), (1, 7)")
        rows = con.execute(f"SELECT {name}(v, 1, nextval('s') + id) OVER (ORDER BY id) FROM t {where} ORDER BY id")
        assert [row[0] for row in rows] == expected
        assert con.execute("SELECT currval('s')").fetchone()[0] == 100
