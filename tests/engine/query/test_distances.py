"""``<=>`` binds before a comparison between vectors, and like ``=`` between other values."""

from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        yield made


def test_other_values_keep_their_grouping_beside_the_extension(con):
    con.execute("CREATE TABLE t (flag boolean, n int, CHECK (flag <=> n > 3))")
    for _ in range(2):
        con.execute("INSERT INTO t VALUES (true, 4), (NULL, NULL)")
        with pytest.raises(exdbsql.IntegrityError):
            con.execute("INSERT INTO t VALUES (false, 4)")
        query = "SELECT ? > 1 <=> ? > 2, false <=> false < false, true <=> 1 IN (1, ?), 1 <=> NULL"
        assert con.execute(query, [0, 1, 5]).fetchall() == [(True, True, True, False)]
        printed = con.execute("SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'c'").fetchall()
        assert printed == [("CHECK ((NOT (flag IS DISTINCT FROM (n > 3))))",)]
        con.execute("CREATE EXTENSION IF NOT EXISTS vector")


def test_a_distance_binds_first(con):
    con.execute("CREATE EXTENSION vector")
    con.execute("CREATE TABLE t (v vector CHECK (v <=> '[1,0]' < 2))")
    con.execute("INSERT INTO t VALUES ('[0,1]')")
    query = "SELECT ? <=> v < ?, 1 = v <=> ?, v <=> v < v <=> '[1,0]', v <=> v BETWEEN -1 AND 0.5 FROM t"
    assert con.execute(query, ["[1,0]", 1.5, "[1,0]"]).fetchall() == [(True, True, True, True)]
    printed = con.execute("SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'c'").fetchall()
    assert printed == [("CHECK (((v <=> '[1,0]'::vector) < (2)::double precision))",)]
