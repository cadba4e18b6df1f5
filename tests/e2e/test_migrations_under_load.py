"""Migrations run while clients on every node write and never retry. No statement fails, and no row is lost.

MIGRATION_ROUNDS sets how often the series of migrations runs.

The workload has no deadlock in PostgreSQL, because every transaction takes its tables in the order account, event,
entry, lookup, and changes at most one shared row of each. Queries name their columns, so that the result type of a
prepared statement never changes.
"""

import itertools
import os
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from random import Random
from threading import Event

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

import local_cluster
from forked import Popen
from waiting import eventually

ROUNDS = int(os.environ.get("MIGRATION_ROUNDS", "3"))
pytestmark = [pytest.mark.slow, pytest.mark.timeout(90 + 30 * ROUNDS)]

CLIENTS, ACCOUNTS, CODES = 6, 8, 5
TRANSACTIONS_BETWEEN_MIGRATIONS = 3
"""For each client."""

SCHEMA = [
    "CREATE TABLE migration (version int PRIMARY KEY)",
    "CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL)",
    "CREATE TABLE event (id int PRIMARY KEY, hits int NOT NULL)",
    "CREATE TABLE entry (id int PRIMARY KEY, account int NOT NULL, amount int NOT NULL)",
    "CREATE TABLE lookup (code int PRIMARY KEY, generation int NOT NULL)",
    "CREATE TABLE note (id int PRIMARY KEY, account int NOT NULL REFERENCES account)",
    f"INSERT INTO account SELECT n, 0 FROM generate_series(1, {ACCOUNTS}) AS n",
    f"INSERT INTO lookup SELECT n, 0 FROM generate_series(1, {CODES}) AS n",
]


def migrations(n: int) -> list[list[str]]:
    """The transactions of round `n`."""
    return [
        ["ALTER TABLE entry ADD COLUMN doubled int"],
        ["UPDATE entry SET doubled = 2 * amount"],
        [
            "ALTER TABLE account ADD COLUMN copy int",
            "UPDATE account SET copy = balance",
            "ALTER TABLE account DROP COLUMN balance",
            "ALTER TABLE account RENAME COLUMN copy TO balance",
        ],
        ["ALTER TABLE entry DROP COLUMN doubled"],
        [
            "ALTER TABLE event RENAME TO old_event",
            f"CREATE TABLE event (id int CONSTRAINT event_key_{n} PRIMARY KEY, hits int NOT NULL)",
            "INSERT INTO event SELECT id, hits FROM old_event",
            "DROP TABLE old_event",
        ],
        # ALTER TABLE alone would lock entry before account.
        [
            "LOCK TABLE account IN SHARE ROW EXCLUSIVE MODE",
            "ALTER TABLE entry ADD CONSTRAINT entry_account FOREIGN KEY (account) REFERENCES account",
        ],
        [f"CREATE INDEX entry_by_amount_{n} ON entry (amount)"],
        ["TRUNCATE lookup", f"INSERT INTO lookup SELECT n, {n} FROM generate_series(1, {CODES}) AS n"],
        ["LOCK TABLE account", "ALTER TABLE entry DROP CONSTRAINT entry_account"],
    ]


class Client:
    """Writes until it is stopped, and remembers what was acknowledged."""

    def __init__(self, number: int) -> None:
        self.random, self.ids = Random(number), itertools.count(1000 + number, CLIENTS)
        self.entries: list[tuple[int, int, int]] = []
        self.notes: list[tuple[int, int]] = []
        self.hits: Counter[int] = Counter()
        self.transactions = 0

    def run(self, address: str, stop: Event) -> None:
        with psycopg.connect(address) as connection:
            while not stop.is_set():
                self.random.choice([self.book, self.count, self.record, self.annotate])(connection)
                self.transactions += 1

    def book(self, connection: psycopg.Connection) -> None:
        entry = _, account, amount = next(self.ids), self.random.randint(1, ACCOUNTS), self.random.randint(1, 99)
        update = connection.execute("UPDATE account SET balance = balance + %s WHERE id = %s", [amount, account])
        assert update.rowcount == 1
        connection.execute("INSERT INTO entry (id, account, amount) VALUES (%s, %s, %s)", entry)
        connection.commit()
        self.entries.append(entry)

    def count(self, connection: psycopg.Connection) -> None:
        key = self.random.randint(1, 5)
        upsert = "INSERT INTO event (id, hits) VALUES (%s, 1) ON CONFLICT (id) DO UPDATE SET hits = event.hits + 1"
        connection.execute(upsert, [key])
        connection.commit()
        self.hits[key] += 1

    def record(self, connection: psycopg.Connection) -> None:
        key = next(self.ids)
        connection.execute("INSERT INTO event (id, hits) VALUES (%s, 1)", [key])
        assert connection.execute("SELECT count(*), count(DISTINCT generation) FROM lookup").fetchone() == (CODES, 1)
        connection.commit()
        self.hits[key] += 1

    def annotate(self, connection: psycopg.Connection) -> None:
        note = next(self.ids), self.random.randint(1, ACCOUNTS)
        connection.execute("INSERT INTO note (id, account) VALUES (%s, %s)", note)
        connection.commit()
        self.notes.append(note)


