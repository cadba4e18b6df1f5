"""The values of settings and their errors, on exdbsql and on PostgreSQL."""

import os

import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict

import exdbsql
from exdbsql.commands.configuration import setting_definitions
from exdbsql.commands.configuration.settings import parse_zone, usable_settings
from exdbsql.commands.configuration.tuning_settings import TUNING
from tests.exdbsql.real_nodes import nodes

SHOWN = {
    "enable_memoize = of": "off",
    "enable_tidscan = 'TR'": "on",
    "enable_tidscan = o": "22023",
    "enable_tidscan = ''": "22023",
    "cpu_tuple_cost = 1e-3": "0.001",
    "cpu_tuple_cost = +.50": "0.5",
    "cpu_tuple_cost = -1": "22023",
    "cpu_tuple_cost = 'nan'": "22023",
    "cpu_tuple_cost = '1e999'": "22023",
    "cpu_tuple_cost = '1ms'": "22023",
    "jit_above_cost = -1": "-1",
    "jit_above_cost = 12345678": "1.23457e+07",
    "join_collapse_limit = 0": "22023",
    "join_collapse_limit = 2.5": "2",
    "join_collapse_limit = 010": "10",
    "join_collapse_limit = '010'": "8",
    "join_collapse_limit = '09'": "22023",
    "join_collapse_limit = '0x1F'": "31",
    "join_collapse_limit = 3000000000": "22023",
    "join_collapse_limit = 1, 2": "22023",
    "effective_cache_size = 128": "1MB",
    "effective_cache_size = '20kB'": "16kB",
    "maintenance_work_mem = ' 1.5 GB'": "1536MB",
    "maintenance_work_mem = '1gb'": "22023",
    "maintenance_work_mem = '1023kB'": "22023",
    "work_mem = '131072B'": "128kB",
    "vacuum_cost_delay = 0.5": "500us",
    "vacuum_cost_delay = '1s'": "22023",
    "lock_timeout = '1.5min'": "90s",
    "lock_timeout = '2600us'": "3ms",
    "temp_file_limit = -1": "-1",
    "constraint_exclusion = true": "on",
    "force_parallel_mode = $$REGRESS$$": "regress",
    r"plan_cache_mode = E'aut\x6f'": "auto",
    "plan_cache_mode = on": "22023",
    "extra_float_digits = 4": "22023",
    "intervalstyle = none": "22023",
    "bytea_output = base64": "22023",
    "client_encoding = 'iso-8859-15'": "LATIN9",
    "block_size = 1": "55P02",
}


def outcome(pg, *statements):
    try:
        return [pg.execute(sql) for sql in statements][-1].fetchone()[0]
    except psycopg.Error as error:
        return error.sqlstate


def test_values_are_checked_and_normalized(pg):
    assert {change: outcome(pg, f"SET {change}", f"SHOW {change.split()[0]}") for change in SHOWN} == SHOWN


def test_set_config_and_pg_settings(pg):
    assert outcome(pg, "SELECT set_config('Min_Parallel_Table_Scan_Size', '16384kB', false)") == "16MB"
    query = "SELECT setting, unit, source, reset_val FROM pg_settings WHERE name = 'min_parallel_table_scan_size'"
    assert pg.execute(query).fetchone() == ("2048", "8kB", "session", "1024")
    assert pg.execute("SHOW datestyle").description[0].name == "DateStyle"


def test_an_application_name_has_at_most_63_printable_bytes(pg):
    notices, long = [], "é\t" + "a" * 70
    pg.add_notice_handler(lambda notice: notices.append((notice.sqlstate, notice.message_primary)))
    assert outcome(pg, f"SET application_name = '{long}'", "SHOW application_name") == "???" + "a" * 60
    assert notices == [("42622", f'identifier "{long}" will be truncated to "{long[:62]}"')]
    assert outcome(pg, "SELECT set_config('application_name', repeat('b', 62) || 'é', false)") == "b" * 62
    assert outcome(pg, "SELECT set_config('application_name', repeat('c', 63), false)") == "c" * 63
    assert len(notices) == 2


def test_an_application_name_is_also_limited_at_login(conninfo):
    long, shown = "é" + "a" * 70, "SELECT application_name FROM pg_stat_activity WHERE pid = pg_backend_pid()"
    for given in {"application_name": long}, {"options": f"-c application_name={long}"}, {}:
        with psycopg.connect(conninfo, **given) as connection:
            assert outcome(connection, shown) == "??" + "a" * 61
            connection.execute(f"ALTER ROLE CURRENT_USER SET application_name = '{long}'")


