"""Cluster ancestry: decides whether a node with another cluster's marker may join (single bootstrap, R8).

A lineage is a tuple of numbers, oldest first:

- After a first bootstrap, it is one number derived from the founders' member list.
- After a bootstrap that follows the loss of all state, it is the predecessor's lineage and then the predecessor's id.
- After forced recovery, it is empty. No node joins such a cluster automatically.

Among clusters with the same parent (the last number), at most one ever has a leader: founders from one list vote in
only one cluster, and only one node can found a successor. A node may therefore move over if its marker names the
parent, or a sibling that never committed anything.

Proof that a lost cluster has one successor:

Let X be the lost cluster. Let S contain the initiator's members, their members and so on, including old lists of joint
configurations. Two consecutive rounds of Hello establish that all of S were asking at one moment. Let E be the newest
configuration in S, and P the newest ever committed.

1. E is P or a successor of P. Otherwise a quorum of a list of E would have committed something newer (I2). That quorum
   is in S, and its files would show it. Nodes that have left count with the files that they keep.
2. X cannot elect a leader again. That needs a quorum of a list shared by P and E, but all those nodes are asking and
   none can answer. The membership files of X no longer change.
3. Only one node may initiate: the first with a nonzero rank in E, or in E's old list if E is joint. If P is not joint,
   each successor has P as its old list. If P is joint, only its new list can follow, and each holder of that is in S.
4. The initiator records the new ID, with X in the lineage, before it sends anything. After a crash it continues with
   that ID. Nodes that it has informed can also continue without it.
"""

from collections.abc import Iterable
from hashlib import sha256
from typing import Final

from exdbsql.cluster.core.configuration import Member

Lineage = tuple[int, ...]

LONGEST: Final = 16
"""Ancestors that are remembered. Who has missed more foundings than that is refused, and an operator decides."""


def of_list(members: Iterable[Member]) -> Lineage:
    """The lineage of a first bootstrap with these member ids and ranks."""
    text = repr(sorted((m.node_id, m.rank) for m in members))
    return (int.from_bytes(sha256(text.encode()).digest()[:8]),)


def after(cluster: int, lineage: Lineage) -> Lineage:
    """The lineage of this cluster's successor."""
    return (*(lineage or (0,)), cluster)[-LONGEST:]


def is_first(lineage: Lineage) -> bool:
    """Whether the cluster was founded at a first start."""
    return len(lineage) == 1


def are_siblings(one: Lineage, other: Lineage) -> bool:
    """Whether two clusters come from the same list, or out of the same cluster."""
    return bool(one) and one[-1:] == other[-1:]


def are_kin(cluster: int, lineage: Lineage, other: int, others_lineage: Lineage) -> bool:
    """Whether the two clusters are related, so that their nodes may communicate."""
    return cluster in others_lineage or other in lineage or are_siblings(lineage, others_lineage)
