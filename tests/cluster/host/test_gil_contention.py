"""A leader whose process keeps it waiting hands over, once, to a member that does not wait."""

import threading
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from exdbsql.cluster.host import leader_transfer
from exdbsql.cluster.host.leader_transfer import FRESH_S, REST_S, SAMPLES, WINDOWS, GilContention, has_long_work
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.schema.isolation.lock_modes import RELATIONS, SHARE_UPDATE_EXCLUSIVE_LOCK
from waiting import eventually

from ..host_clusters import cluster


def _late(windows: int, late: int = SAMPLES) -> GilContention:
    made = GilContention()
    for _ in range(windows):
        ends = [made.count(1.0 if number < late else 0.0) for number in range(SAMPLES)]
        assert ends == [False] * (SAMPLES - 1) + [True]
    return made


def test_a_share_is_counted_by_windows() -> None:
    assert _late(1, 5).percent == 20
    assert _late(1).percent == 100


def test_the_successor_is_not_late_and_has_the_highest_rank() -> None:
    made = _late(WINDOWS)
    for node_id, percent in ((1, 0), (2, 50), (3, 90), (4, 0)):
        made.hear(node_id, percent, 100.0)
    assert made.successor([(1, 1), (2, 2), (3, 9), (5, 9)], 101.0) == 2
    assert made.successor([(1, 1)], 101.0) is None, "it rests"
    assert made.successor([(1, 1)], 101.0 + REST_S) is None, "that was too long ago"
    made.hear(4, 0, 101.0 + REST_S)
    made.hear(1, 0, 101.0 + REST_S)
    made.forget(1)
    assert made.successor([(1, 1), (4, 1)], 101.0 + REST_S + FRESH_S) == 4


def test_one_late_window_or_a_machine_on_which_all_are_late_is_no_reason() -> None:
    short, all_late = _late(WINDOWS - 1), _late(WINDOWS)
    short.hear(1, 0, 1.0)
    all_late.hear(1, 70, 1.0)
    assert short.successor([(1, 1)], 1.0) is None and all_late.successor([(1, 1)], 1.0) is None


@pytest.mark.parametrize("is_served", [False, True])
def test_only_an_embedded_leader_transfers(is_served, monkeypatch):
    monkeypatch.setattr(leader_transfer, "has_long_work", lambda runtime: False)
    runtime = MagicMock(node_id=0)
    runtime.status = MagicMock(role="leader", present={0, 1}, members=[MagicMock(node_id=1, rank=1)])
    runtime.ready_loop.submitted, runtime.ready_loop.strand.fibers = 0, object() if is_served else None
    transfer = leader_transfer.ContentionTransfer(runtime)
    transfer.contention = _late(WINDOWS)
    transfer.contention.sample = lambda: True
    transfer.contention.hear(1, 0, 1.0)
    transfer.look(1.0)
    assert runtime.replica.transfer_leadership.called != is_served


def test_commits_go_on_while_the_leadership_moves(tmp_path: Path) -> None:
    with cluster(tmp_path) as made:
        former = made.nodes[0].node.status().leader
        assert former is not None
        to, writer = (node_id for node_id in range(3) if node_id != former)
        end, results = threading.Event(), []

        def write() -> None:
            while not end.is_set():
                results.append(made.nodes[writer].put("k", len(results)))

        thread = threading.Thread(target=write)
        thread.start()
        contention, *others = (
            made.nodes[node_id].node._runtime.contention_transfer.contention for node_id in (former, to, writer)
        )
        contention.sample = lambda: True  # type: ignore[method-assign]
        for other in others:  # on a busy machine they would say that they are late, too
            other.sample = lambda: False  # type: ignore[method-assign]  # as above, on one object alone
        migration = LockRequest((writer, 1), RELATIONS, {1}, SHARE_UPDATE_EXCLUSIVE_LOCK)
        made.nodes[writer].node.locks.acquire([migration])
        runtime = made.nodes[former].node._runtime
        eventually(lambda: has_long_work(runtime), "the migration's lock")
        contention.percent, contention._windows = 100, WINDOWS
        contention.hear(to, 0, 2.0**40)
        ticks = runtime._ticks
        eventually(lambda: runtime._ticks > ticks + 10, "chances to transfer")
        assert runtime.status.leader == former
        made.nodes[writer].node.locks.release(migration.owner)
        eventually(lambda: made.nodes[writer].node.status().leader == to, "another leader")
        before = len(results)
        eventually(lambda: len(results) > before + 20, "commits under it")
        end.set()
        thread.join()
        made.same_state()
