"""Rows that were written without the checks of a foreign key."""

import pytest

import exdbsql
from exdbsql.daemon.local_cluster import LocalCluster

SCHEMA = """
CREATE {0} TABLE parent (id int PRIMARY KEY);
CREATE {0} TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE);
"""


def sqlstate(con, statement):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(statement)
    return caught.value.sqlstate


def database(kind=""):
    con = exdbsql.connect()
    con.autocommit = True
    for statement in SCHEMA.format(kind).split(";")[:2]:
        con.execute(statement)
    return con


@pytest.mark.slow
@pytest.mark.parametrize("is_disk", [True, False], ids=["replay", "snapshot"])
def test_orphans_reach_every_node_and_a_backup(tmp_path, is_disk):
    cluster = LocalCluster.create(tmp_path / "nodes", is_disk=is_disk, schema=SCHEMA.format(""))
    with cluster, cluster.connect(0) as first, cluster.connect(1) as second:
        for con in (first, second):
            con.execute("SET synchronous_commit = 'all'")
        first.execute("ALTER TABLE child DISABLE TRIGGER ALL")
        second.execute("INSERT INTO child SELECT n, n FROM generate_series(1, 3000) n")
        first.execute("ALTER TABLE child ENABLE TRIGGER ALL")
        first.execute("INSERT INTO parent VALUES (1), (2)")
        second.execute("SET session_replication_role = replica")
        second.execute("DELETE FROM parent WHERE id = 1")
        cluster.kill(2)
        cluster.start(2)
        cluster.wait_ready(2)
        with cluster.connect(2) as third:
            third.execute("SET read_consistency = current")
            third.execute("UPDATE child SET id = -id")
            third.execute("DELETE FROM parent")
            assert sqlstate(third, "INSERT INTO child VALUES (0, 1)") == "23503"
            third.backup(tmp_path / "backup")
    exdbsql.restore(tmp_path / "backup", tmp_path / "copy")
    with exdbsql.connect(tmp_path / "copy") as con:
        assert con.execute("SELECT count(*), max(id) FROM child").fetchall() == [(2999, -1)]


def test_a_concurrent_deletion_fails_only_a_checked_reference(tmp_path):
    with exdbsql.connect(tmp_path) as con, exdbsql.connect(tmp_path) as other:
        for statement in (*SCHEMA.format("").split(";")[:2], "INSERT INTO parent VALUES (1), (2)", "COMMIT"):
            con.execute(statement)
        for parent, role in ((1, "replica"), (2, "origin")):
            con.execute(f"SET LOCAL session_replication_role = {role}")
            con.execute("INSERT INTO child VALUES (?, ?)", (parent, parent))
            other.execute("DELETE FROM parent WHERE id = ?", (parent,))
            other.commit()
            if role == "replica":
                con.commit()
        assert sqlstate(con, "COMMIT") == "23503"
        assert con.execute("TABLE child").fetchall() == [(1, 1)]


def test_a_distributed_table_commits_no_orphan():
    with database("DISTRIBUTED") as con:
        con.execute("SET session_replication_role = replica")
        assert sqlstate(con, "INSERT INTO child VALUES (1, 1)") == "0A000"
        for statement in ("BEGIN", "INSERT INTO child VALUES (1, 1)", "INSERT INTO parent VALUES (1)", "COMMIT"):
            con.execute(statement)
        assert sqlstate(con, "DELETE FROM parent") == "0A000"


def test_only_a_superuser_waives_or_invalidates():
    with database("LOCAL") as con:
        assert sqlstate(con, "UPDATE pg_constraint SET conname = 'other'") == "0A000"
        assert sqlstate(con, "UPDATE pg_constraint SET convalidated = false") == "0A000"  # it includes the primary keys
        for statement in ("CREATE ROLE ann", "ALTER TABLE child OWNER TO ann", "SET ROLE ann"):
            con.execute(statement)
        assert sqlstate(con, "SET session_replication_role = replica") == "42501"
        assert sqlstate(con, "ALTER TABLE child DISABLE TRIGGER ALL") == "42501"
        assert sqlstate(con, "UPDATE pg_constraint SET convalidated = false WHERE contype = 'f'") == "42501"
