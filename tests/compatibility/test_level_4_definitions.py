"""Definitions that release 0.3.0 could not bind wait for feature level 4."""

import pytest
import released

import exdbsql
import loopback
from exdbsql.common.address import Address
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.server.service import SqlService

SCHEMA = "CREATE FUNCTION f(n integer) RETURNS integer RETURN n; CREATE VIEW v AS SELECT f(1); CREATE TABLE t (n int);"
NEWER = (
    "CREATE VIEW segments AS SELECT name FROM pg_ls_waldir()",
    "CREATE VIEW versions AS SELECT c.xmin AS version FROM pg_class c",
    "CREATE FUNCTION f(n integer, m integer DEFAULT 0) RETURNS integer RETURN -1",
    "CREATE OPERATOR ## (rightarg = integer, function = f)",
    "CREATE VIEW namesakes AS SELECT s.t.n FROM public.t JOIN s.t ON true",
    "CREATE VIEW sorted AS SELECT n::text FROM t ORDER BY 1 USING ~<~",
    "CREATE VIEW qualified AS SELECT n FROM t ORDER BY 1 USING OPERATOR(pg_catalog.<)",
    "CREATE VIEW compared AS SELECT t *< t AS less FROM t",
    "CREATE PUBLICATION p FOR TABLE t",
    "CREATE TABLE doubled (a int, b int GENERATED ALWAYS AS (a * 2))",
    "CREATE TABLE place (at point[])",
    "CREATE DOMAIN region AS box",
    "CREATE VIEW measured AS SELECT area('1,1,0,0')",
    "CREATE FUNCTION first_of(p point) RETURNS float8 LANGUAGE sql AS 'SELECT p[0]'",
    "CREATE POLICY y ON t TO pg_monitor USING (true)",
    "CREATE VIEW listed AS SELECT relid FROM pg_get_publication_tables('p')",
)
NAMESAKES = (
    "CREATE TABLE extent AS SELECT 1 AS xmin, 'now' AS seen",
    "CREATE FUNCTION pg_ls_mine() RETURNS int RETURN 2",
    "CREATE VIEW own AS SELECT DISTINCT xmin, pg_ls_mine() FROM extent, pg_am",
    "CREATE VIEW horizons AS SELECT xmin FROM pg_replication_slots, pg_database",
)
GRANTS = "GRANT DELETE, UPDATE (n) ON t TO ann, pg_monitor", "GRANT pg_read_all_data TO ann"
GRANTED = """SELECT has_table_privilege('ann', 't', 'DELETE'), has_column_privilege('ann', 't', 'n', 'UPDATE'),
    has_table_privilege('ann', 't', 'SELECT')"""
SKIPPED = (
    "CREATE TABLE {0} (a int, b int, PRIMARY KEY (a) INCLUDE (b))",
    "CREATE UNIQUE INDEX {0}_i ON {0} (b) INCLUDE (a)",
    "ALTER TABLE {0} ADD UNIQUE USING INDEX {0}_i, ADD UNIQUE (a) INCLUDE (b)",
    "COMMENT ON SCHEMA public IS '{0}'",
)
KEPT = "SELECT count(*), obj_description('public'::regnamespace) FROM pg_index WHERE indnatts > indnkeyatts"
FULL, IDENTITY = "ALTER TABLE t REPLICA IDENTITY FULL", "SELECT relreplident FROM pg_class WHERE oid = 't'::regclass"


@pytest.mark.slow
def test_they_are_refused_beside_the_release_and_work_after_the_upgrade(tmp_path):
    cluster = released.MixedCluster(tmp_path)
    cluster.commit = released.LEVEL_3_COMMIT
    cluster.initialize(
        loopback.free_ports(6).start,
        SCHEMA + ";".join(("CREATE ROLE ann", *GRANTS, FULL, *SKIPPED)).format("first"),
        is_disk=True,
    )

    def run(node, *statements):
        with cluster.connect(node) as con:
            for statement in statements:
                cursor = con.execute(statement)
            return cursor.fetchall() if cursor.description else None

    try:
        cluster.start_all()
        cluster.upgrade(0)
        cluster.upgrade(1)
        run(0, "CREATE SCHEMA s", "CREATE TABLE s.t (n int)", "CREATE VIEW nested AS SELECT (TABLE s.t) FROM t")
        run(0, "CREATE FUNCTION one(anyelement) RETURNS int LANGUAGE sql AS 'SELECT 1'")
        run(0, "CREATE OPERATOR ## (rightarg = anyelement, function = one)", "CREATE VIEW generic AS SELECT ## 1")
        for statement in NEWER:
            with pytest.raises(exdbsql.NotSupportedError, match="level 4"):
                run(0, statement)
        assert run(2, "TABLE v UNION TABLE nested") == [(1,)]
        assert run(0, FULL, IDENTITY) == [("d",)]
        run(0, "CREATE TABLE g (a int, b int GENERATED ALWAYS AS (a) STORED)", "INSERT INTO g VALUES (1)")
        run(0, "ALTER TABLE g ALTER b SET EXPRESSION AS (-a), ADD at timestamp DEFAULT 'now()'")
        assert run(2, "INSERT INTO g VALUES (2)", "SELECT sum(b), count(DISTINCT at) FROM g") == [(-3, 1)]
        assert run(0, *GRANTS, GRANTED) == run(2, GRANTED) == [(True, False, False)]
        run(0, *(one.format("second") for one in SKIPPED))
        assert run(0, KEPT) == run(2, KEPT) == [(0, "standard public schema")]
        run(0, *NAMESAKES)
        assert run(2, "TABLE horizons", "TABLE own") == [(1, 2)]
        assert run(0, "ALTER TABLE extent ALTER seen TYPE time USING seen::time", "TABLE extent") == run(
            2, "TABLE extent"
        )
        cluster.upgrade(2)
        assert run(0, FULL, IDENTITY) == [("d",)]
        run(0, "ALTER CLUSTER UPGRADE", *NEWER, FULL, *GRANTS)
        assert run(2, GRANTED) == [(True, True, True)]
        run(0, *(one.format("third") for one in SKIPPED))
        assert run(2, KEPT) == [(3, "third")]
        assert run(2, IDENTITY) == [("f",)]
        assert run(2, "TABLE v UNION TABLE namesakes") == [(1,)]
    finally:
        cluster.stop()


@pytest.mark.slow
@pytest.mark.parametrize(
    "columns",
    ["at point, x int GENERATED ALWAYS AS (at[0])", "at text, x int DEFAULT 1, PRIMARY KEY (x) INCLUDE (at)"],
)
def test_the_released_driver_reads_newer_tables(columns):
    script = "c = exdbsql.connect(sys.argv[1]); print(list(c.execute('TABLE t')), *c._session.dictionary().tables)"
    with Database("exdb", Engine(exdbsql.load_dictionary(""))) as database:
        service = SqlService(database, Address("127.0.0.1", 0))
        service.start()
        try:
            with exdbsql.connect(url := f"exdb://{service.address}/") as con:
                con.execute(f"CREATE TABLE t ({columns})")
                con.execute("INSERT INTO t VALUES ('(1,2)')")
            assert released.run(script, url, commit=released.LEVEL_3_COMMIT).strip() == "[('(1,2)', 1)] t"
        finally:
            service.stop()
