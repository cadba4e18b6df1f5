"""BETWEEN of row constructors compares field by field. The expected values are PostgreSQL's."""

from contextlib import closing

import pytest

import exdbsql


@pytest.mark.parametrize(
    ("test", "expected"),
    [
        ("(1, NULL::int) BETWEEN (1, 0) AND (2, 0)", None),
        ("(1, NULL::int) BETWEEN (0, 0) AND (2, 0)", True),
        ("(NULL::int, 1) NOT BETWEEN (1, 0) AND (2, 0)", None),
        ("(1, 1) BETWEEN SYMMETRIC (2, NULL) AND (0.5, 0)", True),
    ],
)
def test_a_deciding_null_makes_the_result_unknown(test, expected):
    with closing(exdbsql.connect()) as con:
        assert con.execute(f"SELECT {test}").fetchone() == (expected,)
