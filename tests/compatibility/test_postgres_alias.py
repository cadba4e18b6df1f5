"""Data from before feature level 6 keeps ``postgres`` as a name of its default database, and new data does not."""

from contextlib import closing

import psycopg
import pytest
import released

import exdbsql
from exdbsql.shell.connection.targets import connect_to
from tests.exdbsql.real_nodes import nodes

SCHEMA = "CREATE TABLE t (a integer PRIMARY KEY);"
FILL = f"""
import exdbsql
con = exdbsql.connect(sys.argv[1] + "/data")
con.autocommit = True
con.execute("{SCHEMA}")
con.execute("INSERT INTO t VALUES (1)")
con.backup(sys.argv[1] + "/backup")
con.close()
"""
COUNT = "SELECT count(*) FROM pg_tables WHERE tablename = 't'"


def sees_table(folder, name):
    with closing(connect_to(str(folder), name)) as con:
        return con.execute(COUNT).fetchone() == (1,)


def test_a_directory_and_its_backups(tmp_path):
    released.run(FILL, tmp_path, commit=released.LEVEL_5_COMMIT)
    with closing(exdbsql.connect(tmp_path / "data")) as con:
        con.autocommit = True
        for sql in ("CREATE TABLE later (a integer)", "DROP DATABASE IF EXISTS postgres", "CHECKPOINT"):
            con.execute(sql)
        con.backup(tmp_path / "later")
    for name in ("backup", "later"):
        exdbsql.restore(tmp_path / name, tmp_path / f"from-{name}")
    for name in ("data", "from-backup", "from-later"):
        assert (sees_table(tmp_path / name, "postgres"), sees_table(tmp_path / name, "template1")) == (True, False)


ARCHIVE = f"""
import exdbsql, pathlib, time
exdbsql.init_runtime(is_disk=True)
folder, schema = sys.argv[1], exdbsql.load_dictionary("{SCHEMA}")
with exdbsql.open_database("db", schema, is_disk=True, state_dir=folder + "/data", archive=folder + "/archive") as db:
    while not any(pathlib.Path(folder, "archive").rglob("*.backup")):
        time.sleep(0.05)
    with db.connect() as con:
        con.execute("CREATE TABLE later (a integer)")
"""


def test_an_archive(tmp_path):
    released.run(ARCHIVE, tmp_path, commit=released.LEVEL_5_COMMIT)
    exdbsql.restore(tmp_path / "archive", tmp_path / "restored")
    assert sees_table(tmp_path / "restored", "postgres")


def test_new_data_has_no_alias(tmp_path):
    with nodes(tmp_path, (1, 1), SCHEMA, is_disk=True, start=False) as made:
        early = made.start(0).connect("postgres")
        made.start(1)
        assert early.execute("SELECT current_database()").fetchall() == [("postgres",)]
        made.connect(0).backup(tmp_path / "backup")
        made.crash(1)
        assert made.start(1).connect("postgres").execute(COUNT).fetchall() == [(0,)]
    exdbsql.restore(tmp_path / "backup", tmp_path / "restored", node=0)
    assert not sees_table(tmp_path / "restored", "postgres")


def query(cluster, node, name, sql):
    with psycopg.connect(cluster.url(node), dbname=name, autocommit=True) as con:
        cursor = con.execute(sql)
        return cursor.description and cursor.fetchall()


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [False, True])
def test_a_rolling_upgrade(tmp_path, is_disk):
    with released.running(tmp_path, SCHEMA, is_disk=is_disk, commit=released.LEVEL_5_COMMIT) as cluster:
        query(cluster, 0, "postgres", "INSERT INTO t VALUES (1)")
        cluster.upgrade(0)
        with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="until the upgrade"):
            query(cluster, 0, "template1", "DROP SCHEMA public CASCADE")
        for node in (1, 2):
            cluster.upgrade(node)
        query(cluster, 0, "postgres", "ALTER CLUSTER UPGRADE")
        query(cluster, 0, "template1", "CREATE DATABASE shop")
        query(cluster, 0, "template1", "DROP SCHEMA public CASCADE")
        query(cluster, 1, "postgres", "CHECKPOINT")
        cluster.upgrade(1)
        assert [query(cluster, node, "postgres", "TABLE t") for node in range(3)] == [[(1,)]] * 3


def test_a_session_that_precedes_the_node_s_knowledge(tmp_path, monkeypatch):
    with nodes(tmp_path, (1, 1, 1), SCHEMA, start=False) as made:
        with monkeypatch.context() as patch:
            patch.setattr("exdbsql.cluster.host.first_level.SUPPORTED_LEVEL", 5)
            for node in range(3):
                made.start(node)
            made.ready()
        made.connect(0).execute("INSERT INTO t VALUES (1)")
        made.connect(0).execute("ALTER CLUSTER UPGRADE")
        made.crash(2)
        early = made.open(2).connect("postgres")
        made.listen(2)
        assert early.execute("SELECT current_database(), a FROM t").fetchall() == [("node2", 1)]
