"""The timeouts of elections, stalls and membership changes."""

from threading import Event

import pytest

from exdbsql import ClusterNodeParams, ClusterParams
from exdbsql.cluster.host import operator_calls
from exdbsql.schema.errors import ClusterError, InvalidParameterError

from ..host_clusters import cluster


def test_the_core_uses_the_configured_timeouts(tmp_path):
    with cluster(tmp_path, (1,), election_timeout_ms=2500, stall_timeout_ms=9000) as made:
        core = made.nodes[0].node._runtime.replica.core
    assert core.elections.leader_timeout_ms() == 2500
    assert [core.health.is_stalled(core.health.progressed_ms + ms) for ms in (9000, 9001)] == [False, True]


@pytest.mark.parametrize(("name", "value"), [("election_timeout_ms", 299), ("stall_timeout_ms", 1999)])
def test_a_short_timeout_is_refused(name, value):
    with pytest.raises(InvalidParameterError, match=name):
        ClusterParams(0, "TCP", [ClusterNodeParams("127.0.0.1:1", 1)], **{name: value})


@pytest.mark.parametrize(
    ("call", "arguments", "proposal"), [("set_rank", (0, 5), "change_rank"), ("remove_node", (0,), "remove")]
)
def test_a_member_is_not_changed_after_the_call_has_timed_out(tmp_path, monkeypatch, call, arguments, proposal):
    with cluster(tmp_path, (1,)) as made:
        node, has_failed, proposed = made.nodes[0].node, Event(), []
        monkeypatch.setattr(operator_calls, "LISTENER_S", 0)
        monkeypatch.setattr(operator_calls.membership_changes, proposal, lambda *change: proposed.append(change))
        with pytest.raises(ClusterError, match="did not finish"):
            node._listener.call("long work", lambda request: request.settle(has_failed.wait(30)), 0.01)
        with pytest.raises(ClusterError, match="did not finish"):
            getattr(node.operator, call)(*arguments, timeout=0.01)
        has_failed.set()
        node._listener.call("later work", lambda request: request.settle(None))
        assert not proposed
