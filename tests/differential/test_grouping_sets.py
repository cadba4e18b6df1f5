"""Many grouping sets give the rows of the PostgreSQL server that EXDBSQL_POSTGRESQL names."""

import os
from collections import Counter

import pytest

import exdbsql

KEYS = ", ".join(f"c{i}" for i in range(12))
ROWS = f"SELECT n, {', '.join(f'nullif(n * {i + 1} % 5, 0) AS c{i}' for i in range(12))} FROM generate_series(1, 4) n"


@pytest.mark.slow
@pytest.mark.parametrize("where", ["true", "n < 0"])
@pytest.mark.parametrize(
    ("aggregates", "sets"),
    [
        ("count(*), sum(n), count(DISTINCT c1), min(c2) FILTER (WHERE n > 1)", f"CUBE ({KEYS})"),
        (
            "string_agg(n::text, '' ORDER BY n)",
            f"GROUPING SETS ((), (), ROLLUP ({KEYS}), CUBE (c0, (c1, c2), c3, c4, c5))",
        ),
        ("1", f"DISTINCT ROLLUP ({KEYS}), CUBE (c9, c10, c11)"),
    ],
    ids=["cube", "mixed", "distinct"],
)
def test_rows(aggregates, sets, where):
    if not (target := os.environ.get("EXDBSQL_POSTGRESQL")):
        pytest.skip("set EXDBSQL_POSTGRESQL to the connection string of a PostgreSQL database")
    import psycopg

    sql = f"SELECT {KEYS}, grouping({KEYS}), {aggregates} FROM ({ROWS}) r WHERE {where} GROUP BY {sets}"
    with psycopg.connect(target) as theirs, exdbsql.connect() as ours:
        assert Counter(ours.execute(sql).fetchall()) == Counter(theirs.execute(sql).fetchall())
