"""IS NULL evaluates its operand, even if the operand cannot be null."""

import pytest

import exdbsql


@pytest.mark.parametrize("form", ["SELECT {} IS NULL FROM t", "SELECT 1 FROM t WHERE {} IS NOT NULL"])
@pytest.mark.parametrize(("operand", "sqlstate"), [("word::integer", "22P02"), ("1 / n", "22012")])
def test_the_error_of_the_operand_is_raised(form, operand, sqlstate):
    with exdbsql.connect() as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE t (word text NOT NULL, n integer NOT NULL)")
        connection.execute("INSERT INTO t VALUES ('a', 0)")
        with pytest.raises(exdbsql.DataError) as raised:
            connection.execute(form.format(operand)).fetchall()
    assert raised.value.sqlstate == sqlstate
