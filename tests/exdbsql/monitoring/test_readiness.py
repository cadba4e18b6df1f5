"""Readiness by cluster state and lag."""

from types import SimpleNamespace

from exdbsql.cluster.host.listener import STATES
from exdbsql.monitoring.readiness import MAX_LAG_S, why_not_ready


def reason(state="ready", has_quorum=True, own_lag_s=None):
    members = [SimpleNamespace(is_self=True, lag_s=own_lag_s), SimpleNamespace(is_self=False, lag_s=3600)]
    cluster = SimpleNamespace(state=state, quorum=SimpleNamespace(has_quorum=has_quorum), members=members)
    return why_not_ready(cluster, is_closed=False, has_disk_failure=False)


def test_only_a_ready_member_of_a_quorum_is_ready():
    assert [state for state in STATES if not reason(state)] == ["ready"]
    assert reason(has_quorum=False) == "no quorum"


def test_only_the_nodes_own_lag_matters():
    assert reason(own_lag_s=MAX_LAG_S) == ""
    assert reason(own_lag_s=MAX_LAG_S + 1) == "catching up"
