"""Seed rows in a cluster of real nodes."""

import pytest

import exdbsql as exdb
from exdbsql.cluster.parameters import ModeMask
from exdbsql.replication.cluster_seed import ClusterSeed
from waiting import eventually

from ..real_nodes import nodes

DDL = """
CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), n serial, at timestamptz DEFAULT now());
CREATE LOCAL TABLE l (a int);
"""
SCHEMA = DDL + "INSERT INTO t DEFAULT VALUES; INSERT INTO t DEFAULT VALUES; INSERT INTO l VALUES (1);"


def rows(cluster, node, sql="SELECT * FROM t ORDER BY n"):
    with cluster.connect(node) as con:
        return con.cursor().execute(sql).fetchall()


def restart(cluster):
    running = list(cluster.databases)
    for node in running:
        cluster.crash(node)
    for node in running:
        cluster.start(node)


@pytest.mark.parametrize("is_disk", [False, True])
def test_rows_are_inserted_once_and_equal_on_all_nodes(tmp_path, is_disk):
    with nodes(tmp_path, (1, 1, 1), SCHEMA, start=False, is_disk=is_disk) as cluster:
        cluster.start(0)
        cluster.start(1)
        seeded = rows(cluster, 1)
        assert [row[1] for row in seeded] == [1, 2]
        assert rows(cluster, 0) == seeded
        assert rows(cluster, 0, "SELECT nextval('t_n_seq')") == [(3,)]
        rows(cluster, 0, "DELETE FROM t WHERE n = 2 RETURNING n")
        cluster.start(2)
        assert rows(cluster, 2) == seeded[:1]
        rows(cluster, 2, "DELETE FROM t RETURNING n")
        assert rows(cluster, 2, "DELETE FROM l RETURNING a") == [(1,)]
        if is_disk:
            restart(cluster)
        else:
            cluster.crash(2)
            cluster.start(2)
        cluster.ready()
        assert rows(cluster, 2) == []
        assert rows(cluster, 0, "SELECT a FROM l") == [(1,)]
        assert rows(cluster, 2, "SELECT a FROM l") == ([] if is_disk else [(1,)])


def test_a_crash_between_founding_and_seeding_loses_nothing(tmp_path, monkeypatch):
    with nodes(tmp_path, (1, 1), SCHEMA, start=False, is_disk=True) as cluster:
        with monkeypatch.context() as patch:
            patch.setattr(ClusterSeed, "_make_command", lambda *arguments: b"\xc0")  # an entry without effect
            cluster.start(0)
            cluster.start(1)
            eventually(lambda: "seed rows" in cluster.node(1).status().waiting_for, "the cluster is founded")
        restart(cluster)
        assert len(rows(cluster, 1)) == 2
        assert rows(cluster, 0) == rows(cluster, 1)


@pytest.mark.parametrize("is_disk", [False, True])
def test_a_node_that_starts_detached_has_the_rows(tmp_path, is_disk):
    with nodes(tmp_path, (2, 1), SCHEMA, start=False, is_disk=is_disk) as cluster:
        cluster.start(0)
        cluster.start(1, mode_mask=ModeMask.START_DETACHED)
        cluster.crash(1)
        cluster.start(1, mode_mask=ModeMask.START_DETACHED)
        assert len(rows(cluster, 1)) == 2
        with cluster.connect(1) as con:
            con.attach()
        assert rows(cluster, 1) == rows(cluster, 0)
        assert rows(cluster, 1, "SELECT a FROM l") == [(1,)]


def test_rows_of_distributed_tables_are_refused(tmp_path):
    schema = "CREATE DISTRIBUTED TABLE d (a int PRIMARY KEY); INSERT INTO d VALUES (1);"
    with (
        nodes(tmp_path, (1,), schema, start=False) as cluster,
        pytest.raises(exdb.NotSupportedError, match='table "d"'),
    ):
        cluster.open(0)


def test_rows_that_exceed_a_transaction_are_refused(tmp_path, monkeypatch):
    monkeypatch.setattr("exdbsql.replication.cluster_seed.COMMAND_LIMIT", 100)
    with nodes(tmp_path, (1,), SCHEMA, start=False) as cluster, pytest.raises(exdb.OperationalError, match="seed rows"):
        cluster.open(0)


def test_rows_may_be_older_than_constraints_that_are_not_valid(tmp_path):
    schema = """CREATE TABLE t (n int PRIMARY KEY, parent int); INSERT INTO t VALUES (1, -5);
        ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES t NOT VALID; ALTER TABLE t ADD CHECK (parent > 0) NOT VALID;"""
    with nodes(tmp_path, (1, 1), schema) as cluster:
        assert rows(cluster, 0) == rows(cluster, 1) == [(1, -5)]
        with pytest.raises(exdb.IntegrityError, match="foreign key"):
            rows(cluster, 1, "INSERT INTO t VALUES (2, 9) RETURNING n")


GRANTS = "CREATE ROLE ann IN ROLE pg_monitor; GRANT SELECT (n) ON t TO ann;"
GRANTED = "SELECT pg_has_role('ann', 'pg_monitor', 'USAGE'), has_column_privilege('ann', 't', 'n', 'SELECT')"


@pytest.mark.parametrize("in_schema", [False, True])
def test_a_new_cluster_applies_grants_of_columns_and_predefined_roles(tmp_path, in_schema):
    with nodes(tmp_path, (1, 1), DDL + GRANTS * in_schema, start=False) as cluster:
        cluster.start(0)
        cluster.start(1)
        with cluster.connect(0) as con:
            for sql in [] if in_schema else GRANTS.split(";")[:-1]:  # The first precedes the election.
                con.execute(sql)
        cluster.ready()
        assert rows(cluster, 0, GRANTED) == [(True, True)]
