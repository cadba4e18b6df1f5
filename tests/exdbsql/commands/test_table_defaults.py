"""Settings choose the kind and the parameters of new tables."""

import io
import json

import pytest
from click.testing import CliRunner
from sql_scripts import run_script

import exdbsql
from exdbsql.engine.durability.schema_check import _BINDING, schema_mismatch
from exdbsql.schema.model.script import canonical_sql
from exdbsql.shell.cli import main
from exdbsql.shell.execution.dump import write_dump

SETTINGS = [
    "SET exdbsql.default_table_kind = distributed",
    "SET exdbsql.default_on_conflict = newest",
    "SET exdbsql.default_on_error = quarantine",
    "SET exdbsql.default_strict_conflicts = on",
]
CHOSEN = "distributed", "newest", "quarantine", True
PLAIN = "distributed", "error", "abort", False
USUAL = "distributed", "error", "abort", True
REPLICATED = "replicated", None, "abort", False
LOCAL = "local", None, "abort", False
MIXED = """
CREATE TABLE r (id int PRIMARY KEY);
CREATE LOCAL TABLE l (id int PRIMARY KEY);
CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY) WITH (strict_conflicts = false);
CREATE DISTRIBUTED TABLE g (id int PRIMARY KEY, v int) WITH (on_conflict = 'greatest(v)');
CREATE TABLE whole (id int) PARTITION BY LIST (id);
CREATE TABLE part PARTITION OF whole DEFAULT;
INSERT INTO r VALUES (1);
"""


def connect(*target):
    con = exdbsql.connect(*target)
    con.autocommit = True
    return con


@pytest.fixture
def con():
    with connect() as con:
        run_script(con, ";".join(["CREATE TABLE model (id int PRIMARY KEY)", *SETTINGS]))
        yield con


def kinds(con):
    status = json.loads(con.execute("SELECT exdb_status()::text").fetchone()[0])
    fields = "kind", "on_conflict", "on_error", "strict_conflicts"
    return {one["name"]: tuple(map(one.get, fields)) for one in status["tables"]}


@pytest.mark.parametrize(
    ("script", "wanted"),
    [
        ("CREATE TABLE t (id int)", CHOSEN),
        ("CREATE UNLOGGED TABLE t (id int) WITH (fillfactor = 50)", CHOSEN),
        ("CREATE DISTRIBUTED TABLE t (id int)", CHOSEN),
        ("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL) WITH (counters = 'n')", CHOSEN),
        ("CREATE REPLICATED TABLE t (id int)", REPLICATED),
        ("CREATE TABLE t (id int) LOCAL", LOCAL),
        ("CREATE TABLE t (id int) WITH (on_conflict = 'error', on_error = abort, strict_conflicts = off)", PLAIN),
        ("CREATE TABLE t (id int) DISTRIBUTED WITH (on_error = abort)", ("distributed", "newest", "abort", True)),
        ("CREATE TABLE t AS SELECT 1 AS id", CHOSEN),
        ("CREATE REPLICATED TABLE t AS SELECT 1 AS id", REPLICATED),
        ("CREATE TABLE t WITH (on_conflict = 'error', on_error = abort, strict_conflicts = off) AS SELECT 1", PLAIN),
        ("SELECT 1 AS id INTO t", CHOSEN),
        ("CREATE TABLE t (LIKE model INCLUDING ALL)", CHOSEN),
        ("CREATE TABLE t (LIKE model) REPLICATED", REPLICATED),
        ("CREATE TABLE t (LIKE model) WITH (strict_conflicts = off)", ("distributed", "newest", "quarantine", False)),
        ("CREATE TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE t PARTITION OF p DEFAULT", CHOSEN),
        ("CREATE LOCAL TABLE p (id int) PARTITION BY LIST (id); CREATE TABLE t PARTITION OF p DEFAULT", LOCAL),
        (
            """CREATE TABLE p (id int) PARTITION BY LIST (id);
            ALTER TABLE p RESET (on_conflict, on_error, strict_conflicts); CREATE TABLE t PARTITION OF p DEFAULT""",
            USUAL,
        ),
        ("CREATE MATERIALIZED VIEW t AS SELECT 1 AS id", REPLICATED),
        ("DO 'BEGIN CREATE TABLE t (id int); END'", CHOSEN),
        ("DO 'BEGIN CREATE TABLE t AS SELECT 1 AS id; END'", CHOSEN),
        (
            "CREATE PROCEDURE p() SET exdbsql.default_table_kind = local LANGUAGE sql AS 'CREATE TABLE t ()'; CALL p()",
            LOCAL,
        ),
        ("BEGIN; SET LOCAL exdbsql.default_table_kind = 'LOCAL'; CREATE TABLE t (); COMMIT", LOCAL),
        ("RESET ALL; CREATE TABLE t ()", REPLICATED),
    ],
)
def test_a_statement_takes_what_it_omits(con, script, wanted):
    run_script(con, script)
    assert kinds(con)["t"] == wanted


