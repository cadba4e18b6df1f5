"""Short reads and counts in the groups of an index give the same answers on disk as in memory."""

from contextlib import closing
from itertools import product

import pytest

import exdbsql

TESTS = ["", "AND b > 1", "AND b <= 1", "AND b = 1", "AND b = 1 AND c >= 1", "AND b = 1 AND c > 0 AND c < 2"]


@pytest.mark.sampled
@pytest.mark.parametrize("columns", ["a, b", "a, b DESC", "a, b, c", "a, b NULLS FIRST, c DESC"])
def test_both_stores_agree(columns):
    with closing(exdbsql.connect()) as con:
        con.autocommit = True
        for place in ("memory", "disk"):
            con.execute(f"CREATE TABLE {place} (a integer, b integer, c integer) WITH (storage = {place})")
            con.execute(f"CREATE INDEX ON {place} ({columns})")
            con.executemany(f"INSERT INTO {place} VALUES (?, ?, ?)", product(range(30), *[[0, 1, 2, None]] * 2))
        listed = "a, b, c" if "c" in columns else "a, b"
        forms = [("count(*)", ""), (listed, f"ORDER BY {columns} LIMIT 5"), ("b", "ORDER BY b DESC LIMIT 5")]
        for test, (result, order) in product(TESTS, forms):
            sql = f"SELECT {result} FROM {{}} WHERE a = 1 {test} {order}"
            expected = con.execute(sql.format("memory")).fetchall()
            for _ in range(3):  # Only a repeated statement takes the fast path.
                assert con.execute(sql.format("disk")).fetchall() == expected, sql
