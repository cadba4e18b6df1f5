"""Lock clients and servers at a change of leader (R16)."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.sequences import SequenceServer
from exdbsql.cluster.locks.server import LockServer
from exdbsql.cluster.locks.table import GRANTED, LockRequest
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.replica.lock_epochs import NO_EPOCH
from exdbsql.cluster.state_machine import Reservation
from exdbsql.schema.isolation.lock_modes import EXCLUSIVE_LOCK, FOR_UPDATE, RELATIONS


@pytest.mark.parametrize(
    ("applied", "term", "first_epoch", "is_granted"),
    [(10, 1, (1, 5), True), (9, 1, NO_EPOCH, False), (10, 2, NO_EPOCH, False), (10, 1, (1, 6), False)],
    ids=["reached", "behind", "entries of a later term", "ended epoch"],
)
def test_a_grant_needs_the_log_of_its_server(applied, term, first_epoch, is_granted):
    log = SimpleNamespace(applied=lambda: applied, term=lambda: term, first_epoch=lambda: first_epoch, now=float)
    sent, outcomes = [], []
    client = LockClient(0, lambda message, is_urgent: sent.append(message[0]), log, WeakLocks())
    request = LockRequest((0, 1), ("row", 1), {1}, FOR_UPDATE)
    request.notify = outcomes.append
    client.connect((1, 5))
    client.acquire(request)
    client.receive((messages.OUTCOME, 1, 1, GRANTED, 10))
    client.advance()
    assert (outcomes, client.holds(request)) == ([GRANTED] * is_granted, is_granted)
    client.connect((2, 1))
    assert sent[-1] == (messages.RECLAIM if is_granted else messages.ACQUIRE)


def test_the_table_lock_of_a_commit_under_way_stays_contested():
    log, sent = SimpleNamespace(appended=lambda: 0, position_for=lambda *_: 0), []
    server = LockServer(0, [1], lambda node_id, message: sent.append(message), log, None)
    lock = messages.to_wire(LockRequest((1, 1), RELATIONS, {7}, EXCLUSIVE_LOCK))
    server.connect(1)
    server.receive(1, (messages.RECLAIM_COMMITTING, (lock,)))
    server.receive(1, (messages.RECLAIM, (), 0))
    assert [message[2] for message in sent if message[0] == messages.CONTESTED] == [(7,)]
    assert RELATIONS in server.table.guarded


def test_a_node_that_keeps_reconnecting_does_not_delay_all_locks_for_ever():
    server = LockServer(0, [1], lambda *_: None, None, None)
    for tenth in range(0, 32, 2):
        server.table.now = tenth / 10
        server.connect(1)
        server.disconnect(1)
        assert tenth > 20 or server.overdue() == []
    assert server.overdue() == [1]


def test_values_that_are_reserved_during_a_hand_over_are_returned():
    store, host, answers = Mock(), Mock(now=lambda: 0), []
    SequenceServer(1, store, host).ask((0, 1), 7, 1, answers.append)
    _, settle = host.propose.call_args.args
    host.accepts.return_value = False
    settle(reservation := Reservation(7, range(1, 33), 0, None, None))
    store.returning.assert_called_once_with(reservation, 0)
    assert (host.propose.call_args.args[0], answers) == (store.returning.return_value, [])
