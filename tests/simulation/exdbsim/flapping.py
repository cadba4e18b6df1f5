"""A voter exchanges rows with a confined site and a trusted one, over links that are reset after a few kilobytes.

Frames pass the real encoders of resumption.py. Rows, policies and definitions change between the attempts.

1. Each frame arrives as it was sent. A connection is refused only after a fault has hit its history.
2. The confined site never takes a row that was hidden when its last attempt began.
3. An exchange that a schedule would skip ships nothing, once the notices have arrived.
4. In the end, a backlog of several connections arrives in a bounded number of attempts, while its sender writes.
"""

from collections import defaultdict
from contextlib import closing, suppress
from itertools import count
from types import SimpleNamespace
from unittest.mock import patch

from confined_network import ConfinedNetwork
from kept_parts import with_kept_parts

from exdbsim.scenario import Scenario
from exdbsql.cluster.transport import resumption
from exdbsql.cluster.transport.wire import FRAME_LIMIT, FrameReader, encode_frame
from exdbsql.engine.distributed import pieces
from exdbsql.replication.table_versions import table_versions
from exdbsql.schema.errors import ConflictError, Error, ProtocolError

HUB, CONFINED, TRUSTED = 0, 1, 2
SITES = CONFINED, TRUSTED
LIMIT_BYTES, BACKLOG_ROWS, ATTEMPTS = 40_000, 1500, 12


class FlappingNetwork(ConfinedNetwork):
    """Each site has one connection with the hub. `left` has the bytes that it will still carry."""

    def __init__(self, scenario, *statements):
        self.scenario, self.resumptions = scenario, defaultdict(resumption.Resumption)
        self.readers, self.indexes, self.left, self.stragglers = {}, {}, {}, []
        self.definitions, self.is_harmed, self.level = 0, False, scenario.seed % 2
        super().__init__(*statements, voters=(HUB, TRUSTED), sites=(CONFINED,))
        for node, host in self.hosts.items():
            host.coordinator._idle_runs._host = SimpleNamespace(
                can_watch=lambda peer: True, data_version=lambda node=node: self.data_version(node)
            )
        for site in SITES:
            self.connect(site)

    def data_version(self, node):
        return self.definitions, table_versions(self.hosts[node].engine)

    def connect(self, site):
        self.left[site] = LIMIT_BYTES
        for sender, receiver in ((site, HUB), (HUB, site)):
            assembler = self.resumptions[receiver].assembler(sender, self.scenario.now)
            self.readers[sender, receiver] = FrameReader(FRAME_LIMIT)
            self.readers[sender, receiver].assemble = assembler.add
            self.indexes[sender, receiver] = self.resumptions[sender].index(
                receiver, 1, assembler.offer, self.scenario.now
            )

    def reset(self, site):
        self.scenario.counts["resets"] += 1
        self.disconnect(HUB, site)
        self.frames[HUB, site].clear()
        self.frames[site, HUB].clear()
        self.connect(site)
        while self.stragglers:  # The old connection's data can be read after the next hello.
            reader, data = self.stragglers.pop()
            with suppress(ProtocolError):
                reader.feed(data)

    def deliver(self, sender, receiver):
        site, frame, index = max(sender, receiver), self.frames[sender, receiver][0], self.indexes[sender, receiver]
        data, reader = encode_frame(frame, self.level), self.readers[sender, receiver]
        data = data if index is None else index.split(data, self.level)
        left, self.left[site] = self.left[site], self.left[site] - len(data)
        try:
            arrived = with_kept_parts(reader, data[:left])
        except ProtocolError as error:
            self.scenario.require(self.is_harmed, f"node {receiver} refuses a sound connection: {error}")
            arrived = []
        if arrived:
            self.scenario.require(arrived == [frame], "a frame has changed on its way")
            super().deliver(sender, receiver)
        else:
            self.stragglers += [(reader, data[left:])] * self.scenario.rng.randrange(2)
            self.reset(site)

    def close(self):
        super().close()
        for one in self.resumptions.values():
            one.close()


