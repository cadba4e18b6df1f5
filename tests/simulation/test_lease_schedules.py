"""R12 in schedules that random seeds rarely meet. Each also runs with its rule disabled, which must fail."""

import pytest

from exdbsim.directed import Stage
from exdbsql.cluster.core import messages as msg
from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.entries import READ_MARK, Append, AppendReply, GuardedAppend, Proposal
from exdbsql.cluster.core.leases import BARRED_LEASES, IDLE_LEASES, outlasting_ms

LEASE_MS = 200
TICK_MS = 20


class Cluster(Stage):
    """Node 0 leads. All messages arrive at once, except those of `absent` nodes, which do not tick either."""

    def __init__(self, ranks=(1, 1, 1), breaker=None):
        self.now, self.absent, self._delivered = 0, set(), 0

        def equip(replica):
            if breaker is not None:
                breaker(replica)

        super().__init__(ranks, equip, lease_ms=LEASE_MS, election_ms=100_000)
        self.stand(0)
        self.wait(TICK_MS)

    def core(self, node_id):
        return self.nodes[node_id].core

    def settle(self):
        while self._delivered < len(self.sent):
            sender, to, message = self.sent[self._delivered]
            self._delivered += 1
            if not self.absent & {sender, to}:
                self.nodes[to].step(sender, message)
                self.collect(to)

    def wait(self, duration_ms):
        for _ in range(duration_ms // TICK_MS):
            self.now += TICK_MS
            for node_id in self.nodes.keys() - self.absent:
                self.nodes[node_id].tick(self.now)
                self.collect(node_id)
            self.settle()

    def read(self, node_id):
        """Return whether the node has a lease afterwards."""
        self.nodes[node_id].begin_read("read", self.now)
        self.collect(node_id)
        self.settle()
        return self.holds(node_id)

    def holds(self, node_id):
        return self.now < self.core(node_id).lease.until_ms

    def commit(self):
        """Return the time that a commit takes."""
        began, index = self.now, self.core(0).leading.append(0, b"")
        self.collect(0)
        self.settle()
        while self.core(0).commit < index:
            self.wait(TICK_MS)
        return self.now - began

    def elect(self, node_id):
        self.core(node_id).elections.stand(transfer=True)
        self.collect(node_id)
        self.settle()
        return self.core(node_id).leader == node_id


def forgets_promises(replica):
    replica.core.promise._renewed_ms = 0


def keeps_leases(replica):
    replica.core.lease.drop = lambda: None


@pytest.mark.parametrize("breaker", [None, forgets_promises])
def test_a_restarted_leader_elects_nobody_while_its_grant_may_last(breaker):
    cluster = Cluster(breaker=breaker)
    assert cluster.read(1)
    cluster.crash(0)
    for other in (1, 2):
        cluster.exchange(msg.Ask, msg.Answer, 0, other)
    cluster.absent = {1}
    cluster.core(0).enter("normal")  # as a durable node would be
    assert cluster.elect(2) == (breaker is not None)
    assert cluster.holds(1)
    cluster.wait(outlasting_ms(LEASE_MS) + 3 * TICK_MS)
    assert cluster.leads(2, 2) and not cluster.holds(1)


@pytest.mark.parametrize("breaker", [None, keeps_leases])
def test_a_holder_that_votes_gives_up_its_lease(breaker):
    cluster = Cluster(breaker=breaker)
    assert cluster.read(1)
    cluster.absent = {0}
    assert cluster.elect(2)
    assert cluster.holds(1) == (breaker is not None)


@pytest.mark.parametrize("breaker", [None, keeps_leases])
def test_a_lease_ends_with_the_configuration_whose_quorum_backed_it(breaker):
    cluster = Cluster((1, 0, 0), breaker)
    assert cluster.read(1)
    cluster.nodes[0].change_member(Member(2, "n2", 5))
    cluster.collect(0)
    cluster.settle()
    cluster.absent = {0, 1}
    assert cluster.elect(2), "node 2 is a quorum now, and has promised nothing"
    assert cluster.holds(1) == (breaker is not None)


def test_a_transfer_waits_for_the_lease_of_an_absent_follower():
    cluster = Cluster()
    assert cluster.read(1)
    cluster.absent = {1}
    cluster.nodes[0].transfer_leadership(2)
    cluster.collect(0)
    while cluster.holds(1):
        assert not cluster.leads(2, 2)
        cluster.wait(TICK_MS)
    cluster.wait(4 * TICK_MS)
    assert cluster.leads(2, 2)


@pytest.mark.parametrize("rank", [0, 1], ids=["learner", "voter"])
def test_a_paused_holder_delays_commits_once(rank):
    cluster = Cluster((1, 1, rank))
    assert cluster.read(2) and cluster.commit() == 0
    cluster.absent = {2}
    assert LEASE_MS <= cluster.commit() <= outlasting_ms(LEASE_MS) + 2 * TICK_MS
    assert cluster.commit() == 0
    cluster.absent = set()
    cluster.wait(LEASE_MS)
    cluster.core(2).reads.finished.clear()
    assert not cluster.read(2) and cluster.core(2).reads.finished == ["read"], "it uses ReadIndex for a while"
    cluster.wait(BARRED_LEASES * LEASE_MS)
    assert cluster.read(2)


def test_holders_acknowledge_a_commit_index_with_the_next_heartbeat():
    cluster = Cluster()
    assert cluster.read(1) and cluster.read(2)
    first = len(cluster.sent)
    cluster.nodes[0]._append(0, 1000, (Proposal(READ_MARK, 1, 0, b""),))
    cluster.collect(0)
    cluster.settle()
    assert [type(m) for sender, to, m in cluster.sent[first:] if 1 in (sender, to)] == [
        GuardedAppend,
        AppendReply,
        GuardedAppend,
    ]
    assert cluster.core(1).lease.is_current(cluster.now)
    cluster.wait(LEASE_MS)
    assert not any(type(m) is Append for _, _, m in cluster.sent[first:]), "nothing is taken for lost"
    assert cluster.core(0).leading.progress[1].commit == cluster.core(0).commit


def test_a_read_behind_an_uncommitted_entry_needs_no_turn_before_the_commit():
    cluster = Cluster()
    assert cluster.read(1) and cluster.read(2)
    reader, reads = cluster.nodes[1], cluster.core(1).reads
    reads.finished.clear()
    cluster.absent = {2}
    cluster.core(0).leading.append(0, b"")
    cluster.collect(0)
    cluster.settle()
    reader.begin_read("waits", cluster.now)
    assert not reader.has_ready and not reads.finished
    cluster.wait(2 * LEASE_MS)
    assert reads.finished == ["waits"]
    for now in (cluster.now, None):
        reader.begin_read("needs a turn", now)
        assert reader.has_ready
        cluster.collect(1)


def test_a_cluster_without_readers_pays_nothing():
    cluster = Cluster()
    assert cluster.read(0) and cluster.read(1)
    cluster.wait((IDLE_LEASES + 2) * LEASE_MS)
    first = len(cluster.sent)
    cluster.absent = {1}
    assert cluster.commit() == 0
    cluster.wait(LEASE_MS)
    assert cluster.elect(2)
    assert not {type(m) for _, _, m in cluster.sent[first:]} & {GuardedAppend, msg.ReadRequest, msg.LeaderCheck}


def test_the_reads_of_a_turn_share_one_request_and_no_entry():
    cluster = Cluster()
    first, last_index = len(cluster.sent), cluster.core(0).log.last_index
    for token in range(10):
        cluster.nodes[1].begin_read(token)
    cluster.collect(1)
    cluster.settle()
    assert cluster.core(1).reads.finished == list(range(10))
    assert [type(m) for _, _, m in cluster.sent[first:]] == [msg.ReadRequest, msg.ReadReply]
    assert cluster.core(0).log.last_index == last_index
