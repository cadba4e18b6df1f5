"""The clusters of all releases open whole at any feature level, and those of 0.1.x are no peers."""

import signal
from contextlib import closing

import pytest
import released
from released import COMMIT, LEVEL_1_COMMIT, LEVEL_2_COMMIT, LEVEL_3_COMMIT, LEVEL_4_COMMIT, LEVEL_5_COMMIT

import exdbsql

slow, soak = pytest.mark.slow, pytest.mark.soak

SCHEMA = "CREATE TABLE t (id serial PRIMARY KEY, v text); CREATE LOCAL TABLE own (id int PRIMARY KEY);"
HISTORY = r"""
INSERT INTO t (v) VALUES ('1'), ('d'); INSERT INTO own VALUES (1); CREATE ROLE reader;
ALTER TABLE t ADD is_digit boolean GENERATED ALWAYS AS (v SIMILAR TO '\d') STORED;
CREATE VIEW locking AS SELECT 1 AS n FROM t FOR UPDATE; ALTER TABLE t ADD CHECK (z > 0), ADD z int;
BEGIN; CREATE TABLE u (id serial PRIMARY KEY); INSERT INTO u DEFAULT VALUES; INSERT INTO own VALUES (2); COMMIT
"""
"""The first two releases log and reject the statements of the third line, and compute other values in the second."""


def write_history(cluster):
    with cluster.connect_consistent(0) as connection:
        for statement in HISTORY.split(";"):
            try:
                connection.execute(statement)
            except exdbsql.ProgrammingError, exdbsql.NotSupportedError:
                assert cluster.commit in (COMMIT, LEVEL_1_COMMIT)
    return [contents(cluster, node) for node in range(3)]


def contents(cluster, node):
    views = "SELECT table_name FROM information_schema.tables WHERE table_name = 'locking'"
    with cluster.connect_consistent(node) as connection:
        queries = [views, *(f"SELECT * FROM {table} ORDER BY id" for table in ("t", "u", "own"))]
        return [connection.execute(query).fetchall() for query in queries]


def level(cluster, node):
    return cluster.status(node)["cluster"]["feature_level"]


def assert_writable(cluster, nodes):
    for node in nodes:
        with cluster.connect_consistent(node) as connection:
            connection.execute("INSERT INTO u DEFAULT VALUES")
            connection.execute(f"ALTER TABLE u ADD c{node} int DEFAULT {node}")
    assert len({str(contents(cluster, node)[:3]) for node in nodes}) == 1


def restart(cluster, node):
    cluster.start(node)
    cluster.wait_ready(node)


def assert_upgrade_is_refused(cluster, node):
    """The node exits with advice, and then works again with its former release."""
    assert cluster.terminate(node) == 0
    cluster.upgraded = {node}
    assert cluster.start(node).wait(60) != 0
    assert "too old for a rolling upgrade" in cluster.log(node, 100)
    assert "release 0.2.0" in cluster.log(node, 100)
    cluster.upgraded = frozenset()
    restart(cluster, node)


@pytest.mark.parametrize("commit", [pytest.param(COMMIT, marks=soak), pytest.param(LEVEL_1_COMMIT, marks=slow)])
def test_a_rolling_upgrade_is_refused_and_a_joint_one_needs_only_a_quorum(tmp_path, commit):
    with released.running(tmp_path, SCHEMA, is_disk=True, commit=commit) as cluster:
        expected = write_history(cluster)
        assert_upgrade_is_refused(cluster, 0)
        assert [contents(cluster, node) for node in range(3)] == expected

        cluster.kill(2)
        assert [cluster.terminate(node) for node in (0, 1)] == [0, 0]
        cluster.upgraded = {0, 1, 2}
        cluster.start(0)
        restart(cluster, 1)
        assert level(cluster, 1) == 2
        restart(cluster, 2)
        assert [contents(cluster, node) for node in range(3)] == expected
        assert_writable(cluster, range(3))
        assert level(cluster, 0) == 3


@pytest.mark.parametrize("is_disk", [pytest.param(True, marks=slow), pytest.param(False, marks=soak)])
def test_a_rolling_upgrade_through_the_third_release_at_level_1(tmp_path, is_disk):
    with released.running(tmp_path, SCHEMA, is_disk=is_disk, commit=LEVEL_1_COMMIT) as cluster:
        expected = write_history(cluster)
        if not is_disk:
            expected[0][-1] = []
        cluster.commit = LEVEL_2_COMMIT
        for node in range(3):
            if node == 2:
                assert_upgrade_is_refused(cluster, 0)
            assert cluster.terminate(node) == 0
            restart(cluster, node)
        assert level(cluster, 0) == 1

        cluster.upgrade(0)
        assert level(cluster, 0) == 2
        assert [contents(cluster, node) for node in range(3)] == expected
        assert_writable(cluster, range(3))


@soak
@pytest.mark.parametrize(
    "commit", [COMMIT, LEVEL_1_COMMIT, LEVEL_2_COMMIT, LEVEL_3_COMMIT, LEVEL_4_COMMIT, LEVEL_5_COMMIT]
)
@pytest.mark.parametrize("commits", [True, False])
def test_a_killed_cluster_resolves_its_in_doubt_transaction(tmp_path, commit, commits):
    """Only the leader has the entry. It commits if that node is part of the first quorum after the upgrade."""
    with released.running(tmp_path, SCHEMA, is_disk=True, commit=commit) as cluster:
        expected = write_history(cluster)
        with cluster.connect(0) as connection:
            leader = next(row[0] for row in connection.execute("SHOW NODES") if "leader" in row)
        others = [node for node in range(3) if node != leader]
        with closing(cluster.connect(leader)) as connection:
            for statement in (
                "BEGIN",
                "CREATE LOCAL TABLE late (id int PRIMARY KEY)",
                *(f"INSERT INTO {table} VALUES (99)" for table in ("late", "own", "u")),
            ):
                connection.execute(statement)
            for node in others:
                cluster.processes[node].send_signal(signal.SIGSTOP)
            with pytest.raises(exdbsql.CommitOutcomeUnknownError):
                connection.execute("COMMIT")
        for node in range(3):
            cluster.kill(node)

        cluster.upgraded = {0, 1, 2}
        first, *later = [leader, *others] if commits else [*others, leader]
        cluster.start(first)
        for node in later:
            restart(cluster, node)
        if commits:
            for rows in (expected[leader][3], *(tables[2] for tables in expected)):
                rows.append((99,))
            with cluster.connect_consistent(leader) as connection:
                assert connection.execute("TABLE late").fetchall() == [(99,)]
        assert [contents(cluster, node) for node in range(3)] == expected
        assert_writable(cluster, range(3))
