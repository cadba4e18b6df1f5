"""The defaults, lists and refusals that the pages for operators state are those of the product."""

import dataclasses
import re

import pytest

import exdbsql
from documents import ROOT
from exdbsql.client.options import ClientOptions
from exdbsql.cluster.features import VERSION
from exdbsql.cluster.host.listener import STATES
from exdbsql.cluster.parameters import TcpParameters
from exdbsql.daemon import config

RELEASE = VERSION.partition("+")[0]
LITERAL = re.compile(r'`(true|false)`|`"([^"]*)"`|(-?\d[\d,]*)( MiB)?')


@pytest.fixture
def con():
    with exdbsql.connect() as connection:
        connection.autocommit = True
        connection.execute("CREATE TABLE t (id integer PRIMARY KEY, a text)")
        connection.execute("CREATE ROLE r")
        yield connection


def section(page, heading):
    return (ROOT / "docs" / "reference" / page).read_text(encoding="utf-8").split(f"# {heading}\n")[1].split("\n#")[0]


def spans(text):
    return re.findall(r"`([^`]+)`", text)


def table(page, heading):
    """The second cell of each row, by each name in its first cell."""
    rows = re.findall(r"^\| (`.*?) \| (.*?) \|", section(page, heading), re.MULTILINE)
    assert rows
    return {name: cell for names, cell in rows for name in spans(names)}


def literal(cell):
    """The value that a cell begins with, or None if it begins with words."""
    if not (match := LITERAL.match(cell)):
        return None
    boolean, text, number, unit = match.groups()
    if number:
        return int(number.replace(",", "")) * (2**20 if unit else 1)
    return boolean == "true" if boolean else text


def defaults(model):
    if dataclasses.is_dataclass(model):
        return {field.name: field.default for field in dataclasses.fields(model)}
    return {name: field.default for name, field in model.model_fields.items()}


def sqlstate(con, sql):
    with pytest.raises(exdbsql.Error) as raised:
        con.execute(sql)
    return raised.value.sqlstate


@pytest.mark.parametrize(
    ("page", "heading", "model"),
    [
        ("configuration.md", "`[database]`", config.DatabaseSection),
        ("configuration.md", "`[log]`", config.LogSection),
        ("configuration.md", "`[sql]`", config.SqlSection),
        ("configuration.md", "`[http]`", config.HttpSection),
        ("configuration.md", "`[cluster]`", config.ClusterSection),
        ("configuration.md", "`[cluster.nwparams]`", TcpParameters),
        ("configuration.md", "`[backup]`", config.BackupSection),
        ("configuration.md", "`[[scatter]]` and `[[gather]]`", config.ExchangeSection),
        ("limits.md", "Connection timeouts", ClientOptions),
    ],
)
def test_defaults_of_keys(page, heading, model):
    cells = table(page, heading)
    actual = {
        key: value for key, value in defaults(model).items() if key in cells and isinstance(value, int | float | str)
    }
    assert actual
    assert {key: literal(cells[key]) for key in actual} == actual


def test_defaults_of_settings(con):
    stated = {name: cell.strip("`") for name, cell in table("configuration.md", "Session settings").items()}
    stated |= re.findall(r"(?m)^\| \[`(\w+)`.* `(.+)` \|$", section("transactions.md", "Defaults of each client"))
    assert "row_locks" in stated
    assert {name: con.execute(f"SHOW {name}").fetchone()[0] for name in stated} == stated


def test_restricted_settings_take_the_listed_values(con):
    for name, cell in table("configuration.md", "Settings for PostgreSQL compatibility").items():
        for value in cell.replace("`", "").replace("Empty", "").split(", "):
            assert con.execute("SELECT set_config(?, ?, false)", [name, value]).fetchone() == (value,)


def test_read_only_settings(con):
    text = section("configuration.md", "Settings for PostgreSQL compatibility")
    names = spans(text.split("They include")[1].split("and the others")[0])
    names += [name for (name,) in con.execute("SELECT name FROM pg_settings WHERE context = 'internal'")]
    assert {sqlstate(con, f"SET {name} = 1") for name in names} == {"55P02"}


def test_only_show_gives_the_version_of_exdbsql(con):
    assert con.execute("SHOW server_version").fetchone() == (RELEASE,)
    query = "SELECT setting, current_setting(name) FROM pg_settings WHERE name = 'server_version'"
    assert con.execute(query).fetchone() == ("15.0", "15.0")


