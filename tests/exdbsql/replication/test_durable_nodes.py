"""Nodes of a cluster that keep what they have on their disks: they end and start again, in one process."""

import shutil
import subprocess
import sys
import threading
from functools import partial
from pathlib import Path

import pytest

import exdbsql as exdb
from crash_images import copy_at_one_moment
from exdbsql.cluster.host.node import ClusterNode
from exdbsql.cluster.replica.replica import ReplicaConfig
from exdbsql.engine.log.wal import CheckpointFile
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.durability.node_storage import NodeStorage
from waiting import eventually

from ..real_nodes import SCHEMA, Nodes, nodes

DIGESTS = "SELECT table_digest('t'), (SELECT count(*) FROM t)"


def digests(made: Nodes) -> set[tuple[object, ...]]:
    found = set()
    for node_id in made.databases:
        with made.connect(node_id) as con:
            con.execute("SET read_consistency = linearizable")
            found.add(con.execute(DIGESTS).fetchone())
    return found


def fill(made: Nodes) -> None:
    with made.connect(0) as con:
        con.execute("INSERT INTO t VALUES (1, 'one'), (2, 'two')")
        con.execute("INSERT INTO l VALUES (100)")
        con.execute("INSERT INTO x VALUES ('a', 1), ('b', 2)")
        con.execute("CREATE TABLE later (id serial PRIMARY KEY, note text)")
        con.execute("CREATE LOCAL TABLE own (id integer PRIMARY KEY, note text)")
        con.execute("INSERT INTO own VALUES (1, 'here')")
        con.execute("ALTER TABLE own ADD COLUMN more integer DEFAULT 5")
        con.execute("INSERT INTO own VALUES (2, 'here too', 6)")
        con.execute("INSERT INTO later (note) VALUES ('x'), ('y')")
    with made.connect(1) as con:
        con.execute("INSERT INTO l VALUES (200)")
        con.execute("UPDATE t SET name = 'zwei' WHERE id = 2")


def check(made: Nodes) -> None:
    with made.connect(0) as con:
        assert con.execute("SELECT * FROM t ORDER BY id").fetchall() == [(1, "one"), (2, "zwei")]
        assert con.execute("SELECT * FROM l").fetchall() == [(100,)]
        assert con.execute("SELECT * FROM x ORDER BY id").fetchall() == [("a", 1), ("b", 2)]
        assert con.execute("SELECT * FROM own ORDER BY id").fetchall() == [(1, "here", 5), (2, "here too", 6)]
        assert con.execute("SELECT note FROM later ORDER BY id").fetchall() == [("x",), ("y",)]
    with made.connect(1) as con:
        assert con.execute("SELECT * FROM l").fetchall() == [(200,)]