def test_transaction_modes_are_settings(pg):
    assert outcome(pg, "BEGIN DEFERRABLE", "COMMIT AND CHAIN", "SHOW transaction_deferrable") == "on"
    assert outcome(pg, "SELECT set_config('transaction_read_only', 'on', true)") == "on"
    assert outcome(pg, "SELECT set_config('transaction_isolation', 'serializable', true)") == "25001"
    assert outcome(pg, "ROLLBACK", "SELECT current_setting('transaction_deferrable')") == "off"


def test_start_up_options(conninfo):
    with psycopg.connect(conninfo, options="-c enable_memoize=off --bytea-output=escape") as connection:
        assert (
            outcome(connection, "RESET ALL", r"SELECT current_setting('enable_memoize') || '\x41'::bytea::text")
            == "offA"
        )
    with pytest.raises(psycopg.OperationalError, match="outside the valid range"):
        psycopg.connect(conninfo, options="-c geqo_effort=11")


@pytest.mark.skipif("EXDBSQL_POSTGRESQL" not in os.environ, reason="EXDBSQL_POSTGRESQL is not set")
def test_tuning_settings_have_postgresql_s_definitions(conninfo):
    query = "SELECT name, vartype, unit, min_val, max_val, enumvals, category FROM pg_settings WHERE name = ANY(%s)"
    with psycopg.connect(conninfo) as ours, psycopg.connect(os.environ["EXDBSQL_POSTGRESQL"]) as theirs:
        assert sorted(ours.execute(query, [[*TUNING]])) == sorted(theirs.execute(query, [[*TUNING]]))


def test_a_login_needs_its_stored_time_zone(database, service, conninfo, monkeypatch):
    with psycopg.connect(conninfo) as con:
        con.execute("ALTER ROLE ALL SET timezone = 'Asia/Tokyo'")
    monkeypatch.setattr(setting_definitions, "parse_zone", lambda name: parse_zone(name.replace("Asia", "Absent")))
    url = f"exdb://{service.address}/"
    for connect in database.connect, lambda: exdbsql.connect(url), lambda: psycopg.connect(conninfo):
        with pytest.raises((exdbsql.Error, psycopg.Error), match=r"(?s)Asia/Tokyo.*ALTER ROLE") as refusal:
            connect()
    (remedy,) = (word for word in str(refusal.value).split() if word.startswith("?"))
    psycopg.connect(f"postgresql://{remedy}", **conninfo_to_dict(conninfo)).close()
    with exdbsql.connect(url + remedy) as con:
        con.execute("ALTER ROLE ALL RESET timezone")
        con.commit()
    database.connect().close()


def test_stored_settings_of_other_versions(caplog):
    assert usable_settings({"join_collapse_limit": "0", "jit": "off", "a.b": "x"}) == {"jit": "off", "a.b": "x"}
    assert usable_settings({"timezone": "Not/Installed", "role": "ann"}) == {"role": "ann"}
    assert 'ignoring the stored setting "timezone"' in caplog.text


def test_bytea_output(pg):
    value, text = r"'\x615c22ff0a7f'::bytea", r'a\\"\377\012\177'
    pg.execute("SET bytea_output = escape")
    assert pg.execute(f"SELECT {value}").pgresult.get_value(0, 0) == text.encode()
    printed = [f"{value}::text", f"concat({value})", f"format('%s', {value})", f"to_jsonb({value}) #>> '{{}}'"]
    printed += [f"array_to_string(ARRAY[{value}], '')", f"(ARRAY[{value}]::text::text[])[1]"]
    assert pg.execute(f"SELECT {', '.join(printed)}").fetchone() == (text,) * len(printed)
    with pg.cursor().copy(f"COPY (SELECT {value}) TO STDOUT") as copy:
        assert b"".join(copy).decode() == text.replace("\\", "\\\\") + "\n"
    assert outcome(pg, "RESET bytea_output", f"SELECT {printed[0]}") == r"\x615c22ff0a7f"


def test_stored_values_do_not_depend_on_bytea_output(conninfo):
    with psycopg.connect(conninfo, autocommit=True, options="-c bytea_output=escape") as connection:
        connection.execute("CREATE TABLE b (v bytea, g text GENERATED ALWAYS AS (v::text) STORED)")
        connection.execute("CREATE UNIQUE INDEX ON b ((v::text)); INSERT INTO b VALUES ('A')")
        assert outcome(connection, "SELECT g FROM b WHERE v::text = 'A'") == r"\x41"
        assert outcome(connection, "SET bytea_output = hex", r"SELECT g FROM b WHERE v::text = '\x41'") == r"\x41"
        assert outcome(connection, "INSERT INTO b VALUES ('A')") == "23505"


