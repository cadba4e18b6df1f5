"""The lock protocol in the simulator, and faults that its checks must detect."""

import pytest

from exdbsim.checks import Violation
from exdbsim.lock_world import AdvisoryWorld, EscalationWorld, LockWorld
from exdbsql.cluster.locks.channel import Channel
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.server import LockServer
from exdbsql.cluster.locks.table import LockTable


@pytest.mark.parametrize("seed", [*range(10), 109, 127])
def test_seed(seed):
    LockWorld(seed).run()


@pytest.mark.soak
@pytest.mark.parametrize("first", range(100, 1100, 100))
def test_many_seeds(first):
    for seed in range(first, first + 100):
        LockWorld(seed).run()


@pytest.mark.soak
@pytest.mark.parametrize(
    ("target", "method", "result", "symptom"),
    [
        (LockServer, "_note_applied", None, "lost a conflict"),
        (LockTable, "_holders", [], "both hold|lost a conflict"),
        (LockClient, "_held_locks", (), "both hold|lost a conflict"),
        (LockServer, "overdue", (), "wait for ever|locks remain"),
        (LockTable, "_resolve_cycles", None, "wait for ever"),
        (Channel, "tick", None, "wait for ever|locks remain"),
    ],
    ids=[
        "stale grant",
        "unchecked grant",
        "no reclaim",
        "dead node keeps locks",
        "no deadlock detection",
        "no retransmission",
    ],
)
def test_a_broken_rule_is_detected(monkeypatch, target, method, result, symptom):
    monkeypatch.setattr(target, method, lambda *_: result)
    with pytest.raises(Violation, match=symptom):
        [LockWorld(seed).run() for seed in range(100)]


def releases_whatever_the_outcome(self):
    for owner, origin in list(self.committing.items()):
        if self._log.status_of(origin) != "unknown":
            del self.committing[owner]
            self.table.release(owner)


def reclaims_without_its_commits(self, reclaim=LockClient._reclaim):
    for owner in self._committing:
        self._held.pop((owner, False), None)
    reclaim(self)


def forgets_the_rest_after_a_wait(self, rest, notify, outcome):
    notify(outcome)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("target", "method", "broken"),
    [
        (LockServer, "release_committed", releases_whatever_the_outcome),
        (LockClient, "_reclaim", reclaims_without_its_commits),
        (LockTable, "_go_on", forgets_the_rest_after_a_wait),
    ],
)
def test_a_broken_rule_of_commits_is_detected(monkeypatch, target, method, broken):
    monkeypatch.setattr(target, method, broken)
    with pytest.raises(Violation, match="both hold|lost a conflict"):
        [LockWorld(seed).run() for seed in range(100)]


@pytest.mark.parametrize("seeds", [range(6), pytest.param(range(6, 100), marks=pytest.mark.soak)], ids=["few", "many"])
def test_advisory_seeds(seeds):
    for seed in seeds:
        AdvisoryWorld(seed).run()


@pytest.mark.parametrize("seeds", [range(6), pytest.param(range(6, 100), marks=pytest.mark.soak)], ids=["few", "many"])
def test_escalation_seeds(seeds):
    for seed in seeds:
        EscalationWorld(seed).run()


def all_rows_include_those_of_passed_holders(self, request, holders=LockTable._holders):
    has_all = any(held.owner == request.owner and ALL in held.keys for held in self.held())
    return [] if has_all else holders(self, request)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("method", "broken", "symptom"),
    [
        ("LockTable._pass_holder", lambda *_: False, "deadlock"),
        ("LockRequest.passes_all", property(lambda request: not request.waits), "both hold"),
        ("LockTable._holders", all_rows_include_those_of_passed_holders, "both hold"),
    ],
)
def test_a_broken_rule_of_escalation_is_detected(monkeypatch, method, broken, symptom):
    monkeypatch.setattr(f"exdbsql.cluster.locks.table.{method}", broken)
    with pytest.raises(Violation, match=symptom):
        [EscalationWorld(seed).run() for seed in range(100)]


def test_an_advisory_lock_that_is_revoked_without_an_entry_is_detected(monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.replica.replica.Replica.append_revocation", lambda *_: None)
    monkeypatch.setattr("exdbsql.cluster.locks.server.RECONNECT_S", 0)
    monkeypatch.setattr("exdbsql.cluster.locks.server.LINGER_S", 0.001)  # it outlasts the faults of these seeds
    with pytest.raises(Violation, match="did not notice"):
        [AdvisoryWorld(seed).run() for seed in range(100)]


def test_a_commit_releases_its_locks_without_a_further_message(monkeypatch):
    """A RELEASE that only confirms is held back until its node has something else to send."""
    held, send = {}, Channel.send

    def hold_back(channel, message, is_urgent=True):
        held.setdefault(channel, []).append(message)
        while is_urgent and held[channel]:
            send(channel, held[channel].pop(0))

    monkeypatch.setattr(Channel, "send", hold_back)
    LockWorld(1).run()
    assert any(held.values())
