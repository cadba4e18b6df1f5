"""A session keeps its advisory locks or is ended, and the simulator notices if a part of that rule is missing."""

import pytest

from exdbsim.advisory_world import AdvisoryWatchWorld
from exdbsim.checks import Violation

WATCH = "exdbsql.cluster.host.advisory_watch"


@pytest.mark.parametrize("seeds", [range(3), pytest.param(range(3, 300), marks=pytest.mark.soak)], ids=["few", "many"])
@pytest.mark.timeout(900)
def test_seeds(seeds):
    for seed in seeds:
        AdvisoryWatchWorld(seed).run()


@pytest.mark.parametrize(
    ("target", "value", "symptom", "seed"),
    [
        (f"{WATCH}.AdvisoryWatch._refused", lambda *_: None, "acts without its lock", 0),
        (f"{WATCH}.GRACE_S", 1000, "acts without its lock", 3),
        (f"{WATCH}.ABANDON_S", 1000, "was not ended", 4),
        (f"{WATCH}.STALL_S", 1000, "acts without its lock", 11),
        (f"{WATCH}.SETTLE_S", 0, "acts without its lock", 67),
        ("exdbsql.cluster.locks.server.LINGER_S", 0.001, "acts without its lock", 1),
        (f"{WATCH}.GRACE_S", 0, "without need", 0),
    ],
    ids=["refusal", "long doubt", "no server", "stall", "replaced leader", "disconnection", "too eager"],
)
def test_a_broken_rule_is_detected(monkeypatch, target, value, symptom, seed):
    monkeypatch.setattr(target, value)
    with pytest.raises(Violation, match=symptom):
        [AdvisoryWatchWorld(one).run() for one in range(seed, seed + 300)]
