"""Sites (``hub_only``) on real sockets. Nothing listens at the addresses that they announce."""

import logging

import pytest

from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.parameters import ClusterNodeParams, ClusterParams
from exdbsql.schema.errors import InvalidParameterError
from loopback import free_ports
from waiting import DEADLINE_S, eventually

from ..host_clusters import cluster


def start_site(made, node_id, nodes=None):
    return made.start(node_id, nodes, hub_only=True, listen=f"127.0.0.1:{free_ports(1)[0]}")


def states(hosted):
    return [member.state for member in hosted.node.members()]


def test_sites_reach_only_the_hub(tmp_path, caplog):
    caplog.set_level(logging.WARNING)
    with cluster(tmp_path, (1, 0, 0, 0), start=False) as made:
        hub = made.start(0)
        made.ready()
        assert hub.node.feature_level == SUPPORTED_LEVEL
        hub.put("large", "x" * 400_000)
        unlisted = [made.nodes_list[0], *[ClusterNodeParams("", 0)] * 3]
        unlisted.append(ClusterNodeParams(f"127.0.0.1:{free_ports(1)[0]}", 0))
        site, late = start_site(made, 1), start_site(made, 4, unlisted)
        made.ready()
        site.put("from a site", "y" * 400_000)
        late.put("from a later site", 1)
        hub.node.wait_applied_everywhere(DEADLINE_S)
        assert site.machine.values == hub.machine.values and len(hub.machine.values) == 3
        assert states(hub) == ["active", "active", "offline", "offline", "active"]
        eventually(lambda: states(site) == ["active", "active", *["unlinked"] * 3], "the site's view")
        assert site.node.quorum_report().missing == ()
        assert site.node._runtime._transport._peers.keys() == {0}
        site.store.put("x", "reading", 1)
        assert site.node.exchange.ship("scatter").total == 1 and hub.store.values("x") == {"reading": 1}
        eventually(lambda: site.node._runtime.coordinator.peers.unshipped([0])["x", 0] == 0, "the hub's announcement")
        assert site.node.exchange.unshipped() == {("x", 0): 0, ("y", 0): 0}
        assert late.node._runtime.coordinator.peers.known == {}
        assert caplog.messages == []


def test_a_follower_that_waits_for_a_site_need_not_wait_for_its_batch(tmp_path):
    with cluster(tmp_path, (1, 1, 0), start=False) as made:
        made.start(0), made.start(1)
        site = start_site(made, 2)
        made.ready()
        eventually(lambda: all(one.node.status().sites == {2} for one in made.nodes.values()), "all connections")
        leader = site.node.status().leader
        follower, core = made.nodes[1 - leader], made.nodes[leader].node._runtime.replica.core
        core.sites.batch_ms = lambda: 10**9
        eventually(lambda: core.leading._site_batch_at > core.now + 10**6, "the last batch")
        follower.put("k", 1)
        answer = follower.node.ask_applied(2)
        follower.node.ask_applied(leader)
        assert answer.wait(DEADLINE_S) and site.machine.values == {"k": 1}


def test_a_site_follows_a_new_leader(tmp_path):
    with cluster(tmp_path, (1, 1, 1, 0), start=False) as made:
        for voter in range(3):
            made.start(voter)
        site = made.start(3, hub_only=True)  # the voters can dial it, and are refused
        made.ready()
        eventually(lambda: states(site) == ["active"] * 4, "all connections")
        made.nodes.pop(site.node.status().leader).node.close()
        site.put("k", 1)
        made.same_state()
        assert not any(peer.incoming for peer in site.node._runtime._transport._peers.values())


def test_only_a_learner_can_be_a_site():
    with pytest.raises(InvalidParameterError, match="hub_only: needs qrank 0"):
        ClusterParams(0, "TCP", [ClusterNodeParams("127.0.0.1:1")], hub_only=True)