@pytest.mark.slow
def test_all_nodes_end_and_come_back_with_their_rows(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        fill(made)
        for _ in range(2):
            for node_id in (2, 0, 1):
                made.crash(node_id)
            for node_id in (1, 2, 0):
                made.start(node_id)
            made.ready()
            check(made)
            assert len(digests(made)) == 1
        with made.connect(2) as con:
            con.execute("INSERT INTO later (note) VALUES ('z')")
            assert con.execute("SELECT count(*), count(DISTINCT id) FROM later").fetchone() == (3, 3)


def test_a_node_shows_its_rows_while_it_is_alone(tmp_path: Path) -> None:
    with nodes(tmp_path, is_disk=True) as made:
        fill(made)
        made.crash(1)
        made.crash(0)
        replication = made.start(0).replication
        with made.connect(0) as con:
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(replication, "_start_timeout_s", 0)
                with pytest.raises(exdb.NoQuorumError, match=r"(?s)is not ready.*read_consistency = local"):
                    con.execute("SELECT count(*) FROM t")
            con.execute("SET read_consistency = local")
            assert con.execute("SELECT count(*) FROM t").fetchone() == (2,)
            con.execute("INSERT INTO l VALUES (101)")
        made.start(1)
        made.ready()
        with made.connect(0) as con:
            con.execute("INSERT INTO t VALUES (3, 'three')")
            assert con.execute("SELECT count(*) FROM l").fetchone() == (2,)
        assert len(digests(made)) == 1


def test_a_write_waits_once_for_the_others(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    waits: list[float | None] = []

    def wait(node: ClusterNode, timeout: float | None, _: object) -> None:
        waits.append(timeout)
        raise exdb.NoQuorumError("the time is over")

    with nodes(tmp_path, is_disk=True) as made:
        for node_id in (0, 1):
            made.crash(node_id)
        made.start(0)
        with monkeypatch.context() as patched:
            patched.setattr(ClusterNode, "wait_ready", wait)
            with pytest.raises(exdb.NoQuorumError, match="the time is over"):
                made.connect(0).execute("INSERT INTO t VALUES (1, 'alone')")
        assert len(waits) == 1


def test_an_orderly_stop_of_all_keeps_the_rows(tmp_path: Path) -> None:
    with nodes(tmp_path, is_disk=True) as made:
        fill(made)
        assert made.on_all(lambda con: con.stop()) == {0: None, 1: None}
        for node_id in (0, 1):
            made.crash(node_id)
        for node_id in (0, 1):
            made.start(node_id)
        made.ready()
        check(made)


def test_what_a_scatter_brought_stays(tmp_path: Path) -> None:
    with nodes(tmp_path, is_disk=True) as made:
        fill(made)
        with made.connect(0) as con:
            con.execute("SCATTER x TO ALL")
        with made.connect(1) as con:
            con.execute("DELETE FROM x WHERE id = 'a'")
        for node_id in (0, 1):
            made.crash(node_id)
        for node_id in (0, 1):
            made.start(node_id)
        made.ready()
        with made.connect(0) as con:
            con.execute("GATHER x FROM ALL")
            assert con.execute("SELECT * FROM x").fetchall() == [("b", 2)]
            assert con.execute("GATHER x FROM ALL").fetchall() == []


@pytest.mark.slow
def test_a_node_that_joins_keeps_what_it_was_given(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1, 1, 1), start=False, is_disk=True) as made:
        for node_id in (0, 1):
            made.start(node_id)
        made.ready(0, 1)
        fill(made)
        made.start(2)
        made.ready()
        for node_id in (0, 1, 2):
            made.crash(node_id)
        made.start(2)
        with made.connect(2) as con:
            con.execute("SET read_consistency = local")
            eventually(lambda: con.execute("SELECT count(*) FROM t").fetchone() == (2,), "its own disk has the rows")
        for node_id in (0, 1):
            made.start(node_id)
        made.ready()
        check(made)
        assert len(digests(made)) == 1


@pytest.mark.slow
def test_a_node_that_was_away_long_takes_over_the_state_of_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=20))
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        fill(made)
        made.crash(0)
        with made.connect(1) as con:
            con.execute("ALTER TABLE own ADD COLUMN last text DEFAULT 'l'")
            for number in range(100, 200):
                con.execute("INSERT INTO later (note) VALUES (?)", (str(number),))
        made.start(0)
        made.ready()
        with made.connect(0) as con:
            con.execute("INSERT INTO own VALUES (3, 'new', 7, 'm')")
        for node_id in (0, 1, 2):
            made.crash(node_id)
        for node_id in (0, 1, 2):
            made.start(node_id)
        made.ready()
        assert len(digests(made)) == 1
        with made.connect(0) as con:
            expected = [(1, "here", 5, "l"), (2, "here too", 6, "l"), (3, "new", 7, "m")]
            assert con.execute("SELECT * FROM own ORDER BY id").fetchall() == expected
            assert con.execute("SELECT count(*) FROM later").fetchone() == (102,)


