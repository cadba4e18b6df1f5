"""A session keeps its advisory locks or is ended, and the simulator notices if a part of that rule is missing."""

import pytest

from exdbsim.advisory_world import AdvisoryWatchWorld, SiteAdvisoryWorld
from exdbsim.checks import Violation

WATCH = "exdbsql.cluster.host.advisory_watch"
REVOCATION = "exdbsql.cluster.replica.replica.Replica.append_revocation"


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 300), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.timeout(900)
def test_seeds(seeds):
    for seed in seeds:
        AdvisoryWatchWorld(seed).run()


@pytest.mark.parametrize(
    ("target", "value", "symptom", "fault"),
    [
        (f"{WATCH}.AdvisoryWatch._refused", lambda *_: None, "acts without its lock", "isolate"),
        (f"{WATCH}.ABANDON_S", 1000, "was not ended", "isolate"),
        (f"{WATCH}.STALL_S", 1000, "acts without its lock", "stall_leader"),
        (f"{WATCH}.SETTLE_S", 0, "acts without its lock", "stall_leader"),
        (REVOCATION, lambda *_: None, "acts without its lock", "isolate"),
        (f"{WATCH}.GRACE_S", 0, "without need", "hand_over"),
    ],
    ids=["refusal", "no server", "stall", "replaced leader", "revocation", "too eager"],
)
def test_a_broken_rule_is_detected(monkeypatch, target, value, symptom, fault):
    monkeypatch.setattr(target, value)
    with pytest.raises(Violation, match=symptom):
        [AdvisoryWatchWorld(seed, only_fault=fault).run() for seed in range(50)]


@pytest.mark.parametrize(
    ("target", "value", "fault"),
    [(f"{WATCH}.GRACE_S", 1000, "stall_through_terms"), ("exdbsql.cluster.locks.server.LINGER_S", 0.001, "cut_link")],
    ids=["long doubt", "disconnection"],
)
def test_a_broken_time_limit_is_detected(monkeypatch, target, value, fault):
    """The end of an epoch in the log would hide the fault. The same seed passes without it if the limit is right."""
    monkeypatch.setattr(REVOCATION, lambda *_: None)
    with monkeypatch.context() as broken, pytest.raises(Violation, match="acts without its lock"):
        broken.setattr(target, value)
        for seed in range(50):
            AdvisoryWatchWorld(seed, only_fault=fault).run()
    AdvisoryWatchWorld(seed, only_fault=fault).run()


def test_a_site_trusts_a_replaced_leader_no_longer_than_other_nodes(monkeypatch):
    SiteAdvisoryWorld(0).run()
    monkeypatch.setattr("exdbsql.cluster.core.sites.Sites.awaits_heartbeat", lambda _: False)
    with pytest.raises(Violation, match="acts without its lock"):
        SiteAdvisoryWorld(0).run()
