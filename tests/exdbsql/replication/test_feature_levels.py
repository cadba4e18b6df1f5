"""What real nodes know of the feature levels of their members."""

from dataclasses import replace

import pytest

import exdbsql as exdb
from exdbsql.cluster.host.admission import Admission
from waiting import eventually

from ..real_nodes import nodes


def test_levels_are_remembered_and_an_active_level_is_enforced(tmp_path, monkeypatch):
    old, own_hello = {2}, Admission.own_hello

    def hello(admission, channel):
        made = own_hello(admission, channel)
        return replace(made, level=0, known_levels=()) if made.node_id in old else made

    monkeypatch.setattr(Admission, "own_hello", hello)
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as cluster:
        assert not cluster.databases[0].supports_level(1)
        with pytest.raises(exdb.NotSupportedError, match="Node 2 runs an older version"):
            cluster.databases[0].require_level(1, "the feature")

        cluster.crash(2)
        old.clear()
        cluster.start(2)
        cluster.ready()
        for node in (2, 1, 0):
            cluster.crash(node)
        assert cluster.start(0).supports_level(1)
        cluster.start(1)
        cluster.ready()
        cluster.databases[1].require_level(1, "the feature")
        cluster.node(0).read_mark()

        old.add(2)
        cluster.start(2)
        eventually(
            lambda: "supports only level 0" in str(cluster.node(0).cluster_state().reasons), "the old node is refused"
        )
        assert cluster.databases[0].supports_level(1)


def test_a_restarted_node_learns_the_level_of_a_member_that_is_down(tmp_path):
    with nodes(tmp_path, (3, 1, 1)) as cluster:
        cluster.crash(2)
        cluster.crash(1)
        cluster.start(1)
        cluster.ready()
        assert cluster.databases[1].supports_level(1)
