"""One simulated node: a replica, its state machine, and what survives a crash (a marker; a disk, if it has one)."""

from __future__ import annotations

from collections.abc import Callable

from exdbsim.disk import Disk
from exdbsim.machine import Machine, Model
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.ready import Left, Marker, Ready
from exdbsql.cluster.replica.disk import DiskWriter
from exdbsql.cluster.replica.replica import Replica, ReplicaConfig


class SimNode:
    """A node over all its incarnations."""

    def __init__(
        self,
        node_id: int,
        rank: int,
        members: tuple[Member, ...],
        durable: bool,
        machine: Callable[[int], Machine] = Model,
    ) -> None:
        self.id = node_id
        self.rank = rank
        self.members = members
        self.durable = durable
        self.marker: Marker | None = None
        self.left_marker: Marker | None = None
        self.disk = Disk(eagerness=0.04)
        self.up = False
        self.gone = False
        """Nobody starts it before the faults have ended."""
        self.doom: int | None = None
        """It crashes within its next turn, after so many steps of it."""
        self.incarnation = 0
        self.waiting: dict[int, int] = {}
        """Number -> time of submission, for what this incarnation waits for."""
        self.in_barrier: list[tuple[int, int, int]] = []
        """Calls of this incarnation that are in a barrier."""
        self.unseen: list[Callable[[], None]] = []
        """Checks of what the turn under way has done."""
        self._make_machine = machine

    def start(self, incarnation: int, seed: int, lazy: bool | None = None, **timing: int) -> None:
        """A new incarnation."""
        self.incarnation = incarnation
        self.machine = self._make_machine(self.id)
        self.waiting = {}
        self.in_barrier = []
        self.disk.rng.seed(seed)
        config = ReplicaConfig(
            node_id=self.id,
            addr=f"n{self.id}",
            rank=self.rank,
            incarnation=incarnation,
            seed=seed,
            members=self.members,
            marker=self.marker,
            left_marker=self.left_marker,
            saved=self.disk.read() if self.durable else None,
            durable=self.durable,
            debug=True,
            lazy=seed % 2 == 0 if lazy is None else lazy,
            **timing,
        )
        self.replica = Replica(config, self.machine)
        self.keeper = DiskWriter(self.disk, self.replica) if self.durable else None
        self.up = True

    def keep(self, ready: Ready, steps: int = 3) -> None:
        """The first steps of a Ready: 1 the marker, 2 the disk, 3 the end of the marker (which comes at once where there is no disk)."""
        if steps >= 1 and ready.marker is not None:
            self.marker, self.left_marker = ready.marker, None
        if steps >= 2 and self.keeper is not None:
            if ready.save is not None:
                self.keeper.save(ready.save)
            if ready.remove_marker:
                self.keeper.erase()
        if ready.remove_marker and steps >= (1 if self.keeper is None else 3):
            has_left = any(isinstance(event, Left) for event in ready.events)
            self.marker, self.left_marker = None, (self.marker or self.left_marker) if has_left else None

    def crash_disk(self) -> None:
        """What was not synced may be gone; and the marker, where it lies elsewhere, and is not needed."""
        self.disk.crash()
        if self.disk.last_index and self.disk.rng.random() < 0.1:
            self.marker = None

    def forget(self) -> None:
        """The folders of the node are emptied."""
        self.marker = self.left_marker = None
        self.disk.erase()
