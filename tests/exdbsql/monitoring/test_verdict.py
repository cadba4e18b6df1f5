"""The verdict on a cluster: its state, the fate of writes, the cause and the remedy."""

import pytest

from exdbsql.cluster.host.listener import STATES
from exdbsql.monitoring.homes import home_warnings
from exdbsql.monitoring.status_types import HomeStatus, MemberStatus
from exdbsql.monitoring.verdict import Evidence, verdict_of

SILENT = {"silent_s": 3.0, "counts": False}
OFFLINE = {"state": "offline", "counts": False, "health": None}
FULL, STALLED = {"health": "full"}, {"health": "stalled"}
NO_QUORUM = {"state": "without quorum", "has_quorum": False, "has_available_quorum": False}


def judge(*changes, **facts):
    """The verdict of node 0. Each of `changes` describes a member."""
    well = {"address": "", "rank": 1, "state": "active", "is_leader": False, "counts": True, "silent_s": 0.0}
    well |= {"health": "healthy"} | dict.fromkeys(("version", "applied", "lag_entries", "lag_s"))
    members = [MemberStatus(node_id=at, is_self=at == 0, **well | one) for at, one in enumerate(changes)]
    return verdict_of(Evidence("ready", "", members, True, "", "", True, False, False, False, False)._replace(**facts))


@pytest.mark.parametrize(
    ("members", "facts", "state", "writes", "cause", "remedy"),
    [
        (({}, {}, {}), {}, "healthy", "accepted", "", ""),
        (({}, {}, OFFLINE | {"rank": 0}), {}, "healthy", "accepted", "Node 2 is offline.", ""),
        (
            ({}, {}, OFFLINE),
            {},
            "degraded",
            "accepted",
            "Node 2 is offline.",
            "Start node 2, restart a process that hangs",
        ),
        (({}, {}, SILENT | STALLED), {}, "degraded", "accepted", "Node 2 is not answering.", "Check the process"),
        (({}, {}, STALLED), {}, "degraded", "accepted", "Node 2 is stalled.", "Check the disk"),
        (({}, {}, FULL), {}, "degraded", "accepted", "Node 2 is full.", "Free disk space on node 2."),
        ((FULL, {}, {}), {}, "unavailable", "refused", "Node 0 is full.", "Free disk space on node 0."),
        (({}, FULL, FULL), {"lacks_room": True}, "unavailable", "refused", "Nodes 1 and 2 are full.", "Free disk"),
        ((STALLED, {}, {}), {}, "unavailable", "delayed", "Node 0 is stalled.", "Check the disk"),
        ((STALLED, {}, {}), {"is_left_behind": True}, "unavailable", "refused", "Node 0 is stalled.", "Check the"),
        (({}, STALLED), {"has_available_quorum": False}, "unavailable", "delayed", "Node 1 is stalled.", "Check the"),
        (({}, {}), {"is_confined": True}, "healthy", "refused", "It is a confined site.", ""),
        (({}, OFFLINE), {"state": "detached", "is_alone": True}, "unavailable", "local", "It is detached.", ""),
        (
            ({}, {}, OFFLINE | {"is_half_connected": True}),
            *({}, "degraded", "accepted", "Node 2 is connected in one direction only.", "Check the firewalls"),
        ),
    ],
)
def test_each_trouble_has_its_verdict(members, facts, state, writes, cause, remedy):
    verdict = judge(*members, **facts)
    assert (verdict.state, verdict.writes, verdict.cause) == (state, writes, cause)
    assert verdict.remedy.startswith(remedy) and bool(verdict.remedy) == bool(remedy)
    assert "recovery" not in verdict.remedy


def test_without_a_quorum_the_remedy_begins_with_the_missing_nodes():
    verdict = judge({}, SILENT, OFFLINE, **NO_QUORUM)
    assert (verdict.writes, verdict.cause) == (
        "refused",
        "It has no quorum. Node 1 is not answering. Node 2 is offline.",
    )
    assert verdict.remedy.startswith("Check the process and the network of node 1")
    assert verdict.remedy.endswith("so check their status. Force a recovery only if they are lost for good.")
    assert "recovery" not in judge({"rank": 0}, OFFLINE, **NO_QUORUM).remedy


def test_the_advice_of_the_replica_is_given_once():
    facts = NO_QUORUM | {"state": "recovering", "waits_for": "members", "advice": "do this"}
    verdict = judge({}, OFFLINE, **facts)
    assert (verdict.cause, verdict.remedy) == ("It waits for members.", "Do this.")
    assert verdict.names_wait and not judge({}, OFFLINE, **NO_QUORUM, waits_for="a quorum").names_wait


def test_writes_wait_while_the_quorum_lacks_only_silent_members():
    verdict = judge({}, SILENT, SILENT, **NO_QUORUM, is_unanswered=True)
    assert (verdict.state, verdict.writes) == ("unavailable", "delayed")
    assert verdict.effect.startswith("No write") and "may still commit" in verdict.effect
    assert verdict.remedy.startswith("Check the process and the network of nodes 1 and 2")
    assert judge(FULL, SILENT, SILENT, **NO_QUORUM, is_unanswered=True).writes == "refused"


def test_only_a_ready_node_accepts_writes():
    assert [state for state in STATES if judge({}, state=state).writes == "accepted"] == ["ready"]


def test_a_node_without_a_quorum_does_not_advise_giving_up_a_home():
    homes = (HomeStatus("app", 1, "offline"),)
    assert [len(list(home_warnings(homes, {}, has_quorum))) for has_quorum in (True, False)] == [1, 0]
