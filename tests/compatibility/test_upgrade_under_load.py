"""A rolling upgrade from the latest release, while psycopg and the native driver write, read on other nodes and run DDL."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from itertools import count, cycle

import psycopg
import pytest
import released

import exdbsql
from waiting import eventually

NODES = range(3)
SCHEMA = """
CREATE TABLE tally (client text PRIMARY KEY, events integer NOT NULL);
CREATE TABLE event (id bigserial PRIMARY KEY, client text REFERENCES tally, number integer, UNIQUE (client, number));
CREATE UNIQUE INDEX ON event (lower(client), number);
"""
TIMEOUT_S = 120
TRANSIENT = ("08", "40", "57P")
"""The SQLSTATEs of a lost connection, a conflict and a node that is stopping or starting."""


def with_psycopg(cluster, node):
    return psycopg.connect(f"postgresql://exdb@{cluster.address(node)}/exdb", autocommit=True)


def with_native_driver(cluster, node):
    return cluster.connect(node)


def value(connection, sql):
    row = connection.execute(sql).fetchone()
    return row and row[0]


class Client:
    """Keeps a connection to each node, and repeats idempotent work on the next one after a transient error.

    Once the upgrade is over, only the native driver's optimistic transactions may need a retry.
    """

    def __init__(self, cluster, connect):
        self.cluster, self.connect, self.connections = cluster, connect, {}

    def run(self, node, work):
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            node %= 3
            try:
                return work(self.connections.get(node) or self.open(node))
            except (psycopg.OperationalError, exdbsql.Error) as error:
                is_transient = (error.sqlstate or "08").startswith(TRANSIENT) and not self.cluster.is_settled
                if not (is_transient or isinstance(error, exdbsql.ConflictError)) or time.monotonic() > deadline:
                    raise
                if node in self.connections:
                    self.connections.pop(node).close()
                node += 1

    def open(self, node):
        """PostgreSQL's clients need no setting to read the commits of other nodes."""
        connection = self.connections[node] = self.connect(self.cluster, node)
        if self.connect is with_native_driver:
            connection.execute("SET read_consistency = current")
        return connection

    def close(self):
        for connection in self.connections.values():
            connection.close()


def find_event(name, number, connection):
    return value(connection, f"SELECT id FROM event WHERE client = '{name}' AND number = {number}")


def add_event(name, number, connection):
    connection.execute("BEGIN")
    key = find_event(name, number, connection)
    if key is None:
        connection.execute(f"UPDATE tally SET events = events + 1 WHERE client = '{name}'")
        insert = f"INSERT INTO event (client, number) VALUES ('{name}', {number}) ON CONFLICT DO NOTHING RETURNING id"
        key = value(connection, insert)
    if key is None:  # an earlier attempt has committed meanwhile
        connection.execute("ROLLBACK")
        return add_event(name, number, connection)
    connection.execute("COMMIT")
    return key


def write_and_read(client, name, keys, stop):
    with closing(client):
        client.run(0, lambda connection: connection.execute(f"INSERT INTO tally VALUES ('{name}', 0)"))
        for number in count():
            keys.append(client.run(number, partial(add_event, name, number)))
            assert client.run(number + 1, partial(find_event, name, number)) == keys[-1]
            if stop.wait(0.005):
                return


@contextmanager
def load(cluster, visits):
    """Yield the acknowledged keys by client, and a function that waits for more commits of each."""
    drivers = {"psycopg 1": with_psycopg, "psycopg 2": with_psycopg, "native": with_native_driver}
    keys, stop = {name: [] for name in drivers}, threading.Event()

    def wait_for_commits():
        goals = {name: len(keys[name]) + visits for name in keys}

        def have_committed():
            for writer in writers:
                assert not writer.done(), writer.result()
            return all(len(keys[name]) >= goal for name, goal in goals.items())

        eventually(have_committed, "commits of all clients", TIMEOUT_S)

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write_and_read, Client(cluster, drivers[n]), n, keys[n], stop) for n in drivers]
        try:
            yield keys, wait_for_commits
        finally:
            stop.set()
        for writer in writers:
            writer.result()


