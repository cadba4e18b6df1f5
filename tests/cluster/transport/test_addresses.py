"""Nodes behind forwarders, with changing host names, and at new addresses."""

import socket

import pytest

from exdbsql.cluster.parameters import ClusterNodeParams, split_address
from waiting import eventually

from ..host_clusters import cluster
from ..host_disks import FileDisk


@pytest.fixture
def names(monkeypatch):
    """Replaces the resolver. A name maps to a host and a port, so it also acts as a port forwarder."""
    known = {}

    def resolve(host, *arguments):
        if host not in known:
            raise socket.gaierror(socket.EAI_NONAME, "unknown name")
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", split_address(known[host]))]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    return known


def start(made, node_id, addresses, **more):
    nodes = [ClusterNodeParams(addr) for addr in addresses]
    more |= {"secret_required": False, "tls_required": False}  # The names only look like those of a network.
    made.start(node_id, nodes, disk=FileDisk(made.tmp_path / f"disk{node_id}"), **more)


def commit_and_stop(made, number):
    made.ready()
    made.nodes[0].put(str(number), 1)
    made.same_state()
    assert len(made.nodes[1].machine.values) == number + 1
    for hosted in made.nodes.values():
        hosted.node.close()
        hosted.join()


def wait_until_listed(made, addresses):
    eventually(lambda: all([m.addr for m in hosted.node.members()] == addresses for hosted in made.nodes.values()))


@pytest.mark.sampled
@pytest.mark.parametrize("secret", [None, "a secret that is long"])
def test_all_nodes_move_and_then_exchange_their_addresses(tmp_path, secret):
    with cluster(tmp_path, [1] * 6, start=False, secret=secret) as made:
        for number, places in enumerate([(0, 1, 2), (3, 4, 5), (4, 5, 3)]):
            addresses = [made.nodes_list[place].addr for place in places]
            for node_id in range(3):
                start(made, node_id, addresses)
            made.ready()
            wait_until_listed(made, addresses)
            commit_and_stop(made, number)


def test_configured_forwarders_are_used_after_a_restart(tmp_path, names):
    with cluster(tmp_path, start=False) as made:
        names.update({f"forwarder{i}": node.addr for i, node in enumerate(made.nodes_list)})
        for number in range(2):
            for node_id, node in enumerate(made.nodes_list):
                addresses = [f"private{i}:1" if i == node_id else f"forwarder{i}:1" for i in range(3)]
                start(made, node_id, addresses, listen=node.addr)
            made.ready()
            wait_until_listed(made, [f"private{i}:1" for i in range(3)])
            commit_and_stop(made, number)


def test_names_are_resolved_at_each_dial(tmp_path, names, caplog):
    with cluster(tmp_path, start=False) as made:
        names["a"], *places = (node.addr for node in made.nodes_list)
        start(made, 0, ["a:1", "b:1"], listen=names["a"])
        eventually(lambda: "cannot resolve the address b:1" in caplog.text)
        for place in places:
            names["b"] = place
            start(made, 1, ["a:1", "b:1"], listen=place)
            made.ready(1)
            made.nodes[1].put(place, 1)
            made.nodes[1].node.close()
            made.nodes[1].join()
        assert len(made.nodes[1].machine.values) == 2


def test_in_memory_nodes_move_too(tmp_path):
    with cluster(tmp_path, [1] * 6, start=False) as made:
        for nodes in (made.nodes_list[:3], made.nodes_list[3:]):
            for node_id in range(3):
                made.start(node_id, nodes)
            made.ready()
            wait_until_listed(made, [node.addr for node in nodes])
            commit_and_stop(made, 0)
