"""A network of databases with real folders and skewed clocks, whose events happen in random order."""

from itertools import count

import exdbsql
from crash_images import copy_at_one_moment
from exdbsim.scenario import ScenarioNetwork

EPOCH_US = 1_800_000_000_000_000


class ReplicaNetwork(ScenarioNetwork):
    """Each of `nodes` is a host with a `folder` and a connection `con`."""

    def __init__(self, scenario, root, size, *, is_star):
        super().__init__(scenario, is_star=is_star)
        self.root, self.ticks = root, count()
        self.nodes = [self._open(node_id, root / str(node_id)) for node_id in range(size)]

    def _open(self, node_id, folder):
        con, skew = exdbsql.connect(str(folder)), self.scenario.rng.randrange(30)
        con.autocommit = True
        con.session.engine.clock_us = lambda: EPOCH_US + 10 * (next(self.ticks) + skew)
        node = self.start(node_id, con.session.engine, lambda: None)
        node.con, node.folder = con, folder
        return node

    def copy(self, node):
        """Return a folder with what a crash would leave now."""
        folder = self.root / f"copy{next(self.incarnations)}"
        return copy_at_one_moment(node.folder, folder)

    def settle(self):
        while self.step():
            pass

    def restart(self, node, folder):
        """Replace a node by a new incarnation on `folder`. Its frames in flight are lost."""
        node.con.close()
        self.lose(node)
        self.nodes[node.id] = self._open(node.id, folder)
        self.nodes[node.id].coordinator.settle_orphans()

    def close(self):
        for node in self.nodes:
            node.con.close()
