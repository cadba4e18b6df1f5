"""The server's CPU time for statements in the shapes of applications, on full tables beside PostgreSQL.

The schema and the statements are in marketplace/. The program fails if the servers' answers differ.

A statement's time is the median of up to five runs after the first, and counts as at least 0.1 ms.
"""

import argparse
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import geometric_mean
from typing import NamedTuple

import psycopg
from cpu_time import POSTGRESQL_SETTINGS, child_server, measure, wait_until_idle
from report import MEAN, header, ratio, report, row
from servers import exdbsql_nodes, postgresql, version_of

FOLDER = Path(__file__).with_name("marketplace")
FLAT = 3
"""A time is flat if ten times the rows multiply it by less than this."""


class Times(NamedTuple):
    kind: str
    sql: str
    theirs: float
    ours: float


def statements(folder: Path = FOLDER) -> Iterator[tuple[str, str]]:
    """Yield each statement with its kind, which is the comment above it."""
    for section in (folder / "statements.sql").read_text(encoding="utf-8").split("\n\n"):
        kind, *lines = section.splitlines()
        yield from ((kind.removeprefix("-- "), line.removesuffix(";")) for line in lines)


def run(rows: int, is_verbose: bool) -> tuple[str, list[Times]]:
    """Return PostgreSQL's version, and the milliseconds of each statement."""
    schema = (FOLDER / "schema.sql").read_text(encoding="utf-8").replace("{ROWS}", str(rows))
    with ExitStack() as stack:
        urls = [stack.enter_context(server)[0] for server in (postgresql(), exdbsql_nodes(1))]
        peer, node = (stack.enter_context(psycopg.connect(url, autocommit=True)) for url in urls)
        for sql in (*schema.split(";\n"), "VACUUM ANALYZE", "SET timezone = 'UTC'"):
            peer.execute(sql.encode())
            node.execute(sql.encode())
        peer.execute(POSTGRESQL_SETTINGS)
        found, pid = [], child_server()
        wait_until_idle(pid)
        for kind, sql in statements():
            theirs, ours = measure(peer, peer.info.backend_pid, sql), measure(node, pid, sql)
            if theirs.has_failed or theirs.answer != ours.answer:
                raise SystemExit(f"{sql}\nPostgreSQL: {theirs.answer!s:.200}\nexdbsql: {ours.answer!s:.200}")
            if is_verbose:
                print(f"{rows} rows {theirs.ms:8.2f} {ours.ms:8.2f} {sql}", file=sys.stderr)
            found.append(Times(kind, sql, theirs.ms, ours.ms))
        return version_of(urls[0]), found


def summary(name: str, times: list[Times], growing: set[str]) -> str:
    theirs, ours = geometric_mean(one.theirs for one in times), geometric_mean(one.ours for one in times)
    lowest, grown = min(one.theirs / one.ours for one in times), sum(one.sql in growing for one in times)
    return row(name, len(times), f"{theirs:.2f}", f"{ours:.2f}", ratio(theirs / ours), ratio(lowest), grown)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000, help="rows of the large tables, a multiple of 20,000")
    parser.add_argument("--verbose", action="store_true", help="print the milliseconds of each statement")
    options = parser.parse_args()
    (_, small), (version, large) = (run(rows, options.verbose) for rows in (options.rows // 10, options.rows))
    pairs = zip(small, large, strict=True)
    growing = {few.sql for few, many in pairs if many.theirs / few.theirs < FLAT <= many.ours / few.ours}
    lines = [
        header(f"{options.rows:,} rows", "Statements", "PostgreSQL, ms", "One node, ms", "Ratio", "Lowest", "Growing")
    ]
    for kind in dict.fromkeys(one.kind for one in large):
        lines.append(summary(kind, [one for one in large if one.kind == kind], growing))
    report(f"psycopg, beside {version}.", [*lines, summary(MEAN, large, growing)])


if __name__ == "__main__":
    main()
