"""The server's CPU time for billing statements and large changes, as a multiple of PostgreSQL's.

The schema and the statements are in billing/. The program fails if the servers' answers differ.
"""

import argparse
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from statistics import geometric_mean

import psycopg
from cpu_time import POSTGRESQL_SETTINGS, Measurement, child_server, measure, used_ms, wait_until_idle
from report import header, report, row
from servers import exdbsql_nodes, postgresql, version_of
from statements import statements

FOLDER = Path(__file__).with_name("billing")
PLACES = {"disk": "512MB", "memory": ""}
CHANGES = {
    "Backfill": "UPDATE charge SET tax = net * 0.2",
    "Upsert": "INSERT INTO charge SELECT 2 * n, n % 100, 'voice', n % 900 FROM generate_series(1, {rows} / 2) n "
    "ON CONFLICT (id) DO UPDATE SET net = excluded.net",
    "COPY into a filled, indexed table": "COPY charge (id, bill, service, net) FROM STDIN",
}


def change(connection: psycopg.Connection, pid: int, sql: str, rows: int) -> Measurement:
    """Run and commit a statement once."""
    wait_until_idle(pid)
    start = used_ms(pid)
    if sql.startswith("COPY"):
        with connection.cursor().copy(sql.encode()) as copy:
            copy.write("".join(f"{2 * rows + n}\t{n // 5}\tdata\t{n % 700}.25\n" for n in range(rows // 2)))
    else:
        connection.execute(sql.format(rows=rows).encode())
    spent = used_ms(pid) - start
    return Measurement(spent, connection.execute("SELECT count(*), sum(net), sum(tax) FROM charge").fetchall())


def run(url: str, rows: int, node: int | None = None) -> Iterator[tuple[str, Measurement]]:
    """Load a server and measure each statement. `node` is the process of exdbsql."""
    schema = (FOLDER / "schema.sql").read_text(encoding="utf-8").replace("{ROWS}", str(rows))
    with psycopg.connect(url, autocommit=True, prepare_threshold=None) as connection:
        for sql in ("SET timezone = 'UTC'", "SET desk.reseller = 1", *schema.split(";\n"), "VACUUM ANALYZE"):
            connection.execute(sql.encode())
        if node is None:
            connection.execute(POSTGRESQL_SETTINGS)
        wait_until_idle(pid := node or connection.info.backend_pid)
        for kind, sql in statements(FOLDER):
            connection.execute("SET ROLE clerk" if kind == "Under policies" else "RESET ROLE")
            yield sql, measure(connection, pid, sql)
        for sql in CHANGES.values():
            yield sql, change(connection, pid, sql, rows)


def multiples(place: str, peer: dict[str, Measurement], rows: int, is_verbose: bool) -> dict[str, float]:
    """Return the figures of one place by their titles."""
    os.environ["EXDBSQL_DATABASE_STORAGE"], found, first = place, {}, []
    with exdbsql_nodes(1, flush=True, memory=PLACES[place]) as (url,):
        for sql, ours in run(url, rows, child_server()):
            if (theirs := peer[sql]).has_failed or theirs.answer != ours.answer:
                raise SystemExit(f"{sql}\nPostgreSQL: {theirs.answer!s:.200}\nexdbsql: {ours.answer!s:.200}")
            if is_verbose:
                print(f"{place} {theirs.ms:8.2f} {ours.ms:8.2f} {sql}", file=sys.stderr)
            found[sql] = ours.ms / theirs.ms
            if theirs.first_ms:
                first.append(ours.first_ms / theirs.first_ms)
    changes = {title: found.pop(sql) for title, sql in CHANGES.items()}
    mean = {f"{len(found)} statements, geometric mean": geometric_mean(found.values())}
    return {**mean, "Their first runs": geometric_mean(first), "The worst statement": max(found.values()), **changes}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000, help="rows of the largest table, a multiple of 1,000")
    parser.add_argument("--verbose", action="store_true", help="print the milliseconds of each statement")
    options = parser.parse_args()
    with postgresql(flush=True) as (url,):
        version, peer = version_of(url), dict(run(url, options.rows))
    disk, memory = (multiples(place, peer, options.rows, options.verbose) for place in PLACES)
    report(
        f"Durable servers with {options.rows:,} rows in the largest table, beside {version}. Statements run with warm "
        "caches. Each large change writes about half as many rows, and includes its commit.",
        [header("CPU time over PostgreSQL's", "On disk with 512 MB", "In memory")],
        [row(title, f"{disk[title]:.1f}", f"{memory[title]:.1f}") for title in disk],
    )


if __name__ == "__main__":
    main()
