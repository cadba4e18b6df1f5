"""Release 0.3.0 gave the intended rows where PostgreSQL raises an error, so programs may rely on them."""

import pytest

import exdbsql

FUNCTION = "CREATE FUNCTION f() RETURNS t BEGIN ATOMIC INSERT INTO t VALUES (1, 1) {}; END"
UPSERT = FUNCTION.format("ON CONFLICT (a) DO UPDATE SET b = 2; SELECT t FROM t")


@pytest.mark.parametrize(
    ("statements", "expected"),
    [
        pytest.param([UPSERT, "SELECT f()", "ALTER TABLE t DROP c"], (1, 2), id="2BP01"),
        pytest.param(
            [FUNCTION.format("RETURNING *"), "ALTER TABLE t ADD d int DEFAULT 7"], (1, 1, "1.50", 7), id="42P13"
        ),
    ],
)
def test_the_row_after_the_change(statements, expected):
    with exdbsql.connect() as con:
        for statement in ("CREATE TABLE t (a int PRIMARY KEY, b int, c text DEFAULT '1.50')", *statements):
            con.execute(statement)
        assert con.execute("SELECT * FROM f()").fetchall() == [expected]
