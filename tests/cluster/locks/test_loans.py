"""When the lock server lends and recalls, and what a client grants under a loan."""

from collections import deque
from types import SimpleNamespace

import pytest

from exdbsql.cluster.locks import messages
from exdbsql.cluster.locks.client import LockClient
from exdbsql.cluster.locks.loans import IDLE_S, LONGEST_QUIET_S, QUIET_S
from exdbsql.cluster.locks.overlap import ALL
from exdbsql.cluster.locks.sequences import Drawn
from exdbsql.cluster.locks.server import LockServer
from exdbsql.cluster.locks.table import BUSY, DEADLOCK, GRANTED, IMPLICIT_WAIT_S, LockRequest
from exdbsql.cluster.locks.weak import WeakLocks
from exdbsql.cluster.replica.lock_epochs import NO_EPOCH
from exdbsql.schema.isolation import lock_modes as modes
from exdbsql.schema.isolation.lock_modes import FOR_UPDATE, KEY_SHARE, REPLACED, UPDATED

ROWS, OTHER_ROWS = ("row", 1), ("row", 2)
A, A2, B, NEAR = (1, 1), (1, 2), (2, 1), (3, 1)


class Cluster:
    """A server, two distant nodes and a near one. Messages wait for `deliver`. The object also serves as every log."""

    def __init__(self):
        self.time, self.in_doubt, self.queue, self.paused = 100.0, False, deque(), set()
        sequences = SimpleNamespace(
            ask=lambda owner, sequence, number, answer: answer(Drawn(5, 1, 1, (1, 1))), withdraw=bool, tick=bool
        )
        self.server = LockServer(self.time, [], self.to_client, self, sequences)
        self.clients = {node: LockClient(node, self.sender(node), self, WeakLocks()) for node in (1, 2, 3)}
        for node, client in self.clients.items():
            self.server.connect(node)
            client.connect((1, node))
        self.wait(0)

    applied = appended = staticmethod(lambda: 0)
    term = staticmethod(lambda: 1)
    first_epoch = staticmethod(lambda: NO_EPOCH)
    position_for = staticmethod(lambda *_: 0)
    far_nodes = staticmethod(lambda: (1, 2))

    def now(self):
        return self.time

    def is_in_doubt(self):
        return self.in_doubt

    def to_client(self, node, message):
        self.queue.append((node, lambda: self.clients[node].receive(message)))

    def sender(self, node):
        return lambda message, is_urgent: self.queue.append((node, lambda: self.server.receive(node, message)))

    def deliver(self):
        kept = deque()
        while self.queue:
            node, action = entry = self.queue.popleft()
            kept.append(entry) if node in self.paused else action()
        self.queue = kept

    def wait(self, seconds):
        self.time = self.server.table.now = self.time + seconds
        self.server.tick()
        for node in self.clients.keys() - self.paused:
            self.clients[node].tick()
        self.deliver()

    def ask(self, owner, keys, mode=UPDATED, space=ROWS, waits=True, **attributes):
        """Return the request. Its `outcomes` has an element if the node has granted it itself."""
        request = LockRequest(owner, space, keys, mode, waits)
        vars(request).update(attributes, outcomes=[])
        request.notify = request.outcomes.append
        self.clients[owner[0]].acquire(request)
        return request

    def lock(self, *arguments, **options):
        """Return "borrowed", "waiting" or the leader's outcome."""
        outcomes = self.ask(*arguments, **options).outcomes
        is_borrowed = bool(outcomes)
        self.deliver()
        return "borrowed" if is_borrowed else outcomes[0] if outcomes else "waiting"

    def release(self, owner):
        self.clients[owner[0]].release(owner)
        self.deliver()

    def loans(self):
        return {(lock.owner[0], lock.mode) for lock in self.server.table.listing() if lock.owner[1] < 0}


@pytest.fixture
def cluster():
    return Cluster()


def test_only_the_first_request_of_a_distant_node_goes_to_the_leader(cluster):
    assert [cluster.lock(A, [key]) for key in range(3)] == [GRANTED, "borrowed", "borrowed"]
    assert cluster.lock(A2, [7]) == "borrowed"
    assert [cluster.lock(NEAR, [key], space=OTHER_ROWS) for key in range(2)] == [GRANTED, GRANTED]
    assert cluster.loans() == {(1, UPDATED)}


@pytest.mark.parametrize(
    ("lent", "wanted", "is_covered"),
    [
        (FOR_UPDATE, modes.NO_KEY_UPDATE, True),
        (REPLACED, UPDATED, True),
        (FOR_UPDATE, UPDATED, False),
        (UPDATED, KEY_SHARE, True),
        (UPDATED, modes.PROBE, True),
        (UPDATED, REPLACED, False),
        (KEY_SHARE, modes.PROBE, False),
        (modes.SHARED, UPDATED, False),
        (FOR_UPDATE, modes.COMMIT, False),
    ],
)
def test_a_loan_covers_the_weaker_modes(cluster, lent, wanted, is_covered):
    cluster.lock(A, [1], lent)
    assert cluster.lock(A, [2], wanted) == ("borrowed" if is_covered else GRANTED)


