"""One role's expressions do not get the rights of another, and maintenance statements need ownership."""

import pytest

from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.stored_names import stored_name
from exdbsql.schema.threads.cancellation import StatementCancelled


@pytest.fixture
def admin(database):
    session = database.open_session()
    session.autocommit = True
    for sql in ("CREATE USER ann", "CREATE USER bob", "GRANT CREATE ON SCHEMA public TO ann"):
        session.run(sql)
    return session


def logged_in(database, role):
    session = database.open_session()
    session.log_in(role)
    session.autocommit = True
    return session


@pytest.fixture
def ann(database, admin):
    return logged_in(database, "ann")


@pytest.fixture
def bob(database, admin):
    return logged_in(database, "bob")


def rows(session, sql):
    return session.run(sql)[1]


def error_of(session, sql):
    with pytest.raises(Error) as caught:
        session.run(sql)
    return caught.value.sqlstate, caught.value.message


FORBIDDEN = [
    "pg_stat_statements_reset()::text",
    "set_config('log_min_duration_statement', '0', false)",
    "set_config('role', 'exdb', false)",
    "set_config('session_authorization', 'exdb', false)",
    "pg_terminate_backend(pg_backend_pid())::text",
    "table_digest('t')",
]


@pytest.mark.parametrize("call", FORBIDDEN)
def test_a_refresh_has_only_the_rights_of_the_owner(admin, ann, call):
    ann.run(f"CREATE MATERIALIZED VIEW m AS SELECT {call} AS a WITH NO DATA")
    assert error_of(admin, "REFRESH MATERIALIZED VIEW m")[0] == "42501"
    assert rows(admin, "SELECT current_user, pg_stat_statements_reset()::text") == [("exdb", "")]


def test_a_refresh_leaves_the_settings_alone(admin, ann):
    names = {"search_path": "evil", "timezone": "Asia/Tokyo", "transaction_read_only": "on"}
    calls = " || ".join(f"set_config('{name}', '{value}', false)" for name, value in names.items())
    ann.run(f"CREATE MATERIALIZED VIEW m AS SELECT current_user AS a, session_user AS b, {calls} AS c")
    before = [rows(admin, f"SHOW {name}") for name in names]
    for sql in ("REFRESH MATERIALIZED VIEW m", "BEGIN", "REFRESH MATERIALIZED VIEW m", "DELETE FROM t", "COMMIT"):
        admin.run(sql)
        assert [rows(admin, f"SHOW {name}") for name in names] == before
    assert rows(admin, "SELECT a, b FROM m") == [("ann", "exdb")]


def test_a_failed_refresh_does_not_keep_the_settings_of_its_transaction(admin, ann):
    query = "SELECT 1 / length(set_config('application_name', '', false)) AS a"
    ann.run(f"CREATE MATERIALIZED VIEW m AS {query} WITH NO DATA")
    admin.run("SET application_name = kept")
    admin.run("BEGIN")
    admin.run("SET application_name = undone")
    assert error_of(admin, "REFRESH MATERIALIZED VIEW m")[0] == "22012"
    admin.run("ROLLBACK")
    assert rows(admin, "SHOW application_name") == [("kept",)]


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ"])
def test_a_foreign_key_action_runs_as_the_owner_of_the_referencing_table(admin, ann, bob, isolation):
    ann.run("CREATE TABLE parent (name text PRIMARY KEY)")
    ann.run("CREATE TABLE child (id serial, name text DEFAULT current_user REFERENCES parent ON DELETE SET DEFAULT)")
    ann.run("CREATE TABLE checked (name text REFERENCES parent ON UPDATE CASCADE CHECK (current_user = 'ann'))")
    ann.run("INSERT INTO parent VALUES ('ann'), ('a'), ('b')")
    ann.run("INSERT INTO child (name) VALUES ('a')")
    ann.run("INSERT INTO checked VALUES ('b')")
    ann.run("GRANT ALL ON parent TO bob")
    bob.run(f"BEGIN ISOLATION LEVEL {isolation}")
    bob.run("DELETE FROM parent WHERE name = 'a'")
    bob.run("UPDATE parent SET name = 'c' WHERE name = 'b'")
    assert rows(bob, "SELECT current_user") == [("bob",)]
    bob.run("COMMIT")
    assert rows(ann, "SELECT * FROM (SELECT name FROM child) AS a, checked") == [("ann", "c")]
    assert error_of(bob, "TABLE child")[0] == "42501"


