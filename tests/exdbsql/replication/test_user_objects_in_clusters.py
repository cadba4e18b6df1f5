"""User-defined operators, collations and types against concurrent commits of other nodes, and beside an older node."""

import pytest

import exdbsql as exdb

from ..real_nodes import nodes
from .test_feature_levels import announced  # noqa: F401 - a fixture

COLLATION = "CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false)"
OPERATOR = "CREATE OPERATOR ### (RIGHTARG = int, FUNCTION = abs)"
RANGE = "CREATE TYPE span AS RANGE (subtype = time)"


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


def test_an_older_member_keeps_the_new_forms_out(tmp_path, announced):  # noqa: F811 - the fixture
    announced[2] = 2
    with nodes(tmp_path, (3, 1, 1)) as cluster:
        con = cluster.connect(0)
        committed(con, "CREATE DOMAIN d AS int", "CREATE TABLE u (a text, b d)", 'CREATE INDEX i ON u (a COLLATE "C")')
        assert cluster.databases[0].dictionary.indexes["i"].columns[0].inert_collation is None
        for statement in (COLLATION, OPERATOR, RANGE, "ALTER TABLE u ADD c d[]", "CREATE STATISTICS s ON a, b FROM u"):
            with pytest.raises(exdb.NotSupportedError, match="Node 2 runs an older version"):
                committed(con, statement)
            con.rollback()


def test_the_subtags_of_a_collation_need_level_6(tmp_path, announced):  # noqa: F811 - the fixture
    announced[2] = 5
    with nodes(tmp_path, (3, 1, 1)) as cluster:
        con = cluster.connect(0)
        with pytest.raises(exdb.NotSupportedError, match="subtag pad"):
            committed(con, COLLATION.replace("level2", "level2-x-pad"))
        con.rollback()
        committed(con, COLLATION)
