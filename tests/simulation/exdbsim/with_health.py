"""The worlds of crashes, partitions and membership changes, with the health states of a real node (R19)."""

from functools import partial

from exdbsim.advisory_world import AdvisoryWatchWorld
from exdbsim.fence_world import FenceWorld
from exdbsim.long_snapshots import Cramped
from exdbsim.reads import Leases
from exdbsim.sequence_world import SequenceWorld
from exdbsim.star import Star
from exdbsim.table_lock_world import TableLockWorld
from exdbsim.timed_hosts import HEALTH
from exdbsim.world import World

HASTY = {"stall_ms": 600, "leader_timeout_ms": 300}
"""Most faults of these worlds are too short for the default timeouts."""


class AdvisoryWithHealth(AdvisoryWatchWorld):
    def stall_follower(self, leader, follower):
        """The follower is excluded, so this fault costs its locks."""
        self.is_harmless = False
        super().stall_follower(leader, follower)


BRIEF = (World, partial(World, disks=True), Leases, Star, Cramped)
WORLDS = [
    *((kind, HASTY) for kind in BRIEF),
    *((kind, HEALTH) for kind in (*BRIEF, TableLockWorld, FenceWorld, SequenceWorld, AdvisoryWithHealth)),
]


def with_health(seed, trace=False):
    kind, timeouts = WORLDS[seed % len(WORLDS)]
    world = kind(seed // len(WORLDS), trace=trace)
    world.timing = world.timing | timeouts
    return world
