"""The lock client and its channel, without a server."""

from types import SimpleNamespace

import pytest

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.channel import RESEND_TICKS, Channel
from exdbsql.cluster.locks.client import CommitLocks, LockClient
from exdbsql.cluster.locks.table import GRANTED, LockRequest
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.replica.lock_epochs import NO_EPOCH
from exdbsql.cluster.state_machine import Origin
from exdbsql.schema.isolation.lock_modes import FOR_UPDATE

EPOCH, OWNER = (1, 5), (0, 1)


@pytest.fixture
def node():
    """A client that holds one lock. The object also serves as its log."""
    node = SimpleNamespace(applied=lambda: 10, term=lambda: 1, first_epoch=lambda: NO_EPOCH, sent=[])
    node.now, node.is_in_doubt = float, bool
    node.client = LockClient(0, lambda message, is_urgent: node.sent.append(message[0]), node, WeakLocks())
    node.lock = LockRequest(OWNER, ("row", 1), {1}, FOR_UPDATE)
    node.lock.notify = lambda outcome: None
    node.client.connect(EPOCH)
    node.client.acquire(node.lock)
    node.client.receive((messages.OUTCOME, 1, 1, GRANTED, 10))
    node.sent.clear()
    return node


def test_a_lock_that_a_new_server_refuses_is_reported_and_ends_its_epoch(node):
    client, lost = node.client, []
    client.on_lost = lost.append
    client.connect((2, 1))
    assert client.holds(node.lock) and not client.has_ended(EPOCH)
    client.receive((messages.LOST, messages.to_wire(node.lock)))
    assert [(one.owner, one.keys) for one in lost] == [(OWNER, {1})]
    assert not client.holds(node.lock)
    assert client.has_ended(EPOCH) and not client.has_ended((2, 1))


def test_the_locks_of_a_commit_in_doubt_are_released_once(node):
    node.settle = lambda origin: False
    node.client.keep_in_doubt(CommitLocks(OWNER, origin=Origin(0, 1, 7)), ())
    node.client.tick()
    assert node.sent == [messages.RECLAIM_COMMITTING]
    node.settle = lambda origin: True
    node.client.tick()
    node.client.tick()
    assert node.sent == [messages.RECLAIM_COMMITTING, messages.RELEASE]


def test_a_message_without_an_answer_is_acknowledged_and_not_resent():
    deliveries = []
    sender = Channel(EPOCH, lambda packet: deliveries.append(receiver.receive(*packet[2:])))
    receiver = Channel(EPOCH, lambda packet: sender.receive(*packet[2:]))
    sender.send(("once",))
    for _ in range(3 * RESEND_TICKS):
        sender.tick()
        receiver.tick()
    assert deliveries == [[("once",)]]
