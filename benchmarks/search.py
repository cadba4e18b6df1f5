"""Measures selective searches in GIN and GiST indexes, and inserts under an exclusion constraint, beside PostgreSQL.

Both servers load their tables and build their indexes at the same time. The inserts start after a pause, in which
exdbsql finishes the checkpoint of the load.
"""

import argparse
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from itertools import accumulate
from random import Random
from statistics import median
from string import ascii_lowercase
from time import perf_counter, sleep

import psycopg
from report import ratio, report
from rounds import ROUND_S, turns
from servers import exdbsql_nodes, postgresql, version_of

LETTER_WEIGHTS = list(accumulate([82, 15, 28, 43, 127, 22, 20, 61, 70, 2, 8, 40, 24, 67, 75, 19, 1, 60, 63, 91, 28, 10, 24, 2, 20, 1]))  # fmt: skip
"""The frequencies of the letters in English."""
ROWS_PER_WORD = 5
BATCH_ROWS = 100_000
ROOMS = 100
SETTLE_S_PER_ROW = 20e-6
"""A load starts a checkpoint, which slows down commits until it ends."""
EPOCH = datetime(2020, 1, 1, tzinfo=UTC)


class Words:
    """Random words: 2,000 common ones with Zipf's distribution, and a rare one for every five rows."""

    def __init__(self, rows: int) -> None:
        self.rows, self._rng = rows, Random(1)
        self._common = [self._word(3, 8) for _ in range(2000)]
        self._weights = list(accumulate(1 / rank for rank in range(1, 2001)))
        self._rare = [self._word(8, 11) for _ in range(rows // ROWS_PER_WORD + 1)]
        self._stream = self._rng.choices(self._common, cum_weights=self._weights, k=100_003)

    def _word(self, shortest: int, longest: int) -> str:
        return "".join(
            self._rng.choices(ascii_lowercase, cum_weights=LETTER_WEIGHTS, k=self._rng.randint(shortest, longest))
        )

    def rare(self, row: int) -> str:
        return self._rare[row % len(self._rare)]

    def common(self, row: int, count: int = 1) -> list[str]:
        start = row * 13 % (len(self._stream) - 20)
        return self._stream[start : start + count]

    def text(self, row: int, count: int) -> str:
        return " ".join([*self.common(row, count), self.rare(row)])


def period(hour: int) -> tuple[datetime, datetime]:
    return EPOCH + timedelta(hours=hour), EPOCH + timedelta(hours=hour + 1)


@dataclass(frozen=True)
class Workload:
    """A table `t` and its index `i`. `line` gives a row for COPY, and each statement gets parameters from a row number."""

    table: str
    line: Callable[[Words, int], str]
    index: str
    statements: dict[str, tuple[str, Callable[[Words, int], Sequence[object]]]]


@cache
def period_text(hour: int) -> str:
    return "[{},{})".format(*period(hour))


def booking(_: Words, row: int) -> str:
    return f"{row % ROOMS}\t{period_text(row // ROOMS * 2)}"


def two_words(words: Words, row: int) -> list[str]:
    return [f"{words.common(row)[0]} {words.rare(row)}"]


BOOKINGS = (
    "SELECT id FROM t WHERE room = %s AND during && tstzrange(%s, %s)",
    lambda _, row: [row % ROOMS, *period(row // ROOMS * 2)],
)
WORKLOADS = {
    "jsonb": Workload(
        "doc jsonb",
        lambda words, row: (
            f'{{"owner": "{words.rare(row)}", "state": {row % 3}, "item": {{"kind": "{words.common(row)[0]}"}}}}'
        ),
        "CREATE INDEX i ON t USING gin (doc)",
        {
            "jsonb `@>`": (
                "SELECT id FROM t WHERE doc @> %s",
                lambda words, row: [f'{{"owner": "{words.rare(row)}", "state": {row % 3}}}'],
            )
        },
    ),
    "array": Workload(
        "tags text[]",
        lambda words, row: f"{{{words.text(row, 3).replace(' ', ',')}}}",
        "CREATE INDEX i ON t USING gin (tags)",
        {
            "Array `@>`": ("SELECT id FROM t WHERE tags @> %s", lambda words, row: [two_words(words, row)[0].split()]),
            "Array `&&`": (
                "SELECT id FROM t WHERE tags && %s",
                lambda words, row: [[words.rare(row), words.rare(row + 1)]],
            ),
        },
    ),
    "text": Workload(
        "body text, v tsvector GENERATED ALWAYS AS (to_tsvector('english', body)) STORED",
        lambda words, row: words.text(row, 8),
        "CREATE INDEX i ON t USING gin (v)",
        {"`@@` on a column": ("SELECT id FROM t WHERE v @@ plainto_tsquery('english', %s)", two_words)},
    ),
    "text-expression": Workload(
        "body text",
        lambda words, row: words.text(row, 8),
        "CREATE INDEX i ON t USING gin (to_tsvector('english', body))",
        {
            "`@@` on an expression": (
                "SELECT id FROM t WHERE to_tsvector('english', body) @@ plainto_tsquery('english', %s)",
                two_words,
            )
        },
    ),
    "trigram": Workload(
        "name text",
        lambda words, row: words.text(row, 1),
        "CREATE INDEX i ON t USING gin (name gin_trgm_ops)",
        {
            "Trigram LIKE": ("SELECT id FROM t WHERE name LIKE %s", lambda words, row: [f"%{words.rare(row)[1:]}%"]),
            "Trigram `%`": ("SELECT id FROM t WHERE name %% %s", lambda words, row: [words.rare(row)[:-1] + "x"]),
        },
    ),
    "range": Workload(
        "room integer, during tstzrange",
        booking,
        "CREATE INDEX i ON t USING gist (room, during)",
        {"Range `&&`": BOOKINGS},
    ),
    "exclusion": Workload(
        "room integer, during tstzrange",
        booking,
        "ALTER TABLE t ADD CONSTRAINT i EXCLUDE USING gist (room WITH =, during WITH &&)",
        {
            "Insert under EXCLUDE": (
                "INSERT INTO t VALUES (%s, %s, tstzrange(%s, %s))",
                lambda _, row: [-1 - row, row % ROOMS, *period(row // ROOMS * 2 + 1)],
            ),
            "Range `&&` under EXCLUDE": BOOKINGS,
        },
    ),
}


def copy_data(workload: Workload, words: Words) -> list[str]:
    batches = (range(start, min(start + BATCH_ROWS, words.rows)) for start in range(0, words.rows, BATCH_ROWS))
    return ["".join(f"{row}\t{workload.line(words, row)}\n" for row in rows) for rows in batches]


def load(workload: Workload, data: list[str], connection: psycopg.Connection) -> tuple[float, float]:
    """Create and fill the table. Return the seconds that the index took, and its megabytes.

    The index is built after the load, and VACUUM follows. PostgreSQL's GIN index therefore has no pending list.
    """
    connection.autocommit = True
    connection.execute(f"DROP TABLE IF EXISTS t; CREATE TABLE t (id integer PRIMARY KEY, {workload.table})".encode())
    for batch in data:
        with connection.cursor().copy("COPY t FROM STDIN") as copy:
            copy.write(batch)
    start_s = perf_counter()
    connection.execute(workload.index.encode())
    took_s = perf_counter() - start_s
    connection.execute("VACUUM ANALYZE t")
    size = connection.execute("SELECT pg_relation_size('i')").fetchall()[0][0]
    connection.autocommit = False
    return took_s, size / 1e6


def require_index(connection: psycopg.Connection, sql: str, parameters: Sequence[object]) -> None:
    plan = "\n".join(line for (line,) in connection.execute(f"EXPLAIN {sql}".encode(), parameters))
    if not re.search(r"Scan (on|using) i\b", plan):
        raise SystemExit(f"{sql} does not use the index:\n{plan}")


def timed(connection: psycopg.Connection, sql: str, parameters: Sequence[object]) -> tuple[float, object]:
    """The microseconds of a query, or of an insert with its commit, and what the servers must agree on."""
    start = perf_counter()
    cursor = connection.execute(sql.encode(), parameters)
    rows = cursor.fetchall() if cursor.description else connection.commit()
    return (perf_counter() - start) * 1e6, sorted(rows or ())


def compare(urls: list[str], rows: int, names: list[str], runs: int, seconds: float) -> Iterator[str]:
    yield f"\n| {rows:,} rows | PostgreSQL, µs | One node, µs | Ratio | Index, MB (PostgreSQL) | Build, s (PostgreSQL) |"
    yield "|---|--:|--:|--:|--:|--:|"
    words = Words(rows)
    with ExitStack() as stack:
        connections = [stack.enter_context(psycopg.connect(url)) for url in urls]
        for connection in connections:
            connection.execute("CREATE EXTENSION pg_trgm; CREATE EXTENSION btree_gist")
            connection.commit()
        for workload in map(WORKLOADS.__getitem__, names):
            with ThreadPoolExecutor() as pool:
                loaded = pool.map(partial(load, workload, copy_data(workload, words)), connections)
            (their_s, their_mb), (our_s, our_mb) = loaded
            for name, (sql, parameters) in workload.statements.items():
                if sql.startswith("INSERT"):
                    sleep(rows * SETTLE_S_PER_ROW)
                for connection in connections if sql.startswith("SELECT") else ():
                    require_index(connection, sql, parameters(words, rows // 2))
                times = []
                for row, _ in zip(Random(2).sample(range(rows), rows), turns(runs, seconds), strict=False):
                    (theirs, expected), (ours, found) = (timed(one, sql, parameters(words, row)) for one in connections)
                    if found != expected:
                        raise SystemExit(f"{name}: {found} differs from PostgreSQL's {expected}")
                    times.append((theirs, ours))
                theirs, ours = map(median, zip(*times, strict=True))
                speeds = f"{theirs:,.0f} | {ours:,.0f} | {ratio(theirs / ours)}"
                yield f"| {name} | {speeds} | {our_mb:.1f} ({their_mb:.1f}) | {our_s:.1f} ({their_s:.1f}) |"
                for connection in connections:
                    connection.commit()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000, help="size of the table")
    parser.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS), help="default: all")
    parser.add_argument("--runs", type=int, default=500, help="least runs of each statement on each server")
    parser.add_argument("--seconds", type=float, default=ROUND_S, help="least time for each comparison")
    options = parser.parse_args()
    with postgresql(flush=True) as reference, exdbsql_nodes(1, flush=True) as node:
        method = (
            f"psycopg, beside {version_of(*reference)}. "
            f"Medians of at least {options.runs:,} interleaved runs and {options.seconds:g} s."
        )
        report(method, compare([*reference, *node], options.rows, options.workloads, options.runs, options.seconds))


if __name__ == "__main__":
    main()
