"""One durable cluster at feature level 5, whose node `NEW` is upgraded. Each test leaves it in that state."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest
import released

import exdbsql
from waiting import eventually

from ..exdbsql.pgwire.test_replication import START, transaction

pytestmark = pytest.mark.slow

NEW, OLD, OTHER = range(3)
"""`OTHER` also runs the release."""
ROWS = 5000
SCHEMA = """
CREATE ROLE ann LOGIN PASSWORD 'former';
CREATE TABLE numbered (id serial PRIMARY KEY);
CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM numbered;
CREATE LOCAL TABLE own (id integer PRIMARY KEY);
CREATE TABLE t (k int PRIMARY KEY, v int);
CREATE PUBLICATION p FOR TABLE t;
CREATE DISTRIBUTED TABLE large (node integer, n integer, v numeric, PRIMARY KEY (node, n));
CREATE DISTRIBUTED TABLE clashing (id integer PRIMARY KEY, u integer UNIQUE) WITH (on_error = 'quarantine');
CREATE DISTRIBUTED TABLE part (id int PRIMARY KEY, v int) WITH (on_conflict = 'greatest(v)', storage = disk)
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with released.running(tmp_path_factory.mktemp("mixed"), "", is_disk=True) as made:
        made.query(OLD, *SCHEMA.split(";"))
        made.upgrade(NEW)
        yield made
        assert made.status(NEW)["cluster"]["feature_level"] == 5
        for node in made.nodes:
            assert not any(word in made.log(node, 0) for word in ("unknown kind", "malformed", "Traceback"))


def wait_active(cluster):
    for node in cluster.nodes:
        with cluster.connect(node) as con:
            eventually(lambda con=con: len(con.active_nodes()) == 3)


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE TABLE later (n int)",
        "ALTER TABLE t ADD w int",
        "DROP MATERIALIZED VIEW total",
        "CREATE ROLE bob",
        "CREATE DATABASE plain TEMPLATE template0 LOCALE 'C'",
        "REVOKE EXECUTE ON FUNCTION md5(text) FROM PUBLIC",
    ],
)
def test_an_upgraded_node_refuses_ddl(cluster, statement):
    with pytest.raises(exdbsql.OperationalError) as caught:
        cluster.query(NEW, statement)
    assert caught.value.sqlstate == "55000" and "ALTER CLUSTER UPGRADE" in caught.value.hint


def test_the_activation_lists_the_nodes_of_the_release(cluster):
    for clause in ("", "SKIP ABSENT SITES"):
        with pytest.raises(exdbsql.NotSupportedError) as caught:
            cluster.query(NEW, f"ALTER CLUSTER UPGRADE {clause}")
        assert caught.value.detail == "Node 1 runs 0.5.0. Node 2 runs 0.5.0."


def test_a_password_works_on_the_release(cluster):
    """On loopback, the release checks only the passwords of native clients."""
    cluster.query(NEW, "ALTER ROLE ann PASSWORD 'sesame'")
    with exdbsql.connect(f"exdb://ann:sesame@{cluster.address(OLD)}/") as con:
        assert con.execute("SELECT current_user").fetchone() == ("ann",)
    with pytest.raises(exdbsql.OperationalError, match="password authentication failed"):
        exdbsql.connect(f"exdb://ann:former@{cluster.address(OLD)}/")


def test_truncate_and_refresh_reach_the_release(cluster):
    insert = "INSERT INTO numbered SELECT FROM generate_series(1, 3) RETURNING id"
    assert cluster.query(OLD, insert) == [(1,), (2,), (3,)]
    cluster.query(NEW, "REFRESH MATERIALIZED VIEW total", "TRUNCATE numbered RESTART IDENTITY")
    assert cluster.query(OLD, "SELECT count, (SELECT count(*) FROM numbered) FROM total") == [(3, 0)]
    assert cluster.query(OLD, insert) == [(1,), (2,), (3,)]


