"""Snapshots that outlast the leader's log and its connections."""

import os
from functools import partial
from unittest.mock import patch

import pytest

from exdbsql.cluster.core.leader import Leader
from exdbsql.cluster.core.messages import SnapshotChunk
from exdbsql.cluster.replica.file_spool import FileSpool
from exdbsql.schema.errors import OperationalError

from ..replicas import cluster_of, members

LOG_BYTES = 20_000


def commit(cluster, times):
    leads = cluster.leader()
    for _ in range(times):
        number = cluster.nodes[leads].submit(os.urandom(1000))
        cluster.run(partial(cluster.outcomes[leads].__contains__, number))
        assert cluster.nodes[leads].core.log.size <= LOG_BYTES


def interrupted(folder):
    """A cluster in which a node has lost its leader in the middle of a snapshot, and the cores of both."""
    options = {"compact_bytes": LOG_BYTES, "backlog_bytes": 500_000, "new_spool": partial(FileSpool, folder)}
    cluster = cluster_of(1, 1, 1, **options)
    commit(cluster, 100)
    leads = cluster.leader()
    victim = (leads + 1) % 3
    cluster.crash(victim)
    receiver = cluster.start(victim, members(1, 1, 1), **options).core
    cluster.run_exactly_until(lambda: receiver.following.incoming and receiver.following.incoming.wanted > 30)
    cluster.part(leads, victim)
    return cluster, cluster.nodes[leads].core, receiver


def further_snapshots(cluster):
    with patch.object(Leader, "begin_snapshot", autospec=True, side_effect=Leader.begin_snapshot) as begin:
        cluster.heal()
        cluster.run(cluster.all_ready)
        cluster.run(for_ms=100)
    assert cluster.ledgers[0].lines == cluster.ledgers[1].lines == cluster.ledgers[2].lines
    return begin.call_count


def test_a_snapshot_continues_and_the_backlog_follows(tmp_path):
    cluster, leader, _ = interrupted(tmp_path)
    commit(cluster, 300)
    assert len(leader.leading.backlog) > 250
    assert further_snapshots(cluster) == 0
    assert not leader.leading.backlog


def test_a_backlog_has_a_limit(tmp_path):
    cluster, leader, _ = interrupted(tmp_path)
    commit(cluster, 700)
    assert leader.leading.backlog.size < 600_000
    assert further_snapshots(cluster) == 1


@pytest.mark.parametrize("call", ["pwrite", "pread"])
def test_a_failing_backlog_costs_another_snapshot(tmp_path, call):
    cluster, _, _ = interrupted(tmp_path)
    with patch.object(os, call, side_effect=OSError("broken")):
        commit(cluster, 50)
        assert further_snapshots(cluster) == 1


def test_both_sides_release_an_abandoned_snapshot(tmp_path):
    cluster, leader, receiver = interrupted(tmp_path)
    commit(cluster, 50)
    cluster.run(for_ms=leader.config.resume_ms)
    assert not (leader.leading.backlog or leader.leading.progress[receiver.id].transfer or receiver.following.incoming)
    assert further_snapshots(cluster) == 1


def test_a_backlog_ends_with_the_leadership(tmp_path):
    cluster, leader, _ = interrupted(tmp_path)
    commit(cluster, 50)
    leader.leading.hand_over(None)
    cluster.run(lambda: leader.leader not in (None, leader.id))
    assert not leader.leading.backlog


def test_two_snapshots_of_one_index_are_not_mixed():
    cluster = cluster_of(1, 1, 1)
    leads = cluster.leader()
    follower = cluster.nodes[(leads + 1) % 3]
    core = follower.core

    def receive(*pieces, index=100):
        for number, data in enumerate(pieces):
            follower.step(leads, SnapshotChunk(core.cluster, core.term, index, core.term, number, False, data))
        return list(core.following.incoming.spool)

    assert receive(b"members", b"a") == [b"a"]
    assert receive(b"members", b"b", b"a") == []
    assert receive(b"members", b"b", b"a") == [b"b", b"a"]
    assert receive(b"members", index=101) == []
    receive(b"members", b"b", b"a", bytes(3_000_000))
    assert follower.status().waiting_for.endswith("3 MB received")


def test_a_file_spool_finds_damage(tmp_path):
    spool = FileSpool(tmp_path)
    for piece in (b"one", b"", b"three"):
        spool.append(piece)
    assert list(spool) == [b"one", b"", b"three"] and not list(tmp_path.iterdir())
    os.pwrite(spool._file.fileno(), b"x", 4)
    with pytest.raises(OperationalError, match="checksum"):
        list(spool)
