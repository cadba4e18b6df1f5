"""A table that is altered between the plan of a statement and its snapshot: the plan's table has stopped to follow the commits."""

from collections.abc import Callable

import pytest

import exdbsql as exdb
from exdbsql import api
from exdbsql.session.transactions.transaction_block import TransactionBlock

QUERY = "SELECT sum(v) FROM t"


@pytest.fixture
def database() -> exdb.Database:
    api.init_runtime()
    made = exdb.open_database("altered", exdb.load_dictionary("CREATE TABLE t (id integer PRIMARY KEY, v integer)"))
    with made.connect() as con:
        con.execute("INSERT INTO t VALUES (1, 1), (2, 2)")
        con.commit()
    return made


@pytest.fixture
def when_it_begins(monkeypatch: pytest.MonkeyPatch) -> Callable[[Callable[[], object]], None]:
    """Schedule a call between the plan of the next statement and the snapshot that it gets."""
    pending = []

    def hooked(start):
        def patched(block):
            while pending:
                pending.pop()()
            return start(block)

        return patched

    for name in ("start",):
        monkeypatch.setattr(TransactionBlock, name, hooked(getattr(TransactionBlock, name)))
    return pending.append


@pytest.mark.parametrize("autocommit", [False, True])
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_the_statement_is_planned_again(database: exdb.Database, level: str, autocommit: bool, when_it_begins) -> None:
    with database.connect() as con, database.connect() as other:
        other.autocommit = True
        con.autocommit = autocommit
        con.execute(f"SET default_transaction_isolation = '{level.lower()}'")
        if not autocommit:
            con.commit()

        def alter() -> None:
            other.execute("ALTER TABLE t ADD COLUMN w integer DEFAULT 5")
            other.execute("UPDATE t SET v = 10 WHERE id = 1")

        assert con.execute(QUERY).fetchall() == [(3,)]
        con.commit()
        when_it_begins(alter)
        assert con.execute(QUERY).fetchall() == [(12,)]
        assert con.execute("SELECT * FROM t ORDER BY -id DESC").fetchall() == [(1, 10, 5), (2, 2, 5)]
        con.commit()
        when_it_begins(lambda: other.execute("ALTER TABLE t DROP COLUMN w"))
        assert con.execute("SELECT * FROM t ORDER BY -id DESC").fetchall() == [(1, 10), (2, 2)]


def test_rows_are_inserted_into_the_new_form(database: exdb.Database, when_it_begins) -> None:
    with database.connect() as con, database.connect() as other:
        other.autocommit = True
        when_it_begins(lambda: other.execute("ALTER TABLE t ADD COLUMN w integer DEFAULT 5"))
        con.cursor().executemany("INSERT INTO t (id, v) VALUES (?, ?)", [(3, 3), (4, 4)])
        con.commit()
        assert con.execute("SELECT id, w FROM t ORDER BY id").fetchall() == [(1, 5), (2, 5), (3, 5), (4, 5)]


def test_a_change_goes_to_the_new_form(database: exdb.Database) -> None:
    with database.connect() as con, database.connect() as other:
        other.autocommit = True
        con.execute("SET default_transaction_isolation = 'read committed'")
        con.commit()
        con.execute("SELECT v FROM t WHERE id = 2")
        other.execute("ALTER TABLE t ADD COLUMN w integer DEFAULT 5")
        con.execute("UPDATE t SET v = v + 1")
        con.commit()
        assert con.execute("SELECT * FROM t ORDER BY id").fetchall() == [(1, 2, 5), (2, 3, 5)]


@pytest.mark.parametrize("own", ["CREATE TABLE u (a integer)", "ALTER TABLE other ADD COLUMN b integer"])
@pytest.mark.parametrize("theirs", ["ALTER TABLE t ADD COLUMN w integer DEFAULT 5", "DROP TABLE t"])
def test_ddl_does_not_forget_what_was_written_to_a_table_that_another_altered(
    database: exdb.Database, own: str, theirs: str
) -> None:
    with database.connect() as con, database.connect() as another:
        another.autocommit = True
        another.execute("CREATE TABLE other (a integer)")
        con.execute("INSERT INTO t VALUES (3, 3)")
        another.execute(theirs)
        with pytest.raises(exdb.ConflictError, match="table t was dropped or changed") as caught:
            con.execute(own)
        assert caught.value.retryable
        con.rollback()
        con.execute(own)
        con.commit()
