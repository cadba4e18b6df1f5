"""A rollback of DDL keeps the writes to which an outer savepoint can still return."""

import pytest

import exdbsql

UNDONE = [
    ["SAVEPOINT inner_one", "CREATE TABLE u ()", "ROLLBACK TO inner_one"],
    ["DO $$ BEGIN CREATE TABLE u (); RAISE 'undo'; EXCEPTION WHEN raise_exception THEN NULL; END $$"],
]


@pytest.mark.parametrize("first", ["ALTER TABLE t ADD c text", "CREATE INDEX ON t (v)"])
@pytest.mark.parametrize("second", ["ALTER TABLE t DROP v", "DROP TABLE t"])
@pytest.mark.parametrize("undone", UNDONE)
def test_writes_survive_two_rollbacks_of_ddl(first, second, undone):
    with exdbsql.connect() as con:
        con.execute("CREATE TABLE t (id integer PRIMARY KEY, v integer)")
        con.execute("INSERT INTO t VALUES (1, 2)")
        con.commit()
        for statement in (first, "UPDATE t SET v = 3", "SAVEPOINT outer_one", second, *undone, "ROLLBACK TO outer_one"):
            con.execute(statement)
        con.commit()
        assert con.execute("SELECT id, v FROM t").fetchall() == [(1, 3)]