def test_own_rows_whose_tables_got_other_names_while_the_node_was_away(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The node reads its layouts from disk, and the current ones from a snapshot."""
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=20))
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("BEGIN")
            con.execute("CREATE LOCAL TABLE own (id integer PRIMARY KEY, note text)")
            con.execute("CREATE UNIQUE INDEX own_note ON own (note)")
            con.execute("COMMIT")
            con.execute("CREATE LOCAL TABLE told (id integer PRIMARY KEY, note text)")
            con.execute("CREATE LOCAL TABLE again (id integer PRIMARY KEY REFERENCES told)")
            for table in ("own", "told"):
                con.execute(f"INSERT INTO {table} VALUES (1, 'it''s here')")
            con.execute("INSERT INTO again VALUES (1)")
            con.execute("INSERT INTO x VALUES ('a', 1)")
        made.crash(0)
        with made.connect(1) as con:
            con.execute("ALTER TABLE own RENAME TO mine")
            con.execute("ALTER TABLE x RENAME TO spread")
            con.execute("ALTER TABLE told RENAME COLUMN note TO words")
            for number in range(100):
                con.execute("INSERT INTO t VALUES (?, 'x')", (number,))
        for _ in range(2):
            made.start(0)
            made.ready()
            with made.connect(0) as con:
                assert con.execute("SELECT * FROM mine WHERE note = 'it''s here'").fetchall() == [(1, "it's here")]
                assert con.execute("SELECT * FROM spread").fetchall() == [("a", 1)]
                assert con.execute("SELECT words FROM told JOIN again USING (id)").fetchall() == [("it's here",)]
            assert not list(tmp_path.rglob("discarded-rows-*.sql"))
            made.crash(0)


@pytest.mark.slow
def test_checkpoints_beside_commits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("exdbsql.engine.durability.checkpoints.SMALL_LOG", 20_000)
    with nodes(tmp_path, is_disk=True) as made:
        fill(made)
        for node_id in (0, 1):
            with made.connect(node_id) as con:
                con.autocommit = False
                for number in range(1000 * node_id, 1000 * node_id + 300):
                    con.execute("INSERT INTO later (note) VALUES (?)", (str(number),))
                    con.execute("INSERT INTO x VALUES (?, 1)", (str(number),))
                    con.commit()
        assert all(len(list(folder.glob("*.wal"))) < 20 for folder in tmp_path.rglob("node-*") if folder.is_dir())
        for node_id in (0, 1):
            made.crash(node_id)
        for node_id in (0, 1):
            made.start(node_id)
        made.ready()
        assert len(digests(made)) == 1
        with made.connect(0) as con:
            assert con.execute("SELECT count(*) FROM later").fetchone() == (602,)
            assert con.execute("SELECT count(*) FROM x").fetchone() == (302,)


@pytest.mark.parametrize("has_quorum", [True, False])
def test_changes_that_were_undone_while_detached_stay_undone(tmp_path: Path, has_quorum: bool) -> None:
    with nodes(tmp_path, is_disk=True) as made:
        con = detached_node(made, has_quorum)
        con.execute("INSERT INTO t VALUES (7, 'alone')")
        con.execute("DELETE FROM t WHERE id = 7")
        if has_quorum:
            con.attach()
        for count in range(2):
            made.crash(1)
            made.start(1)
            made.ready()
            con = made.connect(1)
            assert con.execute("SELECT count(*) FROM t WHERE id = 7").fetchone() == (count,)
            con.execute("INSERT INTO t VALUES (7, 'member') ON CONFLICT DO NOTHING")
        assert not list(tmp_path.rglob("discarded-*.sql"))


def detached_node(made, has_quorum):
    fill(made)
    if not has_quorum:
        made.crash(0)
        eventually(lambda: not made.node(1).quorum_report().has_quorum)
    (con := made.connect(1)).detach()
    if not has_quorum:
        made.start(0)
    return con


@pytest.mark.parametrize("has_quorum", [True, False])
def test_a_detached_node_keeps_its_changes_until_they_are_discarded(tmp_path: Path, has_quorum: bool) -> None:
    with nodes(tmp_path, is_disk=True) as made:
        con = detached_node(made, has_quorum)
        con.execute("INSERT INTO t VALUES (7, 'alone')")
        con.execute("INSERT INTO l VALUES (201)")
        for count in (1, 2, 3):
            if count == 2:  # a clean stop, which would write a checkpoint on a member
                made.databases[1].engine.exchange.log.has_logged_pieces = True
                made.databases.pop(1).close()
            else:
                made.crash(1)
            made.start(1)
            con = made.connect(1)
            assert con.execute("SELECT count(*) FROM t WHERE id >= 7").fetchone() == (count,)
            with pytest.raises(exdb.ClusterError, match="attaching would lose"):
                con.attach()
            con.execute("INSERT INTO t VALUES (?, 'later')", [7 + count])
        assert not list(tmp_path.rglob("discarded-*.sql"))
        con.attach(on_local_changes="discard")
        made.ready()
        assert con.execute("SELECT count(*) FROM t WHERE id >= 7").fetchone() == (0,)
        assert con.execute("SELECT count(*) FROM l").fetchone() == (2,)
        saved = list(tmp_path.rglob("discarded-*.sql"))
        assert any("'alone'" in one.read_text() for one in saved)
        assert len(digests(made)) == 1
        made.crash(1)
        made.start(1)
        made.ready()
        assert len(list(tmp_path.rglob("discarded-*.sql"))) == len(saved)


def test_attaching_again_and_ending(tmp_path: Path) -> None:
    with nodes(tmp_path, is_disk=True) as made:
        fill(made)
        with made.connect(1) as con:
            con.detach()
            con.execute("INSERT INTO l VALUES (201)")
            con.attach()
            con.execute("INSERT INTO t VALUES (3, 'three')")
            con.execute("INSERT INTO l VALUES (202)")
        for node_id in (1, 0):
            made.crash(node_id)
        for node_id in (1, 0):
            made.start(node_id)
        made.ready()
        with made.connect(1) as con:
            assert con.execute("SELECT count(*) FROM l").fetchone() == (3,)
            assert con.execute("SELECT count(*) FROM t").fetchone() == (3,)
        assert len(digests(made)) == 1


def test_a_node_in_memory_does_not_join_nodes_with_disks(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1, 0), start=False, is_disk=True) as made:
        made.start(0)
        made.ready(0)
        made.is_disk = False
        made.start(1)
        eventually(lambda: made.errors, "it is refused")
        assert isinstance(made.errors[1], exdb.IncompatibleModeError)


def test_a_disk_with_a_log_does_not_start_outside_of_the_cluster(tmp_path: Path) -> None:
    with nodes(tmp_path, is_disk=True) as made:
        made.crash(1)
        with pytest.raises(exdb.OperationalError, match="cannot start outside"):
            made.start(1, mode_mask=exdb.ModeMask.START_DETACHED)
        made.start(1)
        made.ready()


@pytest.mark.slow
def test_rows_of_its_own_before_and_behind_a_sweep_of_tombstones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The table's number is above every position of the log."""
    monkeypatch.setattr("exdbsql.cluster.exchange.coordinator.SWEEP_EVERY", 1)
    schema = "".join(f"CREATE TABLE t{number} (id integer PRIMARY KEY);" for number in range(100)) + SCHEMA
    with nodes(tmp_path, schema=schema, is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("INSERT INTO x VALUES ('a', 1), ('b', 2)")
            con.execute("DELETE FROM x WHERE id = 'a'")
            con.execute("SCATTER x TO ALL")
            eventually(lambda: not made.databases[0].engine.exchange.tombstones("x"), "the tombstones are forgotten")
            con.execute("INSERT INTO l VALUES (1)")
            con.execute("ALTER TABLE l ADD COLUMN more integer DEFAULT 5")
            con.execute("INSERT INTO l VALUES (2, 6)")
        for node_id in (0, 1):
            made.crash(node_id)
        for node_id in (0, 1):
            made.start(node_id)
        made.ready()
        with made.connect(0) as con:
            assert con.execute("SELECT * FROM l ORDER BY id").fetchall() == [(1, 5), (2, 6)]
            assert con.execute("SELECT * FROM x").fetchall() == [("b", 2)]


def end_within_a_commit(made: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    """Node 0 writes 1 and 2 into `t` and `l`, each in a transaction. The cluster has the second one, and the node has not applied it when it
    ends."""

    def refuse(*_: object) -> None:
        raise exdb.OperationalError("the node ends here")

    with made.connect(0) as con:
        con.autocommit = False
        for number in (1, 2):
            con.execute("INSERT INTO t VALUES (?, 'both')", (number,))
            con.execute("INSERT INTO l VALUES (?)", (number,))
            if number == 1:
                con.commit()
        monkeypatch.setattr(made.databases[0].replication.log, "apply", refuse)
        with pytest.raises(exdb.Error):
            con.commit()
    made.crash(0)


def wait_synchronised(made: Nodes, node_id: int) -> None:
    """Look from outside whether a node is ready; `Nodes.ready` has it do what a writer has it do."""
    replication = made.databases[node_id].replication
    assert replication is not None
    eventually(lambda: replication.node.status().ready, "the node is a synchronised member")


@pytest.mark.parametrize("others_write", [0, 100])
def test_a_node_that_ends_between_the_two_parts_of_a_commit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, others_write: int
) -> None:
    """Both are there as soon as the node is ready again. Where the others write much meanwhile, it gets their state in place of the entry."""
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=20))
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        end_within_a_commit(made, monkeypatch)
        with made.connect(1) as con:
            for number in range(others_write):
                con.execute("INSERT INTO t VALUES (?, 'meanwhile')", (1000 + number,))
        made.start(0)
        wait_synchronised(made, 0)
        with made.connect(0) as con:
            assert con.execute("SELECT id FROM l ORDER BY id").fetchall() == [(1,), (2,)]
            assert con.execute("SELECT id FROM t WHERE id < 1000 ORDER BY id").fetchall() == [(1,), (2,)]
            con.execute("DELETE FROM l WHERE id = 2")
        made.crash(0)
        made.start(0)
        wait_synchronised(made, 0)
        with made.connect(0) as con:  # that commit is over, and does not come once more
            assert con.execute("SELECT id FROM l ORDER BY id").fetchall() == [(1,)]
            con.execute("INSERT INTO t VALUES (3, 'and the next one')")
            assert con.execute("SELECT id FROM l ORDER BY id").fetchall() == [(1,)]