def test_the_table_of_releases_has_this_version():
    assert f"| This version | | `{VERSION}` |" in section("upgrading.md", "Upgrading")


def test_states_of_a_node():
    assert set(table("operations.md", "Check a node")) == set(STATES)


def test_columns_of_the_losing_rows(con):
    stated = spans(section("table-kinds.md", "Losing rows").split("the columns")[1].split(".")[0])
    assert {column[0] for column in con.execute("TABLE exdb_conflicts").description} == set(stated)


@pytest.mark.parametrize(
    ("sql", "limit", "expected"),
    [
        ("SELECT (repeat('[', {0}) || repeat(']', {0}))::jsonb", 256, "54001"),
        ("SELECT (repeat('[', {0}) || repeat(']', {0}))::json", 256, "54001"),
        ("SELECT array_fill(1, array_fill(1, ARRAY[{}]))", 6, "54000"),
        ("SELECT repeat('9', {})::numeric > 0", 131_072, "22003"),
        ("SELECT '1e-{}'::numeric > 0", 16_383, "22003"),
        ("SELECT normalize('a' || repeat(chr(769), {}))", 2048, "54000"),
        ("SELECT '{}-01-01'::date", 9999, "22008"),
        ("SELECT 'a'::varchar({})", 10_485_760, "22023"),
        ("SELECT 1::numeric({})", 1000, "22023"),
    ],
)
def test_a_limit_is_exact(con, sql, limit, expected):
    con.execute(sql.format(limit))
    assert sqlstate(con, sql.format(limit + 1)) == expected


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("DROP ROLE exdb", "55006"),
        ("ALTER ROLE exdb RENAME TO other", "55006"),
        ("ALTER ROLE exdb NOSUPERUSER", "42501"),
        ("ALTER ROLE r CONNECTION LIMIT 3", "0A000"),
        (f"ALTER ROLE r PASSWORD 'md5{'a' * 32}'", "0A000"),
        ("SET ROLE pg_maintain", "22023"),
        ("ALTER TABLE t OWNER TO r, ADD b integer", "0A000"),
        ("CREATE POLICY p ON t USING (EXISTS (TABLE scratch))", "42P01"),
        ("CREATE POLICY p ON scratch USING (EXISTS (TABLE t))", "0A000"),
        ("CREATE LOCAL TABLE child (id integer REFERENCES t)", "42P16"),
        ("SET zero_damaged_pages = on", "0A000"),
    ],
)
def test_refused_even_to_a_superuser(con, sql, expected):
    con.execute("CREATE TEMP TABLE scratch (id integer)")
    con.execute("ALTER ROLE r SUPERUSER")
    con.execute("SET SESSION AUTHORIZATION r")
    assert sqlstate(con, sql) == expected


def test_a_leakproof_function_sees_no_hidden_row(con):
    con.execute("INSERT INTO t VALUES (0), (1)")
    con.execute("GRANT SELECT ON t TO r")
    con.execute("ALTER TABLE t ENABLE ROW LEVEL SECURITY")
    con.execute("CREATE POLICY p ON t USING (abs(id) > 0)")
    con.execute("CREATE FUNCTION fails_on_zero(n integer) RETURNS boolean LEAKPROOF COST 1 RETURN 1 / n > 0")
    con.execute("SET ROLE r")
    assert con.execute("SELECT id FROM t WHERE fails_on_zero(id)").fetchall() == [(1,)]


def test_a_generated_column_ignores_bytea_output(con):
    con.execute("SET bytea_output = escape")
    con.execute("CREATE TABLE b (raw bytea, shown text GENERATED ALWAYS AS (raw::text) STORED)")
    assert con.execute("INSERT INTO b VALUES ('a') RETURNING raw::text, shown").fetchone() == ("a", r"\x61")


def test_counters_after_a_reset(con):
    con.execute("INSERT INTO t VALUES (1)")
    con.execute("SELECT pg_stat_reset()")
    con.execute("UPDATE t SET id = 2")
    con.execute("TABLE t")
    query = "SELECT xact_commit, tup_inserted, tup_updated, tup_deleted FROM pg_stat_database"
    query += " WHERE datname = current_database()"
    assert con.execute(query).fetchall() == [(1, 1, 0, 1)]


def test_columns_of_statements_without_figures(con):
    query = "SELECT DISTINCT total_plan_time, shared_blks_read, wal_bytes, jit_functions FROM pg_stat_statements"
    assert con.execute(query).fetchall() == [(0, 0, None, None)]
