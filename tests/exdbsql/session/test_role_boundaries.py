"""One role cannot observe, end or reconfigure the session of another."""

import pytest

from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.schema.dictionary import Dictionary
from exdbsql.schema.errors import ProgrammingError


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
