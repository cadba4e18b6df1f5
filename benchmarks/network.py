"""Network clients beside PostgreSQL (one node) and Galera (three nodes).

    python benchmarks/network.py --output benchmarks/RESULTS-NETWORK.md

Each client is a Python process with one TCP connection over loopback. Clients are spread evenly over the nodes. The
systems run in alternating rounds, at their default isolation levels. A transaction that conflicts is rolled back and
not counted. The comparisons need the Python packages psycopg and mariadb.
"""

import argparse
import gc
import multiprocessing
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import randrange
from statistics import median
from typing import Any

from cluster_servers import PATIENCE_S, until
from network_report import report
from network_servers import Connect, exdbsql_nodes, galera, postgres

ACCOUNTS, TELLERS, BRANCHES, ORDERS = 20_000, 1000, 100, 10_000
SCHEMA = (
    "CREATE TABLE account (id integer PRIMARY KEY, balance integer NOT NULL, name varchar(40))",
    "CREATE TABLE teller (id integer PRIMARY KEY, balance integer NOT NULL, name varchar(40))",
    "CREATE TABLE branch (id integer PRIMARY KEY, balance integer NOT NULL, name varchar(40))",
    "CREATE TABLE history (id bigint PRIMARY KEY, account integer, teller integer, delta integer, made timestamp)",
    "CREATE TABLE orders (id integer PRIMARY KEY, account integer, total numeric(10, 2), made timestamp)",
    "CREATE INDEX orders_account ON orders (account)",
)


