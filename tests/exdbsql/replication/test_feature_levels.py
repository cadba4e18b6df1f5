"""The feature level at which real nodes start, what they refuse below the newest one, and how it is activated."""

from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from unittest.mock import patch

import pytest

import exdbsql as exdb
from exdbsql.cluster.core.settings import ReplicaConfig
from exdbsql.cluster.features import MemberLevels
from exdbsql.cluster.host import first_level
from exdbsql.cluster.host.admission import PeerAdmission
from exdbsql.cluster.host.first_level import FirstLevel
from exdbsql.schema.errors import ProtocolError
from waiting import eventually

from ..confined_chain import ConfinedChain
from ..real_nodes import SCHEMA, nodes

UPGRADE = "ALTER CLUSTER UPGRADE"
SKIPPING = "ALTER CLUSTER UPGRADE SKIP ABSENT SITES"
TOO_OLD = "runs a release before 0.5.0"


@pytest.fixture
def announced(monkeypatch):
    """The levels that nodes announce instead of their own, by node id.

    Like an earlier release, such a node founds no cluster at level 6, and is content with the level of an older log.
    """
    levels, own_hello, awaited = {}, PeerAdmission.own_hello, FirstLevel.awaited

    def hello(admission, channel):
        made = own_hello(admission, channel)
        if made.node_id not in levels:
            return made
        admission._levels.learn(made.node_id, levels[made.node_id], ())
        return replace(made, level=levels[made.node_id], known_levels=())

    def awaited_level(first, status):
        return "" if status.node_id in levels and first._replica.feature_level else awaited(first, status)

    monkeypatch.setattr(PeerAdmission, "own_hello", hello)
    monkeypatch.setattr(FirstLevel, "awaited", awaited_level)
    return levels


def founding_at(level):
    """In this context, a new cluster starts at `level`."""
    return patch.multiple(first_level, LOWEST_LEVEL=level, SUPPORTED_LEVEL=level)


@contextmanager
def cluster_at(level, folder, ranks, schema=SCHEMA, *, absent=()):
    """A durable cluster whose nodes have all stored the row 1 of `t`. The `absent` members have never connected."""
    with nodes(folder, ranks, schema, start=False, is_disk=True) as cluster:
        with founding_at(level):
            for node in sorted(set(range(len(ranks))).difference(absent)):
                cluster.start(node)
            cluster.ready()
            run(cluster.connect(0), "SET synchronous_commit = 'all'", "INSERT INTO t VALUES (1, 'old')")
            assert set(levels_of(cluster)) == {level}
            if level < 5:  # A node that goes on running would activate level 5.
                for node in sorted(cluster.databases):
                    cluster.crash(node)
        yield cluster


def run(con, *statements):
    """Return the rows of the last statement."""
    for sql in statements:
        cursor = con.execute(sql)
    return cursor.fetchall() if cursor.description else None


def refusal(con, sql):
    with pytest.raises(exdb.Error) as caught:
        con.execute(sql)
    return caught.value


def levels_of(cluster):
    return [cluster.node(node).feature_level for node in sorted(cluster.databases)]


def await_reason(cluster, node, words):
    eventually(lambda: words in " ".join(cluster.node(node).cluster_state().reasons), words)


def await_error(cluster, node):
    eventually(lambda: node in cluster.errors, f"node {node} stops")
    cluster.crash(node)
    return cluster.errors.pop(node)


def stop_members(cluster, *members):
    for node in members:
        cluster.crash(node)
    eventually(lambda: cluster.node(0).status().present.isdisjoint(members), "node 0 has noticed it")


def test_a_new_cluster_starts_at_level_6_without_all_members(tmp_path, announced):
    with nodes(tmp_path, (2, 1), start=False) as cluster:
        cluster.start(0)
        cluster.ready()
        assert levels_of(cluster) == [6]
        run(cluster.connect(0), "CREATE USER ann", "CREATE TABLE u (a name)")

        announced[1] = 5
        cluster.start(1)
        assert "uses feature level 6, but node 1 supports only level 5" in str(await_error(cluster, 1))
        assert not cluster.errors


def test_a_new_cluster_whose_log_is_compacted_before_the_activation_gets_level_6(tmp_path, monkeypatch):
    monkeypatch.setattr("exdbsql.cluster.host.runtime.ReplicaConfig", partial(ReplicaConfig, compact_entries=2))
    propose = FirstLevel._propose

    def after_compaction(first, status):
        if first._replica.core.log.base_index:
            propose(first, status)
        else:
            first._ask(first._replica.submit_read_mark, lambda _: None)

    monkeypatch.setattr(FirstLevel, "_propose", after_compaction)
    with nodes(tmp_path, (1, 1)) as cluster:
        assert levels_of(cluster) == [6, 6]