@pytest.mark.parametrize(
    "script",
    [
        "CREATE TEMP TABLE t (id int)",
        "CREATE TABLE pg_temp.t (LIKE model)",
        "SELECT 1 AS id INTO TEMP t",
        "SET search_path = pg_temp; CREATE TABLE t (id int)",
        "SET search_path = pg_temp; CREATE TABLE t AS SELECT 1 AS id",
    ],
)
def test_a_temporary_table_takes_nothing(con, script):
    run_script(con, script)
    assert con.execute("SHOW CREATE TABLE t").fetchone()[1].startswith("CREATE TEMPORARY TABLE t")


@pytest.mark.parametrize(
    "sql", ["CREATE TABLE t (id int)", "CREATE TABLE t AS SELECT 1", "CREATE TABLE t (LIKE model)"]
)
def test_cached_statements_follow_the_settings(con, sql):
    con.execute(f"CREATE PROCEDURE make() LANGUAGE plpgsql AS 'BEGIN {sql}; END'")
    for kind, wanted in [("distributed", CHOSEN), ("local", LOCAL), ("replicated", REPLICATED)] * 2:
        con.execute("SELECT set_config('exdbsql.default_table_kind', ?, false)", [kind])
        for statement in (sql, "CALL make()"):
            con.execute(statement)
            assert kinds(con)["t"] == wanted
            con.execute("DROP TABLE t")


@pytest.mark.parametrize("start", ["SET", "ALTER ROLE exdb SET", "ALTER DATABASE other SET"])
@pytest.mark.parametrize(
    ("name", "sqlstate"),
    [
        *((name, "22023") for name in ("table_kind", "on_conflict", "on_error", "strict_conflicts")),
        ("table_knd", "42704"),
    ],
)
def test_a_wrong_value_or_name_is_refused(con, start, name, sqlstate):
    con.execute("CREATE DATABASE other")
    with pytest.raises(exdbsql.ProgrammingError) as caught:
        con.execute(f"{start} exdbsql.default_{name} = 'sometimes'")
    assert caught.value.sqlstate == sqlstate


def test_a_policy_needs_its_column(con):
    con.execute("""SET exdbsql.default_on_conflict = 'GREATEST("At")'""")
    with pytest.raises(exdbsql.ProgrammingError, match='column "At" named in on_conflict does not exist'):
        con.execute("CREATE TABLE t (id int)")
    con.execute('CREATE TABLE t ("At" int)')
    assert kinds(con)["t"][1] == 'greatest("At")'


def configured(folder):
    """A durable database whose sessions have the settings."""
    with connect(folder) as con:
        (name,) = con.execute("SELECT current_database()").fetchone()
        con.execute(f'ALTER DATABASE "{name}" {SETTINGS[0]}')
        for setting in SETTINGS[1:]:
            con.execute(f"ALTER ROLE exdb {setting}")
    return str(folder)


def test_stored_settings_apply_to_later_sessions_and_not_to_a_recovery(tmp_path):
    with connect(tmp_path) as con:
        con.execute("CREATE TABLE early ()")
    with connect(configured(tmp_path)) as con:
        run_script(con, "CREATE TABLE late (); ALTER ROLE exdb RESET ALL")
    with connect(tmp_path) as con:
        con.execute("CREATE TABLE last ()")
        assert kinds(con) == {"early": REPLICATED, "late": CHOSEN, "last": USUAL}