@pytest.mark.parametrize(
    ("space", "key", "mode"),
    [
        ((modes.ADVISORY, ""), 1, modes.EXCLUSIVE_LOCK),
        ((modes.EXCLUSION, 1, ("=",)), (1,), modes.EXCLUSIVE),
        (ROWS, 1, modes.CLAIM),
    ],
)
def test_other_locks_are_not_lent(cluster, space, key, mode):
    assert cluster.lock(A, [key], mode, space) == GRANTED
    assert not cluster.loans()


def test_a_lock_on_all_rows_comes_from_the_leader_and_excludes_local_grants(cluster):
    cluster.lock(A, [1])
    assert cluster.lock(A, [ALL]) == GRANTED
    assert cluster.lock(A2, [2]) == "waiting"


def test_a_session_waits_at_the_leader_for_one_of_its_own_node(cluster):
    cluster.lock(A, [1])
    cluster.lock(A, [2])
    waiting = cluster.ask(A2, [2])
    cluster.deliver()
    assert not waiting.outcomes
    cluster.release(A)
    assert (waiting.outcomes, cluster.loans()) == ([GRANTED], {(1, UPDATED)})


@pytest.mark.parametrize(("key", "outcome"), [(2, BUSY), (3, GRANTED)])
def test_nowait_awaits_the_recall(cluster, key, outcome):
    cluster.lock(A, [1])
    cluster.lock(A, [2])
    assert cluster.lock(NEAR, [key], waits=False) == outcome
    assert not cluster.loans()


def test_skip_locked_awaits_the_recall_and_skips_the_reported_rows(cluster):
    cluster.lock(A, [1])
    cluster.paused = {1}
    cluster.ask(A, [2])
    request = cluster.ask(NEAR, [1, 2, 3, 4], waits=False, most=1)
    cluster.deliver()
    assert not request.outcomes
    cluster.paused = set()
    cluster.deliver()
    assert (request.outcomes, request.keys) == ([GRANTED], {3})


def test_skip_locked_under_a_loan_skips_the_rows_of_the_own_node(cluster):
    cluster.lock(A, [1, 3])
    request = cluster.ask(A2, [1, 2, 3, 4, 5], waits=False, most=2)
    assert (request.outcomes, request.keys) == ([GRANTED], {2, 4})
    assert cluster.lock((1, 3), [1, 2], waits=False, most=1) == BUSY


def test_a_deadlock_through_a_borrowed_lock_is_detected(cluster):
    cluster.lock(A, [1])
    assert cluster.lock(A, [2]) == "borrowed"
    cluster.lock(B, [1], space=OTHER_ROWS)
    assert cluster.lock(A, [1], space=OTHER_ROWS) == "waiting"
    assert cluster.lock(B, [2]) == DEADLOCK


def test_all_nodes_borrow_key_share_and_a_new_key_recalls_none(cluster):
    assert [cluster.lock(owner, [key], KEY_SHARE) for key in (1, 2) for owner in (A, B)][2:] == ["borrowed"] * 2
    assert cluster.lock(NEAR, [3], REPLACED, is_new=True) == cluster.lock(NEAR, [1]) == GRANTED
    assert cluster.loans() == {(1, KEY_SHARE), (2, KEY_SHARE)}
    assert cluster.lock(NEAR, [2], REPLACED) == "waiting"
    assert not cluster.loans()


def test_a_new_key_recalls_the_loan_of_another_inserter(cluster):
    cluster.lock(A, [1], REPLACED, is_new=True)
    assert cluster.lock(A, [2], REPLACED, is_new=True) == "borrowed"
    assert cluster.lock(B, [2], REPLACED, is_new=True) == "waiting"


def test_a_lock_that_expires_excludes_the_loans_of_its_own_node(cluster):
    cluster.lock(A, [1])
    assert cluster.lock(A2, [2], modes.PRIORITY, lease_s=10) == GRANTED
    assert cluster.lock(A, [3]) == GRANTED
    assert cluster.lock(A, [2]) == "waiting"


@pytest.mark.parametrize(("lent", "has_locks"), [(REPLACED, False), (KEY_SHARE, True)])
def test_a_draw_does_not_lock_a_key_that_its_node_may_grant(cluster, lent, has_locks):
    cluster.lock(A, [1], lent)
    cluster.server.receive(1, (messages.DRAW, 2, 9, 3, 1, (), (ROWS,)))
    assert any(lock.owner == A2 for lock in cluster.server.table.listing()) == has_locks


def test_an_optimistic_commit_outwaits_a_silent_borrower_without_a_conflict(cluster):
    cluster.lock(A, [1])
    cluster.release(A)
    cluster.paused = {1}
    commit = cluster.ask(NEAR, [1], modes.COMMIT)
    cluster.deliver()
    cluster.wait(3 * IMPLICIT_WAIT_S)
    assert (commit.outcomes, ROWS in cluster.server.table.guarded) == ([], True)
    cluster.paused = set()
    cluster.deliver()
    assert commit.outcomes == [GRANTED]


