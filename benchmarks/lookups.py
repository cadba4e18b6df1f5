"""Times a lookup by primary key in a plain table, among 100 partitions, and under a tenant policy."""

import argparse
import random
import time
from collections.abc import Iterator
from contextlib import closing
from statistics import median
from typing import Any

import psycopg
from report import duration, header, ratio, report, row
from rounds import ROUND_S, turns
from servers import exdbsql_nodes

import exdbsql

PARTITIONS, LOOKUPS = 100, 200
TABLES = {
    "plain": "Plain table",
    "by_range": f"{PARTITIONS} range partitions",
    "by_hash": f"{PARTITIONS} hash partitions",
    "secured": "Policy with `current_setting`",
}


def setup(rows: int) -> Iterator[str]:
    step = rows // PARTITIONS + 1
    for table in TABLES:
        clause = f"PARTITION BY {table.removeprefix('by_')} (id)" if table.startswith("by_") else ""
        yield f"CREATE TABLE {table} (id integer PRIMARY KEY, tenant integer NOT NULL, note text) {clause}"
    for at in range(PARTITIONS):
        yield f"CREATE TABLE range_{at} PARTITION OF by_range FOR VALUES FROM ({at * step}) TO ({at * step + step})"
        yield f"CREATE TABLE hash_{at} PARTITION OF by_hash FOR VALUES WITH (MODULUS {PARTITIONS}, REMAINDER {at})"
    yield "CREATE ROLE application"
    for table in TABLES:
        yield f"INSERT INTO {table} SELECT n, mod(n, 10), 'note ' || n FROM generate_series(0, {rows - 1}) n"
        yield f"GRANT SELECT ON {table} TO application"
    yield "ALTER TABLE secured ENABLE ROW LEVEL SECURITY"
    yield "CREATE POLICY own ON secured USING (tenant = current_setting('app.tenant')::integer)"
    yield "SET app.tenant = '0'"
    yield "SET ROLE application"


def measure(connection: Any, placeholder: str, options: argparse.Namespace) -> dict[str, float]:
    """Return the seconds of one lookup in each table."""
    cursor, generator = connection.cursor(), random.Random(1)
    for statement in setup(options.rows):
        cursor.execute(statement)
    times: dict[str, list[float]] = {table: [] for table in TABLES}
    for _ in turns(options.rounds, options.seconds):
        keys = [generator.randrange(0, options.rows, 10) for _ in range(LOOKUPS)]
        for table, found in times.items():
            query, start = f"SELECT note FROM {table} WHERE id = {placeholder}", time.perf_counter()
            results = [cursor.execute(query, (key,)).fetchone() for key in keys]
            found.append((time.perf_counter() - start) / LOOKUPS)
            if results != [(f"note {key}",) for key in keys]:
                raise SystemExit(f"wrong result from {table}")
    return {table: median(found) for table, found in times.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--rounds", type=int, default=101)
    parser.add_argument("--seconds", type=float, default=ROUND_S, help="least time for each comparison")
    options = parser.parse_args()
    with closing(exdbsql.connect()) as embedded:
        embedded.autocommit = True
        columns = [measure(embedded, "?", options)]
    with exdbsql_nodes(1) as (url,), psycopg.connect(url, autocommit=True) as client:
        columns.append(measure(client, "%s", options))
    lines = [header("Time of a lookup", "Embedded", "Times plain", "psycopg", "Times plain")]
    for table, title in TABLES.items():
        cells = [(duration(times[table]), ratio(times[table] / times["plain"])) for times in columns]
        lines.append(row(title, *cells[0], *cells[1]))
    method = f"Medians of at least {options.rounds} interleaved runs and {options.seconds:g} s."
    report(f"{options.rows:,} rows in memory. {method}", lines)


if __name__ == "__main__":
    main()
