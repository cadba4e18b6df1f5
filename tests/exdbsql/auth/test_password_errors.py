"""Errors do not repeat the password of a misspelt statement."""

import pytest

from exdbsql.schema.errors import Error


@pytest.mark.parametrize("start", ["CREAT USER x", "ALTER USR x", "CREATE x WITH", "EXPLAIN CREATE USER x", "ALTER x"])
def test_a_misspelt_role_statement(con, start):
    with pytest.raises(Error) as caught:
        con.execute(f"{start} PASSWORD 'sesame'")
    assert "sesame" not in f"{caught.value} {caught.value!r} {vars(caught.value)}"
