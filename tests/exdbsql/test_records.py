"""Row values in the results of the Python driver."""

from decimal import Decimal

import pytest

import exdbsql


def test_a_record_is_a_tuple_with_names(connect):
    con = connect()
    query = "SELECT r, ARRAY[r], NULL::record FROM (SELECT 1 AS a, 4.7::real AS b, ROW(?::numeric, NULL) AS c) r"
    cursor = con.execute(query, ["1.5"])
    record, array, missing = cursor.fetchone()
    assert [column[1] for column in cursor.description] == ["record", "record[]", "record"]
    assert (record, record.names, missing) == ((1, 4.7, (Decimal("1.5"), None)), ("a", "b", "c"), None)
    assert list(array) == [record]


def test_a_record_cannot_be_a_parameter(connect):
    con = connect()
    with pytest.raises(exdbsql.NotSupportedError):
        con.execute("SELECT ?::record", ["(1,2)"])


def test_plain_values():
    with exdbsql.connect(plain_values=True) as con:
        (record,) = con.execute("SELECT ROW(1, ARRAY[ROW(2)])").fetchone()
    assert (type(record), record) == (tuple, (1, [(2,)]))
