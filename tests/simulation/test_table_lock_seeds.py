"""Weak and strong table locks in the simulator, and faults that its checks must detect."""

import pytest

from exdbsim import table_lock_world
from exdbsim.checks import Violation
from exdbsim.table_lock_world import TableLockWorld
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.loans import Lender
from exdbsql.cluster.locks.table import LockTable
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.schema.isolation.lock_modes import AWAIT_WRITERS, COMMIT_REWRITE, STRONG, UNREPORTED


@pytest.mark.parametrize("seed", range(20))
def test_seed(seed):
    TableLockWorld(seed).run()


@pytest.mark.soak
@pytest.mark.parametrize("first", range(100, 1100, 100))
def test_many_seeds(first):
    for seed in range(first, first + 100):
        TableLockWorld(seed).run()


@pytest.fixture
def with_rewrites(monkeypatch):
    monkeypatch.setattr(table_lock_world, "STRONG", (COMMIT_REWRITE, *table_lock_world.STRONG[1:]))


@pytest.mark.parametrize("seed", range(10))
def test_seed_with_optimistic_rewrites(with_rewrites, seed):
    TableLockWorld(seed).run()


def test_a_rewrite_that_overlooks_weak_locks_is_detected(with_rewrites, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.locks.table.STRONG", STRONG & ~COMMIT_REWRITE)
    with pytest.raises(Violation, match="both hold"):
        [TableLockWorld(seed).run() for seed in range(100)]


def report_nothing(contest):
    return lambda *arguments, **options: contest(*arguments, **options)[:0]


def overtake_releases(contest):
    def broken(weak, *arguments, **options):
        calls, weak.calls = weak.calls, ()
        found, weak.calls = contest(weak, *arguments, **options), calls
        return found

    return broken


def ignore_position(report):
    return lambda client, serial, tables, _: report(client, serial, tables, 0)


def skip_placeholders(grant):
    return lambda table, request: None if request.mode == UNREPORTED else grant(table, request)


def choose_writers_early(blocker):
    def broken(table, request):
        if request.mode == AWAIT_WRITERS and request.writers is None:
            request.writers = {hold[0] for hold in table._holders(request)}
        return blocker(table, request)

    return broken


def do_nothing(_):
    return lambda *_: None


@pytest.mark.parametrize(
    ("target", "method", "breaker", "symptom"),
    [
        pytest.param(WeakLocks, "contest", report_nothing, "both hold|not awaited", id="no report of weak locks"),
        pytest.param(WeakLocks, "contest", overtake_releases, "both hold|not awaited", id="report before a release"),
        pytest.param(
            LockClient, "_report_weak", ignore_position, "before its node has applied", id="contest ends early"
        ),
        pytest.param(LockTable, "grant", skip_placeholders, "both hold|not awaited", id="no placeholder locks"),
        pytest.param(LockTable, "_blocker", choose_writers_early, "not awaited", id="writers before the reports"),
        pytest.param(LockTable, "expire", do_nothing, "wait for ever", id="no late cycle detection"),
        pytest.param(Lender, "end_contests", do_nothing, "locks remain.*contested", id="contest never ends"),
    ],
)
def test_a_broken_rule_is_detected(monkeypatch, target, method, breaker, symptom):
    monkeypatch.setattr(target, method, breaker(getattr(target, method)))
    first = 175 if breaker is overtake_releases else 0  # few seeds reach that race
    with pytest.raises(Violation, match=symptom):
        [TableLockWorld(seed).run() for seed in range(first, first + 100)]