def test_a_new_cluster_starts_at_level_5_with_a_member_of_the_previous_release(tmp_path, announced):
    announced[1] = 5
    with nodes(tmp_path, (1, 1)) as cluster:
        assert levels_of(cluster) == [5, 5]


def test_a_voter_before_the_previous_release_founds_no_cluster(tmp_path, announced):
    announced[1] = 4
    with nodes(tmp_path, (1, 1), start=False) as cluster:
        cluster.start(0)
        cluster.start(1)
        await_reason(cluster, 0, f"node 1 {TOO_OLD}")
        assert levels_of(cluster) == [0, 0] and not cluster.errors


def test_privileges_on_built_in_functions_in_a_start_up_schema_need_level_6(tmp_path):
    schema = f"{SCHEMA} CREATE ROLE ann; REVOKE EXECUTE ON FUNCTION md5(text) FROM PUBLIC;"
    with nodes(tmp_path / "new", (1,), schema) as cluster:
        assert run(cluster.connect(0), "SELECT has_function_privilege('ann', 'md5(text)', 'EXECUTE')") == [(False,)]
    with founding_at(5), nodes(tmp_path / "old", (1,), schema, start=False) as cluster:
        cluster.start(0)
        error = await_error(cluster, 0)
    assert isinstance(error, exdb.NotSupportedError) and "privileges on built-in functions" in str(error)


OBJECTS = f"""{SCHEMA}
CREATE ROLE ann LOGIN;
CREATE TABLE numbered (id serial PRIMARY KEY);
CREATE INDEX by_name ON t (name);
CREATE MATERIALIZED VIEW counted AS SELECT count(*) FROM t WITH NO DATA;
CREATE PROCEDURE migrate() LANGUAGE plpgsql AS $$BEGIN ALTER TABLE t ADD b int; END$$;
"""

PERMANENT_DDL = (
    "CREATE TABLE u (a int REFERENCES t)",
    "CREATE LOCAL TABLE u (a int)",
    "CREATE TABLE u AS SELECT 1 AS a",
    "CREATE TABLE u AS TABLE t",
    "SELECT 1 AS a INTO u",
    "CREATE TABLE u (LIKE t)",
    "CREATE INDEX ON t (id, name)",
    "CREATE INDEX CONCURRENTLY ON t (id, name)",
    "CREATE VIEW v AS SELECT 1",
    "CREATE SEQUENCE s",
    "CREATE SCHEMA s",
    "CREATE TYPE e AS ENUM ('a')",
    "CREATE FUNCTION f() RETURNS int RETURN 1",
    "CREATE EXTENSION hstore",
    "CREATE DATABASE other",
    "CREATE MATERIALIZED VIEW m AS SELECT 1 AS a",
    "CREATE MATERIALIZED VIEW m AS TABLE t",
    "ALTER MATERIALIZED VIEW counted RENAME TO m",
    "DROP MATERIALIZED VIEW counted",
    "ALTER TABLE t ADD b int",
    "ALTER TABLE t RENAME TO u",
    "ALTER SEQUENCE numbered_id_seq INCREMENT 2",
    "COMMENT ON TABLE t IS 'new'",
    "DROP INDEX by_name",
    "DROP TABLE t CASCADE",
    "DROP TABLE own, t CASCADE",
    "GRANT SELECT ON t TO ann",
    "REVOKE EXECUTE ON FUNCTION md5(text) FROM PUBLIC",
    "CREATE ROLE bob",
    "ALTER ROLE ann PASSWORD 'sesame' SUPERUSER",
    "ALTER ROLE ann SET search_path = s",
    "DROP ROLE ann",
    "CALL migrate()",
    "DO $$BEGIN EXECUTE 'DROP TABLE t CASCADE'; END$$",
)