@pytest.mark.parametrize("call", FORBIDDEN[:4])
def test_a_foreign_key_action_does_not_get_the_rights_of_a_superuser(admin, ann, call):
    ann.run("CREATE TABLE parent (name text PRIMARY KEY)")
    ann.run(f"CREATE TABLE child (name text DEFAULT {call} REFERENCES parent ON DELETE SET DEFAULT)")
    ann.run("INSERT INTO parent VALUES ('a')")
    ann.run("INSERT INTO child VALUES ('a')")
    assert error_of(admin, "DELETE FROM parent")[0] == "42501"


def test_calls_nest_and_need_no_membership(admin, bob):
    values, who = bob.block.given_values, lambda: rows(bob, "SELECT current_user, session_user")[0]

    def as_ann():
        assert error_of(bob, "TABLE t")[0] == "42501"
        assert values.run_as("exdb", lambda: (who(), rows(bob, "TABLE t"))) == (("exdb", "bob"), [])
        bob.run("SET application_name = stays")
        return who()

    assert values.run_as("ann", as_ann) == ("ann", "bob")
    assert (who(), rows(bob, "SHOW application_name")) == (("bob", "bob"), [("stays",)])
    assert error_of(bob, "TABLE t")[0] == "42501"


def test_a_cancellation_during_the_return_restores_the_role(admin, bob):
    follow = bob.settings.identity_changed

    def cancel_once():
        bob.settings.identity_changed = follow
        raise StatementCancelled

    with pytest.raises(StatementCancelled):
        bob.block.given_values.run_as("exdb", lambda: setattr(bob.settings, "identity_changed", cancel_once))
    assert bob.path.user == "bob" and error_of(bob, "TABLE t")[0] == "42501"


@pytest.mark.parametrize(
    ("target", "message"),
    [
        ("TABLE t", "must be owner of table t"),
        ("INDEX t_pkey", "must be owner of index t_pkey"),
        ("TABLE s.u", "permission denied for schema s"),
        ("SCHEMA s", "must be owner of schema s"),
        ("DATABASE test", "must be owner of database test"),
        ("SYSTEM test", "must be owner of database test"),
    ],
)
def test_reindex_needs_ownership(admin, ann, target, message):
    admin.run("CREATE SCHEMA s")
    admin.run("CREATE TABLE s.u (a integer)")
    admin.run("GRANT ALL ON t TO ann")
    assert error_of(ann, f"REINDEX {target}") == ("42501", message)
    admin.run("GRANT exdb TO ann")
    assert ann.run(f"REINDEX {target}")[0].kind == "REINDEX"


@pytest.mark.parametrize("word", ["vacuum", "analyze"])
def test_vacuum_and_analyze_skip_the_tables_of_others(admin, ann, word):
    ann.run("CREATE TABLE own (a integer)")
    ann.run("CREATE TEMP TABLE brief (a integer)")
    assert ann.execute(f"{word} own, t, brief").notices == (
        f'WARNING: skipping "t" --- only table or database owner can {word} it',
    )
    admin.run("ALTER DATABASE test OWNER TO ann")
    assert ann.execute(f"{word} t").notices == ()


def test_locking_a_view_needs_privileges_on_the_view(admin, bob):
    admin.run("CREATE VIEW v AS TABLE t")
    admin.run("GRANT SELECT ON v TO bob")
    bob.run("BEGIN")
    bob.run("LOCK v IN ACCESS SHARE MODE")
    assert error_of(bob, "LOCK v") == ("42501", "permission denied for view v")


