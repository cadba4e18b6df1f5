"""The network of an exchange world: connections over which frames travel in order, each once, until something is lost.

There are several for each direction of two nodes, and what belongs to one operation travels over one of them. When something is lost, so
is what follows on that connection; each end learns of it after a while of its own. The sender's next frames have a new connection, and wait until
it is there. So a node may have lost sight of another, over one connection, while the other ships to it over the next.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING
from zlib import crc32

import msgpack

from exdbsim.exchange_telling import told
from exdbsim.node import SimNode
from exdbsql.cluster.transport.wire import Frame

if TYPE_CHECKING:
    from exdbsim.exchange_world import ExchangeWorld

LANES = 2
Way = tuple[int, int, int]
"""Who sends, who receives, and over which of the connections."""


@dataclass(eq=False)
class Link:
    """A connection.

    Attributes:
        way: from where to where.
        broken: something on it was lost.
        over: the ends have lost sight of each other since.
    """

    way: Way
    broken: bool = False
    over: bool = False


class Connections:
    """All connections of a world."""

    def __init__(self, world: ExchangeWorld) -> None:
        self._world = world
        self._loss = world.rng.choice((0.0, world.loss / 4, 0.04))
        self._drag = world.rng.choice((0.0, world.slow, 0.4))
        self._free_at: dict[Way, int] = {}
        """When the last frame on the way arrives."""
        self._links: dict[Way, Link] = {}
        self._unnoticed: dict[Way, Link] = {}
        """Broken connections of which the receiver does not know yet."""

    def send(self, node: SimNode, to: int, frame: Frame) -> bool:
        """Send a frame; False if the two are not connected."""
        world = self._world
        if node.id not in world.coordinators or to not in world.coordinators or (node.id, to) not in world.linked:
            return False
        way = node.id, to, crc32(str(frame[2]).partition(".")[0].encode()) % LANES
        link = self._links.setdefault(way, Link(way))
        if world.faults and world.rng.random() < self._loss:
            self._lose(link)
        takes = 1 + int(world.rng.random() * 6)
        if world.faults and world.rng.random() < self._drag:
            takes += world.rng.randrange(100)
        arrives = max(world.now + takes, self._free_at.get(way, 0))
        self._free_at[way] = arrives
        data = msgpack.packb(frame)
        world.at(arrives - world.now, partial(self._arrive, link, node.incarnation, data))
        return True

    def _lose(self, link: Link) -> None:
        """Something is lost, and so is what follows on this connection; each end notices it later."""
        if not link.broken and not link.over:
            world = self._world
            world.say(f"{link.way[0]}→{link.way[1]} the connection is broken, and neither knows")
            link.broken = True
            self._unnoticed[link.way] = link
            world.at(world.rng.randrange(20, 400), lambda: self._sender_notices(link))
            world.at(world.rng.randrange(20, 400), lambda: self._receiver_notices(link))

    def flicker(self, sender: int, to: int) -> None:
        """A connection is lost and its receiver knows at once; its sender, some time later."""
        way = sender, to, self._world.rng.randrange(LANES)
        link = self._links.setdefault(way, Link(way))
        if not link.broken:
            link.broken = True
            self._world.say(f"{sender}→{to} the connection is broken, and {sender} does not know")
            self._world.at(self._world.rng.randrange(100, 400), lambda: self._sender_notices(link))
            self.lost_sight(to, sender)

    def _arrive(self, link: Link, incarnation: int, data: bytes) -> None:
        world = self._world
        sender, to, _ = link.way
        if link.over or to not in world.coordinators or world.linked.get((to, sender)) != incarnation:
            return
        if link.way[:2] in world.cut:
            self._lose(link)
        if link.broken:
            if world.trace is not None:
                world.say(f"{sender}→{to} lost: {told(msgpack.unpackb(data, strict_map_key=False), world.ledger)}")
            return
        former = self._unnoticed.get(link.way)
        if former is not None:  # the new connection takes its place
            self._receiver_notices(former)
        frame = msgpack.unpackb(data, strict_map_key=False)
        if world.trace is not None:
            world.say(f"{sender}→{to} {told(frame, world.ledger)}")
        world.frame_arrives(world.nodes[sender], world.nodes[to], frame)
        for lane in range(LANES):  # now is when it matters whether the receiver knows of a broken connection back
            back = self._links.get((to, sender, lane))
            if back is not None and back.broken and world.rng.random() < 0.3:
                self._sender_notices(back)

    def _sender_notices(self, link: Link) -> None:
        """What it sends next has a new connection."""
        if self._links.get(link.way) is link:
            del self._links[link.way]
            if self._world.rng.random() < 0.5:
                self._free_at[link.way] = self._world.now + self._world.rng.randrange(100)
            self.lost_sight(*link.way[:2])

    def _receiver_notices(self, link: Link) -> None:
        if self._unnoticed.get(link.way) is link:
            del self._unnoticed[link.way]
            sender, receiver, _ = link.way
            self.lost_sight(receiver, sender)

    def part(self, one: int, other: int) -> None:
        """Nothing arrives any more of what is on the way between two nodes."""
        for sender, to in ((one, other), (other, one)):
            for lane in range(LANES):
                self._unnoticed.pop((sender, to, lane), None)
                link = self._links.pop((sender, to, lane), None)
                if link is not None:
                    link.over = True

    def lost_sight(self, one: int, other: int) -> None:
        """One end learns that its connection to the other is broken."""
        world = self._world
        if one in world.coordinators:
            world.say(f"{one} notices that its connection with {other} is broken")
            world.coordinators[one].peer_lost(other)
            world.turn(world.nodes[one])
