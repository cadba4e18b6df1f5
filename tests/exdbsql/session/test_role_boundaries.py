"""One role cannot observe, end or reconfigure the session of another."""

import pytest

from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.errors import Error, ProgrammingError


@pytest.fixture
def log_in():
    with Database("test", Engine(Dictionary())) as database:

        def log_in(role, name=None):
            connection = database.open_session()
            connection.log_in(role, name)
            connection.autocommit = True
            return connection

        admin = log_in("exdb")
        admin.run("CREATE USER ann CREATEDB")
        admin.run("GRANT CREATE ON SCHEMA public TO ann")
        yield log_in


def activity(observer, other):
    return observer.run(f"SELECT usename, query FROM pg_stat_activity WHERE pid = {other.pid}")[1][0]


def test_activity_hides_passwords(log_in):
    ann = log_in("ann")
    ann.run("ALTER ROLE ann PASSWORD 'sesame'")
    _, query = activity(log_in("ann"), ann)
    assert query.startswith("ALTER ROLE ann") and "sesame" not in query


def test_a_session_belongs_to_its_login_role(log_in):
    admin, ann = log_in("exdb"), log_in("ann")
    admin.run("SET SESSION AUTHORIZATION ann")
    assert activity(ann, admin) == ("exdb", "<insufficient privilege>")
    with pytest.raises(ProgrammingError, match="permission denied"):
        ann.run(f"SELECT pg_cancel_backend({admin.pid})")


def test_activity_lists_the_session_of_a_dropped_role(log_in):
    admin = log_in("exdb")
    admin.run("CREATE USER bob")
    bob = log_in("bob")
    admin.run("DROP USER bob")
    assert activity(log_in("ann"), bob) == (None, "<insufficient privilege>")


def test_force_ends_only_sessions_of_the_role(log_in):
    ann = log_in("ann")
    ann.run("CREATE DATABASE d")
    own, admin = log_in("ann", "d"), log_in("exdb", "d")
    with pytest.raises(ProgrammingError, match="permission denied"):
        ann.run("DROP DATABASE d WITH (FORCE)")
    assert own.transaction_state == admin.transaction_state == "idle"
    admin.close()
    ann.run("DROP DATABASE d WITH (FORCE)")
    assert own.transaction_state == "disconnected"


@pytest.mark.parametrize("arguments", ["'role', 'ann'", "'ROLE', NULL", "'session_authorization', 'ann'"])
def test_a_refresh_cannot_change_the_role(log_in, arguments):
    log_in("ann").run(f"CREATE MATERIALIZED VIEW m AS SELECT set_config({arguments}, false) WITH NO DATA")
    admin = log_in("exdb")
    with pytest.raises(ProgrammingError, match="security-restricted"):
        admin.run("REFRESH MATERIALIZED VIEW m")
    admin.run("SET ROLE ann")


def test_a_refresh_leaves_the_settings_unchanged(log_in):
    log_in("ann").run("CREATE MATERIALIZED VIEW m AS SELECT set_config('search_path', 'x', false) WITH NO DATA")
    admin = log_in("exdb")
    admin.run("REFRESH MATERIALIZED VIEW m")
    assert admin.run("SELECT *, current_schema FROM m")[1] == [("x", "public")]


@pytest.mark.parametrize("change", ["ALTER FUNCTION who RENAME TO whom", "DROP FUNCTION who"])
def test_a_security_definer_that_loses_its_name_keeps_its_owner(log_in, change):
    ann = log_in("ann")
    body = f"BEGIN IF n = 1 THEN {change}; END IF; RETURN current_user; END"
    ann.run(f"CREATE FUNCTION who(n int) RETURNS text SECURITY DEFINER LANGUAGE plpgsql AS '{body}'")
    assert ann.run("SELECT who(n) FROM generate_series(1, 2) n")[1] == [("ann",), ("ann",)]


def test_a_trigger_follows_the_options_and_the_owner_of_its_function(log_in):
    admin, ann = log_in("exdb"), log_in("ann")
    create = "CREATE OR REPLACE FUNCTION stamp() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql AS '{}'"
    ann.run("CREATE TABLE signed (id serial, who text)")
    admin.run(create.format("BEGIN RETURN NEW; END"))
    admin.run("CREATE TRIGGER stamp AFTER INSERT ON signed FOR EACH ROW EXECUTE FUNCTION stamp()")
    admin.run(insert := "INSERT INTO signed DEFAULT VALUES")
    admin.run("ALTER FUNCTION stamp OWNER TO ann")
    ann.run(create.format("BEGIN UPDATE signed SET who = current_user WHERE id = NEW.id; RETURN NEW; END"))
    admin.run(insert)
    ann.run("ALTER FUNCTION stamp SECURITY INVOKER")
    admin.run(insert)
    assert admin.run("SELECT who FROM signed ORDER BY id")[1] == [(None,), ("ann",), ("exdb",)]


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("UPDATE t SET n = NULL", "23502"),
        ("UPDATE t SET n = -1", "23514"),
        ("UPDATE t SET n = 1", "23505"),
        ("UPDATE t SET n = n + 2", "23503"),
        ("UPDATE v SET n = n + 50", "44000"),
        ("UPDATE p SET n = 50", "23514"),
        ("SELECT table_digest('t')", "42501"),
        ("INSERT INTO t AS x (n) VALUES (1) ON CONFLICT (n, (t.pw)) DO NOTHING", "42501"),
        ("GRANT SELECT (ctid) ON t TO ann", "0A000"),
    ],
)
def test_errors_do_not_show_a_column_without_a_privilege(log_in, sql, expected):
    admin = log_in("exdb")
    for one in (
        "CREATE TABLE t (n int NOT NULL CHECK (n > 0), pw text, UNIQUE (n, pw))",
        "CREATE VIEW v AS SELECT * FROM t WHERE n < 9 WITH CHECK OPTION",
        "CREATE TABLE p (n int, pw text, FOREIGN KEY (n, pw) REFERENCES t (n, pw)) PARTITION BY RANGE (n, pw)",
        "CREATE TABLE leaf PARTITION OF p FOR VALUES FROM (0, '') TO (9, '')",
        "INSERT INTO t VALUES (1, 'sesame'), (2, 'sesame')",
        "INSERT INTO p VALUES (1, 'sesame')",
        "GRANT ALL (n) ON t, v, p, leaf TO ann",
    ):
        admin.run(one)
    with pytest.raises(Error) as caught:
        log_in("ann").run(sql)
    assert caught.value.sqlstate == expected
    assert "sesame" not in f"{caught.value} {caught.value.detail} {vars(caught.value)}"


def test_createrole_cannot_grant_a_predefined_role(log_in):
    log_in("exdb").run("ALTER ROLE ann CREATEROLE")
    for sql in ("GRANT pg_read_server_files TO ann", "CREATE ROLE bob IN ROLE pg_read_all_data"):
        with pytest.raises(ProgrammingError, match="permission denied"):
            log_in("ann").run(sql)


def test_each_direction_of_copy_has_its_role(log_in, tmp_path):
    admin, ann = log_in("exdb"), log_in("ann")
    ann.run("CREATE TABLE t AS SELECT 1")
    for direction, role in (("TO", "pg_write_server_files"), ("FROM", "pg_read_server_files")):
        with pytest.raises(ProgrammingError, match=role):
            ann.run(sql := f"COPY t {direction} '{tmp_path / 'rows'}'")
        admin.run(f"GRANT {role} TO ann")
        ann.run(sql)
    assert ann.run("TABLE t")[1] == [(1,), (1,)]