def migrate(cluster, step):
    """Alter the busy table, and create another one. Each statement runs on the next node that accepts it."""
    definers = sorted(set(NODES) - cluster.upgraded) or NODES
    statements = [
        f"ALTER TABLE event ADD COLUMN c{step} integer NOT NULL DEFAULT {step}",
        f"CREATE INDEX by_c{step} ON event (c{step}, number)",
        f"BEGIN; CREATE TABLE step{step} (id serial PRIMARY KEY, node integer); INSERT INTO step{step} (node) VALUES (9); COMMIT",
    ]
    inserts = {node: f"INSERT INTO step{step} (node) VALUES ({node})" for node in NODES}
    with closing(Client(cluster, with_psycopg)) as client:
        for node, sql in [*zip(cycle(definers), statements), *inserts.items()]:
            client.run(node, lambda connection, sql=sql: connection.execute(sql))


def leads(cluster, node):
    with cluster.connect(node) as connection:
        return dict(connection.execute("SHOW CLUSTER").fetchall())["role"] == "leader"


def check_nodes(cluster, keys, old_rows, steps):
    expected = sorted((key, name, number) for name in keys for number, key in enumerate(keys[name]))
    digests = set()
    for node in NODES:
        with with_psycopg(cluster, node) as connection:
            rows = connection.execute("SELECT id, client, number FROM event WHERE client <> '' ORDER BY id").fetchall()
            assert rows == expected
            tally = connection.execute("SELECT * FROM tally WHERE client <> ''").fetchall()
            assert dict(tally) == {name: len(keys[name]) for name in keys}
            for step in range(steps):
                matching = value(connection, f"SELECT count(client) FROM event WHERE c{step} = {step}")
                assert matching == len(rows) + old_rows
                assert value(connection, f"SELECT count(node) FROM step{step}") == 4
            digests.add(value(connection, "SELECT table_digest('event')"))
    assert len(digests) == 1


def check_ordered_keys(cluster):
    with closing(Client(cluster, with_psycopg)) as client:
        for table in ("event", "step0", "step4"):
            # The native driver still takes blocks, which can lie ahead of the ordered values.
            ordered = "client IS DISTINCT FROM 'native'" if table == "event" else "true"
            last = client.run(0, partial(value, sql=f"SELECT max(id) FROM {table} WHERE {ordered}"))
            insert = partial(value, sql=f"INSERT INTO {table} DEFAULT VALUES RETURNING id")
            keys = [client.run(node, insert) for node in range(6)]
            assert [last, *keys] == sorted({last, *keys})
            assert table == "event" or keys[-1] == keys[0] + 5


@pytest.mark.parametrize(
    ("is_disk", "choose", "old_rows", "visits"),
    [
        pytest.param(False, max, 1000, 6, marks=pytest.mark.soak, id="memory"),
        pytest.param(True, min, 1000, 6, marks=pytest.mark.slow, id="disk"),
        *(
            pytest.param(is_disk, choose, 100_000, 40, marks=pytest.mark.soak, id=f"long-{medium}-{order}")
            for is_disk, medium in ((False, "memory"), (True, "disk"))
            for choose, order in ((max, "leader-first"), (min, "leader-last"))
        ),
    ],
)
@pytest.mark.timeout(900)
def test_no_acknowledged_row_is_lost_or_missed(tmp_path, is_disk, choose, old_rows, visits):
    with released.running(tmp_path, SCHEMA, is_disk=is_disk) as cluster:
        cluster.is_settled = False
        with cluster.connect_consistent(0) as connection:
            connection.execute("INSERT INTO tally VALUES ('', 0)")
            connection.execute(f"INSERT INTO event (client, number) SELECT '', generate_series(1, {old_rows})")
        with load(cluster, visits) as (keys, wait_for_commits):
            wait_for_commits()
            migrate(cluster, 0)
            while remaining := set(NODES) - cluster.upgraded:
                node = choose(remaining, key=partial(leads, cluster))
                assert cluster.terminate(node) == 0, cluster.log(node)
                wait_for_commits()
                cluster.upgraded |= {node}
                cluster.start(node)
                cluster.wait_ready(node)
                wait_for_commits()
                if len(remaining) == 1:
                    cluster.query(node, "ALTER CLUSTER UPGRADE")
                migrate(cluster, len(cluster.upgraded))
                wait_for_commits()
            cluster.is_settled = True
            migrate(cluster, 4)
            wait_for_commits()
        check_nodes(cluster, keys, old_rows, 5)
        assert cluster.status(0)["cluster"]["feature_level"] == 6
        check_ordered_keys(cluster)
        if is_disk:  # the logs now have entries of both versions
            for node in NODES:
                cluster.kill(node)
            cluster.start_all()
            check_nodes(cluster, keys, old_rows, 5)
            check_ordered_keys(cluster)