def migrate_under_load(addresses: Sequence[str]) -> None:
    migrate(addresses[0], 0, SCHEMA)
    for address in addresses:
        await_version(address, 0)
    clients, stop = [Client(number) for number in range(CLIENTS)], Event()
    with ThreadPoolExecutor(CLIENTS) as pool:
        running = [pool.submit(c.run, address, stop) for c, address in zip(clients, itertools.cycle(addresses))]

        def let_clients_write() -> None:
            goals = [client.transactions + TRANSACTIONS_BETWEEN_MIGRATIONS for client in clients]
            eventually(
                lambda: (
                    any(future.done() for future in running)
                    or all(client.transactions >= goal for client, goal in zip(clients, goals, strict=True))
                ),
                "progress of every client",
            )
            for future in running:
                if future.done():
                    future.result()

        try:
            series = [(n + k, sqls) for n in range(1, ROUNDS + 1) for k, sqls in enumerate(migrations(n))]
            for version, (turn, statements) in enumerate(series, 1):
                address = addresses[turn % len(addresses)]
                let_clients_write()
                await_version(address, version - 1)
                migrate(address, version, statements)
            let_clients_write()
        finally:
            stop.set()
        for future in running:
            future.result()
    expected = acknowledged(clients)
    for address in addresses:
        assert contents_when_current(address, expected) == expected


def await_version(address: str, version: int) -> None:
    """Wait until a node has applied a migration. A follower can lag."""
    with psycopg.connect(address, autocommit=True) as connection:
        eventually(lambda: connection.execute("SELECT to_regclass('migration')").fetchone() != (None,), "the schema")
        query = "SELECT max(version) FROM migration"
        eventually(lambda: connection.execute(query).fetchone() == (version,), f"migration {version}")


def migrate(address: str, version: int, statements: Sequence[str]) -> None:
    with psycopg.connect(address) as connection:
        for sql in statements:
            connection.execute(sql)
        connection.execute("INSERT INTO migration VALUES (%s)", [version])


def acknowledged(clients: Sequence[Client]) -> dict[str, list[tuple[int, ...]]]:
    entries = sorted(entry for client in clients for entry in client.entries)
    return {
        "account": [(n, sum(amount for _, owner, amount in entries if owner == n)) for n in range(1, ACCOUNTS + 1)],
        "event": sorted(sum((client.hits for client in clients), Counter()).items()),
        "entry": entries,
        "lookup": [(code, ROUNDS) for code in range(1, CODES + 1)],
        "note": sorted(note for client in clients for note in client.notes),
    }


def contents_when_current(address: str, expected: dict[str, list[tuple[int, ...]]]) -> dict[str, list[tuple[int, ...]]]:
    """The rows of a node, as soon as they are the expected ones or after a deadline. A follower can lag."""
    deadline = time.monotonic() + 20
    with psycopg.connect(address, autocommit=True) as connection:
        while True:
            rows = {table: connection.execute(f"SELECT * FROM {table} ORDER BY 1").fetchall() for table in expected}
            if rows == expected or time.monotonic() > deadline:
                return rows
            time.sleep(0.05)


@pytest.fixture
def postgresql() -> Iterator[str]:
    if not (server := os.environ.get("EXDBSQL_POSTGRESQL")):
        pytest.skip("EXDBSQL_POSTGRESQL is not set")
    database = f"migrations_{uuid.uuid4().hex[:12]}"
    with psycopg.connect(server, autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {database}")
        yield make_conninfo(server, dbname=database)
        admin.execute(f"DROP DATABASE {database} WITH (FORCE)")


def test_on_three_durable_nodes(cluster_folder):
    for path in cluster_folder.glob("node*.toml"):
        assert "is_disk = false" in path.read_text()
        path.write_text(path.read_text().replace("is_disk = false", "is_disk = true"))
    with local_cluster.running(cluster_folder, popen=Popen) as cluster:
        migrate_under_load([f"postgresql://exdb@{cluster.address(node)}/exdb" for node in range(3)])


def test_the_same_workload_on_postgresql(postgresql):
    migrate_under_load([postgresql])
