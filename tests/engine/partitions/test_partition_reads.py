"""Pruning, plans, locks and privileges of queries on partitioned tables."""

import re

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from tests.rows_read import two_sizes

SETUP = """
CREATE TABLE t (id integer PRIMARY KEY, x integer) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10);
CREATE TABLE high (x integer, id integer NOT NULL);
ALTER TABLE t ATTACH PARTITION high FOR VALUES FROM (10) TO (20);
CREATE INDEX ON t (x);
INSERT INTO t VALUES (1, 10), (2, 30), (11, 20), (12, 40)
"""
EVENTS = """
CREATE TABLE events (at date, region text, n integer) PARTITION BY RANGE (at);
CREATE TABLE old PARTITION OF events FOR VALUES FROM (MINVALUE) TO ('2000-01-01');
CREATE TABLE undated PARTITION OF events DEFAULT;
CREATE TABLE new PARTITION OF events FOR VALUES FROM ('2000-01-01') TO (MAXVALUE) PARTITION BY LIST (lower(region));
CREATE TABLE eu PARTITION OF new FOR VALUES IN ('eu', NULL);
CREATE TABLE us PARTITION OF new FOR VALUES IN ('us') PARTITION BY HASH (n);
CREATE TABLE us0 PARTITION OF us FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE us1 PARTITION OF us FOR VALUES WITH (MODULUS 2, REMAINDER 1)
"""
LARGE = """
CREATE TABLE t (id integer PRIMARY KEY, x integer, y integer, z integer) PARTITION BY RANGE (id);
CREATE TABLE small PARTITION OF t FOR VALUES FROM (0) TO (20);
CREATE TABLE large PARTITION OF t FOR VALUES FROM (20) TO (MAXVALUE);
CREATE INDEX ON t (x);
CREATE INDEX ON small (y);
CREATE INDEX ON large (y);
CREATE INDEX ON large (z);
INSERT INTO t SELECT n, n, n, n FROM generate_series(1, {ROWS}) n
"""


def run(connection, script):
    for statement in script.split(";"):
        cursor = connection.execute(statement)
    return cursor.fetchall() if cursor.description else None


def state_of(connection, script):
    with pytest.raises(exdbsql.Error) as caught:
        run(connection, script)
    return caught.value.sqlstate


@pytest.fixture
def sessions():
    with Database("test", Engine(exdbsql.load_dictionary(""), debug=True)) as database:
        both = [database.connect(), database.connect()]
        for connection in both:
            connection.autocommit = True
            run(connection, "SET row_locks = wait; SET default_transaction_isolation = 'read committed'")
        run(both[0], SETUP)
        yield both


@pytest.fixture
def con(sessions):
    return sessions[0]


def test_explain_shows_the_remaining_leaves(con):
    run(con, EVENTS)
    for source, leaves in {
        "events": "old eu us0 us1 undated",
        "ONLY events": "",
        "events WHERE at < '2000-01-01'": "old",
        "events WHERE at <= '2000-01-01'": "old eu us0 us1",
        "events WHERE at IS NULL": "undated",
        "events WHERE at > now() - interval '1 day' AND lower(region) = 'us'": "us0 us1",
        "events WHERE at = current_date AND lower(region) = 'us' AND n = 3": "us1",
        "events WHERE at = '1999-01-01' OR at > '2001-01-01' AND lower(region) IS NULL": "old eu",
        "new WHERE lower(region) = ANY ('{us,asia}') AND n IN (1, 2)": "us0",
        "new WHERE lower(region) <> 'us'": "eu",
        "t WHERE id = 11": "high",
        "t WHERE id = 20": "",
        "t ORDER BY id DESC LIMIT 1": "high low",
    }.items():
        assert re.findall(r" on (\w+)", str(run(con, f"EXPLAIN SELECT * FROM {source}"))) == leaves.split(), source


