"""Backups of running clusters, and new clusters made from them."""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main
from waiting import eventually

from ..real_nodes import SCHEMA, nodes

THREE = (1, 1, 1)
both_kinds = pytest.mark.parametrize("is_disk", [False, True], ids=["memory", "disk"])


def rows(con, sql):
    return sorted(con.execute(sql).fetchall())


def restore(cluster, path, node_id, token="first"):
    schema = exdbsql.load_dictionary(cluster.schema)
    folder = cluster.folder / str(node_id)
    exdbsql.restore(path, folder, schema, cluster.params(node_id), is_disk=cluster.is_disk, token=token)


@contextmanager
def restored(path, folder, ranks=THREE, schema=SCHEMA, is_disk=False, token="first"):
    with nodes(folder, ranks, schema, start=False, is_disk=is_disk) as cluster:
        for node_id in reversed(range(len(ranks))):
            restore(cluster, path, node_id, token)
            cluster.start(node_id)
        cluster.ready()
        yield cluster


def dots(cluster):
    found = {node: database.engine.table("x").distributed for node, database in cluster.databases.items()}
    return {node: (dict(one.items()), dict(one.vector), dict(one.floor)) for node, one in found.items()}


def is_released(cluster):
    return not any(len(database.engine.snapshots) for database in cluster.databases.values())


@pytest.fixture
def standalone_backup(tmp_path):
    with exdbsql.connect() as con:
        con.execute("CREATE LOCAL TABLE t (note text)")
        con.execute("CREATE TABLE l (id serial PRIMARY KEY, name text UNIQUE)")
        con.execute("INSERT INTO t VALUES ('own')")
        con.execute("INSERT INTO l (name) VALUES ('a'), ('b')")
        con.commit()
        con.backup(tmp_path / "standalone")
    return tmp_path / "standalone"


