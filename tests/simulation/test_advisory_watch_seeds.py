"""A session keeps its advisory locks or is ended, and the simulator notices if a part of that rule is missing."""

import pytest

from exdbsim.advisory_world import AdvisoryWatchWorld, SiteAdvisoryWorld
from exdbsim.checks import Violation

WATCH = "exdbsql.cluster.host.advisory_watch"


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 300), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.timeout(900)
def test_seeds(seeds):
    for seed in seeds:
        AdvisoryWatchWorld(seed).run()


@pytest.mark.parametrize(
    ("target", "value", "symptom", "fault"),
    [
        (f"{WATCH}.AdvisoryWatch._refused", lambda *_: None, "acts without its lock", "isolate"),
        (f"{WATCH}.GRACE_S", 1000, "acts without its lock", "stall_through_terms"),
        (f"{WATCH}.ABANDON_S", 1000, "was not ended", "isolate"),
        (f"{WATCH}.STALL_S", 1000, "acts without its lock", "stall_leader"),
        (f"{WATCH}.SETTLE_S", 0, "acts without its lock", "stall_leader"),
        ("exdbsql.cluster.locks.server.LINGER_S", 0.001, "acts without its lock", "cut_link"),
        (f"{WATCH}.GRACE_S", 0, "without need", "hand_over"),
    ],
    ids=["refusal", "long doubt", "no server", "stall", "replaced leader", "disconnection", "too eager"],
)
def test_a_broken_rule_is_detected(monkeypatch, target, value, symptom, fault):
    monkeypatch.setattr(target, value)
    with pytest.raises(Violation, match=symptom):
        [AdvisoryWatchWorld(seed, only_fault=fault).run() for seed in range(50)]


def test_a_site_trusts_a_replaced_leader_no_longer_than_other_nodes(monkeypatch):
    SiteAdvisoryWorld(0).run()
    monkeypatch.setattr("exdbsql.cluster.core.sites.Sites.awaits_heartbeat", lambda _: False)
    with pytest.raises(Violation, match="acts without its lock"):
        SiteAdvisoryWorld(0).run()