@pytest.mark.parametrize("in_block", [False, True])
def test_level_5_refuses_permanent_ddl_before_it_waits_for_a_lock(tmp_path, in_block):
    with cluster_at(5, tmp_path, (1, 1), OBJECTS) as cluster:
        con, holder = cluster.connect(0), cluster.connect(1)
        run(con, "CREATE TEMP TABLE own (a int)", "SET row_locks = wait", "SET lock_timeout = '1s'")
        run(holder, "BEGIN", "LOCK TABLE t IN EXCLUSIVE MODE")
        before, outcomes = cluster.databases[0].dictionary, {}
        statements = [sql for sql in PERMANENT_DDL if not (in_block and ("CONCURRENTLY" in sql or "DATABASE" in sql))]
        for sql in statements:
            if in_block:
                con.execute("BEGIN")
            error = refusal(con, sql)
            outcomes[sql] = error.sqlstate, UPGRADE in (error.hint or "")
            con.rollback()
        assert outcomes == dict.fromkeys(statements, ("55000", True))
        assert "lock timeout" in str(refusal(con, "TRUNCATE t"))
        assert cluster.databases[0].dictionary is before
        assert run(con, "TABLE own") == [] and levels_of(cluster) == [5, 5]


def test_level_5_allows_what_changes_no_permanent_definition(tmp_path):
    with cluster_at(5, tmp_path, (1, 1), OBJECTS) as cluster:
        con, other = cluster.connect(0), cluster.connect(1)
        con.execute("SET synchronous_commit = 'all'")

        con.execute("ALTER ROLE ann PASSWORD 'sesame' VALID UNTIL '2100-01-01'")
        stored = "SELECT rolpassword IS NOT NULL, rolvaliduntil IS NOT NULL FROM pg_authid WHERE rolname = 'ann'"
        assert run(other, stored) == [(True, True)]

        insert = "INSERT INTO numbered DEFAULT VALUES"
        run(con, insert, insert, "TRUNCATE numbered RESTART IDENTITY")
        assert run(other, insert, "TABLE numbered") == [(1,)]

        con.execute("REFRESH MATERIALIZED VIEW counted")
        assert run(other, "TABLE counted") == [(1,)]
        run(con, "INSERT INTO t VALUES (2)", "REFRESH MATERIALIZED VIEW counted", "DELETE FROM t WHERE id = 2")
        assert run(other, "TABLE counted") == [(2,)]
        con.execute("REFRESH MATERIALIZED VIEW counted WITH NO DATA")
        assert run(other, "SELECT ispopulated FROM pg_matviews") == [(False,)]

        run(con, "CREATE TEMP TABLE own AS TABLE t", "ALTER TABLE own ADD b serial", "CREATE INDEX ON own (b)")
        assert run(con, "CREATE TEMP VIEW shown AS TABLE own", "TABLE shown") == [(1, "old", 1)]
        run(con, "CREATE TEMP TABLE alike (LIKE t)", "DROP TABLE own, alike CASCADE")

        before = cluster.databases[0].dictionary
        run(
            con,
            "CREATE TABLE IF NOT EXISTS t (a int)",
            "CREATE TABLE IF NOT EXISTS t AS SELECT 1",
            "CREATE TABLE IF NOT EXISTS t (LIKE numbered)",
            "CREATE INDEX IF NOT EXISTS by_name ON t (name)",
            "CREATE SCHEMA IF NOT EXISTS public",
            "CREATE SEQUENCE IF NOT EXISTS numbered_id_seq",
            "CREATE EXTENSION IF NOT EXISTS plpgsql",
            "CREATE MATERIALIZED VIEW IF NOT EXISTS counted AS SELECT 1",
            "ALTER TABLE t ADD IF NOT EXISTS name text",
            "DROP TABLE IF EXISTS missing",
            "DROP ROLE IF EXISTS missing",
        )
        assert cluster.databases[0].dictionary.digest() == before.digest()

        con.execute("SELECT lo_from_bytea(77, 'large')")
        assert run(other, "SELECT lo_get(77)") == [(b"large",)]
        assert run(con, "SELECT lo_unlink(77)") == [(1,)]
        assert levels_of(cluster) == [5, 5]


def test_level_5_admits_and_removes_sites(tmp_path):
    roles = "CREATE ROLE sites; CREATE ROLE site1 IN ROLE sites;"
    with founding_at(5), nodes(tmp_path, (1, 0), SCHEMA + roles, start=False, is_disk=True) as cluster:
        chain = ConfinedChain(cluster)
        with ExitStack() as stack:
            chain.start(0)
            stack.callback(chain.stop, 0)
            cluster.ready()
            chain.admit(1)
            chain.start(1)
            stack.callback(chain.stop, 1)
            cluster.ready(1)
            assert levels_of(cluster) == [5, 5]
            chain.run(0, "ALTER CLUSTER REMOVE NODE 1")
            assert cluster.databases[0].dictionary.access.admissions[1].removed


