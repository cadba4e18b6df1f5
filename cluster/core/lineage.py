"""Cluster ancestry: decides whether a node with another cluster's marker may join (single bootstrap, R8).

A lineage is a tuple of numbers, oldest first:

- After a first bootstrap, it is one number derived from the founders' member list.
- After a bootstrap that follows the loss of all state, it is the predecessor's lineage and then the predecessor's id.
- After forced recovery, it is empty. No node joins such a cluster automatically.

Among clusters with the same parent (the last number), at most one ever has a leader: founders from one list vote in
only one cluster, and only one node can found a successor. A node may therefore move over if its marker names the
parent, or a sibling that never committed anything.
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
