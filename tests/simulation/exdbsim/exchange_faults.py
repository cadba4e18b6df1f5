"""What goes wrong in an exchange world, beside what goes wrong in every one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsim.exchange_machine import RENAMINGS
from exdbsim.faults import Faults
from exdbsql.cluster.core.phases import NORMAL

if TYPE_CHECKING:
    from exdbsim.exchange_world import ExchangeWorld


class ExchangeFaults(Faults):
    """One world's bad luck: nodes are away so long that the log which they lack is gone, and keep their own rows."""

    def __init__(self, world: ExchangeWorld) -> None:
        super().__init__(world)
        self._exchanges = world
        self._marooned: set[int] = set()
        self._acts += [self.maroon, self.maroon, self.flicker, self.flicker]

    def flicker(self) -> None:
        """A connection is lost, and before one of its ends learns of that, the other ships what it has changed."""
        world = self._exchanges
        node = world.rng.choice(world.nodes)
        if node.id not in world.coordinators or node.replica.core.phase != NORMAL:
            return
        others = world.lines[node.id].connected()
        if others:
            other = world.rng.choice(others)
            for _ in range(4):
                node.machine.change(world.rng)  # type: ignore[attr-defined]
            world.connections.flicker(other, node.id)
            world.exchange(node, "scatter", world.rng.choice((None, "source", "target")), only=[other])
            world.turn(node)

    def maroon(self) -> None:
        """One that nobody hears, for long."""
        world = self.world
        node = world.rng.choice(world.nodes)
        if node.up and not self._marooned:
            world.say(f"{node.id} is marooned")
            self._marooned.add(node.id)
            self._cut_off()
            world.relink_all()
            world.at(world.rng.randrange(100, 300), self._rename)
            world.at(world.rng.randrange(400, 1500), self._rescue)

    def _rename(self) -> None:
        """What the one that is away cannot follow (``engine/ddl/node_local_rows.py``)."""
        world = self.world
        there = [n for n in world.nodes if n.up and n.id not in self._marooned]
        able = [n for n in there if n.replica.core.phase == NORMAL and not n.replica.core.membership.leaving]
        if able and world.faults:
            node, text = world.rng.choice(able), world.rng.choice(RENAMINGS)
            if (command := node.machine.ddl_command(text, world.rng)) is not None:
                node.waiting[node.replica.submit(command)] = world.now
                world.turn(node)

    def _cut_off(self) -> None:
        ids = {node.id for node in self.world.nodes}
        self.world.cut |= {
            ends for one in self._marooned for other in ids - {one} for ends in ((one, other), (other, one))
        }

    def _rescue(self) -> None:
        self._marooned.clear()
        self.mend()

    def mend(self) -> None:
        super().mend()
        if self.world.faults:
            self._cut_off()
