"""The detail of a constraint violation shows values in their SQL text form."""

import pytest

import exdbsql


@pytest.mark.parametrize("constraint", ["UNIQUE (a, b, c)", "CHECK (NOT b)", "FOREIGN KEY (a, b, c) REFERENCES p"])
def test_arrays_booleans_and_bytes(constraint):
    with exdbsql.connect() as con:
        con.autocommit = True
        con.execute("CREATE TABLE p (a text[], b bool, c bytea, PRIMARY KEY (a, b, c))")
        con.execute(f"CREATE TABLE t (a text[], b bool, c bytea, {constraint})")
        with pytest.raises(exdbsql.IntegrityError) as caught:
            con.execute("INSERT INTO t VALUES ('{a}', true, 'x'), ('{a}', true, 'x')")
    assert r"({a}, t, \x78)" in caught.value.detail