def test_an_unused_loan_is_returned(cluster):
    cluster.lock(A, [0])
    for key in 1, 2:
        cluster.wait(IDLE_S * 0.9)
        assert cluster.lock(A, [key]) == "borrowed"
    cluster.wait(IDLE_S * 1.01)
    assert not cluster.loans()
    assert [cluster.lock(A, [key]) for key in (3, 4)] == [GRANTED, "borrowed"]


def test_a_node_that_was_paused_or_is_in_doubt_asks_the_leader(cluster):
    cluster.lock(A, [1])
    cluster.time += 2 * IDLE_S
    assert cluster.lock(A, [2]) == GRANTED
    cluster.lock(B, [1], space=OTHER_ROWS)
    cluster.in_doubt = True
    cluster.wait(0)
    assert not cluster.loans()


def test_each_recall_doubles_the_quiet_time_until_recalls_cease(cluster):
    def recall_and_wait(seconds):
        cluster.lock(NEAR, [9])
        cluster.release(NEAR)
        cluster.wait(seconds)
        cluster.lock(A, [1])
        cluster.release(A)
        return bool(cluster.loans())

    waits = [0.9, 1.1, 1.9, 2.1, 3.9, 4.1]
    assert [recall_and_wait(factor * QUIET_S) for factor in waits] == [False, True] * 3
    cluster.wait(3 * LONGEST_QUIET_S)
    assert recall_and_wait(1.1 * QUIET_S)


def borrowed_and_unreported(cluster, key):
    """Node 1 has granted A a key, and its messages are held back."""
    cluster.lock(A, [0])
    cluster.paused = {1}
    assert cluster.lock(A, [key]) == "borrowed"


def resume(cluster):
    cluster.paused = set()
    cluster.deliver()


def test_a_session_with_local_reads_neither_gets_nor_uses_a_loan(cluster):
    assert (cluster.lock(A, [1], refuses_loans=True), cluster.loans()) == (GRANTED, set())
    cluster.lock(A2, [2])
    assert (cluster.lock(A, [3], refuses_loans=True), cluster.loans()) == (GRANTED, {(1, UPDATED)})


def test_each_waiter_for_a_recalled_row_learns_that_it_waits_for_a_session(cluster):
    borrowed_and_unreported(cluster, 1)
    first, second = [], []
    cluster.ask(B, [2], on_blocked=first.append)
    cluster.ask(NEAR, [2], on_blocked=second.append)
    cluster.deliver()
    assert first == second == []
    resume(cluster)
    assert (first, second) == ([False], [True])


@pytest.mark.parametrize("options", [{}, {"most": 1}], ids=["NOWAIT", "SKIP LOCKED"])
def test_a_request_that_only_awaits_a_recall_is_in_no_deadlock(cluster, options):
    cluster.lock(NEAR, [1], space=OTHER_ROWS)
    borrowed_and_unreported(cluster, 1)
    waiting, refused = cluster.ask(A, [1], space=OTHER_ROWS), cluster.ask(NEAR, [1], waits=False, **options)
    cluster.deliver()
    resume(cluster)
    assert (waiting.outcomes, refused.outcomes) == ([], [BUSY])


def test_no_request_queues_behind_skip_locked(cluster):
    borrowed_and_unreported(cluster, 1)
    skipping, commit = cluster.ask(NEAR, [1, 2], waits=False, most=1), cluster.ask(B, [1], modes.COMMIT)
    cluster.deliver()
    resume(cluster)
    cluster.release(A)
    assert (skipping.keys, commit.outcomes) == ({2}, [GRANTED])


def test_a_repeated_skip_locked_awaits_all_its_candidates_again(cluster):
    cluster.position_for = lambda *_: 1
    request = cluster.ask(A, [1, 2], FOR_UPDATE, waits=False, most=1)
    cluster.deliver()
    assert (request.keys, request.outcomes) == ({1}, [])
    cluster.clients[1].connect((1, 9))
    cluster.clients[1].receive((messages.LEND, 1, ROWS, KEY_SHARE, 0))
    assert not cluster.ask(A2, [2], KEY_SHARE).outcomes


def test_a_loan_is_used_only_after_its_position(cluster):
    cluster.clients[1].receive((messages.LEND, 1, ROWS, UPDATED, 1))
    assert not cluster.ask(A, [1]).outcomes


def test_a_loan_outlasts_its_connection_until_the_node_reclaims_its_locks(cluster):
    borrowed_and_unreported(cluster, 1)
    cluster.server.sequences = None
    cluster.server.disconnect(1)
    cluster.queue.clear()
    held, free = cluster.ask(B, [1]), cluster.ask(NEAR, [2])
    cluster.deliver()
    assert (held.outcomes, free.outcomes) == ([], [])
    cluster.server.connect(1)
    cluster.clients[1].connect((1, 9))
    resume(cluster)
    assert (held.outcomes, free.outcomes) == ([], [GRANTED])
