"""No seat or job is taken twice, and no acknowledged row changes, on three durable nodes with different tzdata.

Nodes are killed and paused, their connections drop, and one misses a migration.
"""

import importlib.resources
import os
import random
import sys
from contextlib import ExitStack, contextmanager, suppress

import psycopg
import pytest
from bookings import FLIGHTS, SCHEMA, ZONE, Attempt, History, anomalies, stored_rows
from relays import Relays

import forked
from exdbsql.daemon.initialize import InitPlan, write_cluster
from local_cluster import LocalCluster
from loopback import free_ports
from waiting import eventually

NODES = range(3)
RULES = ["La_Paz", "Cayenne", "Panama"]
LOG_ENTRIES = 50
SERVE = f"""
import os, zoneinfo
zoneinfo.reset_tzpath([os.environ["ZONES"]])
from functools import partial
from exdbsql.cluster.core.raft import Core
from exdbsql.cluster.host import runtime
runtime.ReplicaConfig = partial(runtime.ReplicaConfig, compact_entries={LOG_ENTRIES})
restore = Core.restore
Core.restore = lambda *arguments: (restore(*arguments), print("installed a snapshot", flush=True))
from exdbsql.shell.cli import main
main()
"""
"""A node with its own zone files and a short log, which reports its snapshots."""
OWN_TABLES = {"desk": "LOCAL", "scan": "DISTRIBUTED"}
MIGRATION = [
    "ALTER TYPE class RENAME VALUE 'first' TO 'suite'",
    "ALTER TYPE class ADD VALUE 'first' BEFORE 'economy'",
    "ALTER TABLE passenger ADD meal text DEFAULT 'none'",
    *(
        f"ALTER TABLE {table} {action}"
        for table in OWN_TABLES
        for action in (
            *("RENAME origin TO swap", "RENAME target TO origin", "RENAME swap TO target"),
            *("DROP note", "ADD note text DEFAULT 'early'", "ALTER note SET DEFAULT 'late'"),
        )
    ),
]


class ZonedCluster(LocalCluster):
    """Each node has its own rules for `ZONE`. They rotate with `updates`."""

    updates = 0

    def command(self, node):
        return [sys.executable, "-c", SERVE, *super().command(node)[1:], "--until-eof"]

    def start(self, node):
        zones, rules = self.folder / f"zones{node}", RULES[(node + self.updates) % 3]
        (zones / ZONE).parent.mkdir(parents=True, exist_ok=True)
        (zones / ZONE).write_bytes((importlib.resources.files("tzdata") / "zoneinfo/America" / rules).read_bytes())
        self.environment = os.environ | {"ZONES": str(zones)}
        return super().start(node)