class Client:
    """The workloads, for any PEP 249 connection in autocommit mode."""

    def __init__(self, connection: Any) -> None:
        self.cursor = connection.cursor()
        self.mark = "%s" if type(connection).__module__.startswith("psycopg") else "?"

    def run(self, sql: str, *parameters: Any) -> Any:
        self.cursor.execute(sql.replace("?", self.mark), parameters)
        return self.cursor

    def load(self) -> None:
        for statement in SCHEMA:
            self.run(statement)
        self.run("BEGIN")
        for table, count in (("account", ACCOUNTS), ("teller", TELLERS), ("branch", BRANCHES)):
            self._insert(table, [(i, 0, f"{table} {i}") for i in range(count)])
        start = datetime(2020, 1, 1)
        self._insert("orders", [(i, i // 5, Decimal(i) / 100, start + timedelta(minutes=i)) for i in range(ORDERS)])
        self.run("COMMIT")

    def _insert(self, table: str, rows: list[Any]) -> None:
        self.cursor.executemany(f"INSERT INTO {table} VALUES ({', '.join([self.mark] * len(rows[0]))})", rows)

    def point_select(self) -> None:
        self.run("SELECT balance, name FROM account WHERE id = ?", randrange(ACCOUNTS)).fetchall()

    def index_select(self) -> None:
        self.run("SELECT id, total FROM orders WHERE account = ? ORDER BY id", randrange(ORDERS // 5)).fetchall()

    def update(self) -> None:
        self.run("UPDATE account SET name = ? WHERE id = ?", f"name {randrange(1000)}", randrange(ACCOUNTS))

    def tpcb(self) -> None:
        account, teller, delta = randrange(ACCOUNTS), randrange(TELLERS), randrange(-5000, 5000)
        self.run("BEGIN")
        self.run("UPDATE account SET balance = balance + ? WHERE id = ?", delta, account)
        self.run("SELECT balance FROM account WHERE id = ?", account).fetchall()
        self.run("UPDATE teller SET balance = balance + ? WHERE id = ?", delta, teller)
        self.run("UPDATE branch SET balance = balance + ? WHERE id = ?", delta, teller % BRANCHES)
        self.run("INSERT INTO history VALUES (?, ?, ?, ?, CURRENT_TIMESTAMP)", randrange(2**62), account, teller, delta)
        self.run("COMMIT")

    def fetch_plain(self) -> None:
        self.run("SELECT * FROM account").fetchall()

    def fetch_typed(self) -> None:
        self.run("SELECT * FROM orders").fetchall()

    def repeat(self, work: "Work", seconds: float) -> float:
        """Return the successful runs per second."""
        count, start = 0, time.perf_counter()
        while (elapsed := time.perf_counter() - start) < seconds:
            try:
                work(self)
                count += 1
            except Exception as error:
                if getattr(error, "sqlstate", None) != "40001":
                    raise
                self.run("ROLLBACK")
        return count / elapsed

    def check_balances(self) -> None:
        sums = ", ".join(f"(SELECT sum(balance) FROM {table})" for table in ("account", "teller", "branch"))
        (row,) = self.run(f"SELECT coalesce(sum(delta), 0), {sums} FROM history").fetchall()
        if len(set(row)) != 1:
            raise RuntimeError(f"the balances differ: {row}")


Work = Callable[[Client], None]
Lines = list[tuple[str, Work, tuple[int, ...]]]
ONE_NODE: Lines = [
    ("select by key", Client.point_select, (1, 16)),
    ("select five rows by an index", Client.index_select, (1, 16)),
    ("update by key", Client.update, (1, 16)),
    ("TPC-B-style", Client.tpcb, (1, 16)),
    (f"fetchall, {ACCOUNTS:,} rows of integers and text", Client.fetch_plain, (1,)),
    (f"fetchall, {ORDERS:,} rows with numeric and timestamp", Client.fetch_typed, (1,)),
]
THREE_NODES: Lines = [("TPC-B-style", Client.tpcb, (1, 3, 16))]


def measure(nodes: list[Connect], work: Work, clients: int, seconds: float) -> float:
    """Return the total runs per second of concurrent client processes."""
    gc.freeze()  # otherwise the first collection in each client copies the inherited heap
    context = multiprocessing.get_context("fork")
    ready, rates = context.Barrier(clients), context.SimpleQueue()

    def run(connect: Connect) -> None:
        with closing(connect()) as connection:
            client = Client(connection)
            client.repeat(work, seconds / 10)
            ready.wait(PATIENCE_S)
            rates.put(client.repeat(work, seconds))

    processes = [context.Process(target=run, args=(nodes[i % len(nodes)],)) for i in range(clients)]
    for process in processes:
        process.start()
    for process in processes:
        process.join()
    if any(process.exitcode for process in processes):
        raise RuntimeError("a client failed")
    return float(sum(rates.get() for _ in processes))


def load(nodes: list[Connect]) -> None:
    """Create the tables, and wait until all nodes have their rows."""

    def check() -> None:
        for connect in nodes:
            with closing(connect()) as connection:
                if not Client(connection).run("SELECT id FROM orders LIMIT 1").fetchall():
                    raise RuntimeError("a node has not received the rows")

    with closing(nodes[0]()) as connection:
        Client(connection).load()
    until(check)


def compare(part: str, rounds: int, seconds: float) -> Iterator[str]:
    """Yield the lines of one Markdown table."""
    single, disk = part == "single", part == "disk"
    yield "\n## " + ("One node" if single else "Three nodes on disk" if disk else "Three nodes in memory")
    yield f"\n| Work | Clients | exdbsql | {'PostgreSQL' if single else 'Galera'} | Ratio |\n|---|--:|--:|--:|--:|"
    with postgres() if single else galera(3, disk) as other, exdbsql_nodes(1 if single else 3, disk) as own:
        load(own)
        load(other)
        for name, work, counts in ONE_NODE if single else THREE_NODES:
            for clients in counts:
                rates = [[measure(nodes, work, clients, seconds) for nodes in (own, other)] for _ in range(rounds)]
                ours, theirs = map(median, zip(*rates, strict=True))
                yield f"| {name} | {clients} | {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} |"
        for connect in own + other:
            with closing(connect()) as connection:
                Client(connection).check_balances()


def compare_tls(rounds: int, seconds: float) -> Iterator[str]:
    """Yield a Markdown table with the cost of TLS and passwords."""
    yield "\n## One node and one client, with verified TLS and a password"
    yield "\n| Work | TLS | Plain | Ratio |\n|---|--:|--:|--:|"

    def rate(nodes: list[Connect], work: Work | None) -> float:
        return measure(nodes, work or (lambda client: nodes[0]().close()), 1, seconds)

    with exdbsql_nodes(1, False, tls=True) as secure, exdbsql_nodes(1, False) as plain:
        load(secure)
        load(plain)
        for name, work in (
            ("select by key", Client.point_select),
            (f"fetchall, {ACCOUNTS:,} rows", Client.fetch_plain),
            ("connect and close", None),
        ):
            rates = [[rate(nodes, work) for nodes in (secure, plain)] for _ in range(rounds)]
            with_tls, without = map(median, zip(*rates, strict=True))
            yield f"| {name} | {with_tls:,.0f} | {without:,.0f} | {with_tls / without:.2f} |"


def main() -> None:
    parts = ["single", "memory", "disk", "tls"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--parts", nargs="+", choices=parts, default=parts)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=0.7, help="length of one round")
    parser.add_argument("--output", type=Path, help="Markdown file for the results")
    options = parser.parse_args()
    rounds, seconds = options.rounds, options.seconds
    tables = [
        compare_tls(rounds, seconds) if part == "tls" else compare(part, rounds, seconds) for part in options.parts
    ]
    method = f"`python benchmarks/network.py`: runs per second, medians of {rounds} rounds of {seconds} s."
    report("Network clients", method, tables, options.output)


if __name__ == "__main__":
    main()
