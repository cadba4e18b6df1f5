"""A hub with sites. Each node that starts with rank 0 is ``hub_only``, and is connected only to the nodes that it dials."""

from exdbsim.checks import Violation
from exdbsim.reads import Leases
from exdbsql.cluster.core.configuration import Member


class Star(Leases):
    """Unlike the transport, this network also loses and reorders the messages of a connected site."""

    timing = Leases.timing | {"site_heartbeat_ms": 300, "resume_ms": 2000}

    def _ranks(self):
        return [1] * self.rng.choice((1, 3, 3)) + [0] * self.rng.choice((1, 2, 3))

    def settings(self, node):
        return self.timing | {"hub_only": not node.rank}

    def start(self, node):
        """A site must be configured with a voter."""
        if not any(member.rank for member in node.members):
            node.members = (*(Member(n.id, f"n{n.id}", n.rank) for n in self.nodes if n.rank), *node.members)
        super().start(node)

    def equip(self, node):
        """The host refuses to give a site a rank."""
        super().equip(node)
        change = node.replica.change_member
        node.replica.change_member = lambda member: change(member) if self.nodes[member.node_id].rank else None

    def _may_link(self, a, b):
        if (a.rank and b.rank) or not (a.up and b.up) or (a.id, b.id) in self.linked or (b.id, a.id) in self.linked:
            return True
        site, other = (b, a) if a.rank else (a, b)
        return other.id in site.replica.peers()

    def relink(self, a, b):
        if self._may_link(a, b):
            super().relink(a, b)

    def deliver(self, sender, to, message):
        if to < len(self.nodes) and self._may_link(self.nodes[sender], self.nodes[to]):
            super().deliver(sender, to, message)

    def tick(self, node, incarnation):
        super().tick(node, incarnation)
        if not node.up:
            return
        if any(not self.nodes[holder].rank for holder in node.replica.core.grants.holders):
            raise Violation(f"the commits of node {node.id} wait for a site")
        for peer in () if node.rank else node.replica.peers():
            if not self.nodes[peer].rank:
                raise Violation(f"site {node.id} dials site {peer}")
            if (node.id, peer) not in self.linked:
                self.relink(node, self.nodes[peer])
