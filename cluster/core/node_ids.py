"""The node IDs that the log assigns to addresses, for nodes that start without one.

1. A member's address has the member's ID.
2. Any other address keeps the ID that it was assigned, so a repeated request and a node that returns get the same one.
   The assignment ends if a member with another address, or a confined site, has that ID.
3. A new address gets the ID that it asks for if that is free. Otherwise it gets the lowest free ID from `lowest` on.
   The lower IDs belong to the founders, which may not have asked yet.

An assignment makes no member. The node then joins like any other (R7).
"""

from collections.abc import Collection, Iterable
from typing import Any, Final, NamedTuple

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.messages import MAX_MEMBERS

ASSIGN: Final = "assign node id"
MAX_ADDRESS: Final = 300


class IdRequest(NamedTuple):
    """A node's request for its ID.

    Attributes:
        addr: its cluster address.
        wanted: its position among the founders, or `lowest` if it is none of them.
        lowest: the number of founders.
    """

    addr: str
    wanted: int
    lowest: int

    @classmethod
    def read(cls, wire: object) -> IdRequest | None:
        """Decode a request. Return None if it is malformed."""
        match wire:
            case [str(addr), int(wanted), int(lowest)] if 0 < len(addr) <= MAX_ADDRESS:
                return cls(addr, wanted, lowest) if 0 <= wanted <= lowest <= MAX_MEMBERS else None
        return None


class NodeIds:
    """The assignments as of the applied index. In each call, `sites` are the IDs of confined sites, also removed ones."""

    def __init__(self, assigned: Iterable[Any] = ()) -> None:
        self.assigned: dict[str, int] = dict(assigned)

    def id_of(self, addr: str, members: Collection[Member], sites: Collection[int]) -> int | None:
        """The ID of an address under the rules 1 and 2, or None."""
        listed = {member.addr: member.node_id for member in members if member.node_id not in sites}
        if addr in listed:
            return listed[addr]
        node_id = self.assigned.get(addr)
        return None if node_id in sites or any(member.node_id == node_id for member in members) else node_id

    def choose(self, request: IdRequest, members: Collection[Member], sites: Collection[int]) -> int | None:
        """The ID for a request, or None if none is free."""
        if (known := self.id_of(request.addr, members, sites)) is not None:
            return known
        taken = {*sites, *self.assigned.values(), *(member.node_id for member in members)}
        candidates = (request.wanted, *range(request.lowest, MAX_MEMBERS))
        return next((one for one in candidates if one not in taken and one < MAX_MEMBERS), None)

    def assign(self, request: IdRequest, members: Collection[Member], sites: Collection[int]) -> None:
        """Apply a request. It also records the members' IDs, so that they stay taken after a removal.

        A member of rank 0 may be a site, whose ID must not pass to a voter with its address.
        """
        listed = {(one.addr if one.rank else "") or f"node {one.node_id}": one.node_id for one in members}
        self.assigned = {addr: one for addr, one in self.assigned.items() if one not in listed.values()} | listed
        if (node_id := self.choose(request, members, sites)) is not None:
            self.assigned[request.addr] = node_id
