"""The servers that schedules run on, and how each one shows that a session is blocked."""

import json
import os
import re
import tempfile
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, contextmanager, suppress
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import psycopg
from psycopg.conninfo import make_conninfo
from psycopg.pq import TransactionStatus

import exdbsql
import local_cluster
import loopback
from exdbsql.daemon.initialize import InitPlan, write_cluster
from forked import Popen

POSTGRESQL = os.environ.get("EXDBSQL_POSTGRESQL")
ROUND_TRIP_KEY = 0x5C4ED01E
ERRORS = (psycopg.Error, exdbsql.Error)
REPEATABLE_READ = "BEGIN ISOLATION LEVEL REPEATABLE READ"


class Session:
    """A connection of psycopg, and the thread that sends its steps."""

    def __init__(self, connection) -> None:
        self.connection, self._thread = connection, ThreadPoolExecutor(1)
        self._latest: Future | None = None
        (self.pid,) = connection.execute("SELECT pg_backend_pid()").fetchone()

    def send(self, sql: str) -> Future:
        self._latest = self._thread.submit(self.execute, sql)
        return self._latest

    def execute(self, sql: str) -> tuple[str, str | None]:
        """Return the result of a statement and its error message. Rows are sorted unless the statement orders them."""
        try:
            cursor = self.connection.execute(sql)
            rows = cursor.fetchall() if cursor.description is not None else []
        except ERRORS as error:
            return f"ERROR {error.sqlstate}", str(error).partition("\n")[0]
        rows = [json.dumps(row, default=str, separators=(",", ":")) for row in rows]
        is_ordered = re.search(r"order\s+by[^()]*$", sql, re.IGNORECASE)
        return " ".join([str(cursor.statusmessage), *(rows if is_ordered else sorted(rows))]), None

    @property
    def is_busy(self) -> bool:
        return self._latest is not None and not self._latest.done()

    @property
    def is_idle(self) -> bool:
        """Whether the session is outside a transaction."""
        return self.connection.info.transaction_status == TransactionStatus.IDLE

    @property
    def has_failed(self) -> bool:
        return self.connection.info.transaction_status == TransactionStatus.INERROR

    def cancel(self) -> None:
        self.connection.cancel_safe()

    def close(self) -> None:
        if self.is_busy:
            with suppress(*ERRORS):
                self.cancel()
            wait([self._latest], 10)
        self.connection.close()
        self._thread.shutdown(wait=False)


