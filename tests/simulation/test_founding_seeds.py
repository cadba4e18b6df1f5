"""Nodes that start in any order with empty directories (R8), and the IDs that the log assigns."""

from unittest.mock import patch

import pytest

from exdbsim.checks import Violation
from exdbsim.consensus import Consensus
from exdbsql.cluster.core.bootstrap import Bootstrap
from exdbsql.cluster.core.confinement import Confinement
from exdbsql.cluster.core.node_ids import IdRequest, NodeIds
from exdbsql.cluster.core.phases import IN_CLUSTER
from exdbsql.cluster.replica.agreements import Agreements
from exdbsql.cluster.replica.replica import Replica

SEEDS = pytest.mark.parametrize(
    "seeds", [range(12), pytest.param(range(12, 500), marks=pytest.mark.soak)], ids=["few", "many"]
)
SITE = 4


class FoundingWithAll(Consensus):
    def settings(self, node):
        return super().settings(node) | {"founds_with_all": True, "has_provisional_id": node.marker is None}


def lose_a_quorum_of_disks(seed):
    world = FoundingWithAll(seed, (1,) * (3 + seed % 3))
    rng, (cluster,) = world.rng, {node.replica.core.cluster for node in world.nodes}
    emptied = rng.sample(world.nodes, len(world.nodes) // 2 + 1)
    for node in world.nodes:
        world.crash(node)
        node.gone = True
    for node in emptied:
        node.forget()
    world.begin_faults()
    for node in rng.sample(world.nodes, len(world.nodes)):
        node.gone = False
        world.start(node)
        world.advance(rng.choice([10, 3000]))
    world.faults = False
    world.heal()
    world.advance(3000)
    if {node.replica.core.cluster for node in world.nodes} != {cluster}:
        raise Violation(f"empty nodes have founded a cluster: {world.why()}")
    return world, emptied


@SEEDS
def test_empty_nodes_found_nothing_and_follow_the_survivor(seeds):
    for seed in seeds:
        world, emptied = lose_a_quorum_of_disks(seed)
        survivor, *others = (node for node in world.nodes if node not in emptied)
        if survivor.replica.status().ready:  # Half of four nodes suffice under R6.
            continue
        assert not any(node.replica.core.phase in IN_CLUSTER for node in emptied), seed
        assert all("FORCE RECOVERY" in node.replica.status().waiting_for for node in world.nodes), seed
        for node in others:
            world.crash(node)
            node.gone = True
        before = survivor.replica.core.cluster
        survivor.replica.force_go_on()
        world.checks.forked(before, survivor)
        world.wait(lambda: all(node.replica.status().ready for node in emptied))  # noqa: B023 - called in this round
        assert {node.replica.core.cluster for node in emptied} == {survivor.replica.core.cluster}, seed


def test_a_hello_that_follows_the_disconnection_of_its_sender_expires():
    """The transport delivers the frames of one direction after the other direction has closed."""
    world, emptied = lose_a_quorum_of_disks(2)
    survivor, lost = (node for node in world.nodes if node not in emptied)
    late = emptied[0].replica.core.bootstrap.facts[lost.id].hello
    world.crash(lost)
    world.advance(100)
    world.deliver(lost.id, emptied[0].id, late)
    before = survivor.replica.core.cluster
    survivor.replica.force_go_on()
    world.checks.forked(before, survivor)
    world.advance(3000)
    assert all(node.replica.status().ready for node in emptied), world.why()


def test_founding_with_a_quorum_is_found():
    with patch.object(Bootstrap, "may_hold_data", lambda bootstrap: []), pytest.raises(Violation):
        [lose_a_quorum_of_disks(seed) for seed in range(30)]


class OneSite(Confinement):
    def admissions(self):
        return {SITE: None}


class WithReservedId(Consensus):
    def settings(self, node):
        return super().settings(node) | {"confinement": OneSite()}


def assign_ids(seed):
    """Each address asks several nodes, while links fail and nodes restart. Short logs make them use snapshots."""
    world = WithReservedId(seed, (1, 1, 1))
    rng, told = world.rng, {}

    def look():
        for node in world.nodes:
            for addr, node_id in node.replica.applier.agreements.node_ids.assigned.items():
                if told.setdefault(addr, node_id) != node_id:
                    raise Violation(f"{addr} has the IDs {told[addr]} and {node_id}")
        if len({*told.values(), SITE}) != len(told) + 1:
            raise Violation(f"an ID is used twice: {told}")

    world.begin_faults()
    for _ in range(30):
        node, addr = rng.choice(world.nodes), rng.choice(["n1", *"abcdef"])
        if rng.random() < 0.15:
            world.restart(node.id)
        else:
            world.propose(node.id, Replica.submit_id_request, IdRequest(addr, rng.randrange(4), 3))
        world.advance(rng.choice([5, 100, 300]))
        look()
    world.settle()
    world.wait(world.is_idle)
    look()
    if any(node.replica.applier.agreements.node_ids.assigned != told for node in world.nodes):
        raise Violation(f"a node lacks some of {told}")
    return told


@SEEDS
def test_each_address_keeps_an_id_of_its_own(seeds):
    assigned = [assign_ids(seed) for seed in seeds]
    assert all(one.get("n1", 1) == 1 for one in assigned)
    assert max(map(len, assigned)) == 9


CHOOSE, FROM_WIRE = NodeIds.choose, Agreements.from_wire


def drops_the_ids(wire):
    agreements = FROM_WIRE(wire)
    agreements.node_ids = NodeIds()
    return agreements


@pytest.mark.parametrize(
    ("owner", "name", "broken"),
    [
        (NodeIds, "choose", lambda ids, request, members, sites: CHOOSE(ids, request, members, ())),
        (NodeIds, "choose", lambda ids, request, members, sites: CHOOSE(NodeIds(), request, members, sites)),
        (Agreements, "from_wire", drops_the_ids),
    ],
    ids=["sites", "earlier assignments", "snapshots"],
)
def test_a_broken_assignment_is_found(owner, name, broken):
    with patch.object(owner, name, broken), pytest.raises(Violation):
        [assign_ids(seed) for seed in range(30)]
