"""Asks the members of a cluster at which addresses they serve SQL."""

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.cluster.host.peer_calls import PeerService
from exdbsql.common.address import Address, parse_address
from exdbsql.schema.errors import Error

_REQUEST: Final = "sql address"
_WILDCARDS: Final = ("0.0.0.0", "::")
TIMEOUT_S: Final = 30.0


class SqlAddresses:
    """A PeerService that answers requests for this node's SQL address, and passes all others to `fallback`.

    Attributes:
        own: the address at which the SQL service listens, or None.
    """

    def __init__(self, fallback: PeerService) -> None:
        self.own: str | None = None
        self._fallback = fallback

    def answer(self, node_id: int, arguments: list[Any]) -> Any:
        """See PeerService."""
        return self.own if arguments == [_REQUEST] else self._fallback.answer(node_id, arguments)

    def peer_lost(self, node_id: int) -> None:
        """See PeerService."""
        self._fallback.peer_lost(node_id)

    def of_members(self, node: Any) -> Iterator[tuple[int, str | None, str | None]]:
        """Yield each member's id with either its address or the reason why that is unknown."""
        node.refuse_in_callback("exdb_members()")
        for member in node.quorum_report().members:
            node_id, reply = member.node_id, self.own
            if not member.is_self:
                request = node.send_to_peer(node_id, [_REQUEST]) if member.state == "active" else None
                if request is None or not request.wait(TIMEOUT_S):
                    yield node_id, None, f"node {node_id} is not reachable"
                    continue
                reply = request.result
            if isinstance(reply, str):
                yield node_id, client_address(reply, member.addr), None
            else:
                yield node_id, None, reply.message if isinstance(reply, Error) else f"node {node_id} has no SQL port"


def client_address(listen: str, cluster_address: str) -> str:
    """Replace a wildcard host with the host by which the cluster knows the node."""
    address = parse_address(listen)
    if address.host in _WILDCARDS and ":" in cluster_address:
        return str(Address(parse_address(cluster_address).host, address.port))
    return listen