class Target:
    """One or more exdbsql nodes. Connection k goes to node k mod n."""

    session_class = Session
    settle_s = 0.0
    """A session counts as blocked once it has shown the same blockers for this long."""

    def __init__(self, name: str, addresses: Sequence, settings: Sequence[str] = ()) -> None:
        self.name, self.addresses, self._settings = name, addresses, settings
        self._schema = "public"
        self._sessions: dict[int, Session] = {}
        self._monitors = [self.connect(node) for node in range(len(addresses))]
        self._readers = [self.session_class(self.connect(node)) for node in range(len(addresses))]
        for reader, monitor in zip(self._readers, self._monitors, strict=True):
            reader.execute("SET lock_timeout = '10s'")
            monitor.execute("SET lock_timeout = '5s'")
            if len(addresses) > 1:
                monitor.execute("SET activity_scope = cluster")

    def close(self) -> None:
        for connection in (*self._sessions.values(), *self._readers, *self._monitors):
            connection.close()

    def connect(self, number: int):
        connection = self._open(self.addresses[number % len(self.addresses)])
        self._configure(connection)
        return connection

    def _open(self, address):
        return psycopg.connect(address, autocommit=True, prepare_threshold=None)

    def _configure(self, connection) -> None:
        for setting in (*self._settings, f"search_path = {self._schema}"):
            connection.execute(f"SET {setting}")

    @contextmanager
    def sessions(self, numbers: Sequence[int]) -> Iterator[dict[int, Session]]:
        """Lend a session for each number. Afterwards, they have no transaction, lock or setting of their own."""
        lent = {}
        try:
            for number in numbers:
                lent[number] = self._sessions.pop(number, None) or self.session_class(self.connect(number))
                self._configure(lent[number].connection)
            yield lent
        finally:
            # Waiters end first, because the end of a holder would let them commit.
            for number in [number for number, session in lent.items() if session.is_busy]:
                lent.pop(number).close()
            for number, session in lent.items():
                if session.is_idle and session.execute("DISCARD ALL")[1] is None:
                    self._sessions[number] = session
                else:
                    session.close()

    @contextmanager
    def empty_schema(self) -> Iterator[None]:
        """New connections and lent sessions use a schema of their own."""
        self._schema = f"schedule_{uuid.uuid4().hex[:12]}"
        self._monitors[0].execute(f"CREATE SCHEMA {self._schema}")
        try:
            yield
        finally:
            # A session that a failed schedule leaves behind must not stop the following ones.
            with suppress(psycopg.OperationalError, exdbsql.OperationalError):
                self._monitors[0].execute(f"DROP SCHEMA {self._schema} CASCADE")

    def check(self, queries: Sequence[str]) -> list[str]:
        """The result of each query. If the nodes disagree, it lists all their answers."""
        for reader in self._readers:
            reader.execute(f"SET search_path = {self._schema}")
        answers = [[reader.execute(sql)[0] for reader in self._readers] for sql in queries]
        return [" / ".join(dict.fromkeys(results)) for results in answers]

    def flush(self, number: int) -> None:
        """Make a round trip to the leader's lock table, behind the requests and releases of a connection's node."""
        if len(self._monitors) > 1:
            self._monitor(number).execute(f"SELECT pg_try_advisory_xact_lock_shared({ROUND_TRIP_KEY})")

    def blockers(self, number: int, pid: int) -> list[int]:
        """The sessions for which a session waits, according to the lock table."""
        return self._monitor(number).execute(f"SELECT pg_blocking_pids({pid})").fetchone()[0]

    def wait_of(self, number: int, pid: int) -> list[int]:
        """The blockers of a session, unless the server is about to end its wait."""
        return self.blockers(number, pid)

    def _monitor(self, number: int):
        return self._monitors[number % len(self._monitors)]


class PostgreSQL(Target):
    """With a short `deadlock_timeout`, the victim of a deadlock is the request that completes the cycle."""

    settle_s = 0.01

    def __init__(self, address: str) -> None:
        super().__init__("postgresql", [address], ["deadlock_timeout = 1"])

    def wait_of(self, number: int, pid: int) -> list[int]:
        query = "SELECT pid, pg_blocking_pids(pid) FROM pg_stat_activity WHERE datname = current_database()"
        blockers = dict(self._monitors[0].execute(query).fetchall())
        try:
            TopologicalSorter(blockers).prepare()
        except CycleError:
            return []  # The deadlock check is about to end a wait.
        return blockers.get(pid, [])


class _EmbeddedSession(Session):
    def execute(self, sql: str) -> tuple[str, str | None]:
        outcome = super().execute(sql)
        if sql == REPEATABLE_READ:  # The driver is optimistic at this level, and PostgreSQL is not.
            self.connection.execute("SET LOCAL row_locks = wait")
        return outcome

    @property
    def is_idle(self) -> bool:
        return self.connection.transaction_state == "idle"

    def cancel(self) -> None:
        self.connection.cancel()


class Embedded(Target):
    """The PEP 249 driver on a database in this process."""

    session_class = _EmbeddedSession

    def __init__(self, database) -> None:
        settings = ["default_transaction_isolation = 'read committed'"]
        super().__init__("embedded", [database], settings)

    def _open(self, address):
        connection = address.connect(plain_values=True)
        connection.autocommit = True
        return connection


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


@contextmanager
def embedded() -> Iterator[Target]:
    exdbsql.init_runtime()
    name = f"schedules_{uuid.uuid4().hex[:12]}"
    with exdbsql.open_database(name, exdbsql.load_dictionary("")) as database, closing(Embedded(database)) as target:
        yield target


def standalone():
    return _serving("standalone", 1)


def cluster():
    """Three nodes. Commits wait for all of them, because a follower can otherwise read an older state."""
    return _serving("cluster", 3)


START = {"postgresql": postgresql, "embedded": embedded, "standalone": standalone, "cluster": cluster}