def test_work_does_not_grow_with_the_rows():
    with two_sizes(LARGE) as sizes:
        for query in (
            "SELECT id FROM t WHERE id < 20 AND x + 0 = 1",
            "SELECT id FROM t WHERE z = 1",
            "SELECT min(x) FROM t",
            "SELECT id FROM t ORDER BY y LIMIT 1",
            "SELECT id FROM t ORDER BY x LIMIT 1 FOR UPDATE SKIP LOCKED",
            "SELECT a.id FROM t a JOIN t b ON b.y = a.x + 30 WHERE a.id = 1",
        ):
            assert sizes.flat(query) == [(1,)]


def test_code_does_not_grow_with_the_leaves(con):
    query = "EXPLAIN PYTHON SELECT * FROM t WHERE x = 1 AND id > 5"
    before = run(con, query)
    run(con, "CREATE TABLE other PARTITION OF t DEFAULT")
    assert run(con, query) == before


def test_system_columns_are_those_of_the_leaf(con):
    run(con, "CREATE TABLE p (a int, b int, PRIMARY KEY (b, a)) PARTITION BY LIST (a)")
    run(con, "CREATE TABLE p1 PARTITION OF p DEFAULT; INSERT INTO p VALUES (1, 2)")
    for parent, leaf in ("t", "high"), ("p", "p1"):
        query = "SELECT tableoid, ctid, xmin FROM"
        assert set(run(con, f"{query} {leaf}")) <= set(run(con, f"{query} {parent}"))
    assert run(con, "UPDATE t SET x = x WHERE id = 11 RETURNING xmin") == run(con, "SELECT xmin FROM t WHERE id = 11")


@pytest.mark.parametrize("test", ["= 11.0", "IN (11.0, 13.0)"])
def test_a_row_has_its_stored_key(con, test):
    assert run(con, f"SELECT ctid FROM t WHERE id {test}") == run(con, "SELECT ctid FROM high WHERE x = 20")


def test_one_plan_reads_the_leaf_of_each_tenant(sessions):
    def check():
        for tenant in 0, 1, 2, 3, None:
            rows = [(n,) for n in range(12) if n % 3 == tenant]
            for query, expected in {
                "SELECT id FROM p WHERE tenant = ? ORDER BY id DESC LIMIT 2": rows[:1:-1],
                "SELECT id FROM p WHERE tenant = ? AND n = 1": rows[1:2],
                "SELECT count(*) FROM p WHERE tenant = ? AND id > 4": [(sum(n > 4 for (n,) in rows),)],
            }.items():
                assert one.execute(query, (tenant,)).fetchall() == expected

    one, other = sessions
    columns = "tenant int, id int, n int, PRIMARY KEY (tenant, id), UNIQUE (n, tenant)"
    run(one, f"CREATE TABLE p ({columns}) PARTITION BY LIST (tenant)")
    run(one, ";".join(f"CREATE TABLE p{n} PARTITION OF p FOR VALUES IN ({n})" for n in range(3)))
    run(one, "BEGIN; INSERT INTO p SELECT n % 3, n, n / 3 FROM generate_series(0, 11) n")
    check()
    run(one, "COMMIT; BEGIN ISOLATION LEVEL REPEATABLE READ")
    check()
    run(other, "DELETE FROM p2")
    check()


def test_only_finds_no_row(con):
    assert run(con, "SELECT count(*) FROM ONLY t") == [(0,)]
    assert run(con, "SELECT * FROM ONLY t WHERE id = 1") == []
    assert run(con, "SELECT max(id) FROM ONLY t") == [(None,)]


def test_plans_follow_attach_and_detach(sessions):
    def seen(connection):
        return run(connection, "SELECT x FROM t WHERE id = 11") + run(connection, "SELECT count(*) FROM t")

    one, other = sessions
    attached, detached = [(20,), (4,)], [(2,)]
    assert seen(one) == seen(other) == attached
    run(one, "BEGIN; ALTER TABLE t DETACH PARTITION high")
    assert seen(one) == detached
    run(one, "ROLLBACK")
    assert seen(one) == attached
    run(one, "ALTER TABLE t DETACH PARTITION high")
    assert seen(other) == detached
    run(one, "ALTER TABLE t ATTACH PARTITION high DEFAULT")
    assert seen(other) == attached
    run(one, "TRUNCATE high")
    assert seen(other) == detached