@pytest.mark.parametrize("nodes", [(OLD, NEW), (NEW, OLD)])
def test_the_activity_shows_a_waiter_of_the_other_version(cluster, nodes):
    query = "SELECT pid, pg_blocking_pids(pid) FROM pg_stat_activity WHERE pid = ANY (%s)"
    holder, waiter = (psycopg.connect(cluster.url(node), autocommit=True) for node in nodes)
    with waiter, ThreadPoolExecutor() as pool, holder:
        first, second = pids = [con.info.backend_pid for con in (holder, waiter)]
        holder.execute("SET activity_scope = cluster")
        holder.execute("SELECT pg_advisory_lock(1)")
        pool.submit(waiter.execute, "SELECT pg_advisory_lock(1)")
        eventually(lambda: dict(holder.execute(query, [pids]).fetchall()) == {first: [], second: [first]})


def test_the_leadership_passes_between_the_versions(cluster):
    def leads(node):
        return dict(cluster.query(node, "SHOW CLUSTER"))["role"] == "leader"

    wait_active(cluster)
    for asked, node in ((NEW, OLD), (NEW, NEW), (OLD, OTHER), (OLD, NEW)):
        cluster.query(asked, f"ALTER CLUSTER TRANSFER LEADERSHIP TO NODE {node}")
        assert leads(node)
    cluster.query(NEW, f"ALTER CLUSTER PREFER LEADER {OLD}")
    cluster.wait_for(OLD, lambda: leads(OLD))
    cluster.query(NEW, "ALTER CLUSTER PREFER LEADER NONE")


def test_a_backup_takes_all_nodes_through_either_version(cluster, tmp_path):
    wait_active(cluster)
    path = tmp_path / "backup"
    with cluster.connect(OLD) as old, cluster.connect(NEW) as new:
        before = old.backup(path).rows
        for node in cluster.nodes:
            cluster.query(node, f"INSERT INTO own VALUES ({node})")
        assert [con.backup(path, replace=True).rows for con in (old, new)] == [before + 3] * 2
    released.run(released.CLI, "backup", cluster.address(NEW), path)
    assert "is intact" in released.run(released.CLI, "verify", path)
    assert exdbsql.verify(path).backup.rows == before + 3
    for _ in range(2):  # A backup of all nodes has a log entry.
        cluster.change_version(NEW)
        assert cluster.query(NEW, "TABLE own") == [(NEW,)]


