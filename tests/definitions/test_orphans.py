"""Rows without a parent under a NOT VALID foreign key. The expected outcomes are those of PostgreSQL 15."""

import pytest

import exdbsql

TABLES = "CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE c (id int PRIMARY KEY, p int, n int)"
ROWS = "INSERT INTO p VALUES (1); INSERT INTO c VALUES (1, 1, 0), (2, 9, 0)"
ADD = "ALTER TABLE c ADD FOREIGN KEY (p) REFERENCES p NOT VALID"
READY = f"{TABLES}; {ROWS}; COMMIT; {ADD}; COMMIT"
CASES = [
    (f"{TABLES}; {ROWS}; {ADD}", [(1, 1), (2, 9)]),
    (f"{TABLES}; COMMIT; {ROWS}; {ADD}", [(1, 1), (2, 9)]),
    (f"{TABLES}; {ROWS}; COMMIT; DELETE FROM p; {ADD}", [(1, 1), (2, 9)]),
    (f"{TABLES}; {ROWS}; COMMIT; {ADD}; UPDATE c SET n = 1", [(1, 1), (2, 9)]),
    (f"{TABLES}; {ROWS}; {ADD}; INSERT INTO c VALUES (3, 9, 0)", "23503"),
    (f"{TABLES}; {ROWS}; {ADD}; UPDATE c SET n = 1", "23503"),
    (f"{TABLES}; {ROWS}; {ADD}; DELETE FROM p", "23503"),
    (f"{READY}; UPDATE c SET id = id + 10", [(11, 1), (12, 9)]),
    (f"{READY}; UPDATE c SET id = id - 1", [(0, 1), (1, 9)]),
    (f"{READY}; ALTER TABLE c ADD m int; UPDATE c SET m = 1", [(1, 1), (2, 9)]),
    (f"{READY}; UPDATE c SET n = 1; UPDATE c SET n = 2", "23503"),
    (f"{READY}; UPDATE c SET id = 5, p = 8 WHERE id = 2", "23503"),
    (f"{READY}; UPDATE c SET p = 10 - p", "23503"),
    (f"{READY}; DELETE FROM c; INSERT INTO c VALUES (2, 9, 0)", "23503"),
    (f"{READY}; DELETE FROM c; INSERT INTO c VALUES (3, 9, 0)", "23503"),
]


@pytest.mark.parametrize(("script", "expected"), CASES, ids=range(len(CASES)))
def test_outcome(script, expected, tmp_path):
    with exdbsql.connect(str(tmp_path)) as connection:
        try:
            for text in script.split(";"):
                connection.execute(text)
            connection.commit()
            sqlstate = None
        except exdbsql.IntegrityError as error:
            connection.rollback()
            sqlstate = error.sqlstate
    with exdbsql.connect(str(tmp_path)) as connection:
        assert (sqlstate or connection.execute("SELECT id, p FROM c ORDER BY id").fetchall()) == expected
