"""The declarations are complete, and the catalogs behave as relations that list themselves."""

from contextlib import closing

import psycopg
import pytest

import exdbsql
from exdbsql.engine.query.catalog.row_functions import row_function
from exdbsql.schema.catalogs.declarations import system_relations
from tests.executed_lines import lines_of
from tests.sql_scripts import run_script
from waiting import eventually

from ..real_nodes import nodes


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as made:
        made.autocommit = True
        yield made


def rows(con, sql):
    return con.execute(sql).fetchall()


def test_each_declaration_has_one_source_of_rows():
    for one in system_relations().values():
        assert sum(map(bool, (one.rows, one.live, one.session, one.empty))) == 1, one.name
        assert one.session or one.empty or callable(row_function(one.rows or one.live))


@pytest.mark.slow
def test_every_relation_can_be_read_in_binary(ours):
    ours.execute("CREATE TABLE twice AS SELECT 1 AS n FROM generate_series(1, 2); GRANT SELECT ON twice TO PUBLIC")
    for one in system_relations().values():
        query = f"SELECT * FROM {one.schema}.{one.name} LIMIT %s"
        assert len(ours.execute(query, [3], binary=True).fetchall()) == len(ours.execute(query, [3]).fetchall()), (
            one.name
        )


def test_row_types_and_views_survive_a_restart(tmp_path):
    script = """
    CREATE FUNCTION kind(c pg_class) RETURNS text RETURN c.relkind;
    CREATE FUNCTION named(n pg_class.relname%TYPE) RETURNS SETOF pg_catalog.pg_class LANGUAGE plpgsql AS $$
        DECLARE r pg_class%ROWTYPE; t information_schema.tables.table_name%TYPE := n;
        BEGIN SELECT * INTO r FROM pg_class WHERE relname = t; RETURN NEXT r; END $$;
    SET search_path = public, information_schema;
    CREATE VIEW kinds AS SELECT table_name, kind(c) FROM tables, named(table_name) c WHERE table_name ~ '^(pg_am|kinds)$'
    """
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        run_script(con, script)
        con.commit()
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert rows(con, "SELECT * FROM kinds ORDER BY 1") == [("kinds", "v"), ("pg_am", "r")]
        assert rows(con, "SELECT pg_get_function_result('named'::regproc)") == [("SETOF pg_class",)]


def test_a_second_database(ours):
    ours.execute("CREATE DATABASE second")
    with psycopg.connect(ours.info.dsn, dbname="second") as other:
        other.execute(
            "CREATE FUNCTION method(c pg_class) RETURNS pg_am RETURN (SELECT m FROM pg_am m WHERE oid = c.relam)"
        )
        other.execute("CREATE VIEW v AS SELECT (method(c)).amname, pg_typeof(c)::text FROM pg_class c WHERE oid = 1259")
        assert rows(other, "TABLE v") == [("heap", "pg_class")]
        assert rows(other, "SELECT method(NULL::pg_class), pg_typeof(c)::text FROM pg_class c LIMIT 1") == [
            (None, "pg_class")
        ]
        assert rows(other, "SELECT DISTINCT table_catalog FROM information_schema.tables") == [("second",)]
        other.execute("DROP FUNCTION method(pg_class) CASCADE")


def test_visibility_follows_the_current_role(con):
    run_script(
        con,
        """CREATE TABLE hidden AS SELECT 1 AS n; CREATE ROLE guest;
        CREATE VIEW seen AS SELECT table_name FROM information_schema.tables WHERE table_name = 'hidden'
            UNION ALL SELECT tablename FROM pg_stats;
        CREATE VIEW logins AS SELECT usename FROM pg_shadow; GRANT SELECT ON seen, logins TO guest;
        CREATE FUNCTION as_owner() RETURNS bigint SECURITY DEFINER RETURN (SELECT count(*) FROM seen);
        CREATE FUNCTION as_caller() RETURNS bigint RETURN (SELECT count(*) FROM pg_statistic)""",
    )
    query = "SELECT count(*), as_owner() FROM seen"
    assert (rows(con, query), rows(con, "SELECT as_caller()")) == ([(2, 2)], [(1,)])
    con.execute("SET ROLE guest")
    assert (rows(con, query), rows(con, "TABLE logins")) == ([(0, 2)], [("exdb",)])
    with pytest.raises(exdbsql.ProgrammingError, match="permission denied for table pg_statistic"):
        con.execute("SELECT as_caller()")


def test_statistics_follow_the_open_transaction(con):
    listed = "SELECT relname, n_live_tup FROM pg_stat_user_tables ORDER BY 1"
    run_script(con, "CREATE TABLE a AS SELECT 1 AS n; BEGIN; ALTER TABLE a RENAME TO b; CREATE TEMP TABLE c (n int)")
    assert rows(con, listed) == [("b", 1), ("c", 0)]
    con.execute("ROLLBACK")
    assert rows(con, listed) == [("a", 1)]
    assert rows(con, "SELECT null_frac FROM pg_stats") == [(0,)]
    con.execute("INSERT INTO a VALUES (NULL)")
    assert rows(con, "SELECT null_frac FROM pg_stats") == [(0.5,)]


def test_ddl_does_not_rebuild_the_rows_about_the_catalogs(con):
    query = "SELECT count(*) FROM information_schema.columns WHERE table_schema <> 'public'"
    ((count,),) = rows(con, query)
    con.execute("CREATE TABLE t (n int)")
    assert lines_of(con, query).total() < 15 * count


def test_connections_and_copies(ours):
    assert ours.execute("SELECT ssl, encrypted FROM pg_stat_ssl JOIN pg_stat_gssapi USING (pid)").fetchall() == [
        (False, False)
    ]
    with psycopg.connect(ours.info.dsn) as other, other.cursor().copy("COPY t FROM STDIN"):
        assert rows(ours, "SELECT relid::regclass::text, type FROM pg_stat_progress_copy") == [("t", "PIPE")]


def test_an_aclitem_is_also_text(con):
    """Views that earlier releases stored rely on this."""
    run_script(con, "CREATE TABLE t (); GRANT SELECT ON t TO PUBLIC")
    values = "relacl[2] LIKE '=%', upper(relacl[2]), (relacl || 'x'::text)[3], 'x'::text = ANY (relacl)"
    assert rows(con, f"SELECT {values} FROM pg_class WHERE relname = 't'") == [(True, "=R/EXDB", "x", False)]
    con.execute("CREATE TABLE items (item aclitem)")
    for value, state in (("1", "42804"), ("'x'::text", "22P02"), ("'x'::name", "22P02"), ("'x'::char(2)", "22P02")):
        with pytest.raises(exdbsql.Error) as caught:
            con.execute(f"INSERT INTO items VALUES ({value})")
        assert caught.value.sqlstate == state


@pytest.mark.slow
def test_replication_on_three_nodes(tmp_path):
    with nodes(tmp_path, ranks=(1, 0, 0)) as cluster:
        leader, follower = cluster.connect(0), cluster.connect(1)
        followers = (
            "SELECT application_name, replay_lsn > '0/0', replay_lag < '1 h' FROM pg_stat_replication ORDER BY 1"
        )
        eventually(lambda: rows(leader, followers) == [("node 1", True, True), ("node 2", True, True)])
        assert rows(follower, "SELECT status, sender_host FROM pg_stat_wal_receiver") == [("streaming", "127.0.0.1")]
        assert rows(follower, followers) == rows(leader, "TABLE pg_stat_wal_receiver") == []
