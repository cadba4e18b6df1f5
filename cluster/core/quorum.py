"""Quorum arithmetic (R9).

A *quorum* is a set of nodes with strictly more than half of the total rank. Diskless recovery (R6) also uses *half*: a
set with at least half of the total rank, which intersects every quorum. A set is half exactly when its complement is
not a quorum, so an application's quorum callback defines both.

Fractional ranks and separate read and write quorums are not supported.
"""

from collections.abc import Callable, Collection
from operator import itemgetter

from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

QuorumCallback = Callable[[frozenset[int]], bool]
"""An application's rule: may this node go on with exactly these other nodes (their ids)?"""


@lazy_dataclass(frozen=True)
class QuorumRule:
    """How this node counts: by ranks, or by the application's callback.

    Attributes:
        node_id: this node; the callback is asked about the *other* nodes of a set.
        callback: replaces the rank sum wherever a quorum is counted. If it raises, that counts as False.
    """

    node_id: int
    callback: QuorumCallback | None = None

    def is_quorum(self, configuration: Configuration, ids: Collection[int]) -> bool:
        """Whether these nodes are a quorum; of both lists while a change is under way (R7)."""
        if self.callback is None:
            configuration = configuration.voters
        if not self._in_one(configuration.members, ids):
            return False
        return configuration.outgoing is None or self._in_one(configuration.outgoing, ids)

    def is_half(self, configuration: Configuration, ids: Collection[int]) -> bool:
        """Whether these nodes weigh at least half (R6 a and b): the nodes they leave out are no quorum.

        A callback always counts this node in, so it may call what is left out a quorum where it is none; if this node
        is in the set, a quorum will do as well, for it meets every other one.
        """
        if self.callback is not None and self.node_id in ids and self.is_quorum(configuration, ids):
            return True
        groups = [configuration.members]
        if configuration.outgoing is not None:
            groups.append(configuration.outgoing)
        return all(not self._in_one(g, [m.node_id for m in g if m.node_id not in ids]) for g in groups)

    def _in_one(self, members: tuple[Member, ...], ids: Collection[int]) -> bool:
        if self.callback is not None:
            try:
                return bool(self.callback(frozenset(m.node_id for m in members if m.node_id in ids) - {self.node_id}))
            except Exception:  # noqa: BLE001  the application's code may raise anything
                return False
        total = present = 0
        for m in members:
            total += m.rank
            if m.node_id in ids:
                present += m.rank
        return 2 * present > total


def committed_index(rule: QuorumRule, configuration: Configuration, matches: list[tuple[int, int]]) -> int:
    """The highest log index that a quorum holds.

    Args:
        rule: how a quorum is counted.
        configuration: the lists in force.
        matches: (node id, highest index that it is known to hold).
    """
    holders: set[int] = set()
    if rule.callback is None:
        voters = configuration.voters.ids()
        matches = [one for one in matches if one[0] in voters]
    for node_id, match in sorted(matches, key=itemgetter(1, 0), reverse=True):
        holders.add(node_id)
        if rule.is_quorum(configuration, holders):
            return match
    return 0
