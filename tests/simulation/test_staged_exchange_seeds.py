"""Exchanges in many steps stay atomic when the origin, a peer or the leader is killed in any phase (R11)."""

import pytest
from long_runs import soak

from exdbsim.runs import counts_of, first_broken, run_kind
from exdbsim.staged_exchanges import KILLS, ROUND


@pytest.mark.parametrize("kind", ["staged", "staged-durable"])
def test_exchanges_in_steps_are_atomic(kind):
    assert sum(run_kind(seed, kind).ended[True] for seed in (1, 37, 2 * ROUND - 2)) > 0


def test_an_outdated_scan_is_found():
    assert first_broken([1, 37, 2 * ROUND - 2], "scans-stay-cached", "outdated scan", "staged") is not None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "command", "phase", "role"),
    [
        *(("staged-durable", *kill) for kill in KILLS),
        *(soak("staged", *kill) for kill in KILLS if kill[1] != "logging"),
    ],
)
def test_a_node_is_killed(kind, command, phase, role):
    kill = command, phase, role
    seeds = range(3 * KILLS.index(kill) + 1, 40 * ROUND, 2 * ROUND)
    assert any(kill in run_kind(seed, kind).kills for seed in seeds)


@pytest.mark.soak
@pytest.mark.parametrize(
    ("bug", "first", "says"),
    [
        ("no-version-gap", 6, "shows a part of an exchange"),
        ("preimages-are-pruned", 6, "shows a part of an exchange"),
        ("dots-are-not-allocated", 2, "does not cover"),
        ("keys-are-not-reserved", 1, "the change is not there"),
        ("ships-the-newest-rows", 36, "which names"),
        ("tasks-are-not-cancelled", 10, "which had ended"),
        ("pieces-are-not-logged", 1, "the change is not there"),
        ("commit-is-not-logged", 1, "that were on its disk"),
    ],
)
def test_a_bug_is_found(bug, first, says):
    assert first_broken(range(first, first + ROUND), bug, says, "staged-durable") is not None


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(4, 9), marks=pytest.mark.slow), pytest.param(range(2 * ROUND), marks=pytest.mark.soak)],
    ids=["few", "many"],
)
def test_checkpoints_and_ddl_may_interrupt_an_exchange(seeds):
    assert counts_of("interrupted", seeds).keys() == {"checkpoints", "alterations"}


@pytest.mark.soak
@pytest.mark.parametrize("bug", ["ddl-ignores-the-installation", "logging-ignores-checkpoints"])
def test_a_bug_in_an_interruption_is_found(bug):
    """Each bug has several symptoms. The same seeds hold without it."""
    assert first_broken(range(ROUND), bug, "", "interrupted") is not None


@pytest.mark.parametrize(
    ("kind", "seeds"),
    [
        ("placed", [112, 121]),
        pytest.param("placed-durable", [1, 6, 8, 9, 11], marks=pytest.mark.slow),
        pytest.param("placed-durable", range(2 * ROUND), marks=pytest.mark.soak),
    ],
)
def test_nodes_may_place_a_table_differently(kind, seeds):
    assert sum(run_kind(seed, kind).spills for seed in seeds) > 0


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["placed", "placed-durable"])
def test_commits_and_kills_while_an_exchange_awaits_a_flush(kind, monkeypatch):
    flushes = []
    monkeypatch.setattr("exdbsql.engine.mvcc.staged_batch.FEW_ROWS", 0)
    monkeypatch.setattr("exdbsql.engine.disk.disk.Disk.flush_steps", lambda disk: flushes.append(1) or [0] * 5)
    for seed in (1, 6, 8):
        run_kind(seed, kind)
    assert flushes


@pytest.mark.soak
@pytest.mark.parametrize(
    ("bug", "first", "says"),
    [
        ("batch-is-not-applied", 1, "which names"),
        ("dots-stay-behind", 1, "the change is not there"),
        ("spilled-keys-are-free", 8, "the change is not there"),
        ("saved-dots-are-lost", 1, "the change is not there"),
    ],
)
def test_a_bug_on_disk_is_found(bug, first, says):
    assert first_broken(range(first, first + ROUND), bug, says, "placed-durable") is not None


@pytest.mark.parametrize(
    ("kind", "seeds"),
    [
        ("cancelled", [0, 1]),
        pytest.param("cancelled-durable", [1, 2, 5], marks=pytest.mark.slow),
        pytest.param("cancelled", range(ROUND), marks=pytest.mark.soak),
        pytest.param("cancelled-durable", range(ROUND), marks=pytest.mark.soak),
    ],
)
def test_a_cancelled_exchange_is_atomic(kind, seeds):
    assert counts_of(kind, seeds).keys() >= {"aborted", "unconfirmed"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "says"),
    [
        ("cancel-overrides-the-verdict", "was told False"),
        ("cancel-awaits-the-targets", "waits for its targets"),
        ("cancel-hides-the-targets", "does not report"),
    ],
)
def test_a_bug_in_a_cancellation_is_found(bug, says):
    assert first_broken(range(1, ROUND), bug, says, "cancelled") is not None
