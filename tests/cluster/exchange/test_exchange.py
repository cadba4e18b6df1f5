"""Scatter and gather over exchange coordinators in one process: a worked example, conflicts, and lost nodes."""

from collections import deque
from collections.abc import Callable

import msgpack
import pytest

from exdbsql.cluster.exchange import frames as exchange_frames
from exdbsql.cluster.exchange.coordinator import ExchangeCoordinator
from exdbsql.cluster.exchange.participant import TIMEOUT_CHECKS
from exdbsql.cluster.information import ExchangeReport
from exdbsql.cluster.threads.waits import cancelled
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.distribution.shipment import Phase
from exdbsql.schema.errors import (
    ClusterError,
    CommitOutcomeUnknownError,
    ConflictError,
    Error,
    IntegrityError,
    NoQuorumError,
    OperationalError,
    ProgrammingError,
)

from ..host_models import ModelStore


class Line:
    """One node's way to the others: a queue of all frames, and one log of verdicts for all."""

    def __init__(self, net: Net, node_id: int) -> None:
        self.net, self.node_id = net, node_id

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        if not self.net.linked(self.node_id, node_id):
            return False
        self.net.frames.append((self.node_id, node_id, msgpack.unpackb(msgpack.packb(frame), use_list=True)))
        return True

    def is_congested(self, node_id: int, operation: str) -> bool:
        return node_id in self.net.congested

    def run_tasks(self) -> None:
        pass

    def connected(self) -> list[int]:
        return [n for n in self.net.coordinators if n != self.node_id and self.net.linked(self.node_id, n)]

    def neighbours(self) -> frozenset[int]:
        return self.members() - {self.node_id}

    def members(self) -> frozenset[int]:
        return frozenset(self.net.coordinators)

    def waits_for(self) -> str:
        return self.net.waits_for.get(self.node_id, "")

    def propose_verdict(self, operation: str, commit: bool, done: Callable[[object], None]) -> None:
        self.net.proposals.append((operation, commit, done))

    def finish(self, failure: Error) -> None:
        self.net.failures[self.node_id] = failure


class Net:
    """Three exchange coordinators, frames between them, and verdicts decided in the order of their proposals."""

    def __init__(self, n: int = 3) -> None:
        self.frames: deque[tuple[int, int, Frame]] = deque()
        self.proposals: deque[tuple[str, bool, Callable[[object], None]]] = deque()
        self.verdicts: dict[str, bool] = {}
        self.cut: set[int] = set()
        self.failures: dict[int, Error] = {}
        self.congested: set[int] = set()
        self.quorum = True
        self.waits_for: dict[int, str] = {}
        self.coordinators: dict[int, ExchangeCoordinator] = {}
        self.stores = [ModelStore(i) for i in range(n)]
        for i in range(n):
            self.coordinators[i] = ExchangeCoordinator(i, 7 + i, self.stores[i], Line(self, i))

    def linked(self, one: int, other: int) -> bool:
        return one not in self.cut and other not in self.cut

    def deliver(self) -> None:
        while sum(one.tasks.work() for one in self.coordinators.values()) or self.frames:
            if self.frames:
                sender, to, frame = self.frames.popleft()
                if self.linked(sender, to):
                    self.coordinators[to].received(sender, frame)

    def deliver_one(self) -> None:
        sender, to, frame = self.frames.popleft()
        self.coordinators[to].received(sender, frame)

    def decide(self) -> None:
        while self.proposals:
            operation, commit, done = self.proposals.popleft()
            if not self.quorum:
                done(NoQuorumError("1 of 3"))
                return
            verdict = self.verdicts.setdefault(operation, commit)
            for coordinator in self.coordinators.values():
                coordinator.verdict(operation, verdict)
            done(verdict)

    def lose(self, node_id: int) -> None:
        self.cut.add(node_id)
        for i, coordinator in self.coordinators.items():
            if i != node_id:
                coordinator.peer_lost(node_id)
                self.coordinators[node_id].peer_lost(i)

    def run(self) -> None:
        while self.frames or (self.proposals and self.quorum):
            self.deliver()
            self.decide()

    def begin(
        self, kind: str, at: int, tables: list[str] | None, nodes: list[int] | None, keep: str | None = None
    ) -> list[object]:
        results: list[object] = []
        getattr(self.coordinators[at], kind)(tables, nodes, results.append, keep)
        return results

    def do(
        self, kind: str, at: int, tables: list[str] | None, nodes: list[int] | None, keep: str | None = None
    ) -> ExchangeReport:
        results = self.begin(kind, at, tables, nodes, keep)
        self.run()
        (result,) = results
        if isinstance(result, Exception):
            raise result
        assert isinstance(result, ExchangeReport)
        return result


