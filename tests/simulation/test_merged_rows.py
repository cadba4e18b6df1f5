"""A site that only sends can go on changing a row that the hub has merged with another one."""

from contextlib import closing

import pytest

from exdbsim.partial_replicas import PartialReplicas
from exdbsim.replica_network import ReplicaNetwork
from exdbsql.engine.distributed import pieces
from exdbsql.schema.errors import ConflictError

LENIENT = "SET exdbsql.default_strict_conflicts = off"


@pytest.fixture(params=[2, 1000], ids=["large", "small"])
def world(request, tmp_path, monkeypatch):
    monkeypatch.setattr(pieces, "PIECE_ROWS", request.param)
    made = PartialReplicas(0)
    with closing(ReplicaNetwork(made, tmp_path, 3, is_star=True)) as made.network:
        made.nodes = made.network.nodes
        for node in made.nodes:
            node.con.execute(LENIENT)
            node.con.execute("CREATE DISTRIBUTED TABLE t (id int, site int, version int, PRIMARY KEY (id, site))")
            node.con.execute("INSERT INTO t SELECT generate_series(1, 30), 1, 0")
        assert not conflicts(made, 1, 2)
        yield made


def conflicts(world, *sites):
    results = world.begin(world.nodes[0], "gather", sites, None, None)
    world.network.settle()
    return isinstance(results[0], ConflictError)


def update(world, node_id, version):
    world.nodes[node_id].con.execute("UPDATE t SET version = ?", (version,))


@pytest.mark.parametrize("site", [1, 2])
def test_either_site_changes_identical_rows(world, site):
    for version in range(1, 5):
        world.crash(world.nodes[0])
        update(world, site, version)
        assert not conflicts(world, site)
        assert set(world.rows(world.nodes[0]).values()) == {version}
    update(world, 3 - site, 9)
    assert conflicts(world, 3 - site)


def test_a_change_on_the_hub_conflicts_even_if_it_is_reverted(world):
    for node_id, version in [(0, 1), (0, 0), (1, 2)]:
        update(world, node_id, version)
    assert conflicts(world, 1)


def test_two_sites_conflict_within_one_gather(world):
    update(world, 1, 1)
    update(world, 2, 2)
    assert conflicts(world, 1, 2)


def test_the_site_with_the_greatest_value_deletes_its_row(world):
    for node in world.nodes:
        node.con.execute("ALTER TABLE t SET (on_conflict = 'greatest(version)')")
        update(world, node.id, node.id + 1)
    assert not conflicts(world, 2, 1)
    world.nodes[2].con.execute("DELETE FROM t WHERE id > 1")
    assert not conflicts(world, 2)
    assert world.rows(world.nodes[0]) == {1: 3}


def test_the_winner_of_a_conflict_does_not_replace_an_evicted_row(tmp_path):
    world = PartialReplicas(2)
    with closing(ReplicaNetwork(world, tmp_path, 4, is_star=False)) as world.network:
        hub, site, *others = world.nodes = world.network.nodes
        for node in world.nodes:
            node.con.execute(
                "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, site int, version int)"
                " WITH (on_conflict = 'greatest(version)')"
            )
        world.upsert(site, key=1, site=1, version=9)
        world.pull(hub, site)
        site.coordinator.evict({"t": None}, [hub.id], lambda result: None)
        world.network.settle()
        for other in others:
            world.upsert(other, key=1, site=1, version=other.id)
            world.pull(site, other)
        assert world.rows(site) == {1: 3}
        world.pull(hub, site)
        assert world.rows(hub) == {1: 9}


def test_a_version_that_returns_after_a_restore_is_reported_over_an_evicted_row(tmp_path):
    world = PartialReplicas(0)
    with closing(ReplicaNetwork(world, tmp_path, 3, is_star=False)) as world.network:
        hub, site, other = world.nodes = world.network.nodes
        for node in world.nodes:
            node.con.execute(LENIENT)
            node.con.execute("CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, site int, version int)")
        world.restore(site)
        world.upsert(site, key=1, site=1, version=7)
        world.pull(other, site)
        world.restore(site)
        site = world.nodes[1]
        world.upsert(site, key=1, site=1, version=500)
        world.pull(hub, site)
        site.coordinator.evict({"t": None}, [hub.id], lambda result: None)
        world.network.settle()
        world.pull(site, other)
        world.pull(hub, site)
        assert world.rows(hub) == {1: 7}
        world.finish()
