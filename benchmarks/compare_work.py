"""The sections of `compare.py`. Each starts processes from a source folder, and returns its workloads by name."""

import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count, repeat
from pathlib import Path
from random import Random

import application_work
import ddl
import distant_work
import pgbench
import psycopg
import statements
from delayed_network import DelayedNetwork
from report import cluster_name
from servers import exdbsql_nodes, is_leader, run_together
from versions import program

import exdbsql

Rounds = Iterator[float]
"""Each step runs a round of a workload and gives its seconds."""
Section = Callable[[ExitStack, Path], dict[str, Rounds]]

CLIENTS = 3
TRANSACTIONS = {"Select-only": 600, "TPC-B": 60}
"""The transactions of each pgbench client in a round."""
EMBEDDED = ("BEGIN, two updates by key, COMMIT", "TPC-C-style mix of five transactions")
TABLES = 600
BATCHES = 20
NATIVE_STATEMENTS = 20
DISK_ROWS = 50_000
BULK_ROWS = 300_000
ROUND_TRIP_S = 0.02


def serve(stack: ExitStack, source: Path, nodes: int = 1, flush: bool = False) -> list[str]:
    return stack.enter_context(exdbsql_nodes(nodes, flush, program=program(source), memory="2GB"))


def connect(stack: ExitStack, source: Path, flush: bool = False) -> psycopg.Connection:
    (url,) = serve(stack, source, flush=flush)
    return stack.enter_context(psycopg.connect(url, autocommit=True, prepare_threshold=None))


def timed(connection: psycopg.Connection, scripts: Iterable[Sequence[str]]) -> Rounds:
    for script in scripts:
        start = time.perf_counter()
        for sql in script:
            connection.execute(sql.encode())
        yield time.perf_counter() - start


def pgbench_scripts(nodes: int, stack: ExitStack, source: Path) -> dict[str, Rounds]:
    def rounds(script: str) -> Rounds:
        command = [client, "-n", "-b", pgbench.SCRIPTS[script], "-M", "prepared", "-t", TRANSACTIONS[script]]
        return (1 / pgbench.rate(command, urls, CLIENTS) for _ in count())

    client, urls = pgbench.find_pgbench(), serve(stack, source, nodes)
    run_together([[client, "-i", urls[-1]]])
    stack.callback(pgbench.check_balances, urls[0])
    return {f"pgbench, {cluster_name(nodes).lower()}: {script}": rounds(script) for script in TRANSACTIONS}


def busy_follower(stack: ExitStack, source: Path) -> dict[str, Rounds]:
    """A distant follower runs transactions while the leader writes an unrelated table."""

    def run(work: distant_work.Work) -> float:
        with distant_work.busy(leader, ROUND_TRIP_S):
            time.sleep(3 * ROUND_TRIP_S)
            client.seconds(work)  # Leases and loans can have ended during the other version's round.
            seconds = client.seconds(work)
        if not is_leader(leader):
            raise SystemExit(f"the leader of {source} has changed; run the section again")
        return seconds

    network = stack.enter_context(DelayedNetwork(ROUND_TRIP_S))
    follower, _, leader = stack.enter_context(exdbsql_nodes(3, network=network, program=program(source)))
    with suppress(psycopg.errors.SyntaxError):  # Releases up to 0.4.0 lack the statement.
        distant_work.keep_leader(leader)
    distant_work.create_tables(leader)
    client = stack.enter_context(distant_work.Client(follower))
    return {
        f"A busy follower at {1000 * ROUND_TRIP_S:g} ms: {name}": map(run, repeat(distant_work.WORK[name]))
        for name in (distant_work.READS, distant_work.TPC_B, distant_work.ORDER)
    }


def native_driver(round_trip_s: float, stack: ExitStack, source: Path) -> dict[str, Rounds]:
    """The native driver runs single statements on a follower, with the defaults of the server."""

    def rounds(sql: str) -> Rounds:
        while True:
            start = time.perf_counter()
            for _ in range(NATIVE_STATEMENTS):
                connection.execute(sql).fetchall()
            yield (time.perf_counter() - start) / NATIVE_STATEMENTS

    network = stack.enter_context(DelayedNetwork(round_trip_s)) if round_trip_s else None
    follower, _, leader = stack.enter_context(exdbsql_nodes(3, True, network=network, program=program(source)))
    distant_work.keep_leader(leader)
    connection = stack.enter_context(exdbsql.connect(follower))
    connection.autocommit = True
    connection.execute("CREATE TABLE t (id serial PRIMARY KEY, n integer)")
    work = {
        "INSERT with a serial key": "INSERT INTO t (n) VALUES (0) RETURNING id",
        "a read by key": "SELECT n FROM t WHERE id = 1",
    }
    return {f"Native driver, follower at {1000 * round_trip_s:g} ms: {name}": rounds(sql) for name, sql in work.items()}


