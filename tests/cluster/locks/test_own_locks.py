"""The locks that the leader's own sessions take without a message."""

from types import SimpleNamespace

import pytest

from exdbsql.cluster.locks.service import LockService
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.replica.lock_epochs import NO_EPOCH
from exdbsql.schema.isolation.lock_modes import EXCLUSIVE_LOCK, FOR_UPDATE, RELATIONS

ROWS = ("row", 1)


def leader(members=(0,), applied=5):
    host = SimpleNamespace(
        now=lambda: 0.0,
        members=lambda: members,
        sequence_server=lambda term: None,
        applied=lambda: applied,
        appended=lambda: 5,
        term=lambda: 1,
        first_epoch=lambda: NO_EPOCH,
        position_for=lambda node_id, at_least: at_least,
    )
    service = LockService(0, host, WeakLocks())
    service.follow(1, serves=True, peers=[])
    return service


def row(session, key):
    return LockRequest((0, session), ROWS, {key}, FOR_UPDATE)


def test_a_free_lock_is_held_guarded_and_counted():
    service = leader()
    assert service.take_if_free([row(1, 7)])
    assert service.client.holds(row(1, 7))
    assert (service.client.guarded, service.server.requests) == ({ROWS}, {0: 1})


def test_no_lock_is_taken_if_one_is_busy():
    service = leader()
    assert service.take_if_free([row(1, 7)])
    assert not service.take_if_free([row(2, 6), row(2, 7)])
    assert [lock.key for lock in service.server.table.listing()] == [7]


@pytest.mark.parametrize("state", [{"members": (0, 1)}, {"applied": 4}], ids=["unreclaimed locks", "unapplied commit"])
def test_a_new_leader_waits(state):
    assert not leader(**state).take_if_free([row(1, 7)])


def test_a_lock_does_not_overtake_a_release():
    service = leader()
    service.client.release((0, 1))
    assert not service.take_if_free([row(1, 7)])


def test_a_table_lock_waits_for_the_reports_of_weak_locks():
    assert not leader().take_if_free([LockRequest((0, 1), RELATIONS, {1}, EXCLUSIVE_LOCK)])
