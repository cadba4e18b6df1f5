"""The servers that schedules run on, and how each one shows that a session is blocked."""

import os
import tempfile
import uuid
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import psycopg
from psycopg.conninfo import make_conninfo

import local_cluster
import loopback
from exdbsql.daemon.initialize import InitPlan, write_cluster
from forked import Popen

POSTGRESQL = os.environ.get("EXDBSQL_POSTGRESQL")
ROUND_TRIP_KEY = 0x5C4ED01E


class Target:
    """One or more exdbsql nodes. Connection k goes to node k mod n."""

    stable_polls = 4
    stable_s = 0.02
    """A session counts as blocked if it shows the same wait for this many polls and for this long."""

    def __init__(self, name: str, addresses: Sequence[str], settings: Sequence[str] = ()) -> None:
        self.name, self.addresses, self._settings = name, addresses, settings
        self._schema = "public"
        self._monitors = [self.connect(node) for node in range(len(addresses))]

    def close(self) -> None:
        for monitor in self._monitors:
            monitor.close()

    def connect(self, number: int) -> psycopg.Connection:
        connection = psycopg.connect(self.addresses[number % len(self.addresses)], autocommit=True)
        for setting in (*self._settings, f"search_path = {self._schema}"):
            connection.execute(f"SET {setting}")
        return connection

    @contextmanager
    def empty_schema(self) -> Iterator[None]:
        """New connections use a schema of their own."""
        self._schema = f"schedule_{uuid.uuid4().hex[:12]}"
        self._monitors[0].execute(f"CREATE SCHEMA {self._schema}")
        try:
            yield
        finally:
            # A session that a failed schedule leaves behind must not stop the following ones.
            with suppress(psycopg.OperationalError), self._monitors[0].transaction():
                self._monitors[0].execute("SET LOCAL lock_timeout = '5s'")
                self._monitors[0].execute(f"DROP SCHEMA {self._schema} CASCADE")

    def flush(self, number: int) -> None:
        """Make a round trip to the leader's lock table, behind the requests and releases of a connection's node."""
        if len(self._monitors) > 1:
            self._monitor(number).execute(f"SELECT pg_try_advisory_xact_lock_shared({ROUND_TRIP_KEY})")

    def wait_of(self, number: int, pid: int) -> object:
        """A value that identifies the session's current wait for a lock, or None."""
        self.flush(number)
        monitor = self._monitor(number)
        query = "SELECT wait_event FROM pg_stat_activity WHERE pid = %s AND wait_event_type = 'Lock'"
        if (event := monitor.execute(query, [pid]).fetchone()) is None:
            return None
        query = "SELECT max(waitstart), pg_blocking_pids(%s) FROM pg_locks WHERE pid = %s AND NOT granted"
        return event, monitor.execute(query, [pid, pid]).fetchone()

    def _monitor(self, number: int) -> psycopg.Connection:
        return self._monitors[number % len(self._monitors)]


class PostgreSQL(Target):
    """With a short `deadlock_timeout`, the victim of a deadlock is the request that completes the cycle."""

    stable_polls = 2
    stable_s = 0.01

    def __init__(self, address: str) -> None:
        super().__init__("postgresql", [address], ["deadlock_timeout = 1"])

    def wait_of(self, number: int, pid: int) -> object:
        query = "SELECT pid, pg_blocking_pids(pid) FROM pg_stat_activity WHERE datname = current_database()"
        blockers = dict(self._monitors[0].execute(query).fetchall())
        try:
            TopologicalSorter(blockers).prepare()
        except CycleError:
            return None  # The deadlock check is about to end a wait.
        return blockers.get(pid) or None


@contextmanager
def postgresql() -> Iterator[Target]:
    """A new database on the server in EXDBSQL_POSTGRESQL."""
    assert POSTGRESQL, "EXDBSQL_POSTGRESQL is not set"
    database = f"schedules_{uuid.uuid4().hex[:12]}"
    with psycopg.connect(POSTGRESQL, autocommit=True) as admin, ExitStack() as stack:
        admin.execute(f"CREATE DATABASE {database}")
        stack.callback(admin.execute, f"DROP DATABASE {database} WITH (FORCE)")
        target = PostgreSQL(make_conninfo(POSTGRESQL, dbname=database))
        stack.callback(target.close)
        yield target


@contextmanager
def _serving(name: str, nodes: int) -> Iterator[Target]:
    ports = loopback.free_ports(2 * nodes)
    with tempfile.TemporaryDirectory() as temporary, ExitStack() as stack:
        folder = Path(temporary)
        write_cluster(folder, InitPlan(nodes=nodes, sql_port=ports[0], cluster_port=ports[nodes], is_disk=False))
        if nodes > 1:
            stack.enter_context(local_cluster.running(folder, nodes, popen=Popen))
        else:
            config = folder / "node0.toml"
            config.write_text(config.read_text().partition("[cluster]")[0])
            server = local_cluster.LocalCluster(folder, popen=Popen)
            stack.callback(server.stop)
            server.start(0)
            server.wait_for(0, lambda: server.connect(0).close() is None)
        addresses = [f"host=127.0.0.1 port={port} user=exdb dbname=exdb" for port in ports[:nodes]]
        target = Target(name, addresses, ["synchronous_commit = 'all'"] if nodes > 1 else [])
        stack.callback(target.close)
        yield target


def standalone():
    return _serving("standalone", 1)


def cluster():
    """Three nodes. Commits wait for all of them, because a follower can otherwise read an older state."""
    return _serving("cluster", 3)


START = {"postgresql": postgresql, "standalone": standalone, "cluster": cluster}