MISLEADING = """
    array_nulls backslash_quote extra_float_digits idle_session_timeout ignore_checksum_failure intervalstyle
    lo_compat_privileges password_encryption quote_all_identifiers standard_conforming_strings track_activities
    transform_null_equals zero_damaged_pages xmlbinary temp_file_limit compute_query_id jit_dump_bitcode
    allow_in_place_tablespaces allow_system_table_mods debug_print_parse debug_print_plan debug_print_rewritten
    trace_notify trace_sort track_counts track_functions track_io_timing track_wal_io_timing log_duration
    log_error_verbosity log_executor_stats log_lock_waits log_min_duration_sample log_min_error_statement
    log_min_messages log_parameter_max_length log_parameter_max_length_on_error log_parser_stats log_planner_stats
    log_replication_commands log_statement log_statement_stats log_temp_files"""


@pytest.mark.sampled
@pytest.mark.skipif("EXDBSQL_POSTGRESQL" not in os.environ, reason="EXDBSQL_POSTGRESQL is not set")
def test_only_settings_that_would_mislead_refuse_a_value_of_postgresql(conninfo):
    query = """
        SELECT lower(name), unnest(coalesce(enumvals, ARRAY[coalesce(min_val, 'on'), coalesce(max_val, 'off')]))
        FROM pg_settings WHERE context IN ('user', 'superuser') AND vartype IN ('bool', 'enum', 'integer')
        AND name !~ '^(transaction_|exit_on_error|statement_timeout|idle_in_transaction)'"""
    with psycopg.connect(os.environ["EXDBSQL_POSTGRESQL"]) as theirs:
        values = theirs.execute(query).fetchall()
    with psycopg.connect(conninfo, autocommit=True) as ours:
        found = {(name, outcome(ours, f"SELECT set_config('{name}', '{value}', true) <> ''")) for name, value in values}
    assert {one for one in found if one[1] is not True} == {(name, "0A000") for name in MISLEADING.split()}


def test_settings_without_effect_are_checked_and_shown(pg):
    assert outcome(pg, "SET tcp_keepalives_idle = '90s'", "SHOW wal_segment_size") == "16MB"
    assert outcome(pg, "SET max_stack_depth = '4096kB'", "SHOW max_stack_depth") == "4MB"
    assert outcome(pg, "SET tcp_keepalives_count = -1") == outcome(pg, "SET log_statement = most") == "22023"


@pytest.mark.parametrize("word", ["session", "local", "transaction", "constraints", "role"])
def test_the_name_of_a_custom_setting_can_begin_with_a_keyword(conninfo, word):
    shown = f"SHOW {word}.x"
    with psycopg.connect(conninfo, autocommit=True) as con:
        assert outcome(con, f"SET {word}.x TO 'kept'", shown) == "kept"
        assert outcome(con, "BEGIN", f"SET LOCAL {word}.x = 'brief'", shown) == "brief"
        assert outcome(con, "COMMIT", shown) == "kept"
        assert outcome(con, f"SET {word}") == outcome(con, "SET") == "42601"


def test_session_characteristics_need_a_mode(conninfo):
    with psycopg.connect(conninfo, autocommit=True) as con:
        assert outcome(con, "SET SESSION CHARACTERISTICS AS TRANSACTION") == "42601"


