"""The settings, privileges and maintenance statements of dumps and schema files."""

import pytest

import exdbsql


@pytest.fixture
def auto(con):
    con.autocommit = True
    con.execute("CREATE TABLE cup (id serial PRIMARY KEY, owner text DEFAULT current_setting('app.who', true))")
    return con


def one(con, sql, *parameters):
    return con.execute(sql, parameters).fetchone()[0]


def state_of(con, sql):
    with pytest.raises(exdbsql.Error) as caught:
        con.execute(sql)
    return caught.value.sqlstate


def test_settings_of_dumps(auto):
    for name, value, shown in [
        ("lock_timeout", "5000", "5s"),
        ("idle_in_transaction_session_timeout", "0", "0"),
        ("transaction_timeout", "0", "0"),
        ("client_encoding", "'UNICODE'", "UTF8"),
        ("standard_conforming_strings", "on", "on"),
        ("check_function_bodies", "false", "off"),
        ("xmloption", "content", "content"),
        ("client_min_messages", "WARNING", "warning"),
        ("escape_string_warning", "off", "off"),
        ("row_security", "off", "off"),
        ("default_tablespace", "''", ""),
        ("default_table_access_method", '"heap"', "heap"),
        ("default_with_oids", "false", "off"),
        ("search_path", "public, pg_catalog", "public, pg_catalog"),
        ("search_path", '"$user", public', '"$user", public'),
        ("synchronous_commit", "on", "quorum"),
    ]:
        auto.execute(f"SET {name} = {value}")
        assert one(auto, f"SHOW {name}") == one(auto, "SELECT current_setting(?)", name.upper()) == shown
    assert one(auto, "SELECT pg_catalog.set_config('search_path', '', false)") == ""
    assert one(auto, "SELECT count(*) FROM public.cup") == 0


def test_refusals(auto):
    expected = {
        "SET standard_conforming_strings = off": "0A000",
        "SET default_with_oids = true": "0A000",
        "SELECT set_config('transaction_timeout', '1s', false)": "0A000",
        "SET row_security = maybe": "22023",
        "SET NAMES 'utf8mb4'": "22023",
        "SELECT current_setting('app.unset')": "42704",
        "SELECT set_config(NULL, 'x', false)": "22004",
        "CREATE INDEX ON cup ((owner || current_setting('app.who')))": "42P17",
        "ALTER TABLE nope OWNER TO app": "42P01",
        "ALTER TYPE nope OWNER TO app": "42704",
        "GRANT SELECT ON cup, nope TO app": "42P01",
        "GRANT SELECT ON cup": "42601",
        "GRANT SELECT ON cup TO app DELETE FROM cup": "42601",
        "VACUUM nope": "42P01",
        "ANALYZE cup (nope)": "42703",
    }
    assert {sql: state_of(auto, sql) for sql in expected} == expected


def test_set_config_follows_its_transaction(auto):
    auto.execute("SELECT set_config('app.who', 'a', false)")
    assert one(auto, "SELECT set_config('app.who', 'b', true)") == "b"
    assert state_of(auto, "SELECT set_config('app.who', 'c', false)::int") == "22P02"
    assert one(auto, "SHOW app.who") == "a"
    for local, end in ((True, "COMMIT"), (False, "ROLLBACK")):
        auto.execute("BEGIN")
        auto.execute("SELECT set_config('app.who', '', ?)", (local,))
        assert one(auto, "SHOW app.who") == ""
        auto.execute(end)
        assert one(auto, "SHOW app.who") == "a"


def test_repeated_statements_see_the_current_value(auto, connect):
    for number, who in enumerate("abcd"):
        auto.execute("SELECT set_config('app.who', ?, false)", (who,))
        auto.execute("INSERT INTO cup (id) VALUES (?)", (number,))
        auto.executemany("INSERT INTO cup (id) VALUES (?)", [(number + 10,), (number + 20,)])
        assert one(auto, "SELECT count(*) FROM cup WHERE owner = current_setting('app.who')") == 3
        auto.execute("UPDATE cup SET owner = owner || current_setting('app.who') WHERE id = ?", (number,))
        assert one(auto, "SELECT owner || current_setting('app.who') FROM cup WHERE id = ?", number) == who * 3
    auto.execute("ALTER TABLE cup ADD maker text DEFAULT current_setting('app.who')")
    assert one(auto, "SELECT min(maker) FROM cup") == "d"
    assert one(connect(), "SELECT current_setting('app.who', true)") is None


@pytest.mark.parametrize("checks_bodies", ["on", "off"])
def test_unknown_roles_are_errors(auto, checks_bodies):
    auto.execute(f"SET check_function_bodies = {checks_bodies}")
    auto.execute("SELECT lo_create(7)")
    undefined = [
        "ALTER TABLE ONLY public.cup OWNER TO app",
        "ALTER TABLE cup_id_seq OWNER TO app",
        "ALTER INDEX cup_pkey OWNER TO app",
        "ALTER SCHEMA public OWNER TO app",
        "ALTER LARGE OBJECT 7 OWNER TO app",
        "GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC, app",
        "GRANT ALL ON TABLESPACE pg_default TO app",
        "GRANT EXECUTE ON FUNCTION lower(text) TO app",
        "REVOKE ALL ON SCHEMA public FROM app",
        "ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT SELECT ON TABLES TO PUBLIC",
        "ALTER DEFAULT PRIVILEGES FOR ROLE app GRANT USAGE ON TYPES TO PUBLIC",
        "ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM app",
        "GRANT app TO exdb",
        "GRANT pg_monitor TO exdb GRANTED BY app",
        "REVOKE pg_monitor FROM app",
        "CREATE SCHEMA s AUTHORIZATION app",
        "CREATE DATABASE d OWNER app",
        "CREATE POLICY p ON cup TO app USING (true)",
        "REASSIGN OWNED BY app TO exdb",
        "DROP OWNED BY app",
    ]
    invalid = ["SET SESSION AUTHORIZATION 'app'", "SET ROLE app", "SET LOCAL ROLE app"]
    expected = dict.fromkeys(undefined, "42704") | dict.fromkeys(invalid, "22023")
    expected["GRANT CONNECT ON DATABASE absent TO PUBLIC"] = "3D000"
    expected["ALTER DEFAULT PRIVILEGES REVOKE USAGE ON TYPES FROM PUBLIC"] = "0A000"
    assert {sql: state_of(auto, sql) for sql in expected} == expected


@pytest.mark.parametrize("owner", ["", "AUTHORIZATION ann"])
def test_a_recreated_public_grants_nothing(auto, owner):
    for sql in ("CREATE ROLE app", "CREATE ROLE ann", "DROP SCHEMA public CASCADE", f"CREATE SCHEMA public {owner}"):
        auto.execute(sql)
    assert not one(auto, "SELECT has_schema_privilege('app', 'public', 'USAGE')")
    auto.execute("GRANT USAGE ON SCHEMA public TO PUBLIC")
    assert one(auto, "SELECT has_schema_privilege('app', 'public', 'USAGE')")


def test_a_column_may_be_named_owner(auto):
    auto.execute("ALTER TABLE cup RENAME owner TO holder")
    assert one(auto, "SELECT count(holder) FROM cup") == 0


def test_maintenance_is_silent(auto):
    for sql in ("VACUUM", "VACUUM FULL ANALYZE cup", "VACUUM (ANALYZE) cup (id)", "ANALYZE cup", "REINDEX TABLE cup"):
        result = auto.session.execute(sql)
        assert (result.tag, result.notices) == (sql.split()[0], ())