A, B, C = 0, 1, 2


def test_the_worked_example_of_the_reference_with_what_travels() -> None:
    net = Net()
    net.stores[A].put("x", "x1", 1)
    net.stores[B].put("x", "x2", 2)
    assert net.do("scatter", A, ["x"], [B]).travelled == {("x", A, B): 1}
    assert net.do("gather", B, ["x"], [A, C]).travelled == {}
    net.stores[A].put("y", "y1", 1)
    step6 = net.do("scatter", A, ["x", "y"], [B, C])
    assert step6.travelled == {("y", A, B): 1, ("x", A, C): 1, ("y", A, C): 1}
    assert step6.taken == step6.travelled
    assert net.do("gather", C, ["x", "y"], [A, B]).travelled == {("x", B, C): 1}
    assert net.stores[A].values("x") == {"x1": 1}
    for node in (B, C):
        assert net.stores[node].values("x") == {"x1": 1, "x2": 2}
        assert net.stores[node].values("y") == {"y1": 1}


def test_a_deleted_row_travels_and_many_rows_travel_in_pieces() -> None:
    net = Net()
    for i in range(2500):
        net.stores[A].put("x", f"k{i}", i)
    assert net.do("scatter", A, None, None).total == 5000
    net.stores[B].put("x", "k7", None)
    assert net.do("gather", A, None, [B]).total == 1
    assert "k7" not in net.stores[A].values("x") and len(net.stores[A].values("x")) == 2499


@pytest.mark.parametrize(("kind", "origin", "other"), [("scatter", A, B), ("gather", B, A)])
@pytest.mark.parametrize("cancels", [False, True])
def test_a_sender_pauses_while_its_connection_is_congested(kind: str, origin: int, other: int, cancels: bool) -> None:
    net = Net()
    for key in range(2500):
        net.stores[A].put("x", f"k{key}", 1)
    net.congested.add(B)
    results = net.begin(kind, origin, ["x"], [other])
    net.run()
    assert net.coordinators[origin].progress(results.append) == (Phase.TRANSFERRING, 1000, 2500)
    if cancels:
        net.coordinators[origin].cancel(results.append, cancelled())
    else:
        net.congested.clear()
    net.deliver()
    net.run()
    assert isinstance(results[0], OperationalError if cancels else ExchangeReport)
    assert len(net.stores[B].values("x")) == (0 if cancels else 2500)
    assert not any(
        one.tasks or one._participant._incoming or one._participant._serving for one in net.coordinators.values()
    )


def test_a_conflict_on_one_target_voids_the_operation_on_all() -> None:
    net = Net()
    net.stores[A].put("x", "k", "a")
    net.stores[A].put("y", "other", "a")
    net.stores[C].put("x", "k", "c")
    with pytest.raises(ConflictError) as caught:
        net.do("scatter", A, None, None)
    assert (caught.value.table, caught.value.key, caught.value.winner) == ("x", "k", C)
    assert "node 2" in str(caught.value)
    assert net.stores[B].values("y") == {} and not net.stores[B].prepared and net.verdicts == {}


def test_sources_that_conflict_with_each_other_void_a_gather() -> None:
    net = Net()
    net.stores[A].put("x", "k", "a")
    net.stores[B].put("x", "k", "b")
    net.stores[A].put("y", "k", "a")
    with pytest.raises(ConflictError):
        net.do("gather", C, None, None)
    assert net.stores[C].values("x") == {} and net.stores[C].values("y") == {} and not net.stores[C].prepared


def test_a_gather_takes_the_newest_of_what_two_sources_have_seen_of_each_other() -> None:
    net = Net()
    net.stores[A].put("x", "k", "old")
    net.stores[A].put("x", "other", "a")
    net.do("gather", B, ["x"], [A])
    net.stores[B].put("x", "k", "new")
    report = net.do("gather", C, ["x"], [A, B])
    assert report.travelled == {("x", A, C): 2, ("x", B, C): 1}
    assert net.stores[C].values("x") == {"k": "new", "other": "a"}
    assert net.do("gather", C, None, None).travelled == {}
    assert net.do("gather", A, ["x"], [C]).travelled == {("x", C, A): 1}


