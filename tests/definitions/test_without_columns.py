"""Tables and queries without columns. The expected results are PostgreSQL's."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.api import load_dictionary
from exdbsql.engine.upgrade.level_0.rejected_ddl import new_definition
from exdbsql.schema.ddl.parser import parse_ddl


@pytest.fixture
def db(tmp_path):
    """A reopened database whose table `e` has two rows and no columns."""
    with closing(exdbsql.connect(tmp_path / "db")) as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE e (a integer PRIMARY KEY)")
        connection.execute("INSERT INTO e VALUES (1)")
        connection.execute("ALTER TABLE e DROP a")
        connection.execute("INSERT INTO e DEFAULT VALUES")
    with closing(exdbsql.connect(tmp_path / "db")) as connection:
        connection.autocommit = True
        yield connection


def test_queries_return_empty_rows(db):
    db.execute("CREATE VIEW v AS SELECT * FROM e")
    assert db.execute("SELECT * FROM v, e").fetchall() == [()] * 4
    assert db.execute("SELECT FROM e UNION SELECT").fetchall() == [()]
    assert db.execute("SELECT EXISTS (SELECT FROM e), EXISTS (SELECT WHERE false)").fetchall() == [(True, False)]
    assert list(db.execute("SELECT FROM e")) == [(), ()]


def test_rows_can_be_changed(db):
    assert db.execute("DELETE FROM e").rowcount == 2
    db.cursor().executemany("INSERT INTO e DEFAULT VALUES", [()] * 30)
    db.execute("ALTER TABLE e ADD b integer DEFAULT 7")
    assert db.execute("SELECT * FROM e").fetchall() == [(7,)] * 30


@pytest.mark.parametrize("form", ["text", "csv", "binary"])
def test_copy_keeps_the_row_count(db, tmp_path, form):
    db.execute("CREATE TABLE f ()")
    db.execute(f"COPY e TO '{tmp_path}/rows' (FORMAT {form})")
    db.execute(f"COPY f FROM '{tmp_path}/rows' (FORMAT {form})")
    assert db.execute("SELECT count(*) FROM f").fetchall() == [(2,)]


@pytest.mark.parametrize("sql", ["SELECT DISTINCT * FROM e", "SELECT (SELECT)", "DELETE FROM e RETURNING *"])
def test_some_clauses_need_a_column(db, sql):
    with pytest.raises(exdbsql.ProgrammingError, match="one column"):
        db.execute(sql)


@pytest.mark.parametrize(
    ("sql", "feature"),
    [
        ("ALTER TABLE t DROP a, ADD b integer", "a table without columns"),
        ("ALTER TABLE t ADD b integer, DROP a", None),
        ("CREATE VIEW v AS SELECT EXISTS (SELECT FROM t)", None),
        ("CREATE VIEW v AS SELECT a AS select FROM t", None),
    ],
)
def test_definitions_that_level_0_rejects(sql, feature):
    assert new_definition(*parse_ddl(sql), load_dictionary("CREATE TABLE t (a integer);")) == feature


def test_empty_rows_are_not_taken_for_deletions(db):
    db.execute("INSERT INTO e SELECT FROM generate_series(1, 600)")
    db.execute("BEGIN")
    db.execute("INSERT INTO e DEFAULT VALUES")
    assert db.execute("SELECT count(*) FROM e").fetchall() == [(603,)]
    assert db.execute("SELECT 1 FROM e LIMIT 1000").fetchall() == [(1,)] * 603
    db.execute("DELETE FROM e")
    db.execute("COMMIT")
    assert db.execute("SELECT count(*) FROM e").fetchall() == [(0,)]
