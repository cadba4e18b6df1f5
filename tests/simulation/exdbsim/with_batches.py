"""The worlds of other modes, with durable nodes whose leader batches its entries and grants its own locks directly."""

from functools import partial

from exdbsim.checks import Violation
from exdbsim.engine_machine import EngineMachine
from exdbsim.fence_world import FenceWorld
from exdbsim.lock_world import LockWorld
from exdbsim.long_snapshots import Backlogged
from exdbsim.reads import Leases, Reads
from exdbsim.repairs import Repairs
from exdbsim.sequence_world import SequenceWorld
from exdbsim.sick_world import SickWorld
from exdbsim.star import Star
from exdbsim.table_lock_world import TableLockWorld
from exdbsim.world import World

WORLDS = [
    *(partial(kind, disks=True) for kind in (World, Reads, Leases, Star, Backlogged, Repairs)),
    *(partial(kind, disks=True) for kind in (LockWorld, TableLockWorld, FenceWorld)),
    partial(World, disks=True, machine=EngineMachine),
    partial(Leases, disks=True, ranks=(1, 0, 0)),
    SequenceWorld,
    SickWorld,
]


def with_batches(seed, trace=False):
    """The world's `waits` counts the turns that leave entries for the next batch."""
    world = WORLDS[seed % len(WORLDS)](seed // len(WORLDS), trace=trace)
    world.waits, world.breaker = 0, partial(_enable, world)
    return world


def _enable(world, replica):
    core, batching, take = replica.core, replica.core.leading.batching, replica.ready

    def ready():
        taken = take()
        if core.leader == core.id and core.unsaved_from is not None and not replica.has_ready:
            world.waits += 1
            if not core.commit < batching.released < core.unsaved_from:
                raise Violation(f"entry {core.unsaved_from} waits on node {core.id} without a batch in flight")
        return taken

    if core.config.durable:
        batching.is_enabled, replica.ready = True, ready