def test_a_broken_constraint_voids_and_is_told_with_its_node() -> None:
    net = Net()
    net.stores[A].put("x", "k", "forbidden")
    with pytest.raises(IntegrityError, match="node 1"):
        net.do("scatter", A, ["x"], [B])


def test_an_unknown_table_is_told() -> None:
    net = Net()
    with pytest.raises(ProgrammingError, match="zzz"):
        net.do("scatter", A, ["zzz"], None)
    del net.stores[B].rows["y"], net.stores[B].vector["y"]
    for kind in ("scatter", "gather"):
        with pytest.raises(ProgrammingError, match="on node 1"):
            net.do(kind, A, ["y"], [B])
        net.waits_for[B] = (
            "its state"  # it has just started, and will have the table: that is no mistake of whoever asks
        )
        with pytest.raises(ClusterError, match="on node 1: the node is not ready: it waits for its state") as caught:
            net.do(kind, A, ["y"], [B])
        assert caught.value.retryable
        net.waits_for.clear()


def test_a_named_node_that_is_not_there_voids_the_operation() -> None:
    net = Net()
    net.stores[A].put("x", "k", 1)
    net.lose(C)
    with pytest.raises(ClusterError, match="node 2 cannot be reached"):
        net.do("scatter", A, None, [B, C])
    assert net.do("scatter", A, None, "connected").travelled == {("x", A, B): 1}


def test_a_target_lost_before_the_verdict_voids_the_operation() -> None:
    net = Net()
    net.stores[A].put("x", "k", 1)
    results = net.begin("scatter", A, None, None)
    while not net.stores[B].prepared:
        sender, to, frame = net.frames.popleft()
        net.coordinators[to].received(sender, frame)
    net.lose(C)
    net.run()
    assert isinstance(results[0], ClusterError)
    assert net.stores[B].values("x") == {} and not net.stores[B].prepared


def test_an_origin_that_vanished_leaves_an_abort_in_the_log() -> None:
    net = Net()
    net.stores[A].put("x", "k", 1)
    net.begin("scatter", A, None, None)
    net.deliver()
    assert net.stores[B].prepared and net.stores[C].prepared
    net.proposals.clear()  # the origin died before its proposal left
    net.lose(A)
    net.run()
    assert list(net.verdicts.values()) == [False]
    assert not net.stores[B].prepared and not net.stores[C].prepared and net.stores[B].values("x") == {}


def test_an_origin_that_was_cut_off_after_its_verdict_keeps_it() -> None:
    net = Net()
    net.stores[A].put("x", "k", 1)
    results = net.begin("scatter", A, None, None)
    net.deliver()
    net.lose(A)
    net.run()
    assert list(net.verdicts.values()) == [True]
    assert net.stores[B].values("x") == net.stores[C].values("x") == {"k": 1}
    assert results[0].unconfirmed == {B, C}


@pytest.mark.parametrize("is_in_the_log", [True, False])
def test_an_origin_that_gave_up_waiting_has_the_operation_settled(is_in_the_log: bool) -> None:
    """Its targets are connected with it all the time, so they would wait for a proposal that may never get into the log."""
    net = Net()
    net.stores[A].put("x", "k", 1)
    results = net.begin("scatter", A, None, None)
    net.deliver()
    ((operation, _, done),) = net.proposals
    net.proposals.clear()
    done(CommitOutcomeUnknownError("no quorum, and the proposal was sent", transaction_id="1"))
    assert isinstance(results[0], CommitOutcomeUnknownError) and net.stores[B].prepared
    if is_in_the_log:
        net.verdicts[operation] = True
    net.quorum = False
    net.coordinators[A].settle_orphans()
    net.decide()
    net.quorum = True
    for _ in range(3):
        net.coordinators[A].settle_orphans()
        net.run()
    assert net.verdicts == {operation: is_in_the_log}
    for node in (B, C):
        assert not net.stores[node].prepared and net.stores[node].values("x") == ({"k": 1} if is_in_the_log else {})
    net.coordinators[A].settle_orphans()
    assert not net.proposals


