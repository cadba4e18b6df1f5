"""Power cuts and I/O errors at every file operation of cluster nodes."""

import errno
import itertools
from contextlib import closing, contextmanager
from functools import partial
from random import Random
from unittest.mock import patch

import pytest
from crash_recorder import Checker, Recorder, without_syncs
from crash_states import after_power_cut, write_state
from crash_workload import SCHEMA, commit, committed, ids, verified

from exdbsql.backup.trial_recovery import recover_node
from exdbsql.cluster.core.ready import Marker
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.engine.log.io_errors import io_error
from exdbsql.engine.log.wal import CheckpointFile, LogReader, WriteAheadLog
from exdbsql.replication.detached.discarded_rows import write_script
from exdbsql.replication.durability.node_storage import NodeStorage
from waiting import eventually

from ..exdbsql.real_nodes import nodes

pytestmark = pytest.mark.slow
THREE = (1, 1, 1)
SCATTERED = set(range(1, 8))
OWN_ROW = 100


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    """A few rows make a staged SCATTER, and a few entries a snapshot."""
    monkeypatch.setattr("exdbsql.engine.distributed.pieces.PIECE_ROWS", 2)
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=4))


def cluster_in(root, ranks):
    return nodes(root, ranks, SCHEMA, is_disk=True)


@contextmanager
def raft_promises(disk):
    """What node 0 has saved, it may tell the others."""
    save, write = NodeStorage.save, MembershipFile.write

    def saving(storage, saved):
        save(storage, saved)
        if storage._node_id == 0 and saved.cluster and not storage._is_replaced:
            last = saved.first_index + len(saved.entries) - 1
            disk.promise(vote=(saved.term, saved.voted_for), log=(saved.term, last))
            if saved.snapshot is not None:
                disk.promise(has_snapshot=True)

    def writing(file, marker, **options):
        write(file, marker, **options)
        if file.node_id == 0:
            disk.promise(is_member=True)

    with patch.object(NodeStorage, "save", saving), patch.object(MembershipFile, "write", writing):
        yield


def lifetime(disk, root):
    """Founding, commits, a checkpoint, a staged SCATTER, a restart and the installation of a snapshot on node 0."""
    with disk, raft_promises(disk), cluster_in(root, THREE) as cluster:
        con, other = cluster.connect(0), cluster.connect(1)
        for number in range(3):
            commit(con, number)
            disk.promise(commits={*range(number + 1)})
            if number == 0:
                con.execute("CHECKPOINT")
        con.execute("INSERT INTO x VALUES (?)", [OWN_ROW])
        disk.promise(own={OWN_ROW})
        other.execute("INSERT INTO x SELECT generate_series(1, 7)")
        other.scatter(nodes=[0])
        disk.promise(own={OWN_ROW, *SCATTERED})
        assert cluster.databases[0].engine.exchange.log.has_logged_pieces
        cluster.crash(0)
        for number in range(12):
            other.execute("INSERT INTO later VALUES (?)", [number])
        cluster.start(0)
        cluster.ready()
        commit(cluster.connect(0), 3)
        disk.promise(commits={*range(4)})
        assert disk.promised["has_snapshot"]
    return disk.points


def read_node(root):
    """What node 0 recovers without the others. The trial recovery of `verify` must agree with a real start."""
    folder = root / "node-0"
    marker, result = MembershipFile(root, 0).read(), verified(root)
    trial = recover_node(LogReader(folder), 0) if result and folder in result.checked else None
    with nodes(root.parent, THREE, SCHEMA, start=False, is_disk=True) as cluster, closing(cluster.open(0)) as database:
        cluster.databases.clear()
        numbers, own = committed(database.engine), ids(database.engine, "x")
        assert (numbers, own) == ((committed(trial.engine), ids(trial.engine, "x")) if trial else (set(), set()))
        in_doubt = [one.kept_changes for one in database.replication._prepared.values()]
        numbers |= {row[0] for changes in in_doubt for _, rows in changes for row in rows.values()}
    return marker, trial and trial.read(), numbers, own


def expect_rows(found, commits=frozenset(), own=frozenset(), **_):
    numbers, rows = found
    assert commits <= numbers
    assert own <= rows
    assert rows & SCATTERED in (set(), SCATTERED)


def expect_node(found, vote=None, log=None, is_member=False, **promised):
    marker, saved, *rows = found
    assert marker is not None or not is_member
    if vote is not None:
        assert (saved.term, saved.voted_for) >= vote
        assert (saved.term, (saved.snapshot.log_index if saved.snapshot else 0) + len(saved.entries)) >= log
    expect_rows(rows, **promised)


def record_node(tmp_path, omit=None):
    root = write_state((), tmp_path / "live")
    checker = Checker(write_state((), tmp_path / "crashed") / "0", read_node, expect_node)
    return checker, lifetime(Recorder(root / "0", omit=omit), root)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("step", [4, pytest.param(1, marks=pytest.mark.soak)])
