"""The nodes of a cluster archive independently, and a restore combines their series."""

import re
import shutil
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import partial

import pytest

import exdbsql
from exdbsql.backup.file_format import encode
from exdbsql.cluster.host import runtime
from waiting import eventually

from ..confined_chain import confined_chain
from ..real_nodes import nodes

THREE = (1, 1, 1)
ALL = "SELECT array(SELECT id FROM t ORDER BY 1), array(SELECT id FROM l ORDER BY 1)"


def archiving(archive, cluster, node):
    cluster.databases[node].finish_opening(exdbsql.ArchiveParams(archive.path))
    archive.wait(con := cluster.connect(node))
    return con


def everywhere(archive, cluster, cons, *statements):
    for statement in statements:
        cons[0].execute(statement)
        for database in cluster.databases.values():
            database.catch_up()
        archive.wait(*cons)


@pytest.mark.sampled
@pytest.mark.parametrize("is_disk", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_nodes_that_are_restored_separately_form_a_cluster(archive, tmp_path, is_disk):
    with nodes(tmp_path / "old", THREE, is_disk=is_disk) as old:
        cons = [archiving(archive, old, node) for node in range(3)]
        for node, con in enumerate(cons):
            con.execute(f"WITH own AS (INSERT INTO l VALUES ({node})) INSERT INTO t VALUES ({node})")
            con.execute(f"INSERT INTO x VALUES ('{node}', 0)")
        cons[1].scatter()
        cons[2].execute("DELETE FROM l")
        everywhere(archive, old, cons, "DELETE FROM t", "INSERT INTO l VALUES (9)")
    local, mistake = archive.history("--action", "delete")
    assert (local[0][:2], mistake[3]) == ("2:", "delete t (3)")
    with pytest.raises(exdbsql.OperationalError, match=r"(?s)leave out .* nodes 0, 1.*--node"):
        archive.restored(ALL, before=local[0])
    assert archive.restored(ALL, before=local[0], allow_partial=True) == [([0, 1, 2], [2])]
    with nodes(tmp_path / "new", THREE, start=False, is_disk=is_disk) as new:
        for node in range(3):
            place = new.folder / str(node), exdbsql.load_dictionary(new.schema), new.params(node)
            exdbsql.restore(archive.path, *place, is_disk=is_disk, token="a", before=mistake[0])
            new.start(node)
        new.ready()
        assert [new.connect(n).execute(ALL).fetchone() for n in range(3)] == [
            ([0, 1, 2], own) for own in ([0], [1], [])
        ]
        assert new.connect(0).execute("SELECT count(*) FROM x").fetchone() == (2,)
        new.connect(0).gather()
        assert new.connect(0).execute("SELECT count(*) FROM x").fetchone() == (3,)


def test_other_nodes_stand_in_for_missing_objects(archive, tmp_path, caplog):
    with nodes(tmp_path / "old") as old:
        cons = [archiving(archive, old, node) for node in range(2)]
        everywhere(archive, old, cons, *(f"INSERT INTO t VALUES ({n})" for n in range(5)))
    first, second = (archive.objects(node=node)[-5:] for node in range(2))
    for path in (first[0], second[1], first[2], second[3]):
        path.unlink()
    with pytest.raises(exdbsql.OperationalError, match="where its archived commits end"):
        archive.restored()
    assert archive.restored("SELECT id FROM t", allow_partial=True) == [0, 1, 2, 3, 4]
    assert f"{second[1]} is missing" in caplog.text
    listed = archive.history()
    first[3].unlink()
    for moment in ({}, {"to": listed[3][1]}, {"before": listed[4][0]}):
        with pytest.raises(exdbsql.OperationalError, match="is missing") as raised:
            archive.restored(**moment)
        assert listed[2][1] in raised.value.hint


@pytest.mark.slow
def test_a_lost_leader_leaves_no_gap_and_its_rows_follow_later_ddl(archive, tmp_path, caplog):
    with nodes(tmp_path / "old", THREE, is_disk=True) as old:
        cons = [archiving(archive, old, node) for node in range(3)]
        leader = next(node for node in range(3) if old.node(node).status().role == "leader")
        cons.pop(leader).execute("INSERT INTO l VALUES (1)")
        old.crash(leader)
        eventually(lambda: any(old.node(node).status().role == "leader" for node in old.databases))
        everywhere(archive, old, cons, "ALTER TABLE l ADD v int DEFAULT 7", "INSERT INTO t VALUES (2)")
        with pytest.raises(exdbsql.OperationalError, match=r"(?s)where its archived commits end.*--allow-partial"):
            archive.restored(node=leader)
        assert archive.restored("SELECT l.*, t.id FROM l, t", node=leader, allow_partial=True) == [(1, 7, 2)]
        assert f"rows of node {leader} are those of" in caplog.text
        old.start(leader)
        old.ready()
        archive.write(archiving(archive, old, leader), "UPDATE l SET v = 8")
    assert archive.restored("TABLE l", node=leader) == [(1, 8)]
    assert exdbsql.verify(archive.path).warnings == []


def test_own_commits_do_not_hide_that_a_node_has_missed_entries(archive, tmp_path):
    with nodes(tmp_path / "old", (1, 0)) as old:
        con = archiving(archive, old, 1)
        archive.write(con, "INSERT INTO t VALUES (1)", "INSERT INTO l VALUES (1)")
        moment = datetime.now(UTC)
        archive.write(con, "INSERT INTO l VALUES (2)")
        with pytest.raises(exdbsql.OperationalError, match="lacks the LOCAL and DISTRIBUTED rows of node 0"):
            archive.restored(ALL, to=moment)
        assert archive.restored(ALL, to=moment, node=1) == [([1], [1])]
        old.crash(1)
        old.connect(0).execute("INSERT INTO t VALUES (2)")
        old.start(1)
        archiving(archive, old, 1)
    assert archive.restored(ALL, node=1) == [([1, 2], [])]
    with pytest.raises(exdbsql.OperationalError, match="has a gap there"):  # The archive lacks the time of that entry.
        archive.restored(to=moment)


@pytest.mark.slow
def test_a_detached_node_has_its_own_timeline(archive, tmp_path):
    with nodes(tmp_path / "old", (1, 0), is_disk=True) as old:
        con = archiving(archive, old, 1)
        archive.write(con, "INSERT INTO t VALUES (1)", "ALTER CLUSTER DETACH", "INSERT INTO l VALUES (1)")
        archive.write(con, "INSERT INTO t VALUES (2)")
        detached, moment = archive.status(con).timeline, datetime.now(UTC)
        archive.write(con, "ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES", "INSERT INTO t VALUES (3)")
        attached = archive.status(con).timeline
    assert archive.restored(ALL, timeline=detached, to=moment) == [([1, 2], [1])]
    assert archive.restored(ALL, timeline=attached, node=1) == [([1, 3], [1])]


@pytest.mark.slow
def test_a_hub_replays_changes_of_sealed_roles_and_its_exchanges(archive, tmp_path):
    schema = "CREATE DISTRIBUTED TABLE sale (id bigserial PRIMARY KEY, v int)"
    setup = ["GRANT ALL ON sale TO sites", "CREATE ROLE till LOGIN PASSWORD 'a'"]
    with confined_chain(tmp_path, schema, sites=1, setup=setup) as chain:
        archiving(archive, chain.made, 0)
        chain.run(0, "ALTER ROLE till PASSWORD 'b'", "ALTER CLUSTER ADMIT SITE 1 AS site1 LOGINS (till)")
        chain.run(1, "INSERT INTO sale (v) SELECT generate_series(1, 3000)", "SCATTER sale TO 0")
    assert archive.restored("SELECT count(*), nextval('sale_id_seq') > max(id) FROM sale") == [(3000, True)]


@pytest.mark.slow
def test_the_archive_of_a_confined_site_is_a_timeline_of_its_own(archive, tmp_path):
    with confined_chain(tmp_path, setup=["INSERT INTO t VALUES (1)"]) as chain:
        hub, site = (archiving(archive, chain.made, node) for node in range(2))
        everywhere(archive, chain.made, [hub, site], "INSERT INTO t VALUES (2)", "CREATE TABLE late AS TABLE t")
        archive.write(site, "INSERT INTO l VALUES (3)")
        of_hub, of_site = (archive.status(con).timeline for con in (hub, site))
    with pytest.raises(exdbsql.InvalidParameterError, match="several timelines"):
        archive.restored(ALL)
    assert archive.restored(ALL, timeline=of_hub) == [([1, 2], [])]
    assert archive.restored("TABLE l", timeline=of_site, allow_partial=True) == [3]
    with pytest.raises(exdbsql.ProgrammingError, match="withheld"):
        archive.restored("TABLE late", timeline=of_site, allow_partial=True)


@pytest.mark.slow
@pytest.mark.parametrize("secret", [{}, {"secret": "another secret, made after the loss"}], ids=["same", "new"])
def test_the_logins_of_a_hub_after_the_loss_of_its_disk(archive, tmp_path, secret, caplog):
    with confined_chain(tmp_path, setup=["CREATE ROLE till LOGIN PASSWORD 'a'"]) as chain:
        archive.write(archiving(archive, chain.made, 0), "ALTER ROLE exdb PASSWORD 'b'")
        chain.stop(0)
        shutil.rmtree(tmp_path / "0")
        params = chain.made.params(0, **chain.settings(0) | secret)
        exdbsql.restore(archive.path, tmp_path / "0", exdbsql.load_dictionary(chain.made.schema), params, token="a")
        chain.start(0, **secret)
        chain.made.ready(0)
        assert "passwords are sealed" in caplog.text
        with chain.made.connect(0) as con:  # Like auth = "trust", an embedded connection needs no password.
            if secret:
                con.execute("ALTER ROLE exdb PASSWORD 'b'")
                con.execute("ALTER ROLE till PASSWORD 'a'")
            con.execute(f"ALTER CLUSTER ADMIT SITE 1 AS site1 KEY '{chain.keys[1]}'")
        for login in ("exdb:b@", "till:a@"):
            chain.client(0, login).close()


@pytest.mark.slow
def test_a_node_that_catches_up_from_a_snapshot_takes_a_new_backup(archive, tmp_path, monkeypatch):
    monkeypatch.setattr(runtime, "ReplicaConfig", partial(runtime.ReplicaConfig, compact_entries=4))
    with nodes(tmp_path / "old", (1, 0), is_disk=True) as old:
        hub, con = (archiving(archive, old, node) for node in range(2))
        archive.write(con, "INSERT INTO l VALUES (1)")
        old.crash(1)
        for n in range(60):
            hub.execute(f"INSERT INTO t VALUES ({n})")
        hub.execute("ALTER TABLE l ADD v int")
        old.open(1)
        archive.write(con := archiving(archive, old, 1), "INSERT INTO l VALUES (2)")
        old.listen(1)
        eventually(lambda: archive.status(con).gap_end)
        everywhere(archive, old, [con, hub], "INSERT INTO l VALUES (3, 3)", "DELETE FROM t")
    commits = [line[0] for line in archive.history("--table", "t")]
    assert archive.restored(ALL, node=1, before=commits[2]) == [([0, 1], [1])]
    assert archive.restored(ALL, node=1, before=commits[60]) == [(list(range(60)), [1, 2, 3])]


@pytest.mark.slow
@pytest.mark.parametrize("others", [(4,), (4, 5)])
def test_two_copies_of_a_cluster_are_never_mixed(archive, tmp_path, others):
    with nodes(tmp_path / "old", (1,), is_disk=True) as old:
        archive.write(archiving(archive, old, 0), "INSERT INTO t VALUES (0)")
        old.crash(0)
        shutil.copytree(old.folder, tmp_path / "clone")
        for name, keys in ("old", (1, 2, 3)), ("clone", others):
            old.folder = tmp_path / name
            old.start(0)
            old.ready()
            archive.write(archiving(archive, old, 0), *(f"INSERT INTO t VALUES ({key})" for key in keys))
            old.crash(0)
    with pytest.raises(exdbsql.InvalidParameterError, match="two copies of node 0") as raised:
        archive.restored()
    choices = re.findall(r"series ([\w.]+)", raised.value.detail)
    assert [archive.restored("SELECT id FROM t", timeline=one) for one in choices] == [[0, 1, 2, 3], [0, *others]]


@pytest.mark.slow
def test_one_node_that_returns_to_an_old_disk_is_no_copy_of_the_cluster(archive, tmp_path):
    with nodes(tmp_path / "old", (1, 0), is_disk=True) as old:
        hub = archiving(archive, old, 0)
        everywhere(archive, old, [hub, archiving(archive, old, 1)], "INSERT INTO t VALUES (0)")
        old.crash(1)
        shutil.copytree(old.folder / "1", tmp_path / "image")
        for key in (1, 2):
            old.open(1)
            con = archiving(archive, old, 1)
            eventually(lambda con=con: archive.status(con).last_backup)
            archive.write(con, f"INSERT INTO l VALUES ({key})")
            old.listen(1)
            old.ready()
            everywhere(archive, old, [hub, con], f"INSERT INTO t VALUES ({key})")
            old.crash(1)
            shutil.rmtree(old.folder / "1")
            shutil.copytree(tmp_path / "image", old.folder / "1")
    assert archive.restored(ALL, node=1) == [([0, 1, 2], [2])]


@pytest.mark.sampled
def test_a_transaction_with_replicated_and_own_rows_stays_whole(archive, tmp_path, monkeypatch):
    """A node-local commit overtakes it on its origin, where it therefore has a later time."""
    with nodes(tmp_path / "old") as old:
        cons, engine = [archiving(archive, old, node) for node in range(2)], old.databases[0].engine
        monkeypatch.setattr(engine, "clock_us", lambda clock=engine.clock_us: clock() + 60 * 10**6)
        cons[0].execute("INSERT INTO l VALUES (1)")
        both = "WITH own AS (INSERT INTO l VALUES (2)) INSERT INTO t VALUES (2)"
        everywhere(archive, old, cons, both, "INSERT INTO l VALUES (3)", "DELETE FROM t")
    written, deleted = archive.history("--table", "t")
    assert archive.restored(ALL, to=written[1]) == archive.restored(ALL, before=deleted[0]) == [([2], [1, 2])]


@pytest.mark.sampled
def test_a_sequence_continues_after_the_values_of_all_nodes(archive, tmp_path):
    schema = "CREATE TABLE t (id serial PRIMARY KEY); CREATE LOCAL TABLE l (id serial PRIMARY KEY)"
    with nodes(tmp_path / "old", schema=schema) as old:
        cons = [archiving(archive, old, node) for node in range(2)]
        for order in (cons, cons[::-1]) * 2:
            everywhere(archive, old, order, *(f"INSERT INTO {one} SELECT FROM generate_series(1, 70)" for one in "tl"))
    query = " UNION ALL ".join(f"SELECT nextval('{one}_id_seq') > max(id) FROM {one}" for one in "tl")
    assert [archive.restored(query, node=node) for node in range(2)] == [[True, True]] * 2


@pytest.mark.sampled
def test_a_restarted_node_does_not_claim_the_time_that_it_has_missed(archive, tmp_path):
    with nodes(tmp_path / "old", (1, 0), is_disk=True) as old:
        archive.write(archiving(archive, old, 1), "CREATE SEQUENCE s", "INSERT INTO t VALUES (nextval('s'))")
        old.crash(1)
        old.connect(0).execute("INSERT INTO t VALUES (2)")
        moment = datetime.now(UTC)
        old.open(1)
        con = archiving(archive, old, 1)
        eventually(lambda: archive.status(con).last_backup)
        old.listen(1)
        old.ready()
        archive.write(con, "DELETE FROM t", "SELECT setval('s', 70)", "ALTER SEQUENCE s INCREMENT 5")
        assert archive.restored("SELECT nextval('s')", node=1) == [75]
        con.execute("SELECT setval('s', 80)")
        old.crash(1)
    assert archive.restored("SELECT id FROM t", to=moment, node=1) == [1, 2]
    assert archive.restored("SELECT nextval('s')", node=1) == [85]


def test_a_node_that_starts_detached_archives_in_the_newest_format(tmp_path):
    with nodes(tmp_path, (1, 1), start=False, is_disk=True) as cluster, ExitStack() as stack:
        cluster.start(0, mode_mask=exdbsql.START_DETACHED)
        _, _, pieces = cluster.databases[0].backups.base_backup(stack)
        assert next(pieces) == next(encode(()))
