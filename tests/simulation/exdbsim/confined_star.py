"""A durable hub whose sites are confined. While there are faults, one of them also sends messages that it invents."""

from functools import cache
from typing import get_args, get_type_hints

import msgpack

from exdbsim.checks import Violation
from exdbsim.star import Star
from exdbsql.cluster.core import entries
from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.entries import AppendReply, Propose
from exdbsql.cluster.core.message_codec import from_wire, to_wire
from exdbsql.cluster.core.messages import MESSAGE_KINDS, HeartbeatReply, Join, ReadRequest, SnapshotReply
from exdbsql.cluster.replica.agreements import activation_of

FAR = 10**6
"""No honest node reaches this term or index."""
KINDS = (*MESSAGE_KINDS, *3 * (AppendReply, HeartbeatReply, Join, Propose, ReadRequest, SnapshotReply))
DATA = (b"", b"\xc1", activation_of(4), *map(msgpack.packb, (0, "barrier", "stop done", ["0-a", True], ["0-b", False])))


class ConfinedStar(Star):
    """The rogue can harm itself, so it starts again when the faults end."""

    def __init__(self, seed, breaker=None, trace=False, **options):
        super().__init__(seed, breaker, trace, **options | {"disks": True})
        self.rogue, self.sociable = self.nodes[-1], False
        may_leave = self.mischief.may_leave
        self.mischief.may_leave = lambda node: node.rank and may_leave(node)

    def settings(self, node):
        return super().settings(node) | {"confined": not node.rank}

    def equip(self, node):
        super().equip(node)
        if not node.rank:  # its host refuses these
            node.machine.command = lambda rng: None
            node.replica.change_member = node.replica.remove_member = lambda member: None
        for one in self.nodes:
            if one.up:
                one.replica.core.sites.confined = frozenset(n.id for n in self.nodes if not n.rank)

    def client(self):
        super().client()
        for voter in self.nodes:
            for _ in range(6 if self.faults and voter.rank and voter.up and self.rogue.up else 0):
                message = self._invent(self.rng.choice(KINDS), "", voter.replica.core)
                if isinstance(message, ReadRequest):  # The reply must not answer a real read of the rogue.
                    message = message._replace(number=0)
                self.counts["invented"] += 1
                self.deliver(self.rogue.id, voter.id, from_wire(to_wire(message)))

    def _invent(self, kind, name, core):
        """A value that the codec accepts. Most fields are plausible, so that a message gets past the first checks."""
        rng = self.rng
        if kind is int:
            usual = {"cluster": core.cluster, "term": core.term, "incarnation": self.rogue.incarnation, "low": 0}
            if name in usual and rng.random() < 0.85:
                return usual[name]
            if name in ("kind", "node_id"):
                return rng.randrange(len(entries.ENTRY_KINDS if name == "kind" else self.nodes))
            return rng.choice((-2, -1, 0, 1, core.applied, core.log.last_index, core.log.last_index + 1, FAR, 2**63))
        choices = {bool: (False, True), bytes: DATA, str: ("normal", "asking", "stalled", "removed")}
        if kind in choices:
            return rng.choice(choices[kind])
        if kind is Member:
            node_id = rng.choice((self.rogue.id, rng.choice(self.nodes).id))
            return Member(node_id, f"n{node_id}", rng.choice((0, 9)))
        if kind is Configuration:
            return Configuration(FAR, (self._invent(Member, "", core),), None, FAR)
        if get_args(kind):
            return (self._invent(get_args(kind)[0], "", core),)
        return kind(*(self._invent(hint, field, core) for field, hint in _fields(kind)))

    def turn(self, node):
        if node.up and node.rank:
            self._check_hub(node.replica)
        super().turn(node)

    def _check_hub(self, replica):
        core, sites = replica.core, replica.core.sites.confined
        for budget in replica.gate.traffic.values():  # as the transport does
            budget.wait_ms(self.now)
        if core.term >= FAR or core.leader in sites or core.voted_for in sites:
            raise Violation(f"a site has taken part in the elections of node {core.id}")
        if any(map(core.configuration.rank, sites)):
            raise Violation("a site has a rank")
        if any(mark.node_id in sites or mark.log_index >= FAR for mark in core.rollback.watermarks()):
            raise Violation("a site has set a watermark")
        if replica.applier.agreements.verdicts.get("0-a"):
            raise Violation("a site has committed the exchange of another node")
        for index in range(core.applied + 1, core.log.last_index + 1):
            if (entry := core.log.entry(index)).node_id in sites and entry.kind in (entries.COMMAND, entries.MEETING):
                raise Violation(f"a site has written {entry}")

    def settle(self, forced=False):
        self.crash(self.rogue)
        super().settle(forced)

    def stop_all(self):
        """The hub stops without its sites, which do not ask."""
        self.alive = lambda: [node for node in Star.alive(self) if node.rank]
        super().stop_all()
        del self.alive


@cache
def _fields(kind):
    return get_type_hints(kind).items()