def test_ddl_on_a_detached_node_does_not_depend_on_the_level(tmp_path):
    with cluster_at(5, tmp_path, (2, 1)) as cluster:
        con = cluster.connect(1)
        con.detach()
        assert run(con, "CREATE TEMP TABLE own AS TABLE t", "TABLE own") == [(1, "old")]
        assert run(con, "BEGIN", "ALTER TABLE t ADD b int", "TABLE t") == [(1, "old", None)]
        assert "while the node is detached" in str(refusal(con, "COMMIT"))


def test_ddl_on_another_node_works_right_after_the_activation(tmp_path):
    with cluster_at(5, tmp_path, (3, 1, 1)) as cluster:
        con = cluster.connect(1)
        assert refusal(con, "CREATE TABLE u (a int)").sqlstate == "55000"
        cluster.connect(2).execute(UPGRADE)
        assert run(con, "CREATE TABLE u (a int)", UPGRADE, "TABLE u") == []
        eventually(lambda: levels_of(cluster) == [6, 6, 6])


def test_the_activation_lists_the_members_that_may_lack_the_level(tmp_path, announced):
    announced.update({1: 5, 2: 5})
    with cluster_at(5, tmp_path, (5, 1, 1, 1), absent=[3]) as cluster:
        con = cluster.connect(0)
        stop_members(cluster, 2)
        for sql in (UPGRADE, SKIPPING):
            error = refusal(con, sql)
            assert isinstance(error, exdb.NotSupportedError) and "SKIP" not in error.hint
            assert error.detail == "Node 1 runs 0.5.0. Node 2 runs 0.5.0. Node 3 has not connected yet."

        cluster.crash(1)
        announced.clear()
        for node in (1, 2, 3):
            cluster.start(node)
        cluster.ready()
        for node in (3, 2, 1, 0):
            cluster.crash(node)
        cluster.start(0)
        cluster.ready()
        assert levels_of(cluster) == [5]
        cluster.connect(0).execute(UPGRADE)  # It remembers the levels of the members that are down.
        assert levels_of(cluster) == [6]


def test_a_restarted_node_learns_the_level_of_a_member_that_is_down(tmp_path, announced):
    announced[2] = 5
    with nodes(tmp_path, (3, 1, 1), start=False) as cluster:
        with founding_at(5):
            for node in range(3):
                cluster.start(node)
            cluster.ready()
        stop_members(cluster, 2, 1)
        cluster.start(1)
        cluster.ready()
        assert refusal(cluster.connect(1), UPGRADE).detail == "Node 2 runs 0.5.0."


def test_only_absent_members_without_a_rank_are_skipped(tmp_path, announced):
    announced.update({1: 5, 2: 5, 3: 5})
    with cluster_at(5, tmp_path, (2, 1, 0, 0, 0)) as cluster:
        con = cluster.connect(0)
        stop_members(cluster, 1, 3, 4)
        error = refusal(con, UPGRADE)
        assert error.detail == "Node 1 runs 0.5.0. Node 2 runs 0.5.0. Node 3 runs 0.5.0." and SKIPPING in error.hint
        assert refusal(con, SKIPPING).detail == "Node 1 runs 0.5.0. Node 2 runs 0.5.0."

        del announced[1]
        cluster.start(1)
        cluster.ready()
        assert refusal(con, SKIPPING).detail == "Node 2 runs 0.5.0."

        stop_members(cluster, 2)
        assert cluster.node(0).feature_level == 5
        warnings = [f"WARNING: site {site} cannot connect until it runs this version" for site in (2, 3)]
        assert list(con.session.execute(SKIPPING).notices) == warnings
        assert cluster.node(0).feature_level == 6


def check_offline_work(cluster, announced, words):
    """Site 1 is refused, works offline across a restart, and delivers its rows once it is upgraded."""
    await_reason(cluster, 1, words)
    cluster.connect(1).execute("INSERT INTO x VALUES ('a', 1)")
    cluster.crash(1)
    cluster.start(1)
    await_reason(cluster, 1, words)
    cluster.connect(1).execute("INSERT INTO x VALUES ('b', 2)")
    hub = cluster.connect(0)
    hub.execute("INSERT INTO t VALUES (2, 'missed')")
    assert cluster.node(0).status().present == {0} and not cluster.errors

    cluster.crash(1)
    announced.clear()
    cluster.start(1)
    cluster.ready()
    assert run(cluster.connect(1), "SCATTER x TO 0", "SELECT name FROM t ORDER BY id") == [("old",), ("missed",)]
    assert run(hub, "SELECT * FROM x ORDER BY id") == [("a", 1), ("b", 2)]
    assert not cluster.errors


