"""A transaction with DDL plans by its own definitions, which may lack a trigger that its snapshot has."""

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary


@pytest.mark.parametrize(("level", "rows"), [("REPEATABLE READ", []), ("READ COMMITTED", [(9,)])])
def test_no_row_passes_a_committed_trigger(level, rows):
    with Database("triggers", Engine(Dictionary())) as database:
        writer, other = database.connect(), database.connect()
        writer.autocommit = other.autocommit = True
        other.execute("CREATE TABLE t (a int)")
        other.execute("CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.a = 9; RETURN new; END'")
        for sql in f"BEGIN ISOLATION LEVEL {level}", "CREATE TABLE u (a int)":
            writer.execute(sql)
        other.execute("CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()")
        writer.execute("SELECT pg_advisory_xact_lock(1)")  # It renews the snapshot of an optimistic transaction.
        writer.execute("INSERT INTO t VALUES (1)")
        if rows:
            writer.commit()
        else:
            pytest.raises(exdbsql.ConflictError, writer.commit)
        assert other.execute("TABLE t").fetchall() == rows