def kill(made: Nodes, node_id: int, as_of: Path) -> None:
    """End a node, and leave its folder as it was when this copy was made."""
    made.crash(node_id)
    shutil.rmtree(made.folder / str(node_id))
    as_of.rename(made.folder / str(node_id))


def test_own_rows_while_the_state_of_others_is_written_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Killed before that is whole, the node has the state before, where its tables had another shape."""
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=20))
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("INSERT INTO l VALUES (1)")
        made.crash(0)
        with made.connect(1) as con:
            con.execute("ALTER TABLE l ADD COLUMN more integer DEFAULT 5")
            for number in range(100):
                con.execute("INSERT INTO t VALUES (?, 'meanwhile')", (number,))
        finish, told, writers = CheckpointFile.finish, list[int](), list[threading.Thread]()

        def insert() -> None:
            with made.connect(0) as con:
                con.execute("INSERT INTO l VALUES (2, 6)")
                told.append(2)

        def finish_late(file: CheckpointFile) -> None:
            if not writers and 0 in made.databases and "node-0" in str(file._path):
                writers.append(threading.Thread(target=insert))
                writers[0].start()
                writers[0].join(0.5)
                shutil.copytree(tmp_path / "0", tmp_path / "killed")
                assert not told
            finish(file)

        monkeypatch.setattr(CheckpointFile, "finish", finish_late)
        made.start(0)
        made.ready()
        writers[0].join(30)
        assert told
        with made.connect(0) as con:
            assert con.execute("SELECT * FROM l ORDER BY id").fetchall() == [(1, 5), (2, 6)]
        kill(made, 0, tmp_path / "killed")
        made.start(0)
        made.ready()
        with made.connect(0) as con:
            assert con.execute("SELECT * FROM l").fetchall() == [(1, 5)]


def test_own_rows_of_a_node_that_took_over_a_state_and_waits_for_others(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(2, 1), start=False, is_disk=True) as made:
        storage = made.start(1).storage
        assert isinstance(storage, NodeStorage)
        storage.replaced()  # as with a state that comes before the cluster loses its quorum
        with made.connect(1) as con:
            con.execute("INSERT INTO l VALUES (1)")
            con.execute("INSERT INTO l VALUES (2)")
            copy_at_one_moment(tmp_path / "1", tmp_path / "killed")
        kill(made, 1, tmp_path / "killed")
        made.start(1)
        with made.connect(1) as con:
            assert con.execute("SELECT * FROM l ORDER BY id").fetchall() == [(1,), (2,)]
        made.start(0)
        made.ready()
        with made.connect(1) as con:
            assert con.execute("SELECT * FROM l ORDER BY id").fetchall() == [(1,), (2,)]


@pytest.mark.slow
def test_a_node_that_starts_outside_again_and_attaches(tmp_path: Path) -> None:
    """What it changed alone in a former life is no less worth a word; and what it has as a member afterwards stays."""
    outside = exdb.ModeMask.START_DETACHED
    with nodes(tmp_path, ranks=(2, 1), start=False, is_disk=True) as made:
        made.start(0)
        made.ready(0)
        with made.connect(0) as con:
            con.execute("INSERT INTO t VALUES (1, 'common')")
        made.start(1, mode_mask=outside)
        with made.connect(1) as con:
            con.execute("INSERT INTO t VALUES (7, 'alone')")
            con.execute("INSERT INTO l VALUES (1)")
        made.crash(1)
        made.start(1, mode_mask=outside)
        with made.connect(1) as con:
            assert con.execute("SELECT * FROM t").fetchall() == [(7, "alone")]
            with pytest.raises(exdb.ClusterError, match="before it was restarted"):
                con.attach()
            (saved,) = con.attach(on_local_changes="discard")
            assert "'alone'" in Path(saved).read_text()
            con.execute("INSERT INTO t VALUES (2, 'attached')")
        for _ in range(2):
            for node_id in (0, 1):
                made.crash(node_id)
            for node_id in (1, 0):
                made.start(node_id)
            made.ready()
            with made.connect(1) as con:
                con.execute("SET read_consistency = linearizable")
                assert con.execute("SELECT id FROM t ORDER BY id").fetchall() == [(1,), (2,)]
                assert con.execute("SELECT * FROM l").fetchall() == [(1,)]
        assert len(list(tmp_path.rglob("discarded-*.sql"))) == 1


def test_a_node_that_was_taken_off_the_list_while_it_was_down(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        fill(made)
        made.crash(1)
        with made.connect(0) as con:
            eventually(lambda: len(con.active_nodes()) == 2)
            con.remove_node(1)
            con.execute("INSERT INTO t VALUES (3, 'meanwhile')")
        made.start(1)  # with a log by which it is a member
        made.ready()
        with made.connect(1) as con:
            con.execute("INSERT INTO l VALUES (201)")
            con.execute("INSERT INTO t VALUES (4, 'back')")
            assert con.execute("SELECT count(*) FROM t").fetchone() == (4,)
            assert con.execute("SELECT id FROM l ORDER BY id").fetchall() == [(200,), (201,)]
            made.crash(0)
            made.crash(2)
            eventually(lambda: not made.node(1).status().has_quorum)
            con.force_recovery()  # The new cluster has another id than the one that the node once left.
            eventually(lambda: made.node(1).status().has_quorum and made.node(1).status().ready)
            con.execute("INSERT INTO t VALUES (5, 'alone')")


def test_a_node_hears_of_many_commits_and_of_its_removal_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It applies what it has not saved, for its disk is erased in the same turn."""
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=20))
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            for number in range(40):
                con.execute("INSERT INTO t VALUES (?, 'before')", (number,))
            made.crash(1)
            for number in range(12):
                con.execute("INSERT INTO t VALUES (?, 'meanwhile')", (100 + number,))
            con.remove_node(1)
        made.start(1)
        made.ready()
        with made.connect(1) as con:
            assert con.execute("SELECT count(*) FROM t").fetchone() == (52,)


