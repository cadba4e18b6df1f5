"""Sick nodes do not stop the healthy ones (R19), and the simulator notices if a part of that rule is missing."""

import re

import pytest

from exdbsim.checks import Violation
from exdbsim.runs import run_kind
from exdbsim.sick_world import FAULTS, SHAPES, SickWorld
from exdbsim.with_health import WORLDS
from exdbsql.cluster.core.phases import CANDIDATE

soak = pytest.mark.soak
TRIES = 6


def returns(value):
    return lambda *_: value


BROKEN = {
    "heartbeats without progress": ("health.Health.is_stalled", returns(False), "three/leader/hung disk", "too long"),
    "silence during work": ("long_work.LongWork.messages", returns([]), "three/all/hiccups", "need"),
    "unsaved term": ("persistence.Persistence.has_saved_term", True, "five/leader/very slow disk", "unsaved term"),
    "no handover": ("leader.Leader.hand_over", returns(None), "three/leader/full", "still leads"),
    "handover in circles": (
        "gray_failures.GrayFailureDetector._has_reported",
        returns(True),
        "three/all/full",
        "needless election",
    ),
    "no exclusion": (
        "gray_failures.GrayFailureDetector._is_barred",
        returns(False),
        "learner/last/hung apply",
        "too long",
    ),
    "lag is ignored": (
        "gray_failures.GrayFailureDetector._commit_of_age",
        returns(0),
        "three/follower/slow bulk",
        "too long",
    ),
    "disks are not compared": ("gray_failures.SLOWER_MS", 10**6, "three/leader/slow disk", "still leads|too long"),
    "absolute slowness": ("gray_failures.SLOWER_FACTOR", 0, "three/all/slow disk", "needless|too long"),
    "no time to recover together": (
        "gray_failures.GrayFailureDetector._suspect",
        returns(True),
        "three/all/slow spells",
        "needless",
    ),
    "fixed election timeouts": (
        "elections.Elections.extra_timeout_ms",
        returns(0),
        "three/all/slow disk",
        "needless|too long",
    ),
    "undelivered entries": ("health.DeliveryWatch.tick", returns(None), "three/leader/slow bulk", "too long"),
    "resigning in circles": ("health.BACKOFF", 1, "three/all/slow bulk", "needless election"),
    "no time for large rows": ("health.Health.pause_ms", 0, "three/all/large row", "need"),
    "no time for checkpoints": ("health.SERIES_SYNCS", 0, "three/all/slow checkpoints", "need"),
    "never lost": (
        "gray_failures.GrayFailureDetector._is_lost",
        returns(False),
        "one voter/follower/hung disk",
        "too long",
    ),
    "lost at once": (
        "gray_failures.GrayFailureDetector._is_lost",
        returns(True),
        "three/follower/damaged",
        "has a lease",
    ),
    "lost before the commit": (
        "gray_failures.GrayFailureDetector._is_lost",
        lambda detector, node_id: not detector.may_hold_locks(node_id),
        "three/follower/hung disk",
        "honours its locks",
    ),
    "endless probation": ("gray_failures.PROBATION_MS", 10**6, "three/follower/slow disk", "does not return"),
    "trust in old heartbeats": ("health.TRUST_MS", 10**6, "three/follower/congested link", "two sessions trust"),
    "the same on a site": ("health.SITE_TRUST_BEATS", 1000, "site/last/congested link", "two sessions trust"),
}
"""The name in cluster/core, its replacement, a scenario and the symptom."""


def play(scenario, seed):
    shape, *fault = scenario.split("/")
    SickWorld(seed, shape=shape, faults=[fault]).run()


@pytest.mark.parametrize(
    "scenario",
    [
        "three/leader/hung disk",
        "three/leader/slow disk",
        "three/follower/congested link",
        "three/all/slow checkpoints",
        "three/all/full",
        "three/all/hiccups",
        "three/all/slow spells",
        "five/all/slow spells",
        "three/all/large row",
        "three/leader/slow bulk",
        "five/leader/damaged",
        "one voter/follower/hung apply",
        "site/last/congested link",
    ],
)
def test_scenarios(scenario):
    play(scenario, 0)


@pytest.mark.parametrize(("breaks_ties", "candidates"), [(True, 1), (False, 2)])
def test_pre_votes_that_cross_do_not_split_the_vote(monkeypatch, breaks_ties, candidates):
    class Crossing(SickWorld):
        def strike_some(self, *_):
            rivals = [node for node in self.nodes if node is not self.leader()]
            self.disconnect(self.leader())
            self.run_until(self.now + 20)
            for node in rivals:
                self.when_awake(node, node.replica.core.elections.time_out)
            self.run_until(self.now + 3 * self.distance_ms - 10)
            assert sum(node.replica.core.role == CANDIDATE for node in rivals) == candidates

    if not breaks_ties:
        monkeypatch.setattr("exdbsql.cluster.core.elections.Elections._yields_to", returns(False))
    Crossing(25, shape="three", faults=[("leader", "silent link")]).run()


@soak
@pytest.mark.parametrize("scenario", sorted({one[2] for one in BROKEN.values()}))
def test_the_scenarios_of_the_broken_rules_pass_with_the_real_ones(scenario):
    for seed in range(TRIES):
        play(scenario, seed)


@soak
@pytest.mark.timeout(900)
@pytest.mark.parametrize("block", range(2 * len(SHAPES)))
def test_each_fault_in_each_shape(block):
    for seed in range(block * len(FAULTS), (block + 1) * len(FAULTS)):
        run_kind(seed, "sick")


@pytest.mark.timeout(900)
@pytest.mark.parametrize("rounds", [1, pytest.param(50, marks=soak)])
def test_other_faults_with_health(rounds):
    for seed in range(rounds * len(WORLDS)):
        run_kind(seed, "health")


@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_rule_is_detected(monkeypatch, name):
    target, value, scenario, symptom = BROKEN[name]
    monkeypatch.setattr(f"exdbsql.cluster.core.{target}", value)
    others = []  # A broken rule can violate several invariants, and the seed decides which comes first.
    for seed in range(TRIES):
        try:
            play(scenario, seed)
        except Violation as violation:
            if re.search(symptom, str(violation)):
                return
            others.append(str(violation))
    pytest.fail(f"no seed reports {symptom!r}; other violations: {others}")