def test_a_key_that_leaves_lack_is_not_trusted(con):
    run(con, "CREATE TABLE p (a int NOT NULL, b int) PARTITION BY LIST (a); CREATE TABLE p1 PARTITION OF p DEFAULT")
    run(con, "INSERT INTO p VALUES (1, 1), (1, 2); ALTER TABLE ONLY p ADD PRIMARY KEY (a)")
    assert run(con, "SELECT a FROM p WHERE a = 1") == [(1,), (1,)]
    assert run(con, "SELECT id FROM t LEFT JOIN p ON a = id WHERE id = 1") == [(1,), (1,)]
    assert run(con, "SELECT rank() OVER (ORDER BY a) FROM p") == [(1,), (1,)]
    assert run(con, "SELECT count(*) FROM p, t GROUP BY a, b") == [(4,), (4,)]


def test_workers_skip_the_locked_rows_of_all_leaves(sessions):
    one, other = sessions
    claim = "BEGIN; SELECT id FROM t ORDER BY x LIMIT 2 FOR UPDATE SKIP LOCKED"
    assert run(one, claim) == [(1,), (11,)]
    assert run(other, claim) == [(2,), (12,)]
    assert state_of(other, "SELECT FROM high WHERE id = 11 FOR UPDATE NOWAIT") == "55P03"


def test_a_lock_rechecks_the_newest_version(sessions):
    one, other = sessions
    run(one, "BEGIN; DECLARE c CURSOR FOR SELECT * FROM t WHERE x < 50 ORDER BY id FOR UPDATE; FETCH 1 FROM c")
    run(other, "UPDATE high SET x = x + 15")
    assert run(one, "FETCH ALL FROM c") == [(2, 30), (11, 35)]


def test_a_query_locks_the_leaves(sessions):
    run(sessions[0], "BEGIN; SELECT * FROM t")
    assert state_of(sessions[1], "BEGIN; LOCK high NOWAIT") == "55P03"


def test_serializable_reads_cover_the_remaining_leaves(sessions):
    one, other = sessions
    begin = "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT sum(x) FROM t WHERE id >= 10"
    run(one, begin)
    run(other, "INSERT INTO t VALUES (3, 0)")
    run(one, f"INSERT INTO t VALUES (4, 0); COMMIT; {begin}")
    run(other, "INSERT INTO t VALUES (13, 0)")
    assert state_of(one, "INSERT INTO t VALUES (5, 0); COMMIT") == "40001"


def test_a_scan_ignores_later_writes_to_unread_leaves(con):
    run(con, "CREATE FUNCTION bump() RETURNS int LANGUAGE sql AS 'UPDATE high SET x = x + 1 RETURNING 0'")
    run(con, "BEGIN; UPDATE high SET x = 0; DECLARE c CURSOR FOR SELECT x FROM t ORDER BY id; FETCH 1 FROM c")
    assert run(con, "SELECT sum(x + bump()) FROM t") == [(40,)]
    assert run(con, "FETCH ALL FROM c") == [(30,), (0,), (0,)]


def test_privileges_of_the_parent_suffice(con):
    run(con, "CREATE ROLE reader; GRANT SELECT, UPDATE ON t TO reader; SET ROLE reader")
    assert run(con, "SELECT x FROM t WHERE id = 11 FOR UPDATE") == [(20,)]
    assert state_of(con, "SELECT * FROM high") == "42501"


def test_direct_readers_of_a_store_refuse_a_parent(con):
    assert state_of(con, "SELECT table_digest('t')") == state_of(con, "SELECT exdb_segment('t')") == "0A000"
    with pytest.raises(exdbsql.ProgrammingError, match="partitioned table"), con.cursor().copy("COPY t TO STDOUT"):
        pass
