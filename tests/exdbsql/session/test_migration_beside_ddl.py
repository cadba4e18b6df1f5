"""An open transaction with DDL follows the DDL that others commit."""

import pytest

import exdbsql
from tests.executed_lines import lines_of
from tests.sql_scripts import run_script


@pytest.fixture
def pair(database):
    """A migration that has already followed a commit, and another session."""
    with database.connect() as mine, database.connect() as other:
        for con in (mine, other):
            con.autocommit = True
            con.execute("SET row_locks = 'wait'")
        run_script(other, "CREATE SCHEMA s; CREATE TABLE parent (id int PRIMARY KEY)")
        run_script(
            mine,
            "BEGIN ISOLATION LEVEL READ COMMITTED; CREATE TABLE own (id serial PRIMARY KEY); INSERT INTO own DEFAULT VALUES",
        )
        other.execute("CREATE TABLE first (id serial)")
        mine.execute("INSERT INTO own DEFAULT VALUES")
        yield mine, other
        mine.execute("ROLLBACK")


@pytest.mark.sampled
def test_following_unrelated_ddl_does_not_cost_more_in_a_longer_migration(pair):
    mine, other = pair

    def cost(numbers):
        for n in numbers:
            mine.execute(f"CREATE TABLE t{n} (id serial PRIMARY KEY, p int REFERENCES own)")
        total = 0
        for ddl in ("CREATE TABLE x (id serial REFERENCES parent)", "GRANT ALL ON x TO public", "DROP TABLE x"):
            other.execute(ddl)
            total += lines_of(mine, "SELECT 1").total()
        return total

    assert cost(range(35)) * 1.2 > cost(range(35, 120))


def test_merged_definitions_work_and_the_commit_skips_no_ids(pair, database):
    mine, other = pair
    other.execute("CREATE TABLE child (id serial, p int REFERENCES parent ON DELETE CASCADE)")
    run_script(mine, "SAVEPOINT a; CREATE TABLE undone (n serial)")
    other.execute("ALTER TABLE parent ADD n int DEFAULT 7")
    with pytest.raises(exdbsql.IntegrityError):
        mine.execute("INSERT INTO child (p) VALUES (1)")
    run_script(mine, "ROLLBACK TO a; INSERT INTO parent VALUES (1), (2); INSERT INTO child (p) VALUES (1), (2)")
    run_script(mine, "DELETE FROM parent WHERE id = 1; COMMIT")
    assert other.execute("SELECT p, n FROM child, parent").fetchall() == [(2, 7)]
    assert other.execute("INSERT INTO own DEFAULT VALUES RETURNING id").fetchall() == [(3,)]
    assert database.engine.dictionary.next_table_id < 20


def test_related_ddl_still_fails_the_migration(pair):
    mine, other = pair
    mine.execute("CREATE TABLE s.t (n int)")
    other.execute("DROP SCHEMA s")
    with pytest.raises(exdbsql.ProgrammingError, match='schema "s" does not exist'):
        mine.execute("SELECT 1")