class Run:
    """The faults and checks of one history."""

    def __init__(self, cluster, relays):
        self.cluster, self.relays, self.history = cluster, relays, History(cluster.urls)

    def connect(self, node):
        return psycopg.connect(self.cluster.url(node), autocommit=True)

    def hour_in_zone(self, node):
        with self.connect(node) as connection:
            return (
                connection.execute(f"SELECT timestamptz '2025-01-01 12:00Z' AT TIME ZONE '{ZONE}'").fetchone()[0].hour
            )

    def leader(self):
        def find():
            with self.cluster.connect(0) as connection:
                leaders.extend(row[0] for row in connection.execute("SHOW NODES") if "leader" in row)
            return leaders

        leaders = []
        self.cluster.wait_for(0, find)
        return leaders[0]

    def wait_for_commits(self, count, *row):
        goal = self.history.commits(*row) + count
        try:
            eventually(lambda: self.history.commits(*row) >= goal, f"commits of {row}", 60)
        except AssertionError as error:
            error.add_note("\n\n".join(map(self.cluster.log, NODES)))
            raise

    def wait_ready(self):
        for node in NODES:
            self.cluster.wait_ready(node)

    @contextmanager
    def bookings_open(self, node):
        with ExitStack() as holders:
            for flight in FLIGHTS:
                holders.enter_context(self.history.holding(node, flight))
            yield
            self.wait_ready()
        self.wait_for_commits(10, "passenger")

    def pause(self, node):
        """Until the others have taken over its locks."""
        with self.bookings_open(node):
            self.cluster.pause(node)
            try:
                for flight in FLIGHTS[:2]:
                    self.wait_for_commits(1, "passenger", flight)
            finally:
                self.cluster.resume(node)

    def drop_connections(self, node):
        with self.bookings_open(node):
            self.relays.drop()
            self.wait_for_commits(5, "claim")

    def kill(self, node):
        with self.bookings_open((node + 1) % 3):
            self.cluster.kill(node)
            self.cluster.start(node)

    def execute(self, node, sql):
        """Repeat a statement that a change of leader has aborted."""

        def succeeds():
            with suppress(psycopg.errors.SerializationFailure), self.connect(node) as connection:
                return connection.execute(sql) is not None

        eventually(succeeds, sql, 60)

    def miss_migration(self, node):
        self.cluster.kill(node)
        logged = len(self.cluster.log(node, 0))
        for statement in MIGRATION:
            self.execute((node + 1) % 3, statement)
        with self.cluster.connect((node + 1) % 3) as connection:
            for _ in range(LOG_ENTRIES):
                connection.execute("NOTIFY filler")
        self.cluster.start(node)
        self.wait_ready()
        assert "installed a snapshot" in self.cluster.log(node, 0)[logged:]

    def restart_all(self):
        for node in NODES:
            self.cluster.kill(node)
        self.cluster.updates += 1
        for node in NODES:
            self.cluster.start(node)
        self.wait_ready()

    def problems(self):
        found, states = [], []
        for node in NODES:
            with self.connect(node) as connection:
                connection.execute("SET read_consistency = linearizable")
                states.append(stored_rows(connection))
                found += [f"node {node}: {line}" for line in anomalies(self.history.attempts, states[-1])]
                for table in OWN_TABLES:
                    rows = connection.execute(f"SELECT id, origin, target, note, class FROM {table}").fetchall()
                    if rows != [(node, "LIM", "ASU", "early", "suite")]:
                        found.append(f"node {node}: {table} has {rows}")
            if states[-1] != states[0] or "diverged" in self.cluster.log(node, 0):
                found.append(f"node {node} has diverged")
        return found


def problems_of(folder, seed, more_faults=0):
    ports, rng = free_ports(9), random.Random(seed)
    write_cluster(folder, InitPlan(3, ports[0], ports[3], is_disk=True), "")
    for node in NODES:
        path = folder / f"node{node}.toml"
        path.write_text(path.read_text().replace("[cluster]\n", f'[cluster]\nlisten = "127.0.0.1:{ports[6 + node]}"\n'))
    cluster = ZonedCluster(folder, popen=forked.Popen)
    with Relays({ports[3 + node]: ports[6 + node] for node in NODES}) as relays, cluster:
        run = Run(cluster, relays)
        run.execute(0, SCHEMA + "CREATE TYPE class AS ENUM ('economy', 'first')")
        for table, kind in OWN_TABLES.items():
            run.execute(
                0, f"CREATE {kind} TABLE {table} (id int PRIMARY KEY, origin text, target text, note text, class class)"
            )
            for node in NODES:
                run.execute(node, f"INSERT INTO {table} VALUES ({node}, 'ASU', 'LIM', 'dropped', 'first')")
        assert len({run.hour_in_zone(node) for node in NODES}) == 3
        with run.history.clients(seed):
            run.wait_for_commits(3, "shift")
            run.pause(run.leader())
            run.drop_connections((run.leader() + 1) % 3)
            run.miss_migration((run.leader() + 1) % 3)
            run.kill(run.leader())
            for _ in range(more_faults):
                rng.choice([run.pause, run.drop_connections, run.kill])(rng.choice(NODES))
                run.wait_for_commits(rng.randrange(50), "claim")
        found = run.problems()
        run.restart_all()
        return found + [f"after the restart, {line}" for line in run.problems()]


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_each_fault_once(tmp_path):
    assert problems_of(tmp_path, seed=1) == []


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_many_faults(tmp_path):
    assert problems_of(tmp_path, int(os.environ.get("HISTORY_SEED", "2")), more_faults=30) == []


@pytest.mark.parametrize(
    ("outcome", "stored", "is_right"),
    [("ok", 2, True), ("ok", None, False), ("ok", 3, False), ("void", 2, False), ("unknown", None, True)],
)
def test_the_checker_compares_rows_with_outcomes(outcome, stored, is_right):
    rows = {1: ("claim", (stored,))} if stored else {}
    assert (anomalies([Attempt(1, "claim", (2,), outcome)], rows) == []) == is_right


def test_the_checker_finds_a_seat_that_is_taken_twice():
    assert anomalies([], dict.fromkeys((1, 2), ("passenger", (0, 5)))) == ["passenger (0, 5) is taken 2 times"]
