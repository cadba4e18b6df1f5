"""The pids of sessions."""

import pytest

import exdbsql
from exdbsql.cluster.parameters import MAX_NODE_ID
from exdbsql.session.pids import Pids, node_of


def test_every_pid_is_a_positive_int4_that_identifies_its_node():
    for node_id in (0, 1, 999, 1000, 1001, MAX_NODE_ID):
        ends = [Pids(node_id)._range[at] for at in (0, -1)]
        assert all(0 < pid < 2**31 and node_of(pid) == node_id for pid in ends)


def test_a_pid_is_used_again_only_when_it_is_free():
    pids = Pids(MAX_NODE_ID)
    for _ in range(16_999):
        pids.sessions[pids.next_free()] = None
    with pytest.raises(exdbsql.OperationalError, match="too many sessions: the limit is 16999"):
        pids.next_free()
    del pids.sessions[free := min(pids.sessions)]
    assert pids.next_free() == free