class Flapping(Scenario):
    def _open(self):
        self.keys, self.columns = count(1), count(1)
        self.net = FlappingNetwork(
            self,
            "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, shop text, body text) WITH (on_conflict = 'newest')",
            "CREATE LOCAL TABLE open_shop (name text)",
            "INSERT INTO open_shop VALUES ('site1')",
            "GRANT ALL ON t, open_shop TO sites",
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
            "CREATE POLICY seen ON t FOR SELECT USING (shop IN (SELECT name FROM open_shop))",
            *(f"CREATE POLICY {one}s ON t FOR {one} USING (true)" for one in ("update", "delete")),
            "CREATE POLICY inserts ON t FOR INSERT WITH CHECK (true)",
        )
        return self.net

    def execute(self, node, sql):
        self.trace.append(f"{node} {sql[:100]}")
        with suppress(ConflictError):
            self.net.run(node, sql)

    def insert(self, node, rows=None):
        keys = [next(self.keys) for _ in range(rows or self.rng.choice((1, 1, 200)))]
        body = f"md5('{self.seed}' || g) || md5(g::text) || md5('-' || g)"
        self.execute(node, f"INSERT INTO t SELECT g, 'site1', {body} FROM generate_series({keys[0]}, {keys[-1]}) g")
        return keys

    def insert_wide(self, node):
        self.execute(node, f"INSERT INTO t VALUES ({next(self.keys)}, 'site1', '{self.rng.randbytes(45_000).hex()}')")

    def hide(self, _):
        self.execute(HUB, f"UPDATE t SET shop = 'other' WHERE id % 50 = {self.rng.randrange(50)}")

    def switch_shop(self, _):
        self.execute(HUB, "UPDATE open_shop SET name = CASE name WHEN 'site1' THEN 'other' ELSE 'site1' END")

    def alter(self, _):
        self.net.definitions += 1
        self.net.everywhere(f"ALTER TABLE t ADD COLUMN c{next(self.columns)} int DEFAULT 1")

    def harm(self, node):
        """A history expires or is damaged."""
        self.net.is_harmed, state = True, self.net.resumptions[node]
        for history in state._histories.values():
            if history.size and self.rng.random() < 0.5:
                for offset in range(self.rng.randrange(history.size), history.size, 2000):
                    resumption.write_at(history._file.fileno(), b"x", offset)
                return
        for now in (self.now, self.now + 2 * resumption.KEPT_S):
            state.review(now)

    def lose_notice(self, node):
        self.exchange(node, "gather")
        self.insert(HUB, 1)
        self.net.hosts[HUB].coordinator._idle_runs.tick()
        self.net.reset(node or CONFINED)
        self.exchange(node, "gather")

    def write_after_idling(self, node):
        self.exchange(node, "scatter")
        self.insert(node or CONFINED, 1)
        self.exchange(node, "scatter")

    def attempt(self, site, kind):
        """Return the report, or None after a failure."""
        self.trace.append(f"{site} {kind}")
        results = self.net.hosts[site].begin(kind, None, [HUB])
        self.net.settle()
        return None if isinstance(results[0], Error) else results[0]

    def exchange(self, node, kind=None):
        net, site, kind = self.net, node or CONFINED, kind or self.rng.choice(("scatter", "gather"))
        for _ in range(self.rng.choice((1, 3, 6))):
            if self.seed % 3 == 2 and self.rng.random() < 0.2:
                self.harm(self.rng.choice((HUB, site)))
            for host in net.hosts.values():
                host.coordinator._idle_runs.tick()
            net.settle()
            is_idle, before = net.hosts[site].coordinator.is_idle(kind, None, [HUB]), net.run(site, "TABLE t")
            report = self.attempt(site, kind)
            self.counts["idle"] += is_idle
            self.require(not (is_idle and report and report.travelled), f"a {kind} with changes counts as idle")
            if site == CONFINED:
                visible = net.run(HUB, "SELECT * FROM t WHERE shop IN (SELECT name FROM open_shop)")
                self.require(set(net.run(site, "TABLE t")) <= {*before, *visible}, "a hidden or old row has arrived")

    def drain(self, site, kind, attempts, between=lambda: None):
        for _ in range(attempts):
            if self.attempt(site, kind):
                return
            between()
        self.require(False, f"the {kind} of node {site} makes too little progress")

    def converge(self):
        net, site, kind = self.net, self.rng.choice(SITES), self.rng.choice(("scatter", "gather"))
        self.execute(HUB, "UPDATE open_shop SET name = 'site1'")
        for earlier in ("scatter", "gather"):
            self.drain(site, earlier, 100)
        sender = site if kind == "scatter" else HUB
        keys = iter(self.insert(sender, BACKLOG_ROWS))

        def write():
            self.execute(sender, f"UPDATE t SET body = 'changed' WHERE id = {next(keys)}")
            self.insert(site + HUB - sender, 1)

        if self.seed % 3 == 2:
            self.attempt(site, kind)
            self.harm(site + HUB - sender)
        self.drain(site, kind, ATTEMPTS, write)
        for later in ("scatter", "gather"):
            self.drain(site, later, 100)
        rows = "SELECT * FROM t WHERE shop = 'site1'"
        self.require(net.run(site, rows) == net.run(HUB, rows), f"node {site} differs from the hub")

    @patch.object(pieces, "PIECE_ROWS", 32)
    def run(self):
        actions = {self.insert: 8, self.insert_wide: 1, self.hide: 2, self.switch_shop: 3, self.alter: 1}
        actions |= {self.exchange: 12, self.lose_notice: 2, self.write_after_idling: 2}
        with closing(self._open()):
            for action in self.rng.choices(list(actions), list(actions.values()), k=25):
                self.now += 1
                action(self.rng.choice((HUB, *SITES)))
            self.converge()
        return self.counts
