"""User-defined collations against concurrent commits of other nodes."""

import pytest

import exdbsql as exdb

from ..real_nodes import nodes

COLLATION = "CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false)"


def committed(con, *statements):
    for statement in statements:
        con.execute(statement)
    con.commit()


def test_of_two_conflicting_commits_the_second_fails(tmp_path):
    with nodes(tmp_path, (1, 1, 1)) as cluster:
        first, second = cluster.connect(0), cluster.connect(1)
        for con in (first, second):
            committed(con, "SET synchronous_commit = 'all'", "SET lock_timeout = '5s'", "SET row_locks = optimistic")
        committed(
            first, COLLATION, "CREATE COLLATION other FROM ci", "CREATE TABLE users (name text COLLATE ci UNIQUE)"
        )
        committed(first, "CREATE COLLATION third FROM ci")
        for late, early in (
            ("INSERT INTO users VALUES ('Ann')", "INSERT INTO users VALUES ('ANN')"),
            ("CREATE TABLE u (s text COLLATE other)", "DROP COLLATION other"),
            ("DROP COLLATION third", "CREATE VIEW v AS SELECT 'a' COLLATE third"),
        ):
            second.execute("BEGIN")
            second.execute(late)
            committed(first, early)
            with pytest.raises((exdb.ConflictError, exdb.IntegrityError, exdb.ProgrammingError)):
                second.execute("COMMIT")
            second.rollback()
        assert second.execute("SELECT name FROM users WHERE name = 'ann'").fetchall() == [("ANN",)]
        second.execute("BEGIN")
        second.execute("DROP COLLATION ci CASCADE")
        committed(first, "CREATE VIEW late AS SELECT 'a' COLLATE ci")
        second.execute("COMMIT")
        assert "late" not in cluster.databases[0].dictionary.views
