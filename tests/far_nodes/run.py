"""Drives the clients and the faults of a run, and collects its history.

In each round, all nodes write at first. Mostly one node then writes the contended tables alone, so that it can borrow
their locks. The other nodes join in just before or after a fault strikes. Every client must succeed again afterwards.
"""

import json
import subprocess
import sys
import threading
import time
from contextlib import ExitStack, contextmanager
from itertools import cycle, product
from pathlib import Path
from random import Random

from sick_nodes import NODES

from waiting import eventually

from . import clients, shop_client, workloads
from .history import OK, Event, Fault, History, Solo

ROOT = Path(__file__).resolve().parents[2]
DEADLINE_S = 120
NEAR_WEIGHT_S = 0.015
"""A follower writes alone in proportion to its round trip plus this, because only a distant one can borrow locks."""
FAULTS = "kill", "pause", "network cut", "link cut", "transfer", "none"
TARGETS = "sole writer", "sole writer", "leader", "any"


class Run:
    """`options` are the libpq options of all clients."""

    def __init__(self, cluster, seed, options=""):
        self.cluster, self.history = cluster, History()
        self._seed, self._options, self._random = seed, options, Random(seed)
        self._processes, self._successes = [], {}
        self._schemas = cycle(workloads.SCHEMAS)
        self._schema = next(self._schemas)

    def perform(self, duration_s, faults=FAULTS):
        """Create the tables, run rounds for at least `duration_s`, and complete the history."""
        leader = self.cluster.leader()
        for schema in workloads.SCHEMAS:
            definitions = ";".join(workloads.definitions(duration_s))
            self.cluster.sql(leader, f"CREATE SCHEMA {schema}; SET search_path = {schema}; {definitions}")
        port = str(self.cluster.client_ports[leader])
        subprocess.run([sys.executable, "-m", "tests.far_nodes.shop_client", port], cwd=ROOT, check=True)
        with self._clients():
            self._set_writers(NODES)
            self._await_progress()
            end, rounds = time.monotonic() + duration_s, []
            while time.monotonic() < end:
                rounds = rounds or self._random.sample(plan := list(product(faults, TARGETS)), len(plan))
                self._round(*rounds.pop())
        with self._clients():  # The producers have ended, so no job can follow the last one.
            for schema in workloads.SCHEMAS:
                self._drain(schema)
        self._read_tables()

    def wrong_tables(self):
        """Yield each violated invariant, and each table that differs between the nodes."""
        invariants = dict.fromkeys(workloads.SCHEMAS, workloads.INVARIANTS) | {"public": shop_client.INVARIANTS}
        for schema, queries in invariants.items():
            with self.cluster.connect(0, options=f"-c search_path={schema}") as connection:
                for violation, query in queries.items():
                    if rows := connection.execute(query).fetchall():
                        yield f"{violation} in {schema}: {rows[:10]}"
            tables = self.cluster.sql(0, "SELECT tablename FROM pg_tables WHERE schemaname = %s", [schema])
            assert tables
            for (table,) in tables:
                if table != "parted" and len(self.cluster.digests(f"{schema}.{table}")) > 1:  # It has no rows itself.
                    yield f"the nodes differ in {schema}.{table}"

    def _round(self, name, target):
        random = self._random
        time.sleep(random.uniform(1, 3))
        writer = self._write_alone() if target == "sole writer" or random.random() < 0.5 else None
        leader = self.cluster.leader()
        node = {"sole writer": writer, "leader": leader, "any": random.choice(NODES)}[target]
        role = "leader" if node == leader else "sole writer" if node == writer else "follower"
        print(f"{time.monotonic():.3f} {name}: node {node} ({role}); node {leader} leads", flush=True)
        if random.random() < 0.3:
            self._set_writers(NODES)
            time.sleep(random.uniform(0, 0.3))
        began = time.monotonic()
        with self._fault(name, node):
            time.sleep(random.uniform(0, 0.5))
            self._set_writers(NODES)
            time.sleep(random.choice([0.3, 1, 2, 4, 8]) * random.uniform(0.7, 1.3))
        healed = time.monotonic()
        self.cluster.wait_healthy()
        self.history.faults.append(Fault(name, node, role, began, healed, time.monotonic()))
        self._await_progress()

    def _write_alone(self):
        leader = self.cluster.leader()
        links = self.cluster.links.round_trips_s
        distances = {node: links[frozenset({node, leader})] for node in NODES if node != leader}
        (writer,) = self._random.choices(list(distances), [NEAR_WEIGHT_S + seconds for seconds in distances.values()])
        self._schema = next(self._schemas)
        self._set_writers([writer])
        began = time.monotonic()
        time.sleep(self._random.uniform(4, 8))
        if self.cluster.leader() == leader:
            self.history.solos.append(Solo(writer, distances[writer], began, time.monotonic()))
        return writer

    @contextmanager
    def _fault(self, name, node):
        with ExitStack() as stack:
            if name == "link cut":
                pair = frozenset({node, (node + self._random.choice((1, 2))) % len(NODES)})
                self.cluster.links.rates[pair] = 0
                stack.callback(self.cluster.links.rates.pop, pair)
            elif name == "transfer":
                successor = (node + (node == self.cluster.leader())) % len(NODES)
                self.cluster.sql(node, f"ALTER CLUSTER TRANSFER LEADERSHIP TO NODE {successor}")
            elif name != "none":
                stack.enter_context(self.cluster.fault(name, node))
            yield

    @contextmanager
    def _clients(self):
        shared = {"ports": list(self.cluster.client_ports), "seed": self._seed, "options": self._options}
        shared["origin"], self._processes = time.monotonic(), []
        with ExitStack() as stack:
            for node in NODES:
                command = [sys.executable, "-m", "tests.far_nodes.clients", json.dumps(shared | {"node": node})]
                process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
                self._processes.append(stack.enter_context(process))
                collector = threading.Thread(target=self._collect, args=[process.stdout])
                collector.start()
                stack.callback(collector.join)
                stack.callback(process.kill)
            yield
            for process in self._processes:
                process.stdin.close()
            assert [process.wait(DEADLINE_S) for process in self._processes] == [0] * len(NODES)

    def _collect(self, lines):
        for line in lines:
            event = Event(**json.loads(line))
            self.history.events.append(event)
            if event.outcome == OK:
                self._successes[event.client] = event.began

    def _set_writers(self, writers):
        for node in NODES:
            self._set_mode(node, "write" if node in writers else "read")

    def _set_mode(self, node, mode):
        assert self._processes[node].poll() is None, f"the clients of node {node} have failed"
        print(self._schema, mode, file=self._processes[node].stdin, flush=True)

    def _await_progress(self):
        start = time.monotonic()
        while late := [
            client
            for client in (f"{name} of node {node}" for name in clients.CLIENTS for node in NODES)
            if self._successes.get(client, 0) < start
        ]:
            assert all(process.poll() is None for process in self._processes), "a client has failed"
            assert time.monotonic() < start + DEADLINE_S, f"no success within {DEADLINE_S} s: {late}"
            time.sleep(0.1)

    def _drain(self, schema):
        self._schema = schema
        for node in NODES:
            self._set_mode(node, "drain")
        eventually(lambda: not self.cluster.sql(0, f"SELECT 1 FROM {schema}.job LIMIT 1"), "no job", DEADLINE_S)

    def _read_tables(self):
        history, sql = self.history, self.cluster.sql
        for schema, table in product(workloads.SCHEMAS, workloads.COUNTER_TABLES):
            for row, value in sql(0, f"SELECT id, v FROM {schema}.{table}"):
                history.counters[workloads.counter_name(schema, table, row)] = value
        for schema, table in product(workloads.SCHEMAS, workloads.TOKEN_TABLES):
            history.tokens += [token for (token,) in sql(0, f"SELECT token FROM {schema}.{table}")]
        history.orders = {key for (key,) in sql(0, "SELECT id FROM shop_order")}