def test_show_create_table_is_right_under_the_settings(con):
    with connect() as source:
        run_script(source, MIXED)
        assert source.execute("SHOW CREATE TABLE r").fetchone()[1].startswith("CREATE TABLE r")
        run_script(source, ";".join(SETTINGS))
        for table in ("r", "l", "d", "g", "whole", "part"):
            run_script(con, source.execute(f"SHOW CREATE TABLE {table}").fetchone()[1])
        assert kinds(con) == kinds(source) | {"model": REPLICATED}


def test_printed_ddl_is_right_under_the_initial_settings():
    with connect() as source, connect() as shown, connect() as printed:
        run_script(source, MIXED)
        for table in ("r", "l", "d", "g", "whole", "part"):
            run_script(shown, source.execute(f"SHOW CREATE TABLE {table}").fetchone()[1])
        run_script(printed, source.session.engine.dictionary.to_sql())
        assert kinds(shown) == kinds(printed) == kinds(source)
        assert [kinds(source)[table][-1] for table in "dg"] == [False, True]


def test_a_startup_schema_still_matches_the_lenient_tables_that_it_has_created(tmp_path):
    schema = "CREATE DISTRIBUTED TABLE t (id int); CREATE DISTRIBUTED TABLE u (id int) WITH (strict_conflicts)"
    original = canonical_sql(exdbsql.load_dictionary(f"SET exdbsql.default_strict_conflicts = off; {schema}"))
    migrated, given = exdbsql.load_dictionary("CREATE TABLE other ()"), exdbsql.load_dictionary(schema)
    assert "t (\n    id integer\n);" in original and given.tables["t"].strict_conflicts
    assert schema_mismatch(_BINDING + original, migrated, given, None, tmp_path) is None


def test_a_startup_schema_cannot_change_strict_conflicts_unnoticed(tmp_path, caplog):
    schema = "CREATE DISTRIBUTED TABLE t (id int) WITH (strict_conflicts = {})"
    stored, given = (exdbsql.load_dictionary(schema.format(value)) for value in ("off", "on"))
    assert schema_mismatch(_BINDING + stored.to_sql(), stored, given, None, tmp_path) is None
    assert "table t lacks the strict_conflicts" in caplog.text


def test_a_startup_schema_follows_only_its_own_set():
    stored = "ALTER ROLE exdb SET exdbsql.default_table_kind = local; CREATE TABLE a ();"
    tables = exdbsql.load_dictionary(f"{stored} {SETTINGS[0]}; CREATE TABLE b ();").tables
    assert [tables[name].kind.value for name in "ab"] == ["REPLICATED", "DISTRIBUTED"]


@pytest.mark.sampled
@pytest.mark.parametrize("is_released", [False, True])
@pytest.mark.parametrize("way", ["shell", "import"])
def test_a_dump_keeps_kinds_and_parameters(tmp_path, way, is_released):
    with connect(configured(tmp_path / "source")) as source:
        run_script(source, "SET exdbsql.default_table_kind = replicated; " + MIXED)
        run_script(source, "ALTER TABLE d RESET (on_conflict, on_error)")
        write_dump(source, (data := io.BytesIO()).write, lambda *_: None)
        wanted = kinds(source)
    lines = data.getvalue().decode().splitlines(keepends=True)
    dump, target = tmp_path / "dump.sql", configured(tmp_path / "target")
    dump.write_text("".join(one for one in lines if not (is_released and "exdbsql." in one)), encoding="utf-8")
    loading = ["shell", target, "-f", str(dump), "-c", "CREATE TABLE later ()"]
    result = CliRunner().invoke(main, loading if way == "shell" else ["import", "--strict", str(dump), target])
    assert result.exit_code == 0, result.output
    with connect(target) as con:
        con.execute("CREATE TABLE IF NOT EXISTS later ()")
        assert kinds(con) == wanted | {"later": CHOSEN}
    assert {name: one.kind.value.lower() for name, one in exdbsql.load_dictionary(dump).tables.items()} == {
        name: one[0] for name, one in wanted.items()
    }


def test_any_client_can_load_a_dump(con):
    with connect() as source:
        run_script(source, MIXED + "DELETE FROM r")
        write_dump(source, (data := io.BytesIO()).write, lambda *_: None)
        run_script(con, data.getvalue().decode() + "CREATE TABLE later ()")
        assert kinds(con) == kinds(source) | {"model": REPLICATED, "later": CHOSEN}