def test_a_node_keeps_its_promises(tmp_path, step):
    checker, points = record_node(tmp_path)
    checker.check(points[::step])
    assert checker.states > 150 // step


@pytest.mark.parametrize("site", ["NodeStorage.save: sync file", "NodeStorage.sync: sync file"])
def test_an_omitted_sync_is_detected(tmp_path, site):
    checker, points = record_node(tmp_path, site)
    with pytest.raises(AssertionError, match="power cut"):
        checker.check([point for point in points if point.call == "promise"])


@pytest.mark.timeout(600)
def test_saves_that_lack_space_are_repeated(tmp_path, monkeypatch, caplog):
    append, finish, saves, snapshots = WriteAheadLog.append, CheckpointFile.finish, itertools.count(), itertools.count()
    full = partial(io_error, tmp_path, OSError(errno.ENOSPC, "No space left on device"))

    def appending(log, record, can_wait=False):
        if can_wait and log.folder.name == "node-0" and next(saves) % 3 == 0:
            raise full()
        append(log, record, can_wait)

    def writing(storage, place, write=NodeStorage._write_whole):
        if storage._node_id == 0 and next(snapshots) % 2 == 0:
            refused.append(storage._log)
        write(storage, place)

    def finishing(file):
        if file._owner in refused:
            refused.clear()
            raise full()
        finish(file)

    refused = []
    with monkeypatch.context() as patched:
        patched.setattr(WriteAheadLog, "append", appending)
        patched.setattr(NodeStorage, "_write_whole", writing)
        patched.setattr(CheckpointFile, "finish", finishing)
        checker, points = record_node(tmp_path)
    assert next(snapshots) >= 2
    assert caplog.text.count("node 0 waits until it can write") > 3
    checker.check([point for point in points if point.call == "promise"][::-3])


def restart(root, ranks):
    with cluster_in(root, ranks) as cluster:
        cluster.connect(0).execute("CREATE TABLE still_works (id integer)")
        for node in cluster.databases:
            cluster.connect(node).session.cluster.catch_up()
        assert len({frozenset(ids(database.engine, "t")) for database in cluster.databases.values()}) == 1
        return committed(cluster.databases[0].engine), ids(cluster.databases[0].engine, "x")


@pytest.mark.timeout(900)
@pytest.mark.parametrize("count", [6, pytest.param(1000, marks=pytest.mark.soak)])
def test_all_nodes_lose_power_at_once(tmp_path, count):
    points = lifetime(Recorder(tmp_path / "live"), tmp_path / "live")
    with without_syncs():
        for index in range(0, len(points), max(1, len(points) // count)):
            point = points[index]
            print("power cut at", index, point.call)
            root = write_state(Random(index).choice(after_power_cut(point.inodes)), tmp_path / "crashed")
            expect_rows(restart(root, THREE), **point.promised)


@pytest.mark.parametrize("node", ["leader", "follower"])
def test_a_failed_sync_stops_only_its_node(tmp_path, node):
    with cluster_in(tmp_path, THREE) as cluster:
        victim = (cluster.node(0).cluster_state().leader + (node == "follower")) % 3
        con = cluster.connect((victim + 1) % 3)
        commit(con, 0)
        with Recorder(tmp_path / str(victim), fail="NodeStorage.save: sync file"):
            commit(con, 1)
            eventually(lambda: victim in cluster.errors)
        error = cluster.errors[victim]
        assert (error.sqlstate, "Input/output error" in error.message) == ("58030", True)
        commit(con, 2)
        cluster.crash(victim)
        assert verified(tmp_path / str(victim)).warnings == []
        cluster.start(victim)
        eventually(lambda: ids(cluster.databases[victim].engine, "t") == {0, 1, 2})


def check_small_files(tmp_path, omit=None):
    def read(root):
        file = MembershipFile(root / "a/state", 0)
        marker, scripts = file.read(), [path.read_text() for path in root.glob("b/*.sql")]
        return marker and marker.term, any(text.endswith("SELECT 1;\n") for text in scripts)

    def expect(found, terms=(None,), is_saved=False):
        assert found[0] in terms
        assert found[1] >= is_saved

    with Recorder(write_state((), tmp_path / "disk"), omit=omit) as disk:
        file = MembershipFile(disk.root / "a/state", 0)
        for old, new in ((None, 1), (1, 2), (2, None)):
            disk.promise(terms=(old, new))
            file.write(Marker(7, (), term=new)) if new else file.remove()
            disk.promise(terms=(new,))
        write_script(disk.root / "b", "rows", ["SELECT 1;"])
        disk.promise(is_saved=True)
    Checker(tmp_path / "crashed", read, expect).check(disk.points)
    return {call for call in disk.calls if ": sync" in call}


def test_the_membership_file_and_discarded_rows_need_each_of_their_syncs(tmp_path):
    sites = check_small_files(tmp_path)
    assert len(sites) == 4  # Both files share the two syncs of `atomic_write`.
    for site in sites:
        with pytest.raises(AssertionError, match="power cut"):
            check_small_files(tmp_path, site)