@pytest.mark.sampled
@pytest.mark.parametrize("is_disk", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_each_node_gets_its_rows_and_unshipped_changes(tmp_path, is_disk):
    with nodes(tmp_path / "old", THREE, is_disk=not is_disk) as old:
        cons = [old.connect(node) for node in range(3)]
        cons[0].execute("CREATE SEQUENCE s")
        cons[0].execute("CREATE LOCAL TABLE wide (value text)")
        cons[0].execute("INSERT INTO wide VALUES (repeat('ab', 1500000))")
        cons[0].execute("INSERT INTO x VALUES ('deleted', 0), ('both', 0), ('shipped', 0)")
        cons[0].scatter()
        used = [con.execute("INSERT INTO l VALUES (nextval('s')) RETURNING id").fetchone() for con in cons]
        cons[1].execute("DELETE FROM x WHERE id = 'deleted'")
        for node in (1, 2):
            cons[node].execute("UPDATE x SET v = ? WHERE id = 'both'", [node])
        info = cons[1].backup(tmp_path / "b", all_nodes=True)
        before, unshipped = dots(old), [rows(con, "SHOW UNSHIPPED") for con in cons]
        assert (info.node_id, info.nodes, info.rows) == (1, (0, 1, 2), 12)
        assert info.cluster_id == old.node(0).cluster_state().cluster_id
        eventually(lambda: is_released(old))
    with restored(tmp_path / "b", tmp_path / "new", is_disk=is_disk) as new:
        cons = [new.connect(node) for node in range(3)]
        assert new.node(0).cluster_state().cluster_id != info.cluster_id
        assert dots(new) == before
        eventually(lambda: [rows(con, "SHOW UNSHIPPED") for con in cons] == unshipped)
        assert [rows(con, "SELECT id FROM l") for con in cons] == [[one] for one in used]
        assert rows(cons[0], "SELECT value = repeat('ab', 1500000) FROM wide") == [(True,)]
        assert all(con.execute("SELECT nextval('s')").fetchone() > max(used) for con in cons)
        assert cons[1].scatter(nodes=[0]).total == 2
        assert rows(cons[0], "SELECT * FROM x") == [("both", 1), ("shipped", 0)]
        with pytest.raises(exdbsql.ConflictError):
            cons[2].scatter(nodes=[0])
    for node, expected in ((None, used[1]), (2, used[2])):
        exdbsql.restore(tmp_path / "b", tmp_path / f"alone{node}", node=node, allow_partial=node is None)
        with exdbsql.connect(tmp_path / f"alone{node}") as con:
            assert rows(con, "SELECT id FROM l") == [expected]


@pytest.mark.slow
def test_no_transaction_is_split_between_nodes(tmp_path):
    stop = threading.Event()

    def write(node):
        with cluster.databases[node].connect() as con:
            key = node
            while not stop.is_set():
                key += 3
                con.execute("INSERT INTO t VALUES (?)", [key])
                con.execute("INSERT INTO l VALUES (?)", [key])
                con.commit()

    with nodes(tmp_path, THREE) as cluster:
        writers = [threading.Thread(target=write, args=[node]) for node in range(3)]
        for writer in writers:
            writer.start()
        try:
            eventually(lambda: len(rows(cluster.connect(0), "SELECT DISTINCT id % 3 FROM t")) == 3)
            for number in range(6):
                cluster.connect(number % 3).backup(tmp_path / f"b{number}", all_nodes=True)
        finally:
            stop.set()
            for writer in writers:
                writer.join()
    for number in range(6):
        for node in range(3):
            exdbsql.restore(tmp_path / f"b{number}", tmp_path / f"{number}-{node}", node=node)
            with exdbsql.connect(tmp_path / f"{number}-{node}") as con:
                assert rows(con, f"SELECT id FROM t WHERE id % 3 = {node}") == rows(con, "SELECT id FROM l") != []


@pytest.mark.slow
def test_lost_nodes(tmp_path):
    path = tmp_path / "b"
    with nodes(tmp_path, THREE) as cluster:
        con = cluster.connect(0)
        con.execute("INSERT INTO t VALUES (1)")
        con.backup(path, all_nodes=True)
        good = path.read_bytes()
        for progress in (lambda *_: cluster.crash(2), None):
            with pytest.raises(exdbsql.ClusterError, match="node 2 is not reachable"):
                con.backup(path, all_nodes=True, progress=progress)
            assert path.read_bytes() == good
            eventually(lambda: is_released(cluster))
        with pytest.raises(exdbsql.ClusterError, match="--one-node"):
            con.backup(path)
        eventually(lambda: con.backup(path, all_nodes=False, allow_stale=True, replace=True).is_current)
        assert con.backup(path, all_nodes=False).missing_nodes == exdbsql.verify(path).backup.missing_nodes == (1, 2)
        cluster.crash(1)
        eventually(lambda: not cluster.node(0).quorum_report().has_quorum)
        for options, advice in (
            ({}, "--allow-stale --one-node"),
            ({"all_nodes": False}, "--allow-stale,"),
            ({"allow_stale": True}, "--one-node"),
        ):
            with pytest.raises(exdbsql.NoQuorumError, match=advice):
                con.backup(tmp_path / "stale", **options)
        info = con.backup(tmp_path / "stale", all_nodes=False, allow_stale=True)
        assert (info.rows, info.nodes, info.is_current) == (1, (0,), False)
        con.detach()
        assert con.backup(tmp_path / "stale", all_nodes=False, allow_stale=True).rows == 1
        with pytest.raises(exdbsql.OperationalError, match="may have commits that node 0 lacks"):
            con.backup(path, all_nodes=False, allow_stale=True)


@pytest.mark.slow
def test_other_nodes_are_needed_only_for_node_local_tables(tmp_path):
    with nodes(tmp_path, THREE, "CREATE TABLE r (k int)") as cluster:
        con = cluster.connect(0)
        con.execute("CREATE TEMPORARY TABLE scratch (k int)")
        for count in range(1, 6):
            cluster.connect(1).execute("INSERT INTO r VALUES (1)")
            info = con.backup(tmp_path / "b")
            assert (info.rows, info.nodes, info.missing_nodes) == (count, (0,), ())
        cluster.connect(1).execute("CREATE DISTRIBUTED TABLE d (k int PRIMARY KEY)")
        assert con.backup(tmp_path / "b").nodes == (0, 1, 2)


def test_a_backup_of_another_cluster_is_replaced_only_when_asked(tmp_path):
    with nodes(tmp_path / "old", (1,)) as old:
        old.connect(0).backup(path := tmp_path / "b")
    good = path.read_bytes()
    with nodes(tmp_path / "new", (1,)) as new:
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)another cluster.*--replace"):
            new.connect(0).backup(path)
        assert path.read_bytes() == good
        eventually(lambda: is_released(new))
        assert new.connect(0).backup(path, replace=True) == exdbsql.verify(path).backup


@pytest.mark.slow
def test_peers_release_their_snapshots_when_the_writing_node_is_lost(tmp_path):
    with nodes(tmp_path) as cluster:
        source = cluster.databases[0].backups
        source.step("reader", "begin all")
        assert len(cluster.databases[1].engine.snapshots) == 1
        cluster.crash(0)
        eventually(lambda: is_released(cluster))
        source.end("reader")


