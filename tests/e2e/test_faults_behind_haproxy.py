"""An application with migrations runs behind the manual's HAProxy, while faults strike one node after another.

The test only removes the cause of each fault, and restarts only a node that it has killed. Each fault strikes at least
once, and they repeat for FAULTS_S seconds. FAULTS_SEED selects their order, and FAULTS_ONLY some, with commas between.
"""

import os
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from random import Random
from threading import Event

import psycopg
import pytest
from sick_nodes import FAULTS, NODES, SickCluster, missing

from waiting import eventually

from ..clients.balancer import find_haproxy, haproxy

DURATION_S = float(os.environ.get("FAULTS_S", "0"))
SEED = int(os.environ.get("FAULTS_SEED", "1"))
pytestmark = [pytest.mark.soak, pytest.mark.rocksdb, pytest.mark.timeout(DURATION_S + 1200)]

CLIENTS, ACCOUNTS = 6, 20
FAULT_S, DEADLINE_S = 15, 120
VERIFICATION_S = 400  # after the large row, the background pass rests for minutes
TABLES = "migration", "account", "payment", "attachment", "archive"
SCHEMA = f"""
    CREATE TABLE migration (version int PRIMARY KEY);
    CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL);
    CREATE TABLE payment (id bigserial PRIMARY KEY, token uuid, account int REFERENCES account, amount int)
        WITH (storage = disk);
    CREATE TABLE attachment (body bytea) WITH (storage = disk);
    INSERT INTO account SELECT generate_series(1, {ACCOUNTS}), 0"""
MIGRATIONS = [
    "ALTER TABLE payment ADD note text DEFAULT 'none'",
    "CREATE INDEX payment_by_amount ON payment (amount)",
    (
        "ALTER TABLE account ADD copy bigint; UPDATE account SET copy = balance;"
        "ALTER TABLE account DROP balance; ALTER TABLE account RENAME copy TO balance"
    ),
    "ALTER TABLE payment ADD CONSTRAINT positive CHECK (amount > 0)",
    "ALTER TABLE account ALTER balance TYPE int",
    "ALTER TABLE payment DROP note, DROP CONSTRAINT positive; DROP INDEX payment_by_amount",
]
FAULT_ERRORS = psycopg.OperationalError, psycopg.errors.DataCorrupted, psycopg.errors.ReadOnlySqlTransaction


class Application:
    """Clients that reconnect after an error. `payments` and `versions` have the commits that were acknowledged."""

    def __init__(self):
        self.payments, self.versions, self.errors = [[] for _ in range(CLIENTS)], [], Counter()
        self._pool, self._stop, self._tasks = ThreadPoolExecutor(CLIENTS + 1), Event(), []

    def start(self, proxy):
        url = f"postgresql://exdb@{proxy}/exdb?connect_timeout=10"
        self._tasks = [self._pool.submit(self._repeat, url, pay, tokens, 0.1) for tokens in self.payments]
        self._tasks.append(self._pool.submit(self._repeat, url, migrate, self.versions, 2))

    def close(self):
        self._stop.set()
        for task in self._tasks:
            task.result(DEADLINE_S)
        self._pool.shutdown()

    def _repeat(self, url, transaction, acknowledged, pause_s):
        while not self._stop.wait(pause_s):
            try:
                with closing(psycopg.connect(url)) as connection:
                    for _ in range(30):  # new connections also reach a node that has returned
                        result = transaction(connection)
                        connection.commit()
                        acknowledged.append(result)
                        if self._stop.wait(pause_s):
                            return
            except FAULT_ERRORS as error:
                self.errors[error.sqlstate or "connection"] += 1

    def wait_for_progress(self):
        """Wait until each client has committed again, including the one that migrates."""
        before = [(commits, len(commits)) for commits in (*self.payments, self.versions)]

        def has_advanced():
            assert not [task.result() for task in self._tasks if task.done()]
            return all(len(commits) > count for commits, count in before)

        eventually(has_advanced, deadline_s=DEADLINE_S)


def pay(connection):
    token = uuid.uuid4()
    amount, account = 1 + token.int % 97, 1 + token.int % ACCOUNTS
    connection.execute("UPDATE account SET balance = balance + %s WHERE id = %s", [amount, account])
    connection.execute("INSERT INTO payment (token, account, amount) VALUES (%s, %s, %s)", [token, account, amount])
    return token


def migrate(connection):
    connection.execute("LOCK TABLE migration")
    (version,) = connection.execute("INSERT INTO migration SELECT count(*) FROM migration RETURNING version").fetchone()
    connection.execute(MIGRATIONS[version % len(MIGRATIONS)])
    return version


def write(cluster, node, statement, parameters=None):
    """Retry as the application does. On an overloaded machine, a node can fall behind without a fault."""
    for _ in range(2):
        try:
            return cluster.sql(node, statement, parameters)
        except psycopg.OperationalError as error:
            print(f"repeating {statement}: {error}")
            cluster.wait_healthy([node])
    return cluster.sql(node, statement, parameters)