def test_what_an_exchange_brought_is_synced_when_it_returns(tmp_path: Path) -> None:
    def unsynced(node_id: int) -> int:
        storage = made.databases[node_id].storage
        assert isinstance(storage, NodeStorage)
        return storage._redo.written - storage._log._synced

    with nodes(tmp_path, is_disk=True) as made:
        with made.connect(0) as con:
            con.execute("INSERT INTO x VALUES ('a', 1)")
            con.execute("SCATTER x TO ALL")
            assert unsynced(1) <= 0
        with made.connect(1) as con:
            con.execute("INSERT INTO x VALUES ('b', 1)")
        with made.connect(0) as con:
            con.execute("GATHER x FROM ALL")
            assert unsynced(0) <= 0


def test_a_node_that_leaves_between_the_two_parts_of_a_commit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It does not know whether the cluster has the commit, and is killed outside."""
    with nodes(tmp_path, ranks=(2, 1), is_disk=True) as made:
        node = made.databases[1].replication
        assert node is not None
        submit = node.node.submit

        def lose_sight(command: bytes, **_: object) -> None:
            submit(command)
            raise exdb.CommitOutcomeUnknownError("the node leaves", transaction_id="1-1-1")

        monkeypatch.setattr(node.log, "apply", lambda *_: None)
        monkeypatch.setattr(node.node, "submit", lose_sight)
        with made.connect(1) as con:
            con.autocommit = False
            con.execute("INSERT INTO t VALUES (1, 'both')")
            con.execute("INSERT INTO l VALUES (1)")
            with pytest.raises(exdb.CommitOutcomeUnknownError):
                con.commit()
            con.detach()
        made.crash(1)
        made.start(1)
        made.ready()
        with made.connect(1) as con:
            con.execute("INSERT INTO t VALUES (2, 'the former life is over')")
            assert con.execute("SELECT id FROM t ORDER BY id").fetchall() == [(1,), (2,)]
            assert con.execute("SELECT id FROM l").fetchall() == [(1,)]


@pytest.mark.parametrize("states", [1, 2])
def test_a_commit_of_two_parts_is_proposed_when_the_disk_has_what_it_is_built_on(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, states: int
) -> None:
    """The state of others that a node has taken over is not on its disk at once, and another one may follow. Killed before that, the node would have
    the replicated part alone."""
    with nodes(tmp_path, is_disk=True) as made:
        database = made.databases[1]
        storage, replication = database.storage, database.replication
        assert isinstance(storage, NodeStorage) and replication is not None
        waited, proposed, further = threading.Event(), list[bool](), iter(range(states - 1))
        wait_whole, submit = storage._wait_whole, replication.node.submit

        def wait() -> None:
            waited.set()
            wait_whole()
            if next(further, None) is not None:
                storage.replaced()

        def propose(*arguments: object, **named: object) -> object:
            proposed.append(database.engine.redo is not None)
            return submit(*arguments, **named)

        monkeypatch.setattr(
            NodeStorage, "wants_checkpoint", property(lambda self: self._is_replaced and waited.is_set())
        )
        monkeypatch.setattr(storage, "_wait_whole", wait)
        monkeypatch.setattr(replication.node, "submit", propose)
        storage.replaced()
        with made.connect(1) as con:
            con.autocommit = False
            con.execute("INSERT INTO t VALUES (1, 'both')")
            con.execute("INSERT INTO l VALUES (1)")
            con.commit()
        assert proposed == [True]


@pytest.mark.slow
@pytest.mark.parametrize("is_in_checkpoint", [False, True])
def test_a_scatter_whose_verdict_a_target_has_not_carried_out_when_it_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_in_checkpoint: bool
) -> None:
    """Its next life has it prepared in the form that the table has by then, conflicts that were settled among it."""
    with nodes(tmp_path, is_disk=True) as made:
        with made.connect(1) as con:
            con.execute("INSERT INTO x VALUES ('b', 0), ('own', 0)")
        target = made.databases[1].replication
        assert target is not None
        monkeypatch.setattr(target.node._runtime.coordinator, "verdict", lambda *_: None)
        errors: list[exdb.Error] = []

        def scatter() -> None:
            with made.connect(0) as con:
                con.execute("INSERT INTO x VALUES ('a', 1), ('b', 2)")
                try:
                    con.execute("SCATTER x TO ALL ON CONFLICT KEEP SOURCE")
                except exdb.Error as error:
                    errors.append(error)

        scattering = threading.Thread(target=scatter)
        scattering.start()
        log = target.node._runtime.replica.applier.agreements.verdicts
        eventually(lambda: log, "the log has the verdict, and the target knows it")
        before = set(tmp_path.rglob("node-1/*.checkpoint"))
        if is_in_checkpoint:
            monkeypatch.setattr("exdbsql.engine.durability.checkpoints.SMALL_LOG", 0)
        with made.connect(1) as con:
            con.execute("ALTER TABLE x ADD COLUMN more integer DEFAULT 5")
            for number in range(200):
                con.execute("INSERT INTO l VALUES (?)", (number,))
            with pytest.raises(exdb.ConflictError):
                con.execute("INSERT INTO x VALUES ('a', 3)")
        if is_in_checkpoint:
            eventually(lambda: before.isdisjoint(tmp_path.rglob("node-1/*.checkpoint")), "another one took its place")
        made.crash(1)
        scattering.join(30)
        assert not errors
        for _ in range(2):
            made.start(1)
            wait_synchronised(made, 1)
            with made.connect(1) as con:
                rows = [("a", 1, 5), ("b", 2, 5), ("own", 0, 5)]
                assert con.execute("SELECT * FROM x ORDER BY id").fetchall() == rows
            made.crash(1)
        made.start(1)
        made.ready()
        with made.connect(0) as con:
            con.execute("GATHER x FROM ALL")
            assert con.execute("SELECT * FROM x ORDER BY id").fetchall() == rows


@pytest.mark.parametrize("has_begun_anew", [False, True])
def test_a_node_that_leaves_its_cluster_drops_what_a_scatter_has_prepared(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_begun_anew: bool
) -> None:
    """Also where it has started again, and leaves before it has heard anything."""
    with nodes(tmp_path, ranks=(2, 1), is_disk=True) as made:
        target = made.databases[1].replication
        assert target is not None
        coordinator = target.node._runtime.coordinator
        monkeypatch.setattr(coordinator, "verdict", lambda *_: None)

        def scatter() -> None:
            with made.connect(0) as con:
                con.execute("INSERT INTO x VALUES ('a', 1)")
                con.execute("SCATTER x TO ALL")

        scattering = threading.Thread(target=scatter)
        scattering.start()
        eventually(lambda: target.node._runtime.replica.applier.agreements.verdicts, "the log has the verdict")
        if has_begun_anew:
            made.crash(1)
            with monkeypatch.context() as deaf:
                deaf.setattr(made, "_listen", lambda *_: None)
                made.start(1)
        with made.connect(1) as con:
            con.detach()
            con.execute("INSERT INTO x VALUES ('a', 2)")
        scattering.join(30)
        made.crash(1)
        made.start(1)
        made.ready()
        with made.connect(1) as con:
            assert con.execute("SELECT * FROM x").fetchall() == [("a", 2)]


def test_files_of_another_format_are_refused(tmp_path: Path) -> None:
    """Those of a node are not what they were in former versions, nor what a database outside of a cluster has."""
    with nodes(tmp_path, is_disk=True) as made:
        made.crash(0)
        (folder,) = tmp_path.rglob("node-0")
        with pytest.raises(exdb.OperationalError, match="not an exdbsql file of format 1; found format 3"):
            exdb.connect(str(folder))
        for path in (*folder.glob("*.checkpoint"), *folder.glob("*.wal")):
            content = path.read_bytes()
            path.write_bytes(content[:8] + (1).to_bytes(4, "big") + content[12:])
        with pytest.raises(exdb.OperationalError, match="not an exdbsql file of format 3; found format 1"):
            made.start(0)


def test_a_node_is_told_that_it_may_have_a_wrong_id(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    def start(node_id: int) -> None:
        NodeStorage(tmp_path / f"node-{node_id}", node_id, Dictionary()).close()

    start(0)
    start(1)
    assert not caplog.text, "the process that has the other folder runs"
    ended = subprocess.Popen([sys.executable, "-c", ""])
    ended.wait()
    (tmp_path / "node-1" / "lock").write_text(f"{ended.pid}\n")
    start(1)
    assert not caplog.text, "it has what it kept itself"
    (tmp_path / "node-1" / "lock").write_text(f"{ended.pid}\n")
    start(2)
    assert "node-2 is new, but node-1 exists next to it; check this node's id" in caplog.text


def test_a_schema_that_was_corrected_before_there_was_a_cluster(tmp_path: Path) -> None:
    """A node with a mistake in its schema file waits in vain, and has nothing yet that a new start could lose."""
    with nodes(tmp_path, is_disk=True, start=False) as made:
        made.start(0, schema="CREATE TABLE mistaken (id integer PRIMARY KEY); CREATE DISTRIBUTED TABLE x (id integer)")
        made.crash(0)
        made.start(0)
        made.start(1)
        made.ready()
        made.connect(0).execute("INSERT INTO x VALUES ('a', 1)")
        made.crash(0)
        made.start(0, schema=f"{SCHEMA} CREATE TABLE more (id integer PRIMARY KEY)")
        eventually(lambda: 0 in made.errors, "the node learns that the cluster has no such table")
        assert (made.errors[0].sqlstate, made.errors[0].detail) == ("42P15", "table more: only in the schema")
        made.crash(0)
        made.start(0)
        made.ready()
        assert made.connect(0).execute("SELECT * FROM x").fetchall() == [("a", 1)]


def test_rows_that_a_node_has_before_there_is_a_cluster_keep_its_schema(tmp_path: Path) -> None:
    with nodes(tmp_path, is_disk=True, start=False) as made:
        made.start(0)
        made.connect(0).execute("INSERT INTO l VALUES (1)")
        made.crash(0)
        with pytest.raises(exdb.ProgrammingError, match="differ from the given schema"):
            made.start(0, schema="CREATE TABLE another (id integer PRIMARY KEY)")
        made.start(0)
        assert made.connect(0).execute("SELECT * FROM l").fetchall() == [(1,)]


def test_the_folder_of_another_node_is_refused(tmp_path: Path) -> None:
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        made.connect(1).execute("INSERT INTO l VALUES (1)")
        made.crash(1)
        made.crash(2)
        lost = tmp_path / "2" / "node-2"
        shutil.rmtree(lost)
        shutil.copytree(tmp_path / "1" / "node-1", lost)
        with pytest.raises(exdb.OperationalError, match="belongs to node 1, not node 2") as caught:
            made.start(2)
        assert caught.value.sqlstate == "55000"
        shutil.rmtree(lost)
        made.start(1)
        made.start(2)
        made.ready()
        assert made.connect(2).execute("SELECT * FROM l").fetchall() == []


def test_rows_of_a_scatter_that_the_disk_refuses_are_taken_in_the_next_life(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Until then nobody may change them, for that would be lost."""
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        redo = made.databases[1].engine.redo
        assert redo is not None

        def refuse(*_: object) -> bool:
            raise exdb.OperationalError("no space left", sqlstate="53100")

        with made.connect(0) as con:
            con.execute("INSERT INTO x VALUES ('a', 1)")
            with monkeypatch.context() as full:
                full.setattr(redo, "rows", refuse)
                con.execute("SCATTER x TO ALL")
                eventually(lambda: 1 in made.errors, "the target ends")
                assert "restart the node" in str(made.errors[1])
        with made.connect(1) as con, pytest.raises(exdb.ConflictError):
            con.execute("INSERT INTO x VALUES ('a', 2)")
        made.crash(1)
        made.start(1)
        wait_synchronised(made, 1)
        with made.connect(1) as con:
            assert con.execute("SELECT * FROM x").fetchall() == [("a", 1)]


