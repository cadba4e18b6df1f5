"""Three durable nodes change, ship, evict and sweep rows through real coordinators, with cuts and power failures.

Each key has one writer, so its latest version is known.

1. After every step, some node has the latest version of every row.
2. If only the sites evict, and name only the hub, final exchanges leave no node with another version or a deleted row.
"""

from unittest.mock import patch

from exdbsim.checks import Violation
from exdbsim.scenario import MemoryLog, Scenario, ScenarioNetwork
from exdbsql.cluster.exchange import tasks
from exdbsql.engine.database import Database
from exdbsql.engine.distributed import pieces
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.distribution.shipment import RowChoice
from exdbsql.schema.errors import ConflictError

SCHEMA = Dictionary().with_all(parse_ddl("CREATE DISTRIBUTED TABLE t (id integer PRIMARY KEY, version integer)"))
NODES = range(3)
STEPS = 500


class EvictionWorld(Scenario):
    """One seed. Odd seeds have a hub whose sites have no link to each other."""

    schema, ranks = SCHEMA, (1,) * len(NODES)
    conditions = None, lambda row: row[1] % 2 == 0

    def __init__(self, seed):
        super().__init__(seed)
        self.network = ScenarioNetwork(self, is_star=seed % 2 == 1)
        self.logs = [MemoryLog() for _ in NODES]
        self.latest = {}
        self._names_only_the_hub = seed % 3 == 0
        self._power_fails = []
        for node in NODES:
            self._start(node)

    def _start(self, node):
        engine, log = Database(self.schema, node_id=node), self.logs[node]
        log.recover(engine)
        self.network.start(node, engine, log.sync)

    def run(self):
        rng, network = self.rng, self.network
        actions = [self._write, self._ship, self._evict, self._sweep, self._cut, self._crash]
        with patch.object(pieces, "PIECE_ROWS", 1), patch.object(tasks, "TURN_ROWS", rng.choice((1, 3, 100))):
            for _ in range(STEPS):
                if self._power_fails:
                    self.act(self._crash, network.hosts[self._power_fails.pop()])
                elif (events := network.events()) and rng.random() < 0.85:
                    rng.choice(events)()
                else:
                    self.act(rng.choices(actions, (8, 8, 4, 3, 1, 0.5))[0], network.hosts[rng.choice(NODES)])
                self._check_copies()
            if self._names_only_the_hub:
                self._converge()
        return self.counts

    def _changes(self, host, store):
        rng = self.rng
        keys = [rng.randrange(6) * len(NODES) + host.id for _ in range(3)]
        return {key: None if store.newest(key) and rng.random() < 0.5 else (key, rng.getrandbits(30)) for key in keys}

    def _write(self, host):
        rows = self._changes(host, store := host.engine.tables["t"])
        transaction = host.engine.begin()
        try:
            transaction.write(store, dict(rows))
            transaction.commit()
        except ConflictError:
            return
        self.logs[host.id].sync()
        self.latest.update(rows)

    def _peer(self, host):
        return 0 if host.id and self._names_only_the_hub else self.rng.choice(sorted(host.neighbours()))

    def _ship(self, host):
        host.begin(self.rng.choice(("scatter", "gather")), ["t"], [self._peer(host)])

    def _evict(self, host):
        peer = 0 if self._names_only_the_hub else self._peer(host)

        def done(result):
            if not isinstance(result, Exception) and result.evicted["t"]:
                self.counts["evicted"] += result.evicted["t"]
                self._power_fails += [peer] * (self.rng.random() < 0.3)

        host.coordinator.evict({"t": self.rng.choice(self.conditions)}, [peer], done)
        if self.rng.random() < 0.3:
            self._evict(self.network.hosts[peer])

    def _sweep(self, host):
        self.network.offline.clear()
        host.coordinator.settle_orphans()
        host.coordinator.sweep()

    def _cut(self, host):
        self.network.cut(host.id)

    def _crash(self, host):
        log = self.logs[host.id]
        self.logs[host.id] = MemoryLog(log[: self.rng.randint(log.synced, len(log))])
        self._start(host.id)
        self.network.cut(host.id)
        self.network.offline.discard(host.id)

    def _check_copies(self):
        stores = [host.engine.tables["t"] for host in self.network.hosts.values()]
        for key, row in self.latest.items():
            if row is not None and all(store.newest(key) != row for store in stores):
                raise Violation(f"the last copy of {row} is lost")

    def _converge(self):
        hosts = list(self.network.hosts.values())
        for host in hosts:
            self._sweep(host)
        self.network.settle()
        for kind in ("gather", "scatter"):
            for site in NODES[1:]:
                hosts[0].do(kind, ["t"], [site])
        self._check_copies()
        for host in hosts:
            for key, row in host.engine.tables["t"].rows_at().items():
                if row != self.latest[key]:
                    raise Violation(f"node {host.id} keeps the outdated row {row} instead of {self.latest[key]}")


class CascadeWorld(EvictionWorld):
    """New rows reference earlier ones, and evictions cascade. No row may lose its parent. Half of the seeds have an index."""

    conditions = RowChoice(lambda row: row[2] is None, cascades=True), RowChoice(bool, {0: (9, None)}, cascades=True)

    def __init__(self, seed):
        table = "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, version int, up int REFERENCES t);"
        self.schema = Dictionary().with_all(parse_ddl(table + "CREATE INDEX ON t (up)" * (seed % 4 < 2)))
        super().__init__(seed)

    def _changes(self, host, store):
        host.engine.exchange.complete_installation()
        key = len(self.latest) * len(NODES) + host.id
        own = [one for one in store.rows_at() if one % len(NODES) == host.id]
        return {key: (key, 0, self.rng.choice((None, *own)))}

    def _check_copies(self):
        super()._check_copies()
        for host in self.network.hosts.values():
            rows = host.engine.tables["t"].rows_at()
            if not (host.engine.installing or {row[2] for row in rows.values()} <= {None, *rows}):
                raise Violation(f"a row of node {host.id} has lost its parent")

    def _converge(self):
        """An exchange fails if its receiver has evicted a parent."""
