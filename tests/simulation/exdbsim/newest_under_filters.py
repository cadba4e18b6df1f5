"""Two voters and two sites with row filters, in a table where the newest change wins (R10).

A voter can lag, so a site may hear of a row's versions in any order. At the end:

1. The voters have the change of each row with the latest timestamp.
2. Each site has the voters' rows of its filter, except for those it has evicted.
3. No further row travels.
"""

from itertools import permutations, product

from exdbsim.partial_replicas import PartialReplicas, dots_of

VOTERS = (0, 3)
SITES = (1, 2)


class NewestUnderFilters(PartialReplicas):
    """Sites evict in odd seeds."""

    def __init__(self, seed):
        super().__init__(seed)
        self.is_star, self.has_restores, self.policy = False, False, "newest"
        self.evicts = seed % 2 == 1
        self.newest = {}  # (counter, origin, version) by key; a delete has no version

    def write(self, node):
        node.engine.exchange.complete_installation()
        before = set(dots_of(node).items())
        super().write(node)
        rows = self.rows(node)
        for key, (origin, counter, *_) in set(dots_of(node).items()) - before:
            self.newest[key] = max(self.newest.get(key, ()), (counter, origin, rows.get(key)))

    def ship(self, node):
        other = self.rng.choice([one for one in node.connected() if one in VOTERS or node.id in VOTERS])
        command, target = self.rng.choice((("scatter", other), ("gather", node.id)))
        self.begin(node, command, [other], None, filter_of(target))

    def evict(self, node):
        if self.evicts and node.id in SITES:
            node.coordinator.evict({"t": lambda row: row[0] % 2 == 0}, VOTERS, lambda result: None)

    def finish(self):
        self.migrate(None)
        nodes, pairs = self.nodes, [*product(VOTERS, SITES), *permutations(VOTERS), *product(SITES, VOTERS)]
        rounds = (sum(self.pull(nodes[to], nodes[source], filter_of(to)) for to, source in pairs) for _ in range(5))
        self.require(0 in rounds, "rows travel for ever")
        newest = {key: version for key, (_, _, version) in self.newest.items() if version}
        for voter in VOTERS:
            self.require(self.rows(nodes[voter]) == newest, f"an older change wins over {newest}")
        for site in SITES:
            rows, wanted = (self.rows(nodes[one], filter_of(site)) for one in (site, VOTERS[0]))
            wanted = {key: one for key, one in wanted.items() if key in rows or one not in self.evicted[site, key]}
            self.require(rows == wanted, f"site {site} has {rows} instead of {wanted}")
            self.require(not dots_of(nodes[site]).knowledge.due, f"site {site} asks for ever")


def filter_of(node_id):
    return f"site = {node_id}" if node_id in SITES else None