def run_embedded() -> None:
    """Run a round of each workload that standard input names, and print its CPU seconds per transaction."""
    scale, random = application_work.Scale(20_000, 500), Random(0)
    workloads = {one.name: one for one in application_work.WORKLOADS}
    with exdbsql.connect() as connection:
        connection.autocommit = True
        for sql in application_work.SCHEMA.split(";"):
            connection.execute(sql)
        for sql, rows in application_work.initial_rows(scale):
            connection.executemany(sql, rows)
        for name in sys.stdin:
            run = workloads[name.strip()].prepare(connection.cursor().execute, random, scale)
            start = time.process_time()
            run()
            print((time.process_time() - start) / scale.repeats, flush=True)


def embedded(stack: ExitStack, source: Path) -> dict[str, Rounds]:
    def run(name: str) -> float:
        print(name, file=worker.stdin, flush=True)
        if not (answer := worker.stdout and worker.stdout.readline()):
            raise SystemExit(f"the embedded database of {source} has failed")
        return float(answer)

    command = [sys.executable, *program(source, "import compare_work; compare_work.run_embedded()")]
    worker = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    return {f"Embedded: {name}": map(run, repeat(name)) for name in EMBEDDED}


def migration(stack: ExitStack, source: Path) -> dict[str, Rounds]:
    connection = connect(stack, source, flush=True)
    ddl.grow(connection, 0, TABLES)
    scripts = ([*ddl.migration(f"m{n}"), f"INSERT INTO m{n} (name) VALUES ('a')"] for n in range(TABLES // 4))
    return {f"A migration among {TABLES} tables": timed(connection, scripts)}


def first_runs(stack: ExitStack, source: Path) -> dict[str, Rounds]:
    """A round is a batch of statements that the server has not seen. Small tables leave mostly the time to plan."""
    connection = connect(stack, source)
    for sql in (statements.FOLDER / "schema.sql").read_text(encoding="utf-8").replace("{ROWS}", "1000").split(";\n"):
        connection.execute(sql.encode())
    texts = [sql for _, sql in statements.statements()]
    scripts = (["BEGIN", *texts[first::BATCHES], "ROLLBACK"] for first in range(BATCHES))
    return {f"First runs of {round(len(texts) / BATCHES)} statements": timed(connection, scripts)}


def disk_scan(stack: ExitStack, source: Path) -> dict[str, Rounds]:
    if not (source / "engine/disk").exists():
        return {}
    connection = connect(stack, source, flush=True)
    connection.execute("CREATE TABLE t (id integer PRIMARY KEY, name text, price numeric(8, 2)) WITH (storage = disk)")
    connection.execute("INSERT INTO t SELECT g, md5(g::text), g / 7.0 FROM generate_series(1, %s) g", [DISK_ROWS])
    scan = "SELECT count(*), sum(price) FROM t WHERE name > '8'"
    return {f"A scan of {DISK_ROWS:,} rows on disk": timed(connection, repeat([scan]))}


def bulk_changes(stack: ExitStack, source: Path) -> dict[str, Rounds]:
    """One statement changes all rows of a table in memory, on three durable nodes."""

    def change(sql: str, beside: str = "") -> tuple[float, float]:
        """Return the statement's seconds, and the longest of another node's commits meanwhile."""
        waits = [0.0]
        with ThreadPoolExecutor() as pool:
            running = pool.submit(next, timed(bulk, [[sql]]))
            while beside and not running.done():
                waits += timed(other, [[beside]])
                time.sleep(0.02)
        for connection in connections:  # No node may still be applying the change in the next round.
            connection.execute(tick)
        return running.result(), max(waits)

    def loads() -> Rounds:
        while True:
            bulk.execute("TRUNCATE t")
            yield change(f"INSERT INTO t SELECT g, 0, 0 FROM generate_series(1, {BULK_ROWS}) g")[0]

    def optimistic_updates() -> Rounds:
        for connection in (bulk, other):
            connection.execute("SET row_locks = optimistic; SET default_transaction_isolation = 'repeatable read'")
        while True:
            yield change(update, "UPDATE t SET n = n + 1 WHERE id = 1")[0]

    connections = [stack.enter_context(psycopg.connect(url, autocommit=True)) for url in serve(stack, source, 3, True)]
    other, _, bulk = connections
    bulk.execute("CREATE TABLE t (id integer PRIMARY KEY, n integer, m integer); CREATE TABLE tick (n integer)")
    update, tick = "UPDATE t SET m = m + 1", "INSERT INTO tick VALUES (1)"
    workloads = {
        "INSERT … SELECT": loads(),
        "UPDATE": (change(update)[0] for _ in count()),
        "longest wait of another commit": (change(update, tick)[1] for _ in count()),
        "optimistic UPDATE beside a writer": optimistic_updates(),
    }
    return {f"{BULK_ROWS:,} rows: {name}": rounds for name, rounds in workloads.items()}


SECTIONS: dict[str, Section] = {
    "one-node": partial(pgbench_scripts, 1),
    "three-nodes": partial(pgbench_scripts, 3),
    "busy-follower": busy_follower,
    "native": partial(native_driver, 0),
    "distant-native": partial(native_driver, ROUND_TRIP_S),
    "embedded": embedded,
    "migration": migration,
    "first-runs": first_runs,
    "disk": disk_scan,
    "bulk": bulk_changes,
}