def test_settings_of_a_role_in_one_database(conninfo):
    def shown(database):
        with psycopg.connect(conninfo, dbname=database) as connection:
            return outcome(connection, "SELECT concat(current_setting('app.a'), current_setting('app.b', true))")

    stored = """
        SELECT string_agg(datname || setconfig::text, ' ' ORDER BY datname)
        FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase WHERE setrole = 'exdb'::regrole"""
    with psycopg.connect(conninfo, autocommit=True) as con:
        for statement in (
            *("CREATE DATABASE one", "CREATE DATABASE two", "ALTER DATABASE one SET app.b = database"),
            *("ALTER ROLE exdb SET app.a = role", "ALTER ROLE exdb IN DATABASE one SET app.a = first"),
            *(f"ALTER ROLE CURRENT_USER IN DATABASE {con.info.dbname} SET app.b TO own", "CREATE ROLE other"),
        ):
            con.execute(statement)
        assert [shown(name) for name in ("one", "two", con.info.dbname)] == ["firstdatabase", "role", "roleown"]
        assert outcome(con, f"ALTER ROLE exdb IN DATABASE {con.info.dbname} RESET ALL", stored) == "one{app.a=first}"
        assert outcome(con, "ALTER DATABASE one RENAME TO three", stored) == "three{app.a=first}"
        assert shown("three") == "firstdatabase"
        assert outcome(con, "DROP DATABASE three", "CREATE DATABASE three", stored) is None
        assert outcome(con, "ALTER ROLE exdb IN DATABASE one SET app.a = 1") == "3D000"
        assert outcome(con, "ALTER ROLE exdb IN DATABASE two SET work_mem = much") == "22023"
        assert outcome(con, "ALTER ROLE exdb IN DATABASE two LOGIN") == "42601"
        assert outcome(con, "SET ROLE other", "ALTER ROLE exdb IN DATABASE two RESET ALL") == "42501"


def test_settings_for_all_roles_and_from_current(conninfo):
    def shown(database):
        with psycopg.connect(conninfo, dbname=database) as connection:
            return outcome(
                connection, "SELECT concat(current_setting('app.a', true), ' ', current_setting('work_mem'))"
            )

    stored = "SELECT string_agg(setconfig::text, ' ') FROM pg_db_role_setting WHERE setrole = 0 AND setdatabase = 0"
    with psycopg.connect(conninfo, autocommit=True) as con:
        for statement in (
            *("CREATE DATABASE one", "CREATE DATABASE two", "CREATE ROLE other CREATEROLE", "SET work_mem = '5MB'"),
            *("ALTER ROLE ALL SET app.a = every", "ALTER USER ALL SET work_mem FROM CURRENT", "SET work_mem = '6MB'"),
            *("ALTER ROLE ALL IN DATABASE one SET app.a = first", "ALTER DATABASE two SET work_mem FROM CURRENT"),
            *("CREATE DATABASE three TEMPLATE one", "ALTER DATABASE three RENAME TO four", "DROP DATABASE four"),
            *("CREATE TEMPORARY TABLE scratch (n int)", "DISCARD TEMP"),
        ):
            con.execute(statement)
        assert [shown(name) for name in ("one", "two", con.info.dbname)] == ["first 5MB", "every 6MB", "every 5MB"]
        assert outcome(con, "ALTER ROLE ALL RESET work_mem", stored) == "{app.a=every}"
        assert outcome(con, "ALTER ROLE exdb SET work_mem FROM CURRENT", "ALTER ROLE ALL RESET ALL", stored) is None
        assert shown(con.info.dbname) == " 6MB"
        assert outcome(con, "ALTER ROLE exdb SET app.unset FROM CURRENT") == "42704"
        assert outcome(con, "ALTER ROLE ALL SET work_mem = much") == "22023"
        assert outcome(con, "ALTER ROLE ALL SET role = other") == "0A000"
        assert outcome(con, "ALTER ROLE ALL LOGIN") == "42601"
        assert outcome(con, "SET ROLE other", "ALTER ROLE ALL SET app.a = 1") == "42501"
        assert outcome(con, "ALTER ROLE ALL IN DATABASE two RESET ALL") == "42501"


def test_settings_of_a_role_in_one_database_are_stored(tmp_path):
    with exdbsql.connect(tmp_path / "db") as con:
        con.execute("ALTER ROLE exdb IN DATABASE db SET app.a = 1")
        con.execute("SET app.b = 2")
        con.execute("ALTER ROLE ALL SET app.b FROM CURRENT")
    with exdbsql.connect(tmp_path / "db") as con:
        stored = con.execute("SELECT setconfig::text FROM pg_db_role_setting ORDER BY 1").fetchall()
        assert stored == [("{app.a=1}",), ("{app.b=2}",)]


def test_settings_for_all_roles_reach_every_node(tmp_path):
    with nodes(tmp_path, (1, 1, 1), is_disk=True) as cluster, cluster.connect(1) as admin:
        admin.autocommit = True
        for statement in ("SET synchronous_commit = all", "SET app.a = 1", "ALTER ROLE ALL SET app.a FROM CURRENT"):
            admin.execute(statement)
        cluster.crash(2)
        cluster.start(2)
        cluster.ready()
        for node in range(3):
            with cluster.connect(node) as con:
                assert con.execute("SELECT setconfig::text FROM pg_db_role_setting").fetchall() == [("{app.a=1}",)]
