"""The configured timeouts of elections and stalls."""

import pytest

from exdbsql import ClusterNodeParams, ClusterParams
from exdbsql.schema.errors import InvalidParameterError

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
