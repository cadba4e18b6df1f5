"""Privileges on built-in functions follow their database. tests/differential compares their effect with PostgreSQL's."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.schema.bound.dump_script import DumpScript
from exdbsql.schema.lexer.statements import split_statements
from waiting import eventually

from ..real_nodes import nodes

REVOKE = "REVOKE EXECUTE ON FUNCTION md5(text) FROM PUBLIC"
MAY_CALL = "SELECT has_function_privilege('public', 'md5(text)', 'EXECUTE')"


def run(con, script):
    con.autocommit = True
    for sql, _ in split_statements(script):
        con.execute(sql)
    return con


def fails(con, sql):
    with pytest.raises(exdbsql.Error, match="permission denied for function") as caught:
        con.execute(sql)
    return caught.value.sqlstate == "42501"


@pytest.fixture
def admin(database):
    with closing(run(database.connect(), "CREATE ROLE app; GRANT CREATE ON SCHEMA public TO app")) as con:
        yield con


@pytest.mark.slow
def test_a_dump_restores_every_list(database, admin):
    run(admin, "CREATE SCHEMA x; CREATE EXTENSION hstore SCHEMA x; CREATE EXTENSION vector; CREATE EXTENSION ltree")
    run(admin, "REVOKE ALL ON ALL FUNCTIONS IN SCHEMA x, public, pg_catalog FROM PUBLIC")
    run(admin, "GRANT EXECUTE ON FUNCTION x.akeys, md5(bytea) TO app WITH GRANT OPTION")
    dump, lists = DumpScript(database.dictionary, ""), database.dictionary.access.objects
    statements = [sql for sql in dump.after_rows({}) if " ON FUNCTION " in sql]
    run(admin, "REVOKE ALL ON ALL FUNCTIONS IN SCHEMA x, pg_catalog FROM app")
    run(admin, "GRANT ALL ON ALL FUNCTIONS IN SCHEMA x, public, pg_catalog TO PUBLIC")
    assert not database.dictionary.guarded_built_ins
    run(admin, "\n".join(statements))
    assert database.dictionary.access.objects == lists


def test_the_lists_follow_their_database(database, admin):
    def may_call(name):
        with closing(database.connect(name)) as con:
            return con.execute(MAY_CALL).fetchone()[0]

    admin.execute("CREATE DATABASE one")
    run(
        database.connect("one"), f"CREATE EXTENSION citext; {REVOKE}; REVOKE ALL ON FUNCTION citext_cmp FROM PUBLIC"
    ).close()
    run(admin, "CREATE DATABASE copied TEMPLATE one; ALTER DATABASE one RENAME TO two; CREATE DATABASE one")
    assert [may_call(name) for name in ("test", "one", "two", "copied")] == [True, True, False, False]
    run(admin, "DROP DATABASE two; DROP DATABASE copied")
    assert not database.dictionary.guarded_built_ins


def test_other_ways_to_a_function(admin):
    run(
        admin,
        f"""{REVOKE}; REVOKE ALL ON FUNCTION left(text, int) FROM PUBLIC; CREATE TABLE own (a text, b text DEFAULT md5(''));
        CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TABLE watched (a text);
        CREATE TRIGGER g BEFORE INSERT ON watched FOR EACH ROW WHEN (md5(NEW.a) > '') EXECUTE FUNCTION pass();
        GRANT ALL ON own, watched TO app; SET ROLE app; CREATE AGGREGATE cut(int) (SFUNC = left, STYPE = text)""",
    )
    for sql in (
        "INSERT INTO watched VALUES ('a')",
        "SELECT cut(1)",
        "CREATE DOMAIN d AS text CHECK (md5(VALUE) > '')",
        "MERGE INTO own USING (SELECT) AS s ON false WHEN NOT MATCHED THEN INSERT (a) VALUES ('a')",
    ):
        assert fails(admin, sql)
    for sql in ("COPY own (a) FROM STDIN", "COPY own FROM STDIN WHERE md5(a) > ''"):
        with pytest.raises(exdbsql.Error, match="function md5"), admin.cursor().copy(sql) as copy:
            copy.write("a\n" if "(a) FROM" in sql else "a\tb\n")


def test_the_lists_are_durable(tmp_path):
    run(exdbsql.connect(tmp_path), f"CREATE ROLE app; {REVOKE}").close()
    with closing(run(exdbsql.connect(tmp_path), "SET ROLE app")) as con:
        assert fails(con, "SELECT md5('a')")


def test_a_revoke_reaches_the_plans_of_another_node(tmp_path):
    with nodes(tmp_path, (1, 1), "CREATE TABLE t (a text)") as cluster:
        admin = run(cluster.connect(0), "CREATE ROLE app")
        app = cluster.connect(1)
        eventually(lambda: app.execute("SELECT FROM pg_roles WHERE rolname = 'app'").fetchall())
        run(app, "SET ROLE app; SELECT md5('a')")
        admin.execute(REVOKE)
        eventually(lambda: not app.execute(MAY_CALL).fetchone()[0])
        assert fails(app, "SELECT md5('a')")


def test_a_start_up_schema_can_revoke(tmp_path):
    with nodes(tmp_path, (1, 1), f"CREATE TABLE t (a text); {REVOKE}") as cluster:
        assert cluster.connect(1).execute(MAY_CALL).fetchall() == [(False,)]
