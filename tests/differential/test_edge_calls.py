"""No function, operator, cast or aggregate raises an internal error for arguments at the edges of their types."""

from contextlib import closing

import pytest

import exdbsql
from edge_calls import answer, calls


@pytest.mark.parametrize("count", [1, pytest.param(100, marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.slow
def test_no_call_raises_an_internal_error(count):
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        answers = {sql: answer(con, sql) for _, sql in calls(1, count)}
    assert {sql: found for sql, found in answers.items() if found[:2] == "XX"} == {}
    assert sum(isinstance(found, list) for found in answers.values()) > len(answers) / 2
