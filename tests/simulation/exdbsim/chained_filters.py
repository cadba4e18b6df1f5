"""Only the hub writes, and the other nodes fetch its rows from each other, each under its own row filter (R10).

A node thus hears of a row's versions in any order. At the end, after exchanges with the hub alone:

1. Each node has the hub's rows of its filter.
2. No further row travels, and no node asks for a change that the hub has.
"""

from exdbsim.partial_replicas import PartialReplicas, dots_of

FILTERS = {1: "id < 4", 2: "site < 3", 3: "id < 5"}
POLICIES = ("error", "newest_column", "greatest(version)", "newest")


class ChainedFilters(PartialReplicas):
    def __init__(self, seed):
        super().__init__(seed)
        self.is_star, self.has_restores, self.policy = False, False, POLICIES[seed % len(POLICIES)]
        self.filters = FILTERS | ({3: None} if seed % 3 == 0 else {})

    def write(self, node):
        """Node 3 often fetches a version that the hub replaces before the others get it."""
        hub = self.nodes[0]
        if node is hub:
            self.network.settle()
            self.pull(self.nodes[3], hub, self.filters[3])
        super().write(hub)

    def ship(self, node):
        """Node 2 fetches only from the relays, and node 3 lags."""
        if node.id in (0, 3):
            node = self.nodes[self.rng.choice((1, 2))]
        sources = self.rng.choice({1: ([0], [0], [0], [2], [2, 3]), 2: ([1], [1], [1], [3], [1, 3], [3, 1])}[node.id])
        if len(sources) == 1 and self.rng.random() < 0.5:
            self.begin(self.nodes[sources[0]], "scatter", [node.id], None, self.filters[node.id])
        else:
            self.begin(node, "gather", sources, None, self.filters[node.id])

    def evict(self, node):
        pass

    def migrate(self, absent):
        pass

    def crash(self, node):
        """The hub keeps its origin. A partial replica can take the changes of two origins for a conflict."""
        if node.id:
            super().crash(node)

    def check_rare_orders(self):
        pass

    def finish(self):
        hub, relay, last, lagging = self.nodes
        self.network.settle()
        self.pull(relay, hub, self.filters[1])
        for source in (relay, lagging):
            self.pull(last, source, self.filters[2])
        for node_id, where in self.filters.items():
            node = self.nodes[node_id]
            self.require(0 in (self.pull(node, hub, where) for _ in range(3)), "rows travel for ever")
            rows, wanted = self.rows(node), self.rows(hub, where or "true")
            self.require(rows == wanted, f"node {node_id} has {rows} instead of {wanted}")
            due = (dots & dots_of(hub).knowledge.received for dots in dots_of(node).knowledge.due.values())
            self.require(not any(due), f"node {node_id} asks for ever")


class ForgottenDelete(ChainedFilters):
    """An empty node fetches from the hub and a relay at once. The relay keeps a row whose tombstone the hub forgets."""

    def finish(self):
        hub, relay, empty, _ = self.nodes
        for key in (0, 1):
            self.upsert(hub, key, key + 1, next(self.versions))
        self.pull(relay, hub, "site = 1")
        hub.con.execute("DELETE FROM t WHERE id = 0")
        self.pull(relay, hub, "site = 3")
        for _ in range(4):
            self.sweep(hub)
            self.network.settle()
        self.require(dots_of(hub).get(0) is None, "the hub keeps the tombstone")
        for source in self.rng.sample((hub, relay), 2):
            self.begin(source, "scatter", [empty.id], None, None)
            self.network.proceed(self.rng.randrange(12))
        self.network.settle()
        for _ in range(2):
            self.pull(empty, hub)
        self.require(self.rows(empty) == self.rows(hub), "a deleted row has returned")
