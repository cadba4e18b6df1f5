"""The newest change wins everywhere, in whatever order row filters bring the versions of a row."""

from contextlib import closing

import pytest

from exdbsim.newest_under_filters import NewestUnderFilters, filter_of
from exdbsim.partial_replicas import dots_of
from exdbsim.replica_network import ReplicaNetwork


@pytest.mark.parametrize(
    "seeds", [pytest.param(range(20), marks=pytest.mark.slow), pytest.param(range(20, 400), marks=pytest.mark.soak)]
)
def test_the_newest_change_wins(seeds):
    for seed in seeds:
        NewestUnderFilters(seed).run(60)


@pytest.fixture
def world(tmp_path):
    made = NewestUnderFilters(0)
    with closing(ReplicaNetwork(made, tmp_path, 4, is_star=False)) as made.network:
        made.nodes = made.network.nodes
        for node in made.nodes:
            node.engine.clock_us = made.nodes[0].engine.clock_us
            node.con.execute(
                "CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, site int, version int) WITH (on_conflict = 'newest')"
            )
        yield made


def test_the_winner_of_a_conflict_loses_to_a_later_change(world):
    hub, north, south, _ = world.nodes
    world.upsert(north, key=1, site=2, version=1)
    world.upsert(hub, key=1, site=2, version=2)
    world.pull(north, hub, filter_of(1))
    world.upsert(south, key=1, site=2, version=3)
    world.upsert(hub, key=2, site=2, version=4)
    world.pull(hub, north)
    world.pull(hub, south)
    assert world.rows(hub) == {1: 3, 2: 4}


@pytest.mark.parametrize("change", ["UPDATE t SET site = 2", "DELETE FROM t"])
def test_a_site_removes_an_older_row_that_a_lagging_voter_has_brought(world, change):
    hub, site, _, lagging = world.nodes
    world.upsert(lagging, key=1, site=1, version=1)
    world.upsert(hub, key=1, site=1, version=2)
    hub.con.execute(change)
    world.pull(site, hub, filter_of(1))
    world.pull(site, lagging, filter_of(1))
    assert world.rows(site) == {1: 1}
    world.crash(site)
    site = world.nodes[1]
    world.pull(hub, lagging)
    world.pull(site, hub, filter_of(1))
    assert (world.rows(site), dots_of(site).knowledge.due) == ({}, {})


def test_an_evicted_version_returns_if_one_gather_has_its_holder_and_an_older_version(world):
    hub, site, _, lagging = world.nodes
    world.upsert(lagging, key=1, site=1, version=1)
    world.upsert(site, key=1, site=1, version=2)
    world.pull(hub, site)
    site.coordinator.evict({"t": None}, [hub.id], lambda result: None)
    world.network.settle()
    world.begin(site, "gather", [hub.id, lagging.id], None, None)
    world.network.settle()
    world.pull(site, hub)
    assert world.rows(site) == {1: 2}


def test_a_site_replaces_an_older_version_of_a_row_that_it_has_evicted(world):
    hub, site, _, lagging = world.nodes
    world.upsert(lagging, key=1, site=1, version=1)
    world.upsert(site, key=1, site=1, version=2)
    world.pull(hub, site)
    dot = dots_of(hub).get(1)
    site.coordinator.evict({"t": None}, [hub.id], lambda result: None)
    world.network.settle()
    world.pull(site, lagging)
    assert world.rows(site) == {1: 1}
    world.pull(hub, site)
    world.pull(site, hub)
    assert (world.rows(site), dots_of(hub).get(1), dots_of(site).knowledge.due) == ({1: 2}, dot, {})
