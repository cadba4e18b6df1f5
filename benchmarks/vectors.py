"""Compares exact nearest-neighbor search in an exdbsql server with the sequential scan of pgvector."""

import argparse
import mmap
import struct
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from time import perf_counter
from typing import Any

import numpy as np
import psycopg
from report import report
from servers import exdbsql_nodes

TABLE = "nearest_benchmark"
NEAREST = f"SELECT id FROM {TABLE} ORDER BY embedding <-> %b::vector LIMIT 10"
SEARCHES = {
    "Euclidean": NEAREST,
    "Cosine": NEAREST.replace("<->", "<=>"),
    "Inner product": NEAREST.replace("<->", "<#>"),
    "Taxicab": NEAREST.replace("<->", "<+>"),
    "Euclidean, a tenth of the rows": NEAREST.replace("ORDER", "WHERE kind = 3 ORDER"),
    "Euclidean, after each update": NEAREST,
}


def load(connection: psycopg.Connection, vectors: Any) -> None:
    dimensions = vectors.shape[1]
    connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
    columns = f"id integer PRIMARY KEY, kind integer, embedding vector({dimensions})"
    connection.execute(f"CREATE TABLE {TABLE} ({columns})".encode())
    for start in range(0, len(vectors), 10_000):
        with connection.cursor().copy(f"COPY {TABLE} FROM STDIN (FORMAT binary)".encode()) as copy:
            copy.set_types(["integer", "integer", "bytea"])
            for number, vector in enumerate(vectors[start : start + 10_000], start):
                copy.write_row((number, number % 10, struct.pack(">hh", dimensions, 0) + vector.astype(">f").tobytes()))
    connection.execute(f"VACUUM ANALYZE {TABLE}".encode())


def timed(connection: psycopg.Connection, sql: str, query: Any) -> tuple[float, set[Any]]:
    text = str(query.tolist())
    start = perf_counter()
    rows = connection.execute(sql.encode(), (text,)).fetchall()
    return (perf_counter() - start) * 1000, set(rows)


def resident_mib() -> float:
    """The resident memory of this process's children, of which the exdbsql server is the only one."""
    children = [pid for path in Path("/proc/self/task").glob("*/children") for pid in path.read_text().split()]
    return sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in children) * mmap.PAGESIZE / 2**20


def compare(dsn: str, count: int, dimensions: int, rounds: int) -> Iterator[str]:
    rng = np.random.default_rng(1)
    vectors = rng.standard_normal((count, dimensions), dtype=np.float32)
    with (
        exdbsql_nodes(1) as (url,),
        psycopg.connect(dsn, autocommit=True) as theirs,
        psycopg.connect(url, autocommit=True) as ours,
    ):
        empty_mib = resident_mib()
        load(ours, vectors)
        loaded_mib = resident_mib()
        first_ms, _ = timed(ours, NEAREST, vectors[0])
        cached_mib = resident_mib()
        load(theirs, vectors)
        try:
            yield "\n| Search | pgvector, ms | exdbsql, ms | Speed ratio |\n|---|--:|--:|--:|"
            for name, sql in SEARCHES.items():
                times = []
                for number, query in enumerate(rng.standard_normal((rounds, dimensions), dtype=np.float32)):
                    for connection in (theirs, ours) if "update" in name else ():
                        update = f"UPDATE {TABLE} SET embedding = embedding + embedding WHERE id = %s"
                        connection.execute(update.encode(), (number,))
                    (their_ms, expected), (our_ms, found) = (timed(one, sql, query) for one in (theirs, ours))
                    if found != expected:
                        raise SystemExit(f"{name}: {found} differs from pgvector's {expected}")
                    times.append((their_ms, our_ms, their_ms / our_ms))
                yield "| {} | {:,.1f} | {:,.1f} | {:.2f} |".format(name, *map(median, zip(*times, strict=True)))
        finally:
            theirs.execute(f"DROP TABLE {TABLE}".encode())
    yield f"\nThe first search takes {first_ms:,.0f} ms. The elements have {vectors.nbytes / 2**20:,.0f} MiB."
    yield f"The server grows by {loaded_mib - empty_mib:,.0f} MiB for the table and {cached_mib - loaded_mib:,.0f} MiB for the cache."


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "dsn", help=f"a PostgreSQL database with pgvector, in which the table {TABLE} is made and dropped"
    )
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--dimensions", type=int, default=384)
    parser.add_argument("--rounds", type=int, default=21, help="searches of each kind on each server")
    options = parser.parse_args()
    method = (
        f"The ten nearest of {options.rows:,} vectors of {options.dimensions} "
        f"dimensions. Medians of {options.rounds} interleaved searches through psycopg."
    )
    report(method, compare(options.dsn, options.rows, options.dimensions, options.rounds))


if __name__ == "__main__":
    main()