def test_a_stream_resumes_on_the_other_version(cluster):
    def resume(node, start):
        """The next transaction, as a consumer that skips the changes through its position gets it."""
        with closing(psycopg.connect(cluster.url(node), autocommit=True, replication="database")) as wal:
            wal.pgconn.exec_(START.replace("0/0", f"0/{start:X}").encode())
            return [lsn for lsn, data in transaction(wal) if lsn > start and data[:1] != b"B"]

    peek = "SELECT lsn::text, data FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, 'proto_version', '1', 'publication_names', 'p')"
    outbox = "INSERT INTO t VALUES (0)", "DELETE FROM t WHERE k = 0", "SELECT pg_logical_emit_message(true, 'p', 'a')"
    cluster.query(OLD, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')")
    cluster.query(NEW, "BEGIN", "INSERT INTO t SELECT generate_series(1, 1000)", *outbox, "COMMIT")
    cluster.query(OLD, "BEGIN", "UPDATE t SET v = 1", *outbox, "COMMIT")
    assert cluster.query(NEW, peek) == cluster.query(OLD, peek)
    first = resume(OLD, 0)
    assert len(set(first)) == 1003 and resume(NEW, first[149]) == first[150:]
    second = resume(NEW, first[-1])
    assert len(set(second)) == 1003 and resume(OLD, second[149]) == second[150:]


def test_large_exchanges_survive_a_downgrade_and_an_upgrade(cluster):
    for source, target in ((NEW, OLD), (OLD, NEW)):
        cluster.query(source, f"INSERT INTO large SELECT {source}, g, 1 FROM generate_series(1, {ROWS}) g")
        assert [row[3] for row in cluster.query(source, "SCATTER large TO ALL")] == [ROWS, ROWS]
        cluster.query(source, f"UPDATE large SET v = 2 WHERE node = {source}", "DELETE FROM large WHERE n <= 10")
        for node in (target, OTHER):
            assert cluster.query(node, f"GATHER large FROM {source}") == [("large", source, node, ROWS)]
    for _ in range(2):
        cluster.change_version(NEW)
        wait_active(cluster)
        for node in cluster.nodes:
            assert cluster.query(node, "SELECT count(*), sum(v) FROM large") == [(2 * (ROWS - 10), 4 * (ROWS - 10))]
            assert cluster.query(node, "GATHER large FROM ALL") == []


def test_a_quarantine_survives_a_downgrade_and_an_upgrade(cluster):
    held = "SELECT count(*) FROM exdb_quarantine"

    def clash(*values):
        cluster.query(OLD, *(f"INSERT INTO clashing VALUES (-{u}, {u})" for u in values), f"SCATTER clashing TO {NEW}")

    cluster.query(NEW, "INSERT INTO clashing SELECT g, g FROM generate_series(1, 9) g")
    for first in (1, 4):
        clash(first, first + 1)
        cluster.query(NEW, f"QUARANTINE DISCARD clashing WHERE id = -{first}", "CHECKPOINT")
        clash(first + 2)
        cluster.change_version(NEW)
        wait_active(cluster)
        assert cluster.query(NEW, held) == [(2 if first == 1 else 4,)]
    assert cluster.query(NEW, "DELETE FROM clashing WHERE id = 2", "QUARANTINE ACCEPT clashing") == [("clashing", 1, 3)]


def test_evictions_filters_and_conflicts_keep_their_effects(cluster):
    hub, site = NEW, OLD
    scatter = f"SCATTER part WHERE (id % 4 <> 2) TO {hub}"
    losers = """SELECT (key ->> 'id')::int, (losing_row ->> 'v')::int FROM exdb_conflicts
        WHERE relname = 'part' AND losing_row <> winning_row"""

    def exchange(key):
        """Of four rows, the site loses a conflict, evicts one, filters one out, and changes one as the hub does."""
        cluster.query(hub, f"INSERT INTO part VALUES ({key}, 9)")
        cluster.query(site, f"INSERT INTO part SELECT {key} + g, 1 FROM generate_series(0, 3) g", scatter)
        cluster.query(site, f"EVICT part WHERE (id = {key + 1}) RECEIVED BY {hub}")
        for node in (hub, site):
            cluster.query(node, f"UPDATE part SET v = 2 WHERE id = {key + 3}")
        cluster.query(site, scatter, f"GATHER part FROM {hub}")

    exchange(0)
    for node in (hub, site):
        cluster.query(node, "CHECKPOINT")
    for key, changed in ((4, hub), (8, site), (12, hub), (16, site)):
        exchange(key)
        cluster.change_version(changed)
        wait_active(cluster)
        for node, values in ((hub, {0: 9, 1: 1, 3: 2}), (site, {0: 9, 2: 1, 3: 2})):
            expected = [(one, values[one % 4]) for one in range(key + 4) if one % 4 in values]
            assert cluster.query(node, "SELECT * FROM part ORDER BY id") == expected
        assert sorted(cluster.query(hub, losers)) == [(one, 1) for one in range(0, key + 4, 4)]


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_the_release_applies_a_staged_large_object(tmp_path):
    with released.running(tmp_path, "", is_disk=True, upgraded={NEW}) as cluster:
        cluster.query(NEW, "SELECT lo_from_bytea(7, repeat('x', 45000000)::bytea)")
        assert cluster.query(OLD, "SELECT lo_get(7, 44999999, 9)") == [(b"x",)]