@pytest.mark.slow
@both_kinds
def test_a_restored_cluster_survives_restarts_and_replacements(standalone_backup, tmp_path, is_disk):
    unrelated = SCHEMA + "INSERT INTO t VALUES (7); INSERT INTO l VALUES (7);"
    with restored(standalone_backup, tmp_path, schema=unrelated, is_disk=is_disk) as cluster:
        assert [rows(cluster.connect(node), "SELECT * FROM t") for node in range(3)] == [[("own",)], [], []]
        for node in range(3):
            cluster.crash(node)
            assert exdbsql.verify(tmp_path / str(node)).warnings == []
            if node == 2:
                shutil.rmtree(tmp_path / "2")
            cluster.start(node)
            cluster.ready()
            con = cluster.connect(node)
            con.execute("INSERT INTO l (name) VALUES (?)", [str(node)])
            assert len(rows(con, "SELECT * FROM l")) == 3 + node
        con.detach()
        con.attach()
        assert len(rows(con, "SELECT * FROM l")) == 5
        assert cluster.errors == {}


@pytest.mark.slow
def test_each_restore_has_its_own_cluster_id(standalone_backup, tmp_path):
    ids = set()
    for token in ("first", "second"):
        with restored(standalone_backup, tmp_path / token, (1,), token=token) as cluster:
            ids.add(cluster.node(0).cluster_state().cluster_id)
            with pytest.raises(exdbsql.OperationalError, match="belongs to a cluster"):
                restore(cluster, standalone_backup, 0)
    assert len(ids) == 2


def test_an_in_memory_node_starts_from_a_backup_only_once(standalone_backup, tmp_path):
    with nodes(tmp_path, THREE, start=False) as cluster:
        with pytest.raises(exdbsql.InvalidParameterError, match="token"):
            restore(cluster, standalone_backup, 0, token="")
        restore(cluster, standalone_backup, 0)
        assert exdbsql.verify(tmp_path / "0").checked == [tmp_path / "0/restored-0/backup"]
        cluster.open(0).close()
        cluster.start(0)
        eventually((tmp_path / "0/node-0.marker.json").exists)
        cluster.crash(0)
        with pytest.raises(exdbsql.OperationalError, match="stopped before its cluster had formed"):
            cluster.open(0)


def test_a_node_reports_a_restore_of_the_wrong_kind(standalone_backup, tmp_path, caplog):
    with nodes(tmp_path, start=False) as cluster:
        exdbsql.restore(standalone_backup, tmp_path / "0")
        restore(cluster, standalone_backup, 1)
        cluster.is_disk = True
        for node, message in enumerate(["ignores the standalone database", "another value of is_disk"]):
            cluster.open(node)
            cluster.databases.pop(node).close()
            assert message in caplog.text


@pytest.mark.slow
def test_a_large_exchange_is_never_saved_in_part(tmp_path):
    with nodes(tmp_path, is_disk=True) as cluster, ThreadPoolExecutor() as pool:
        con = cluster.connect(0)
        con.execute("INSERT INTO x SELECT i::text, i FROM generate_series(1, 30000) i")
        scatter, counts = pool.submit(cluster.connect(0).scatter), set()
        while not scatter.done():
            counts.add(con.backup(tmp_path / "b", all_nodes=True).rows)
        scatter.result()
        assert counts <= {30_000, 60_000}
        con.backup(tmp_path / "b", all_nodes=True)
        digests = exdbsql.verify(tmp_path / "b", digests=True).digests
        assert digests["x", 0] == digests["x", 1]
        assert len(exdbsql.verify(tmp_path / "1").checked) == 2


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["REPLICATED", "LOCAL", "DISTRIBUTED"])
def test_a_restore_warns_of_node_local_rows_only_if_a_table_can_have_them(tmp_path, kind):
    def output(*arguments):
        result = CliRunner().invoke(main, list(map(str, arguments)), catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return result.output

    with nodes(tmp_path / "old", (1, 1), "CREATE TABLE r (k int)") as old:
        old.connect(0).execute("CREATE DATABASE other")
        with exdbsql.Connection(old.connect(0).session.open_sibling("other")) as other:
            other.execute(f"CREATE {kind} TABLE t (k int PRIMARY KEY)")
        old.connect(0).backup(backup := tmp_path / "backup", all_nodes=True)
    applies = kind != "REPLICATED"
    assert (
        "rows of node 1 were not restored" in output("restore", backup, tmp_path / "copy", "--allow-partial")
    ) == applies
    output("init", tmp_path / "new", "--memory", "--nodes", 3)
    third = output("restore", backup, "-c", tmp_path / "new/node2.toml", "--token", "first")
    assert ("has no LOCAL or DISTRIBUTED rows of node 2" in third) == applies
