"""How long proposals wait for a leader."""

from types import SimpleNamespace
from typing import Any

from exdbsql.cluster.host.proposal_timeout import LEADERLESS_S, ProposalTimeout

LOOK_S = 0.1


def test_proposals_wait_for_a_leader_for_a_while_that_a_pause_does_not_count_in() -> None:
    given_up: list[str] = []
    proposals = SimpleNamespace(give_up_all=lambda why, error: given_up.append(why))
    replica = SimpleNamespace(has_quorum=lambda: True, quorum_report=lambda: SimpleNamespace(text="ranks 1 of 2"))
    ready_loop: Any = SimpleNamespace(proposals=proposals, replica=replica)
    timeout = ProposalTimeout(ready_loop)
    timeout.begin(0.0)
    timeout.look(1, LOOK_S)
    now = 3600.0  # the process was paused, and its connections are gone
    timeout.look(None, now)
    assert not given_up
    while not given_up:
        now += LOOK_S
        timeout.look(None, now, "no answer from node 1 for 5 s")
    assert LEADERLESS_S - 1 < now - 3600.0 < LEADERLESS_S + 1
    assert given_up[0] == f"this node has had no leader for {LEADERLESS_S:.0f} s; no answer from node 1 for 5 s"
    replica.has_quorum = lambda: False
    timeout.look(None, now + LOOK_S)
    assert given_up[1] == "no quorum: ranks 1 of 2", "the sum says more than that nobody leads"
