"""Durable nodes: whatever dies, and whoever comes back first, the cluster goes on with all that was acknowledged."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.schema.errors import ClusterError, ClusterStoppedError, CommitOutcomeUnknownError, OperationalError
from waiting import DEADLINE_S, eventually

from ..host_clusters import Cluster, cluster
from ..host_disks import FileDisk
from .test_kill import Processes, processes


@contextmanager
def durable_cluster(tmp_path: Path, ranks: tuple[int, ...] = (1, 1, 1)) -> Iterator[Cluster]:
    """In one process, so that tests can look at the nodes."""
    with cluster(tmp_path, ranks, start=False) as made:
        for node_id in range(len(ranks)):
            begin(made, node_id)
        made.ready()
        yield made


def begin(made: Cluster, node_id: int) -> None:
    made.start(node_id, disk=FileDisk(made.tmp_path / f"disk{node_id}"))


def end(made: Cluster, *node_ids: int) -> None:
    for node_id in node_ids:
        made.nodes[node_id].node.close()
        made.nodes.pop(node_id).join()


# ---- killed ----


def kill_all(made: Processes) -> None:
    for node_id in list(made.nodes):
        made.kill(node_id)


def is_known_to_be_committed(folder: Path) -> bool:
    """All that a disk holds."""
    saved = FileDisk(folder).read()
    assert saved is not None
    return saved.committed == len(saved.entries) + (saved.snapshot.log_index if saved.snapshot else 0)


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 0, 1)])
@pytest.mark.slow
def test_all_are_killed_at_once_and_come_back_in_any_order(tmp_path: Path, order: tuple[int, ...]) -> None:
    with processes(tmp_path, durable=True) as made:
        made.nodes[1].tell("flood", "f")
        acknowledged = [made.nodes[1].answer() for _ in range(100)]
        kill_all(made)
        for node_id in order:
            made.start(node_id)
        for node in made.nodes.values():
            node.ask("ready")
        made.nodes[order[-1]].ask("put", "after", 1)
        values = made.same_values()
        assert all(values[f"f{number}"] == number for number in acknowledged)


def test_the_newest_state_is_found_among_an_older_one_and_none(tmp_path: Path) -> None:
    """Node 0 was away for a while, node 1 has lost its disk: node 2 has it all, and no operator has to say so."""
    with processes(tmp_path, (1, 1, 2), durable=True) as made:
        made.nodes[0].ask("put", "early", 1)
        made.same_values()
        made.kill(0)
        for number in range(50):
            made.nodes[1].ask("put", f"late{number}", number)
        kill_all(made)
        shutil.rmtree(made.disk(1))
        made.start(0)
        made.start(1)
        made.start(2)
        for node in made.nodes.values():
            node.ask("ready")
        assert made.same_values() == {"early": 1} | {f"late{number}": number for number in range(50)}


@pytest.mark.slow
def test_one_node_alone_shows_its_rows_and_goes_on_when_told_to(tmp_path: Path) -> None:
    with processes(tmp_path, durable=True) as made:
        made.nodes[0].ask("put", "k", 1)
        made.same_values()
        eventually(lambda: is_known_to_be_committed(made.disk(2)), "a save that says so")
        kill_all(made)
        made.start(2)
        assert made.nodes[2].ask("values") == {"k": 1}
        with pytest.raises(RuntimeError, match="NoQuorumError.*1 of 3"):
            made.nodes[2].ask("quorum")
        assert "lost" in made.nodes[2].ask("force")
        made.nodes[2].ask("ready")
        made.nodes[2].ask("put", "alone", 2)
        made.kill(2)
        made.start(2).ask("ready")
        assert made.nodes[2].ask("values") == {"k": 1, "alone": 2}


# ---- stopped ----


def test_a_common_stop_ends_the_nodes_and_not_the_cluster(tmp_path: Path) -> None:
    with durable_cluster(tmp_path) as made:
        for turn in range(3):
            made.nodes[turn].put(f"turn{turn}", turn)
            assert made.everywhere(lambda hosted: hosted.node.stop(DEADLINE_S)) == [None, None, None]
            for node_id in (2, 1, 0):
                made.nodes.pop(node_id).join()
                assert MembershipFile(tmp_path / f"state{node_id}", node_id).read() is not None
                begin(made, node_id)
                assert made.nodes[node_id].machine.values == {f"turn{t}": t for t in range(turn + 1)}
            made.ready()


def test_who_did_not_hear_of_the_stop_comes_back_with_the_others(tmp_path: Path) -> None:
    with durable_cluster(tmp_path) as made:
        made.nodes[2].put("k", 1)
        end(made, 2)
        made.nodes[0].put("without it", 1)
        assert made.everywhere(lambda hosted: hosted.node.stop(DEADLINE_S)) == [None, None]
        for node_id in (2, 0, 1):
            begin(made, node_id)
        made.ready()
        made.same_state()
        assert made.nodes[2].machine.values == {"k": 1, "without it": 1}


# ---- left, and detached ----


def test_who_has_left_keeps_nothing_of_the_log(tmp_path: Path) -> None:
    with durable_cluster(tmp_path) as made:
        made.nodes[0].put("k", 1)
        made.same_state()
        node = made.nodes[2].node
        node.detach(DEADLINE_S)
        assert FileDisk(tmp_path / "disk2").read() is None
        assert MembershipFile(tmp_path / "state2", 2).read() is None
        made.nodes[0].put("k", 2)
        node.attach(timeout=DEADLINE_S)
        made.same_state()
        end(made, 0, 1, 2)
        begin(made, 2)
        assert made.nodes[2].machine.values == {"k": 2}


def test_a_node_that_starts_detached_goes_on_from_its_disk(tmp_path: Path) -> None:
    """All of them do: nobody else has the rows."""
    with durable_cluster(tmp_path, (1, 1)) as made:
        made.nodes[0].put("k", 1)
        made.same_state()
        end(made, 0, 1)
        for node_id in (0, 1):
            made.start(node_id, disk=FileDisk(tmp_path / f"disk{node_id}"), mode_mask=8)
        assert made.everywhere(lambda hosted: hosted.node.attach(timeout=DEADLINE_S)) == [None, None]
        assert [hosted.machine.values for hosted in made.nodes.values()] == [{"k": 1}] * 2


# ---- what the disk and its owner may do ----


def test_a_disk_that_refuses_ends_the_node_without_a_word(tmp_path: Path) -> None:
    """What could not be saved is acknowledged to nobody: not to the leader, and not to who waits."""
    with durable_cluster(tmp_path, (1, 1)) as made:
        made.nodes[0].put("k", 1)
        broken = made.nodes[1]
        disk = broken.disk
        assert isinstance(disk, FileDisk)
        disk.refuses = OperationalError("no space left on the disk")
        with pytest.raises((CommitOutcomeUnknownError, ClusterStoppedError)):
            broken.put("k", 2)
        broken.join()
        assert broken.error is disk.refuses
        eventually(lambda: not made.nodes[0].node.status().has_quorum)
        assert made.nodes[0].machine.values == {"k": 1}


def test_a_lost_state_folder_costs_nothing(tmp_path: Path) -> None:
    with durable_cluster(tmp_path) as made:
        made.nodes[0].put("k", 1)
        made.same_state()
        end(made, 0, 1, 2)
        for node_id in range(3):
            shutil.rmtree(tmp_path / f"state{node_id}")
            begin(made, node_id)
        made.ready()
        assert all(hosted.machine.values == {"k": 1} for hosted in made.nodes.values())


def test_a_node_without_a_disk_is_refused(tmp_path: Path) -> None:
    with durable_cluster(tmp_path, (1, 1, 0)) as made:
        end(made, 2)
        shutil.rmtree(tmp_path / "state2")
        made.start(2)
        made.nodes[2].join()
        assert isinstance(made.nodes[2].error, ClusterError)
        assert "disk: False" in str(made.nodes[2].error.detail) + str(made.nodes[2].error)


def test_a_leader_batches_once_its_followers_have_answered_a_ping_soon(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("exdbsql.cluster.transport.link.NEAR_S", 0.0)
    monkeypatch.setattr("exdbsql.cluster.transport.link._round_trip_s", lambda connected: 0.0005)  # a LAN
    with durable_cluster(tmp_path) as made:
        loops = [one.node._runtime.ready_loop for one in made.nodes.values()]
        batchings = [one.replica.core.leading.batching for one in loops]
        # Both followers have answered several of the leader's pings, each of them too late.
        eventually(lambda: any(sum(link.last_pong > 2 for link in one.transport._hub_links()) == 2 for one in loops))
        assert not any(one.is_enabled for one in batchings)
        monkeypatch.setattr("exdbsql.cluster.transport.link.NEAR_S", 60.0)
        eventually(lambda: sum(one.is_enabled for one in batchings) == 1)
