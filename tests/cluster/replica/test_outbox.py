"""When a node resends its proposals."""

import pytest
from replicas import cluster_of

from exdbsql.cluster.replica.outbox import FASTEST_BYTES_PER_MS, LONGEST_TRAVEL_MS, SLOWEST_BYTES_PER_MS, Outbox

RETRY_MS, STEP_MS, MB = 1200, 4, 1 << 20
FIRST_WAIT_MS = RETRY_MS + MB // FASTEST_BYTES_PER_MS


class Sender:
    """An outbox with one route and a clock."""

    def __init__(self, is_site=False):
        self.outbox, self.now = Outbox(is_site), 0
        self.send(1)
        self.settle(10 * RETRY_MS)

    def take(self):
        return self.outbox.take((0, 1), self.now, RETRY_MS)

    def send(self, size):
        self.number = self.outbox.add(0, bytes(size))
        assert self.take()

    def settle(self, idle_ms):
        self.outbox.settle(self.number)
        self.now += idle_ms

    def waits_ms(self, count):
        """The intervals before so many resends."""
        found, began = [], self.now
        while len(found) < count:
            self.now += STEP_MS
            if self.take():
                found.append(self.now - began)
                began = self.now
        return found


def test_the_wait_for_a_large_proposal_grows_up_to_a_limit():
    sender = Sender()
    sender.send(MB)
    waits_ms = sender.waits_ms(6)
    assert (waits_ms[0], waits_ms[-1]) == (FIRST_WAIT_MS, RETRY_MS + LONGEST_TRAVEL_MS)


@pytest.mark.parametrize("timeouts", [0, 5])
def test_a_small_proposal_does_not_wait_for_a_settled_large_one(timeouts):
    sender = Sender()
    sender.send(16 * MB)
    sender.waits_ms(timeouts)
    sender.settle(RETRY_MS)
    sender.send(100)
    assert sender.waits_ms(5) == [RETRY_MS] * 5


@pytest.mark.parametrize(
    ("stalled_size", "idle_ms", "has_quick_commit"),
    [(100, RETRY_MS, False), (MB, 3 * LONGEST_TRAVEL_MS, False), (MB, RETRY_MS, True)],
)
def test_the_rate_recovers_after_a_stall(stalled_size, idle_ms, has_quick_commit):
    sender = Sender()
    sender.send(stalled_size)
    sender.waits_ms(5)
    sender.settle(idle_ms)
    if has_quick_commit:
        sender.send(MB)
        sender.settle(RETRY_MS)
    sender.send(MB)
    assert sender.waits_ms(1) == [FIRST_WAIT_MS]


def test_a_site_counts_the_time_to_travel_once():
    sender = Sender(is_site=True)
    sender.send(MB // 4)
    assert sender.waits_ms(2) == [RETRY_MS + MB // 4 // SLOWEST_BYTES_PER_MS] * 2


def test_a_follower_resends_when_its_leader_connects_again():
    cluster = cluster_of(1, 1, 1)
    leader = cluster.leader()
    follower = (leader + 1) % 3
    cluster.cut.add(frozenset((leader, follower)))
    number = cluster.nodes[follower].submit(bytes(MB))
    cluster.run(for_ms=20)
    cluster.part(leader, follower)
    cluster.heal()
    cluster.run(lambda: number in cluster.outcomes[follower], for_ms=500)


def test_a_leader_appends_its_own_proposal_once():
    cluster = cluster_of(1, 1, 1)
    replica = cluster.nodes[cluster.leader()]
    replica.applier.apply_to = lambda last: None
    replica.submit(b"slow")
    cluster.run(for_ms=5000)
    log = replica.core.log
    assert [entry.data for entry in log.entries_from(log.base_index + 1)].count(b"slow") == 1
