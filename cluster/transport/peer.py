"""The transport's state for one peer: its connections in both directions and the frames queued for them."""

import asyncio
from dataclasses import field

from exdbsql.cluster.transport.frames import CONTROL, SITE_CHANNELS, bulk_channel
from exdbsql.cluster.transport.link import Link
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(eq=False, repr=False)
class Peer:
    """The connections with one node.

    Attributes:
        wanted: the owner wants to be connected to it; else it is only dialled back while it is there itself.
        is_site: it has announced ``hub_only``, so it is not dialled.
        is_one_way: it or this node is a site, which opens all connections.
        is_quiet: it or this node is a confined site, which may be silent for longer.
        may_be_site: it is dialled rarely until it has connected to this node.
        has_dialled: set when it has connected to this node.
        addr: its address in the member list, or "".
        configured_addr: its address in this node's parameters, or "".
        advertised_addr: the address in its latest hello, or "".
        unreachable: addresses at which the last attempt got no response.
        rebuffs: the handshakes that it has refused or dropped since the last one that succeeded.
        incarnation: of the process that the connections lead to; meaningless while there are none.
        cluster_id: of the cluster that it ran in when this node, which was in none, let it in; else 0.
        up: what the owner was told last.
        changed_at: the event loop's time at which a connection was last added or removed.
        outgoing: by channel, the connection that we dialled.
        incoming: by channel, the connection that the peer dialled.
        waiting: by channel, frames for a bulk connection until it is there.
        dialling: by channel, the task that keeps the outgoing connection.
    """

    node_id: int
    configured_addr: str = ""
    addr: str = ""
    advertised_addr: str = ""
    unreachable: set[str] = field(default_factory=set)
    incarnation: int = 0
    rebuffs: int = 0
    cluster_id: int = 0
    up: bool = False
    changed_at: float = 0.0
    wanted: bool = False
    is_site: bool = False
    is_one_way: bool = False
    is_quiet: bool = False
    may_be_site: bool = False
    has_dialled: asyncio.Event = field(default_factory=asyncio.Event)
    outgoing: dict[str, Link] = field(default_factory=dict)
    incoming: dict[str, Link] = field(default_factory=dict)
    waiting: dict[str, list[bytes]] = field(default_factory=dict)
    dialling: dict[str, asyncio.Task[None]] = field(default_factory=dict)

    def addresses(self) -> list[str]:
        """The addresses to dial, in order.

        The configured one is first, because it may be a forwarder or newer than the member list. The others find a peer
        that has moved. Unreachable ones are last, because each costs a timeout.
        """
        control = self.outgoing.get(CONTROL)
        if control is not None:
            return [control.addr]
        known = dict.fromkeys(addr for addr in (self.configured_addr, self.advertised_addr, self.addr) if addr)
        return sorted(known, key=lambda addr: addr in self.unreachable)

    def links(self) -> list[Link]:
        """All connections that passed the handshake and are not closed."""
        return [*self.outgoing.values(), *self.incoming.values()]

    def site_key(self) -> str | None:
        """The key with which it has connected as a confined site."""
        return next((link.site[1] for link in self.incoming.values() if link.site is not None), None)

    def add(self, link: Link) -> Link | None:
        """Take a connection in; the one that it replaces, if any, is returned."""
        side = self.outgoing if link.dialled else self.incoming
        replaced = side.get(link.channel)
        side[link.channel] = link
        return replaced

    def remove(self, link: Link) -> bool:
        """Drop a closed connection; False if it is not (or no longer) one of ours."""
        side = self.outgoing if link.dialled else self.incoming
        if side.get(link.channel) is not link:
            return False
        del side[link.channel]
        return True

    def bulk_channel(self, lane: int, pool: int) -> str:
        """The channel that carries a lane."""
        return SITE_CHANNELS[min(lane, 1)] if self.is_one_way else bulk_channel(lane, pool)

    def sender(self, channel: str) -> Link | None:
        """The connection on which this node sends the frames of a channel."""
        return (self.incoming if self.is_site else self.outgoing).get(channel)

    def is_complete(self) -> bool:
        """Whether frames can travel in both directions."""
        if self.is_one_way:
            return self.sender(CONTROL) is not None
        return CONTROL in self.outgoing and CONTROL in self.incoming

    def drop_links(self) -> None:
        """Abort and remove all connections."""
        for link in self.links():
            self.remove(link)
            link.abort()

    def stop_dialling(self) -> None:
        """Cancel the tasks that keep outgoing connections."""
        for task in self.dialling.values():
            task.cancel()
        self.dialling.clear()
