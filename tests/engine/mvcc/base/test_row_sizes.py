"""The size of many rows is the sum of their sizes, so the total of a table does not drift."""

from decimal import Decimal

import pytest

import exdbsql
from exdbsql.engine.mvcc.base.row_sizes import row_size_function, rows_size_function
from exdbsql.schema.values.document_sharing import DocumentSharing
from exdbsql.schema.values.jsonb import Jsonb

TABLE = exdbsql.load_dictionary("CREATE TABLE t (a jsonb, note text, b jsonb)").table("t")
MEMBERS = [[1, 2**63 - 1], [1, -(2**63)], [True, None], ["a", "bc"], ["a", "é"], [1, "a"], [Decimal("1.5")], [[1], {}]]


@pytest.mark.parametrize("members", MEMBERS, ids=str)
def test_the_size_of_rows_does_not_depend_on_their_form(members):
    rows = [(Jsonb({"n": n, "v": members[n % len(members)]}), "x" * n, None if n % 3 else Jsonb(n)) for n in range(520)]
    expected = sum(map(row_size_function(TABLE), rows))
    size_of_rows, sharing = rows_size_function(TABLE), DocumentSharing()
    assert size_of_rows(rows) == expected
    for document in [Jsonb(rows[0][0].value), *(row[0] for row in rows)]:
        sharing.compact(document)
    assert size_of_rows(iter(rows)) == expected
