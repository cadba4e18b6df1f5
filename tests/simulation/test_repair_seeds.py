"""A damaged node takes a snapshot and keeps its promises (R20)."""

from unittest.mock import Mock

import pytest

from exdbsim.machine import Model
from exdbsim.repairs import Repairs
from exdbsim.runs import first_failure, run_seed
from exdbsim.world import TIMING
from exdbsql.cluster.core.phases import NOBODY, NORMAL
from exdbsql.cluster.core.ready import Blocked, Refused, Repaired, RepairPostponed
from exdbsql.cluster.core.repair import ATTEMPTS, LOG_FACTOR
from exdbsql.cluster.host.leader_transfer import has_long_work
from exdbsql.schema.errors import OperationalError


@pytest.mark.timeout(900)
@pytest.mark.parametrize("seeds", [range(20), pytest.param(range(20, 600), marks=pytest.mark.soak)])
def test_damaged_nodes_are_repaired(seeds):
    events = [event for seed in seeds for event in run_seed(seed, kind=Repairs).events]
    assert events.count(Repaired) > len(seeds) and events.count(Blocked) > len(seeds) // 2


def drops_the_suffix(replica):
    core = replica.core
    core.skip_to = lambda index: core.replace_log(index, core.log.term_at(index), core.configuration)


def drops_the_vote(replica):
    core, skip_to = replica.core, replica.core.skip_to
    core.skip_to = lambda index: (skip_to(index), setattr(core, "voted_for", NOBODY))


def skips_the_entry(replica):
    replica.applier.block = lambda index, reason: setattr(replica.core, "applied", min(index, replica.core.commit))


def calls_the_entry_void(replica):
    replica.applier.block = replica.core.repair.block


def trusts_a_damaged_log(replica):
    if replica.core.rollback.is_asking:
        replica.core.enter(NORMAL)


@pytest.mark.parametrize(
    ("breaker", "says"),
    [
        (drops_the_suffix, "dropped acknowledged entries"),
        (drops_the_vote, "forgotten its vote"),
        (skips_the_entry, "states differ"),
        (calls_the_entry_void, "void"),
        (trusts_a_damaged_log, "votes without the entries"),
    ],
)
def test_a_broken_repair_is_caught(breaker, says):
    assert first_failure(range(40), breaker, says=says, kind=Repairs)


def settled(seed):
    world = Repairs(seed)
    world.settle()
    return world, *sorted(world.nodes, key=lambda node: node.replica.core.leader != node.id)


def test_damage_that_no_snapshot_removes_causes_few_snapshots():
    world, _, follower, _ = settled(0)
    world.damage(follower, 1000)
    follower.machine.restore = lambda chunks: Model.restore(follower.machine, chunks)
    world.run_until(world.now + 40_000)
    assert world.events.count(Repaired) == ATTEMPTS


@pytest.mark.parametrize(("period", "snapshots"), [(1, 1), (1000, 0)])
def test_a_node_that_replaces_its_own_files_takes_a_snapshot_only_if_it_is_blocked(period, snapshots):
    world, leader, follower, _ = settled(0)
    world.damage(follower, period)
    follower.replica.core.repair.is_local = True
    world.write(leader, 3)
    world.run_until(world.now + 5000)
    assert world.events.count(Repaired) == snapshots and len(follower.machine.applied) == 3
    follower.replica.core.repair.is_local = False
    world.settle()
    assert world.events.count(Repaired) == 1


def test_uncommitted_entries_before_damage_in_the_log_prevent_no_election():
    world, leader, follower = settled(2)
    world.cut.add((leader.id, follower.id))
    world.write(leader, 3)
    world.damage(leader, 1000)
    world.crash(leader)
    saved = leader.disk.read()
    leader.disk.read = lambda: saved._replace(has_lost_saves=True)
    assert leader.disk.last_index > follower.disk.last_index
    world.settle()


def test_a_repair_without_room_is_repeated():
    world, _, follower, _ = settled(0)
    world.damage(follower, 1000)
    follower.machine.new_spool = lambda: Mock(append=Mock(side_effect=OperationalError("full", sqlstate="53100")))
    world.run_until(world.now + 1000)
    assert world.events.count(RepairPostponed) == 1 and Refused not in world.events
    del follower.machine.new_spool
    world.settle()
    assert world.events.count(Repaired) == 1


def test_a_cluster_whose_nodes_are_all_damaged_keeps_committing():
    world, *nodes = settled(0)
    for node in nodes:
        world.damage(node, 1000)
    world.write(nodes[1], 100)
    world.run_until(world.now + 10_000)
    assert Repaired not in world.events and {len(node.machine.applied) for node in nodes} == {100}


def test_a_blocked_follower_acknowledges_until_its_log_is_full():
    world, leader, follower = settled(2)
    world.damage(leader, 1000)
    world.damage(follower, 1)
    limit = LOG_FACTOR * TIMING["compact_entries"]
    world.write(leader, 2 * limit)
    assert limit // 2 < len(leader.machine.applied) <= len(follower.replica.core.log) <= limit + 6
    leader.machine.damage = 0
    world.settle()
    assert len(follower.machine.applied) == 2 * limit


def test_a_node_that_replaces_its_damaged_file_during_the_transfer_applies_again():
    world, leader, follower, _ = settled(0)
    deliver = world.deliver
    world.deliver = lambda sender, to, message: getattr(message, "last", False) or deliver(sender, to, message)
    world.damage(follower, 1000)
    world.run_until(world.now + 500)
    world.write(leader, 3)
    assert not follower.machine.applied
    follower.machine.damage = 0
    world.run_until(world.now + 500)
    assert len(follower.machine.applied) == 3
    del world.deliver
    world.run_until(world.now + 3000)
    assert not leader.replica.core.repair.transfers and Repaired not in world.events


@pytest.mark.parametrize("is_repair", [True, False])
def test_a_snapshot_postpones_a_transfer_of_leadership_for_speed(is_repair):
    world, leader, follower, _ = settled(0)
    runtime, deliver = Mock(replica=leader.replica, **{"locks.service.server": None}), world.deliver
    world.deliver = lambda sender, to, message: getattr(message, "last", False) or deliver(sender, to, message)
    if is_repair:
        world.damage(follower, 1000)
    else:
        world.crash(follower)
        world.write(leader, 3 * TIMING["compact_entries"])
        world.start(follower)
    world.run_until(world.now + 1500)
    assert has_long_work(runtime)
    del world.deliver
    world.run_until(world.now + 3000)
    assert not has_long_work(runtime)