@pytest.mark.parametrize(("kind", "heard"), [*(("scatter", n) for n in range(5)), *(("gather", n) for n in range(3))])
def test_an_operation_of_which_nothing_is_heard_any_more_ends(kind: str, heard: int) -> None:
    """Frames vanish and no connection is known to be lost: its caller does not wait for ever, and no row stays set aside."""
    net = Net()
    net.stores[A].put("x", "a", 1)
    net.stores[B].put("x", "b", 1)
    results = net.begin(kind, A, ["x"], [B])
    for _ in range(heard):
        if net.frames:
            sender, to, frame = net.frames.popleft()
            net.coordinators[to].received(sender, frame)
    net.frames.clear()
    for _ in range(TIMEOUT_CHECKS):
        for node in (A, B):
            net.coordinators[node].settle_orphans()
        net.run()
    (result,) = results
    assert isinstance(result, ClusterError) and result.retryable and "answered" in str(result)
    assert not net.stores[A].prepared and not net.stores[B].prepared


@pytest.mark.parametrize("command", ["scatter", "gather"])
@pytest.mark.parametrize("nodes", [None, [B]])
def test_the_loss_of_a_member_suggests_connected_only_for_all(command: str, nodes: list[int] | None) -> None:
    net = Net()
    net.stores[A].put("x", "a", 1)
    results = net.begin(command, A, ["x"], nodes)
    net.coordinators[A].peer_lost(B)
    net.run()
    assert "was lost" in str(results[0]) and ("CONNECTED" in str(results[0])) == (nodes is None)


def test_a_target_that_lost_sight_of_the_origin_for_a_moment_says_so() -> None:
    net = Net()
    net.stores[A].put("x", "a", 1)
    results = net.begin("scatter", A, ["x"], [B])
    while not net.coordinators[B]._participant._incoming:
        sender, to, frame = net.frames.popleft()
        net.coordinators[to].received(sender, frame)
    net.coordinators[B].peer_lost(A)
    net.run()
    assert isinstance(results[0], ClusterError) and "node 1 was lost while rows were shipped" in str(results[0])
    assert results[0].retryable, "no node applied them"


@pytest.mark.parametrize(("kind", "heard"), [*(("scatter", n) for n in (1, 3)), ("gather", 1)])
def test_an_answer_that_only_its_sender_knows_to_be_lost_is_told(kind: str, heard: int) -> None:
    """The origin noticed the broken connection, and opened another one, before it began: nobody else tells it."""
    net = Net()
    net.stores[A].put("x", "a", 1)
    net.stores[B].put("x", "b", 1)
    results = net.begin(kind, A, ["x"], [B])
    for _ in range(heard):
        net.deliver_one()
    while net.frames and net.frames[0][0] == A:
        net.deliver_one()
    assert {sender for sender, _, _ in net.frames} == {B}
    net.frames.clear()
    net.coordinators[B].peer_lost(A)
    net.run()
    (result,) = results
    assert isinstance(result, ClusterError) and "node 1 was lost" in str(result)
    assert not any(store.prepared for store in net.stores)
    assert net.do(kind, A, ["x"], [B]).total == 1


def test_an_answer_that_cannot_be_sent_yet_is_told_to_be_lost_as_soon_as_it_can() -> None:
    """A connection is complete for one end a moment before it is for the other."""
    net = Net()
    net.stores[A].put("x", "a", 1)
    results = net.begin("scatter", A, ["x"], [B])
    sender, to, frame = net.frames.popleft()
    net.cut.add(A)
    net.coordinators[to].received(sender, frame)
    net.coordinators[B].settle_orphans()
    net.cut.clear()
    assert not net.frames and not results
    net.coordinators[B].settle_orphans()
    net.run()
    assert isinstance(results[0], ClusterError) and "node 1 was lost" in str(results[0])
    net.coordinators[B].settle_orphans()
    assert not net.frames


def test_the_rest_of_a_shipment_is_not_taken_for_all_of_it() -> None:
    """The target lost sight of the origin between two frames, by a connection on which these did not travel."""
    net = Net()
    for number in range(2500):
        net.stores[A].put("x", f"k{number}", number)
    results = net.begin("scatter", A, ["x"], [B])
    while not net.coordinators[B]._participant._incoming:
        net.deliver_one()
    net.coordinators[B].peer_lost(A)
    told = [frame for frame in net.frames if frame[0] == B]
    for frame in told:  # the origin hears of it late
        net.frames.remove(frame)
    net.deliver()
    net.decide()
    assert isinstance(results[0], ClusterError) and "part of the shipment was lost" in str(results[0])
    assert net.stores[B].values("x") == {} and not net.stores[B].prepared
    net.frames.extend(told)
    net.run()
    assert net.do("scatter", A, ["x"], [B]).total == 2500