@pytest.mark.parametrize("hub_only", [False, True])
def test_a_skipped_site_works_offline_until_it_is_upgraded(tmp_path, announced, hub_only):
    announced[1] = 5
    with cluster_at(5, tmp_path, (1, 0)) as cluster:
        stop_members(cluster, 1)
        run(cluster.connect(0), SKIPPING, "ALTER TABLE t ADD b int")
        cluster.start(1, hub_only=hub_only)
        check_offline_work(cluster, announced, "node 1 supports only level 5")
        assert levels_of(cluster) == [6, 6]


@pytest.mark.parametrize("level", [4, 5])
def test_a_running_site_before_the_previous_release_works_offline_and_stops_no_voter(tmp_path, announced, level):
    with cluster_at(level, tmp_path, (1, 0)) as cluster:
        with founding_at(level):
            for node in {0, 1} - cluster.databases.keys():
                cluster.start(node)
            cluster.ready()
            cluster.crash(0)
            announced[1] = 4
        assert cluster.node(1).status().phase == "normal"
        cluster.start(0)
        cluster.ready(0)
        check_offline_work(cluster, announced, f"node 1 {TOO_OLD}")
        assert levels_of(cluster) == [5, 5]


def test_a_connected_site_of_the_previous_release_never_receives_the_activation(tmp_path, announced, monkeypatch):
    announced[1] = 5
    with cluster_at(5, tmp_path, (1, 0)) as cluster:
        monkeypatch.setattr(MemberLevels, "check_upgrade", lambda *_, **__: [])  # The site connects after the check.
        cluster.connect(0).execute(UPGRADE)
        await_reason(cluster, 1, "node 1 supports only level 5")
        assert cluster.node(1)._runtime.replica.logged_level == 5
        assert levels_of(cluster) == [6, 5] and not cluster.errors


def test_an_older_log_gets_level_5_without_an_absent_member(tmp_path):
    with cluster_at(4, tmp_path, (1, 1, 1)) as cluster:
        cluster.start(0)
        cluster.start(1)
        cluster.ready()
        assert levels_of(cluster) == [5, 5]
        assert run(cluster.connect(1), "INSERT INTO t VALUES (2, 'new')", "SELECT count(*) FROM t") == [(2,)]


@pytest.mark.parametrize(
    ("level", "message", "step"),
    [
        (4, f"node 0 {TOO_OLD}", "upgrade the cluster to 0.5.0, and run ALTER CLUSTER UPGRADE first"),
        (5, "node 0 runs 0.5.0 at feature level 4", "run ALTER CLUSTER UPGRADE before you upgrade"),
    ],
)
def test_an_older_voter_stops_an_upgraded_node_below_level_5(tmp_path, announced, level, message, step):
    with cluster_at(4, tmp_path, (2, 1)) as cluster:
        announced[0] = level
        cluster.start(0)
        cluster.ready()
        cluster.start(1)
        error = await_error(cluster, 1)
        assert isinstance(error, ProtocolError) and message in str(error)
        assert step in error.hint and "voters of a durable cluster" in error.hint
        cluster.connect(0).execute("INSERT INTO t VALUES (2, 'later')")
        assert levels_of(cluster) == [4]

        cluster.crash(0)
        announced.clear()
        cluster.start(1)
        cluster.start(0)
        cluster.ready()
        assert run(cluster.connect(1), "SELECT count(*) FROM t") == [(2,)]
        assert levels_of(cluster) == [5, 5]


@pytest.mark.parametrize("level", [5, 6])
def test_a_running_voter_before_the_previous_release_stops_no_node_from_level_5(tmp_path, announced, level):
    with cluster_at(level, tmp_path, (2, 1)) as cluster:
        stop_members(cluster, 1)
        announced[0] = 4
        cluster.start(1)
        await_reason(cluster, 1, f"node 0 {TOO_OLD}")
        announced.clear()
        cluster.ready()
        assert run(cluster.connect(1), "TABLE t") == [(1, "old")]
        assert levels_of(cluster) == [level, level] and not cluster.errors
