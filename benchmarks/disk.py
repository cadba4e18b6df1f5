"""Tables on disk: one table that exceeds the node's memory, and the speed of statements beside tables in memory."""

import argparse
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import geometric_mean, median
from tempfile import TemporaryDirectory

import psycopg
from cpu_time import measure, wait_until_idle
from memory import STANDALONE_ROWS, Nodes, load_s
from pgbench import SCRIPTS, check_balances, find_pgbench, rate
from report import header, ratio, report, row
from rounds import ROUND_S
from servers import postgresql, run_together
from statements import FOLDER, statements

MEMORY = 'memory = "1GB"\n'
RESTARTS = 3


def server(stack: ExitStack, settings: str) -> Nodes:
    folder = Path(stack.enter_context(TemporaryDirectory(prefix="bench")))
    nodes = stack.enter_context(closing(Nodes(folder, 1, None, settings)))
    nodes.start(0)
    nodes.connect(0).close()
    return nodes


def loaded(rows: int, settings: str) -> tuple[float, float, float, float]:
    """Return the time of the load, the peak memory, the time of the slowest restart and the size of the directory."""
    with ExitStack() as stack:
        nodes = server(stack, settings)
        with nodes.connect(0) as connection:
            seconds = load_s(connection, rows, STANDALONE_ROWS)
            connection.execute("SELECT kind, sum(amount) FROM event GROUP BY kind")
        peak = nodes.peak_mb(0)
        restart = max(nodes.restart_s(rows) for _ in range(RESTARTS))
        wait_until_idle(nodes.pid(0))
        return seconds, max(peak, nodes.peak_mb(0)), restart, nodes.stored_mb(0)


def large_table(rows: int) -> Iterator[str]:
    with postgresql(flush=True) as (url,), psycopg.connect(url, autocommit=True) as connection:
        their_s = load_s(connection, rows, STANDALONE_ROWS)
        ((their_mb,),) = connection.execute("SELECT pg_total_relation_size('event') / 1e6::float8").fetchall()
    small_restart = loaded(rows // 10, f'{MEMORY}storage = "disk"\n')[2]
    seconds, peak, restart, stored = loaded(rows, MEMORY)
    yield header(f"{rows:,} rows", "exdbsql", "Reference", "Ratio")
    for title, ours, theirs in [
        ("Peak memory beside the limit, MB", peak, 2**30 / 1e6),
        ("First answer after `kill -9` beside a tenth of the rows, s", restart, small_restart),
        ("Data directory beside PostgreSQL's table, MB", stored, their_mb),
        ("Load beside PostgreSQL, 1,000 rows/s", rows / seconds / 1e3, rows / their_s / 1e3),
    ]:
        yield row(title, f"{ours:,.1f}", f"{theirs:,.1f}", ratio(ours / theirs))


def pgbench(places: list[Nodes], scale: int, rounds: int) -> Iterator[str]:
    program, urls = find_pgbench(), [nodes.url(0) for nodes in places]
    run_together([program, "-i", "-s", scale, url] for url in urls)
    for nodes in places:
        wait_until_idle(nodes.pid(0))
    for name, script in SCRIPTS.items():
        command = [program, "-n", "-b", script, "-T", ROUND_S]
        rates = [[rate(command, [url], 8) for url in urls] for _ in range(rounds)]
        disk, memory = map(median, zip(*rates, strict=True))
        yield row(f"pgbench, {name}, transactions/s", f"{disk:,.0f}", f"{memory:,.0f}", ratio(disk / memory))
    for url in urls:
        check_balances(url)


def statement_times(nodes: Nodes, rows: int) -> dict[str, tuple[float, object]]:
    schema = (FOLDER / "schema.sql").read_text(encoding="utf-8").replace("{ROWS}", str(rows))
    with nodes.connect(0) as connection:
        for sql in schema.split(";\n"):
            connection.execute(sql.encode())
        wait_until_idle(nodes.pid(0))
        return {sql: measure(connection, nodes.pid(0), sql)[:2] for _, sql in statements()}


def beside_memory(options: argparse.Namespace) -> Iterator[str]:
    yield header("Speed", "On disk", "In memory", "Ratio")
    with ExitStack() as stack:
        places = [server(stack, f'{MEMORY}storage = "disk"\n'), server(stack, 'memory = "100%"\nstorage = "memory"\n')]
        yield from pgbench(places, options.scale, options.rounds)
        disk, memory = (statement_times(nodes, options.statement_rows) for nodes in places)
    if differing := [sql for sql in disk if disk[sql][1] != memory[sql][1]]:
        raise SystemExit(f"the answers differ: {differing}")
    means = [geometric_mean(ms for ms, _ in times.values()) for times in (disk, memory)]
    slowest = min(disk, key=lambda sql: memory[sql][0] / disk[sql][0])
    for title, (ours, theirs) in (("geometric mean", means), ("lowest ratio", (disk[slowest][0], memory[slowest][0]))):
        yield row(f"{len(disk)} statements, {title}, ms of CPU", f"{ours:.2f}", f"{theirs:.2f}", ratio(theirs / ours))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=10_000_000)
    parser.add_argument("--scale", type=int, default=10, help="pgbench's scale factor")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--statement-rows", type=int, default=200_000, help="a multiple of 2,000")
    options = parser.parse_args()
    report(
        'A durable server with `memory = "1GB"` loads the table of `memory.py` and scans it once. The restart is the '
        f"slowest of {RESTARTS}. pgbench runs at scale {options.scale} with 8 clients (medians of {options.rounds} "
        f"interleaved rounds of {ROUND_S} s), and the statements are those of `statements.py` on "
        f"{options.statement_rows:,} rows. The operating system has the files in its cache.",
        large_table(options.rows),
        beside_memory(options),
    )


if __name__ == "__main__":
    main()
