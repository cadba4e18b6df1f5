"""If restores lose the later versions of a row, the remaining one reaches the restored node (R10 k)."""

from contextlib import closing

import pytest

from exdbsim.partial_replicas import PartialReplicas
from exdbsim.replica_network import ReplicaNetwork
from exdbsql.engine.distributed import row_merge
from exdbsql.schema.distribution.dot_set import NO_DOTS


@pytest.mark.parametrize("is_broken", [False, True])
@pytest.mark.parametrize("removal", ["filter", "eviction"])
def test_the_remaining_version_is_shipped(tmp_path, monkeypatch, removal, is_broken):
    if is_broken:
        monkeypatch.setattr(row_merge, "doubtful_dots", lambda *_: NO_DOTS)
    world = PartialReplicas(0)
    with closing(ReplicaNetwork(world, tmp_path, 3, is_star=False)) as world.network:
        hub, site, holder = nodes = world.nodes = world.network.nodes
        for node in nodes:
            world.create(node)
        world.restore(hub)  # The first call takes a backup.
        world.upsert(holder, 0, 1, 1)
        world.pull(site, holder)
        world.pull(hub, site)
        world.upsert(hub, 0, 1, 2)
        world.pull(site, hub, "site = 1")
        if removal == "filter":
            world.upsert(hub, 0, 2, 3)
            world.pull(site, hub, "site = 1")
        else:
            site.do("evict", {"t": None}, [hub.id])
        assert not world.rows(site)
        world.restore(hub)
        for source in (site, site, holder):
            world.pull(nodes[0], source)
        assert world.rows(nodes[0]) == ({} if is_broken else {0: 1})
