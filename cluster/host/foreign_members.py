"""Remembers the members that hold the data of another cluster. Only monitoring uses the result.

This happens if emptied nodes found a new cluster while a member with the former rows is away. The handshake then shows
the two cluster IDs. The other node may exit at once, so the nodes pass their findings on (member_progress.py).

A finding ends when the member has joined, or is no member any more. It is not stored.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from time import monotonic
from typing import TYPE_CHECKING, Final

from exdbsql.cluster.core.configuration import Configuration, Member

if TYPE_CHECKING:
    from exdbsql.cluster.transport.handshake import Hello, Refusal

log = logging.getLogger("exdbsql.cluster")

GRACE_S: Final = 1.0
"""The time that a node has to connect. One of a related cluster may then still move to this one (lineage.py)."""


def foreign_member_warning(node_id: int, address: str, its_cluster: str, own_cluster: str) -> str:
    """The text for the status and the log. It is true on both sides, because neither knows whose rows matter."""
    return (
        f"Node {node_id} at {address or 'an unknown address'} holds the data of cluster {its_cluster}, but this node "
        f"belongs to cluster {own_cluster}. Choose the cluster to keep. If it has no quorum once all nodes with its "
        "data are running, run ALTER CLUSTER FORCE RECOVERY on one of them. Run ALTER CLUSTER DETACH on all nodes of "
        "the other cluster, and then ALTER CLUSTER JOIN 'id', which saves their rows to files. If such a node exits at "
        "its start, move its state folder away."
    )


class ForeignMembers:
    """One node's findings. Its methods run in the node's strand.

    Attributes:
        clusters: the other cluster's ID, by node ID. The dict is replaced and never modified, so any thread may read it.
    """

    def __init__(self) -> None:
        self.clusters: dict[int, int] = {}
        self._found: dict[int, tuple[int, float]] = {}
        self._logged: dict[int, int] = {}

    @property
    def has_findings(self) -> bool:
        """Whether anything is left to review."""
        return bool(self._found)

    def greeted(self, hello: Hello, own: Hello, members: Configuration) -> None:
        """Handle the hello of a peer that has proved the secret, or its key as a confined site.

        A node of an unrelated cluster may have a member's ID and the same secret, so the address must match too.
        """
        member = members.member(hello.node_id)
        is_member = member is not None and (hello.site_key is not None or hello.addr == member.addr)
        if is_member and own.running and hello.cluster_id not in (0, own.cluster_id):
            self._note(hello.node_id, hello.cluster_id)

    def refused(self, refusal: Refusal) -> None:
        """Handle the refusal by a node that this node has dialled. That finds a member behind a port forwarder too."""
        if refusal.cluster_id:
            self._note(refusal.refused_by, refusal.cluster_id)

    def _note(self, node_id: int, cluster_id: int) -> None:
        if node_id not in self._found or self._found[node_id][0] != cluster_id:
            self._found[node_id] = cluster_id, monotonic() + GRACE_S

    def review(
        self,
        own_cluster: int,
        others: Mapping[int, Member],
        connected: Collection[int],
        joined: Collection[int],
        reported: Iterable[tuple[int, int]],
    ) -> None:
        """Adopt the findings that peers have reported, drop those that have ended, and log new ones."""
        found = {node_id: (cluster_id, 0.0) for node_id, cluster_id in reported} | self._found
        self._found = {i: one for i, one in found.items() if i in others and i not in joined and one[0] != own_cluster}
        self.clusters = {i: one for i, (one, due) in self._found.items() if i not in connected and due <= monotonic()}
        self._logged = {i: one for i, one in self._logged.items() if i in self._found}
        for node_id, cluster_id in self.clusters.items() - self._logged.items():
            self._logged[node_id] = cluster_id
            ids = f"{cluster_id:016x}", f"{own_cluster:016x}"
            log.error("%s", foreign_member_warning(node_id, others[node_id].addr, *ids))
