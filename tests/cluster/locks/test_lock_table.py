"""Queue order, deadlocks, leases and scopes of the lock table."""

import random

import pytest

from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.table import BUSY, DEADLOCK, GRANTED, WAITING, LockRequest, LockTable
from exdbsql.schema.isolation.lock_modes import (
    AWAIT_WRITERS,
    COMMIT,
    CONFLICTS,
    EXCLUSIVE,
    PRIORITY,
    RELATIONS,
    ROW_EXCLUSIVE_LOCK,
    SHARED,
    UNREPORTED,
    UPDATED,
)

SPACE = ("test",)


class Table(LockTable):
    def __init__(self):
        super().__init__()
        self.outcomes, self.requests = {}, []

    def ask(self, session, keys, mode=EXCLUSIVE, **options):
        request = LockRequest((0, session), SPACE, set(keys), mode, **options)
        self.requests.append(request)
        self.outcomes[session] = self.acquire([request])
        request.notify = lambda outcome: self.outcomes.update({session: outcome})
        return self.outcomes[session]


def test_conflicts_are_symmetric():
    assert all(bool(CONFLICTS[a] & b) == bool(CONFLICTS[b] & a) for a in CONFLICTS for b in CONFLICTS)


def test_single_rows_do_not_starve_a_request_for_all():
    table = Table()
    assert [table.ask(at, keys, UPDATED) for at, keys in enumerate(("a", [ALL], "b"))] == [GRANTED, WAITING, WAITING]
    assert table.ask(0, "c", UPDATED) == GRANTED
    table.release((0, 0))
    assert (table.outcomes[1], table.outcomes[2]) == (GRANTED, WAITING)


def test_a_request_for_all_passes_a_holder_that_waits_for_it_but_gets_none_of_its_rows():
    table = Table()
    steps = (0, "a"), (1, "b"), (1, "a"), (0, [ALL]), (0, "c"), (0, "b")
    assert [table.ask(*step, UPDATED) for step in steps] == [GRANTED, GRANTED, WAITING, GRANTED, GRANTED, DEADLOCK]


def test_shared_requests_do_not_starve_an_exclusive_one():
    table = Table()
    assert [table.ask(1, "a", SHARED), table.ask(2, "a"), table.ask(3, "a", SHARED)] == [GRANTED, WAITING, WAITING]
    assert [(lock.owner[1], lock.granted) for lock in table.listing()] == [(1, True), (2, False), (3, False)]
    table.release((0, 1))
    assert (table.outcomes[2], table.outcomes[3]) == (GRANTED, WAITING)


def test_queue_order_yields_to_avoid_a_deadlock():
    table = Table()
    assert [table.ask(1, "a"), table.ask(2, "ab"), table.ask(1, "b")] == [GRANTED, WAITING, GRANTED]


def test_the_request_that_closes_a_cycle_fails():
    table = Table()
    for session, key in enumerate("abc"):
        table.ask(session, key)
    assert [table.ask(0, "b"), table.ask(1, "c"), table.ask(2, "a")] == [WAITING, WAITING, DEADLOCK]


@pytest.mark.parametrize(("mode", "lease_s", "outcome"), [(PRIORITY, 1.5, GRANTED), (EXCLUSIVE, 0, BUSY)])
def test_an_optimistic_commit_waits_for_a_bounded_time(mode, lease_s, outcome):
    table = Table()
    table.ask(1, [ALL], mode, lease_s=lease_s)
    assert table.ask(2, "a", COMMIT) == WAITING
    table.now = 2
    table.expire()
    assert table.outcomes[2] == outcome


def test_a_session_lock_outlasts_the_transaction():
    table = Table()
    table.ask(1, "a", for_session=True)
    table.release((0, 1))
    assert table.ask(2, "a") == WAITING
    table.release((0, 1), session_ends=True)
    assert table.outcomes[2] == GRANTED


def test_random_requests_never_overlap_and_always_end():
    for seed in range(150):
        rng, table = random.Random(seed), Table()
        for _ in range(40):
            session = rng.randrange(6)
            if table.outcomes.get(session) == DEADLOCK or rng.random() < 0.15:
                table.outcomes.pop(session, None)
                table.release((0, session))
            elif table.outcomes.get(session) != WAITING:
                table.ask(session, rng.sample([*"abcde", ALL], rng.randint(1, 2)), rng.choice([SHARED, EXCLUSIVE]))
            held = list(table.held())
            for a, b in ((a, b) for a in held for b in held if a.owner != b.owner and a.conflicts(b.mode, b.keys)):
                assert a.keys.isdisjoint(b.keys)
                whole, single = (a, b) if ALL in a.keys else (b, a)
                assert any(one.owner == whole.owner and single.owner in one.passed for one in table.requests)
        while running := [session for session, outcome in table.outcomes.items() if outcome != WAITING]:
            del table.outcomes[running[0]]
            table.release((0, running[0]))
        assert table.listing() == [], seed


def test_a_wait_for_writers_neither_delays_nor_awaits_later_ones():
    table, outcomes = LockTable(), []

    def write(session):
        return table.acquire([LockRequest((1, session), RELATIONS, {7}, ROW_EXCLUSIVE_LOCK)])

    table.grant(LockRequest((1, -1), RELATIONS, {7}, UNREPORTED))
    table.acquire([LockRequest((0, 1), RELATIONS, {7}, AWAIT_WRITERS)])
    table.notify_later((0, 1), outcomes.append)
    assert write(1) == GRANTED
    table.release((1, -1))
    assert (write(2), outcomes) == (GRANTED, [])
    table.release((1, 1))
    assert (outcomes, [lock.owner for lock in table.listing()]) == ([GRANTED], [(1, 2)])


def test_a_table_stays_contested_while_an_earlier_request_of_its_call_waits():
    table = LockTable()
    table.acquire([LockRequest((1, 1), RELATIONS, {7}, ROW_EXCLUSIVE_LOCK)])
    table.acquire([LockRequest((0, 1), RELATIONS, {one}, AWAIT_WRITERS) for one in (7, 8)])
    assert table.strong_tables() == {7, 8}