@pytest.mark.parametrize(("kind", "at", "other"), [("scatter", A, B), ("gather", B, A)])
def test_who_has_lost_rows_meanwhile_does_not_take_the_rest_for_all(kind: str, at: int, other: int) -> None:
    """B tells A what it has; then its table is replaced, for it was altered while B was away."""
    net = Net()
    net.stores[B].put("x", "of B", 1)
    net.do("scatter", B, ["x"], [A])
    net.stores[A].put("x", "of A", 2)
    results = net.begin(kind, at, ["x"], [other])
    net.deliver_one()
    net.stores[B].rows["x"].clear()
    net.stores[B].vector["x"].clear()
    net.run()
    (error,) = results
    assert isinstance(error, ClusterError) and error.retryable and "table x was altered" in str(error)
    assert net.stores[B].values("x") == {} and not net.stores[B].prepared
    net.do(kind, at, ["x"], [other])
    assert net.stores[B].values("x") == {"of A": 2, "of B": 1}


def test_an_origin_that_stops_after_its_verdict_says_what_that_was() -> None:
    net = Net()
    net.stores[A].put("x", "a", 1)
    results = net.begin("scatter", A, ["x"], [B])
    net.deliver()
    net.decide()
    assert not results
    net.coordinators[A].close()
    assert [type(result) for result in results] == [ExchangeReport] and net.stores[B].values("x") == {"a": 1}


@pytest.mark.parametrize(("steps", "says"), [(0, "no node applied them"), (1, "before it learned whether")])
def test_an_origin_that_stops_before_its_verdict_says_what_it_knows(steps: int, says: str) -> None:
    net = Net()
    net.stores[A].put("x", "a", 1)
    results = net.begin("scatter", A, ["x"], [B])
    if steps:
        net.deliver()
    net.coordinators[A].close()
    (error,) = results
    assert isinstance(error, ClusterError) and says in error.message and error.retryable


def test_a_target_that_waited_too_long_has_its_part_dropped_everywhere() -> None:
    """Another target takes its time: the verdict is there before it prepares."""
    net = Net()
    net.stores[A].put("x", "a", 1)
    results = net.begin("scatter", A, ["x"], [B, C])
    late: list[tuple[int, int, Frame]] = []
    while net.frames:
        if net.frames[0][1] == C and net.frames[0][2][1] == exchange_frames.SHIPPED:
            late.append(net.frames.popleft())
        else:
            net.deliver_one()
    for _ in range(TIMEOUT_CHECKS - 1):
        net.coordinators[B].settle_orphans()
    net.coordinators[B].settle_orphans()
    ((operation, commit, done),) = net.proposals
    net.proposals.clear()
    assert not commit
    net.coordinators[B].verdict(operation, False)
    net.coordinators[C].verdict(operation, False)
    done(False)
    net.frames.extendleft(late)
    net.run()
    assert isinstance(results[0], ClusterError) and "aborted the operation" in str(results[0])
    assert not any(store.prepared for store in net.stores)


def test_without_quorum_nothing_is_taken_and_orphans_wait_for_it() -> None:
    net = Net()
    net.stores[A].put("x", "k", 1)
    results = net.begin("scatter", A, None, None)
    net.deliver()
    net.quorum = False
    net.decide()
    net.run()
    assert isinstance(results[0], NoQuorumError)
    assert not net.stores[B].prepared and net.stores[B].values("x") == {}
    net.begin("scatter", A, None, None)
    net.deliver()
    net.proposals.clear()
    net.lose(A)
    while net.proposals:
        net.decide()
    assert net.stores[B].prepared
    net.quorum = True
    for coordinator in net.coordinators.values():
        coordinator.settle_orphans()
    net.run()
    assert not net.stores[B].prepared and not net.stores[C].prepared


