"""Parameters whose Python type differs from their context's type give the results that the release gave."""

from datetime import date, timedelta
from decimal import Decimal

import frozen

import exdbsql

SETUP = [
    "CREATE TABLE t (i integer, n numeric(8, 2), s text, b boolean, d date, j jsonb, a integer[])",
    "INSERT INTO t VALUES (1, 4.7, '1', true, '2024-01-02', '[1, 2]', '{1}')",
]
CASES = [
    (statement, value)
    for statement, values in {
        "SELECT i = ? FROM t": ["1", 1.0, Decimal(1), None, 2**40],
        "SELECT s = ? FROM t": [1, True, date(2024, 1, 2)],
        "SELECT b = ? FROM t": ["1", True],
        "SELECT d = ? FROM t": ["2024-01-02", date(2024, 1, 2)],
        "SELECT i = ANY (?) FROM t": [[1], ["1"], (1,), []],
        "SELECT s || ? FROM t": [1, 4.7, timedelta(1)],
        "SELECT round(n * ?, 1) FROM t": [2, "2", 4.7],
        "SELECT j @> ? FROM t": [[1], "[1]"],
        "SELECT a[?] FROM t": [1, "1"],
        "SELECT i FROM t LIMIT ?": ["1", 1.0, None],
        "UPDATE t SET s = ? RETURNING s": [1, True, 4.7],
    }.items()
    for value in values
]
PROGRAM = f"""
import datetime
from decimal import Decimal
with exdbsql.connect(sys.argv[1]) as connection:
    for statement in {SETUP!r}:
        connection.execute(statement)
    for statement, value in {CASES!r}:
        print(connection.execute(statement, [value]).fetchall())
"""
ANSWERED = frozen.Program("parameters", "0.1.0", PROGRAM)


def test_parameters_give_the_released_results(tmp_path):
    expected = ANSWERED.output.splitlines()
    with exdbsql.connect(str(tmp_path / "current")) as connection:
        for statement in SETUP:
            connection.execute(statement)
        for (statement, value), rows in zip(CASES, expected, strict=True):
            assert repr(connection.execute(statement, [value]).fetchall()) == rows, (statement, value)