def test_the_digest_of_a_hidden_table(admin, bob):
    admin.run("INSERT INTO t (id) VALUES (1)")
    ((permanent,),) = rows(admin, "SELECT table_digest('t')")
    for session in (admin, bob):
        session.run("CREATE TEMP TABLE t (id integer)")
    empty = f"{'0' * 32}-0"
    query = "SELECT table_digest(n) FROM (VALUES ('public.t'), ('t'), ('pg_temp.t')) AS v (n)"
    assert rows(admin, query) == [(permanent,), (empty,), (empty,)]
    assert rows(admin, "SELECT table_digest('public.t')") == [(permanent,)]
    assert error_of(bob, "SELECT table_digest('public.t')")[0] == "42501"


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT 'public.{}'::regclass",
        "SELECT pg_relation_size('public.{}')",
        "SELECT pg_get_serial_sequence('public.{}', 'id')",
        "SELECT pg_get_viewdef('public.{}')",
        "SELECT has_table_privilege('public.{}', 'SELECT')",
        "SELECT nextval('public.{}')",
        "SHOW COLUMNS FROM public.{}",
        "REINDEX TABLE public.{}",
        "REFRESH MATERIALIZED VIEW public.{}",
    ],
)
def test_a_name_in_public_never_means_a_temporary_relation(admin, statement):
    admin.run("CREATE TEMP SEQUENCE brief")
    assert error_of(admin, statement.format("brief"))[0] == "42P01"
    assert rows(admin, "SELECT to_regclass('public.brief')") == [(None,)]


def test_a_new_role_does_not_inherit_the_temporary_objects_of_its_name(admin, bob):
    admin.run("CREATE ROLE crew ROLE bob")
    bob.run("SET ROLE crew")
    bob.run(
        "CREATE FUNCTION pg_temp.promote() RETURNS void SECURITY DEFINER LANGUAGE sql AS 'ALTER ROLE bob SUPERUSER'"
    )
    bob.run("CREATE TEMP TABLE own (a int)")
    bob.run("RESET ROLE")
    admin.run("DROP ROLE crew")
    admin.run("CREATE ROLE crew SUPERUSER")
    assert error_of(bob, "SELECT pg_temp.promote()")[0] == "42704"
    assert rows(bob, "SELECT relowner FROM pg_class WHERE relname = 'own'") == [(0,)]


def test_a_new_role_gets_no_rights_on_temporary_objects_from_its_name(admin):
    admin.run("CREATE TEMP TABLE granted (a int)")
    admin.run("GRANT ALL ON granted TO bob")
    admin.run("SET ROLE bob")
    admin.run("CREATE TEMP TABLE own (a serial)")
    uses = ("TABLE own", "TABLE granted", "SELECT nextval('own_a_seq')", "INSERT INTO own VALUES (1)")
    for sql in (*uses, "RESET ROLE", "DROP ROLE bob", "CREATE ROLE bob", "SET ROLE bob"):
        admin.run(sql)
    assert {error_of(admin, sql)[0] for sql in (*uses, "DROP TABLE own")} == {"42501"}


def test_a_stored_name_needs_usage_on_its_schema(admin, ann):
    admin.run("CREATE SCHEMA vault")
    admin.run("CREATE FUNCTION vault.code() RETURNS int RETURN 7")
    for start in ("", "CREATE VIEW leak AS "):
        assert error_of(ann, f'{start}SELECT "{stored_name("", "vault", "code")}"() AS a')[0] == "42501"


def test_the_privileges_on_a_language_follow_their_database(database, admin):
    def may_use(name):
        with database.connect(name) as con:
            return con.execute("SELECT has_language_privilege('ann', 'sql', 'USAGE')").fetchone()[0]

    admin.run("CREATE DATABASE one")
    with database.connect("one") as con:
        con.execute("REVOKE USAGE ON LANGUAGE sql FROM PUBLIC")
        con.commit()
    admin.run("ALTER DATABASE one RENAME TO two")
    admin.run("CREATE DATABASE one")
    assert (may_use("one"), may_use("two")) == (True, False)
    admin.run("DROP DATABASE two WITH (FORCE)")
    admin.run("CREATE DATABASE two")
    assert may_use("two")


def test_what_has_no_effect_gives_a_warning(admin):
    for sql in (
        "GRANT EXECUTE ON FUNCTION pg_catalog.pg_ls_dir(text) TO PUBLIC",
        "ALTER DEFAULT PRIVILEGES GRANT USAGE ON TYPES TO PUBLIC",
    ):
        assert [notice.partition(":")[0] for notice in admin.execute(sql).notices] == ["WARNING"], sql