def test_a_conflict_is_told_as_one_that_does_not_go_away_and_can_be_settled() -> None:
    net = Net()
    net.stores[A].put("x", "k", "a")
    net.stores[B].put("x", "k", "b")
    net.stores[C].put("x", "k", "c")
    with pytest.raises(ConflictError) as caught:
        net.do("scatter", A, ["x"], [B, C])
    assert not caught.value.retryable and caught.value.hint == "say which to keep"
    report = net.do("scatter", A, ["x"], [B], "source")
    assert report.taken == {("x", A, B): 1}
    assert net.do("gather", C, ["x"], [A, B], "target").taken == {}
    assert [net.stores[node].values("x") for node in (A, B, C)] == [{"k": "a"}, {"k": "a"}, {"k": "c"}]
    net.do("scatter", C, None, None)
    assert [net.stores[node].values("x") for node in (A, B, C)] == [{"k": "c"}] * 3
    assert net.do("gather", A, None, None).travelled == {}


def test_deleted_rows_are_forgotten_once_all_members_know() -> None:
    net = Net()
    net.stores[A].put("x", "k", "a")
    net.do("scatter", A, None, None)
    net.stores[A].put("x", "k", None)
    net.do("scatter", A, ["x"], [B])

    def sweep_all() -> None:
        for coordinator in net.coordinators.values():
            coordinator.sweep()
        net.run()

    sweep_all()
    assert net.stores[A].has_tombstones("x") and net.stores[B].has_tombstones("x"), "C does not know yet"
    net.do("scatter", A, ["x"], [C])
    net.lose(C)
    sweep_all()
    assert net.stores[A].has_tombstones("x"), "a member that is away is not asked"
    net.cut.clear()
    sweep_all()
    assert not any(store.has_tombstones("x") for store in net.stores)
    assert all(store.values("x") == {} for store in net.stores)


def test_a_target_says_that_it_has_prepared_when_its_disk_has_that() -> None:
    net = Net(2)
    net.stores[A].put("x", "x1", 1)
    net.stores[B].is_busy = True
    results = net.begin("scatter", A, None, None)
    net.run()
    net.coordinators[B].settle_orphans()
    net.run()
    assert results == [] and net.verdicts == {} and len(net.stores[B].prepared) == 1
    net.stores[B].is_busy = False
    net.coordinators[B].settle_orphans()
    net.run()
    assert isinstance(results[0], ExchangeReport) and net.stores[B].values("x") == {"x1": 1}


@pytest.mark.parametrize("commit", [True, False])
def test_a_target_that_started_again_hears_the_verdict(commit: bool) -> None:
    """Where nobody has proposed one, it has the operation aborted."""
    net = Net(2)
    net.stores[A].put("x", "x1", 1)
    results = net.begin("scatter", A, None, None)
    while not net.proposals:
        net.deliver_one()
    (name,) = net.stores[B].kept_from = dict.fromkeys(net.stores[B].prepared, A)
    net.coordinators[B].close(leaves=False)
    assert name in net.stores[B].prepared, "it is on the disk, and the process may end"
    if not commit:
        net.proposals.clear()
    net.coordinators[A].peer_lost(B)
    net.coordinators[B] = ExchangeCoordinator(B, 99, net.stores[B], Line(net, B))
    net.coordinators[B].take_up()
    net.coordinators[B].settle_orphans()
    net.run()
    assert net.verdicts == {name: commit} and net.stores[B].prepared == {}
    assert net.stores[B].values("x") == ({"x1": 1} if commit else {})
    assert isinstance(results[0], ExchangeReport if commit else ClusterError)


def test_a_target_that_leaves_drops_what_it_has_prepared() -> None:
    net = Net(2)
    net.stores[A].put("x", "x1", 1)
    net.begin("scatter", A, None, None)
    while not net.proposals:
        net.deliver_one()
    net.stores[B].kept_from = dict.fromkeys(net.stores[B].prepared, A)
    net.coordinators[B].close()
    assert net.stores[B].prepared == {}


def test_a_target_whose_disk_refuses_the_rows_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    """In whatever thread the verdict comes: it must not go on without rows that the others have."""
    net = Net()
    net.stores[A].put("x", "x1", 1)

    def refuse(*_: object) -> None:
        raise OperationalError("no space left")

    monkeypatch.setattr(net.stores[B], "finish", refuse)
    assert net.do("scatter", A, None, [C]).total == 1
    results = net.begin("scatter", A, None, [B])
    net.run()
    assert not results and net.failures.keys() == {B}