def strike_one(cluster, application, fault, node):
    with cluster.fault(fault, node):
        time.sleep(FAULT_S)
        application.wait_for_progress()


def strike_all(cluster, application, fault, node):
    with ExitStack() as faults:
        for each in NODES:
            faults.enter_context(cluster.fault(fault.removesuffix(" everywhere"), each))
        time.sleep(FAULT_S)
        if fault.startswith("slow"):
            application.wait_for_progress()


def return_over_slow_link(cluster, application, fault, node):
    other = (node + 1) % len(NODES)
    with cluster.fault("kill", node):
        application.wait_for_progress()
        for _ in range(40):
            write(cluster, other, "INSERT INTO attachment VALUES (%b)", [os.urandom(500_000)])
    strike_one(cluster, application, fault, node)
    write(cluster, other, "TRUNCATE attachment")


def damage(cluster, application, fault, node):
    """Flip bits until the node reports one. A file of deleted rows can vanish before anything reads it."""
    assert any(flip_and_await_repair(cluster, fault, node) for _ in range(5)), "no damage was reported"


def damage_with_cold_cache(cluster, application, fault, node):
    """A node that has the damaged block in its cache needs no snapshot."""
    cluster.kill(node)
    cluster.start(node)
    cluster.wait_healthy()
    damage(cluster, application, "flipped bit", node)


def flip_and_await_repair(cluster, fault, node):
    """Return whether the node has met the damage. The next fault must wait, because a repair needs a sound peer."""
    with suppress(FileNotFoundError), cluster.fault(fault, node) as file:
        with suppress(*FAULT_ERRORS):
            for table in TABLES:
                cluster.sql(node, "SELECT table_digest(%s)", [table])
        name = f"{file.parent.name}/{file.name}"
        eventually(lambda: not file.exists() or name in cluster.log(node), name, VERIFICATION_S)
        if name in cluster.log(node):
            eventually(lambda: f"{name} has been replaced" in cluster.log(node), f"the repair of {name}", DEADLINE_S)
            return True
    return False


def write_large_row(cluster, application, fault, node):
    write(cluster, node, "INSERT INTO attachment VALUES (%b)", [os.urandom(60_000_000)])
    write(cluster, node, "TRUNCATE attachment")


STRIKES = dict.fromkeys(FAULTS, strike_one) | {
    "slow link": return_over_slow_link,
    "flipped bit": damage,
    "flipped bit after a restart": damage_with_cold_cache,
    "slow syncs everywhere": strike_all,
    "full disk everywhere": strike_all,
    "large row": write_large_row,
}


def schedule():
    """Yield each fault with the distance of its node from the leader. It strikes the leader in every second round."""
    random, end = Random(SEED), time.monotonic() + DURATION_S
    names = os.environ.get("FAULTS_ONLY", ",".join(STRIKES)).split(",")
    counts = Counter()
    while True:
        for name in random.sample(names, len(names)):
            yield name, (SEED + names.index(name) + counts[name]) % 2 * random.choice((1, 2))
            counts[name] += 1
            if counts.total() >= len(names) and time.monotonic() > end:
                return


def test_the_application_needs_no_operator_and_loses_no_commit(tmp_path):
    if reason := missing() or (not find_haproxy() and "needs haproxy"):
        pytest.skip(reason)
    with (
        closing(Application()) as application,
        SickCluster(tmp_path / "cluster", disk_megabytes=1500) as cluster,
        haproxy(tmp_path, cluster.client_ports[0], cluster.http_ports[0]) as proxy,
    ):
        cluster.sql(0, SCHEMA)
        cluster.create_table_files()
        archive = cluster.digests("archive")
        application.start(proxy)
        application.wait_for_progress()
        for fault, distance in schedule():
            node = (cluster.leader() + distance) % len(NODES)
            print(f"{time.strftime('%X')} {fault}: node {node}, {'a follower' if distance else 'the leader'}")
            STRIKES[fault](cluster, application, fault, node)
            cluster.wait_healthy()
            application.wait_for_progress()
        application.close()

        acknowledged = {token for tokens in application.payments for token in tokens}
        print(
            f"{len(acknowledged)} payments, {len(application.versions)} migrations, errors: {dict(application.errors)}"
        )
        stored = Counter(token for (token,) in cluster.sql(0, "SELECT token FROM payment"))
        assert acknowledged - stored.keys() == set()
        assert set(stored.values()) == {1}
        versions = Counter(version for (version,) in cluster.sql(0, "SELECT version FROM migration"))
        assert Counter(application.versions) <= versions
        balances = cluster.sql(0, "SELECT id, balance FROM account WHERE balance <> 0 ORDER BY 1")
        assert balances == cluster.sql(0, "SELECT account, sum(amount) FROM payment GROUP BY 1 ORDER BY 1")
        assert [table for table in TABLES if len(cluster.digests(table)) > 1] == []
        assert cluster.digests("archive") == archive
