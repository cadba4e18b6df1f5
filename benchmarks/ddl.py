"""Measures creating, indexing and altering a table through psycopg as the number of tables grows."""

import argparse
import time
from collections.abc import Iterator
from contextlib import ExitStack
from statistics import median
from typing import Any

import psycopg
from report import report
from servers import exdbsql_nodes, postgresql


def existing_table(number: int) -> Iterator[str]:
    """A table with a serial key and a foreign key. Every tenth also has an index, a view and a comment."""
    yield f"CREATE TABLE t{number} (id serial PRIMARY KEY, parent integer REFERENCES t{number // 10}, name text)"
    if number % 10 == 0:
        yield f"CREATE INDEX ON t{number} (parent)"
        yield f"CREATE VIEW v{number} AS SELECT id, name FROM t{number}"
        yield f"COMMENT ON TABLE t{number} IS 'table {number}'"


def migration(name: str) -> list[str]:
    return [
        f"CREATE TABLE {name} (id serial PRIMARY KEY, parent integer REFERENCES t1, name text NOT NULL)",
        f"CREATE INDEX ON {name} (name)",
        f"ALTER TABLE {name} ADD COLUMN amount integer DEFAULT 0",
    ]


def grow(con: Any, first: int, last: int) -> None:
    for start in range(first, last, 50):
        with con.transaction():
            for number in range(start, min(start + 50, last)):
                for statement in existing_table(number):
                    con.execute(statement)


def milliseconds(con: Any, name: str, in_transaction: bool) -> float:
    statements = ["BEGIN", *migration(name), "COMMIT"] if in_transaction else migration(name)
    start = time.perf_counter()
    for statement in statements:
        con.execute(statement)
    took = time.perf_counter() - start
    con.execute(f"DROP TABLE {name}")
    return 1000 * took


def compare(sizes: list[int], rounds: int, disk: bool) -> Iterator[str]:
    storage = "Commits are flushed to disk." if disk else "exdbsql is in memory, and PostgreSQL does not flush."
    yield f"\nMedian milliseconds for CREATE TABLE, CREATE INDEX and ADD COLUMN, and the ratio to PostgreSQL. {storage}\n"
    yield "| Tables | Commits | PostgreSQL | exdbsql | Three nodes, leader | Three nodes, follower |\n|--:|---|--:|--:|--:|--:|"
    with ExitStack() as stack:
        servers = postgresql(disk), exdbsql_nodes(1, disk), exdbsql_nodes(3, disk)
        reference, single, cluster = map(stack.enter_context, servers)
        urls = [*reference, *single, cluster[-1], cluster[0]]
        connections = [stack.enter_context(psycopg.connect(url, autocommit=True)) for url in urls]
        for before, size in zip([0, *sizes], sizes, strict=False):
            for con in connections[:3]:
                grow(con, before, size)
            for in_transaction in (False, True):
                times = [
                    [milliseconds(con, f"m{size}_{turn}_{i}", in_transaction) for i, con in enumerate(connections)]
                    for turn in range(rounds)
                ]
                theirs, *ours = map(median, zip(*times, strict=True))
                cells = " | ".join(f"{one:.1f} ({one / theirs:.1f})" for one in ours)
                yield f"| {size:,} | {'one' if in_transaction else 'three'} | {theirs:.1f} | {cells} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tables", type=int, nargs="+", default=[50, 600, 5000], help="numbers of existing tables")
    parser.add_argument("--rounds", type=int, default=40, help="migrations for each figure")
    parser.add_argument("--memory", action="store_true", help="flush no commits to disk")
    options = parser.parse_args()
    table = compare(sorted(options.tables), options.rounds, not options.memory)
    report(f"Medians of {options.rounds} interleaved runs.", table)


if __name__ == "__main__":
    main()
