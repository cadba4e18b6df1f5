"""UPDATE of jsonb subscripts. The expected results are PostgreSQL's."""

from contextlib import closing

import pytest

import exdbsql


@pytest.fixture
def db():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE t (j jsonb, g integer[] GENERATED ALWAYS AS (ARRAY[1]) STORED)")
        yield connection


@pytest.mark.parametrize(
    ("before", "assignment", "after"),
    [
        (None, "j['a'] = '1'", '{"a": 1}'),
        (None, "j[1] = NULL", "[null, null]"),
        ("{}", "j['x'][2]['1'] = '1'", '{"x": [null, null, [null, 1]]}'),
        ("[1, [2]]", "j[-1] = '1'", "[1, 1]"),
        ("[1, [2]]", "j[1][2] = '1', j[0] = '5'", "[5, [2, null, 1]]"),
    ],
)
def test_assignment_creates_parents_and_can_be_rolled_back(db, before, assignment, after):
    db.execute("INSERT INTO t VALUES (?::text::jsonb)", [before])
    db.execute("BEGIN")
    assert db.execute(f"UPDATE ONLY t SET {assignment} RETURNING j::text").fetchall() == [(after,)]
    db.execute("ROLLBACK")
    assert db.execute("SELECT jsonb_path_query_first(j, '$'::jsonpath)::text FROM ONLY t").fetchall() == [(before,)]


@pytest.mark.parametrize(
    ("target", "state"),
    [
        ("j['a']", "22P02"),
        ("j[-2]", "22023"),
        ("j[0][0]", "22023"),
        ("j[NULL]", "22004"),
        ("j[1:2]", "42804"),
        ("g[1]", "428C9"),
    ],
)
def test_invalid_targets_are_rejected(db, target, state):
    db.execute("INSERT INTO t VALUES ('[1]')")
    with pytest.raises(exdbsql.DatabaseError) as caught:
        db.execute(f"UPDATE t SET {target} = '1'")
    assert caught.value.sqlstate == state