def test_a_serializable_commit_of_the_former_life_and_one_of_this(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each has read what the other one changes, a row of the node's own among it: only one of them can take place."""

    def refuse(*_: object) -> None:
        raise exdb.OperationalError("the node ends here")

    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(0) as con:
            con.autocommit = False
            con.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
            assert con.execute("SELECT count(*) FROM l").fetchone() == (0,)
            con.execute("INSERT INTO t VALUES (1, 'there was none')")
            monkeypatch.setattr(made.databases[0].replication.log, "apply", refuse)
            with pytest.raises(exdb.Error):
                con.commit()
        for node_id in (0, 1, 2):
            made.crash(node_id)
        made.start(0)
        with made.connect(0) as con:
            con.execute("SET read_consistency = local")
            con.autocommit = False
            con.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
            assert con.execute("SELECT count(*) FROM t").fetchone() == (0,)
            con.execute("INSERT INTO l VALUES (1)")
            made.start(1)
            made.start(2)
            with pytest.raises(exdb.ConflictError):
                con.commit()
        made.ready()
        with made.connect(0) as con:
            assert con.execute("SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM l)").fetchone() == (1, 0)


def test_own_rows_of_a_table_that_took_the_name_of_another(tmp_path: Path) -> None:
    """The log is applied from its beginning, where the former table is there still: the rows must not go with that."""
    with nodes(tmp_path, ranks=(1, 1, 1), is_disk=True) as made:
        with made.connect(1) as con:
            con.execute("DROP TABLE l")
            con.execute("CREATE LOCAL TABLE l (id integer PRIMARY KEY)")
            con.execute("INSERT INTO l VALUES (200)")
        made.crash(1)
        with made.connect(0) as con:
            eventually(lambda: len(con.active_nodes()) == 2)
            con.remove_node(1)
        made.start(1)
        made.ready()
        with made.connect(1) as con:
            assert con.execute("SELECT * FROM l").fetchall() == [(200,)]
