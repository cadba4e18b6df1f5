"""Checks compute in the writing session's time zone, and nothing tests their stored rows in another one."""

import io

import pytest
from sql_scripts import run_script

import exdbsql
from exdbsql.shell.execution.dump import write_dump

BERLIN = "SET TIME ZONE 'Europe/Berlin'"
UNCHECKED = "SET exdbsql.check_new_expressions = off"
MOMENT = "'2024-05-02 00:30+02'"
SCHEMA = """
CREATE DOMAIN night AS timestamptz CONSTRAINT early CHECK (extract(hour FROM VALUE) = 0);
CREATE TYPE shift AS (begins night);
CREATE TYPE mood AS ENUM ('sad');
CREATE TABLE t (id int PRIMARY KEY, at timestamptz, day date, n night, ns night[], s shift, m mood,
                CONSTRAINT same CHECK (day = at::date));
"""
ROW = (
    f"INSERT INTO t SELECT ?, x, '2024-05-02', x, ARRAY[x], ROW(x)::shift FROM (SELECT timestamptz {MOMENT}) AS one (x)"
)


def connect(*arguments, **options):
    con = exdbsql.connect(*arguments, **options)
    con.autocommit = True
    con.execute(BERLIN)
    return con


@pytest.fixture
def con():
    with connect() as con:
        yield con


def accepts(con, sql, *parameters):
    try:
        con.execute(sql, parameters or None)
    except exdbsql.IntegrityError as error:
        assert error.sqlstate == "23514"
        return False
    return True


def follows_session(con, sql, *parameters):
    """Whether a statement fails in UTC and succeeds in Berlin."""
    con.execute("SET TIME ZONE 'UTC'")
    is_refused = not accepts(con, sql, *parameters)
    con.execute(BERLIN)
    return is_refused and accepts(con, sql, *parameters)


@pytest.mark.parametrize(
    "check", ["day = at::date", "at >= date '2024-05-02'", "to_char(at, 'DD') = '02'", "day_of(at) = day"]
)
def test_each_table_uses_the_zone_of_the_writer(con, check):
    run_script(
        con,
        f"""
        CREATE FUNCTION day_of(timestamptz) RETURNS date IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1; END';
        CREATE TABLE whole (at timestamptz, day date, CHECK ({check})) PARTITION BY LIST (day);
        CREATE TABLE part PARTITION OF whole DEFAULT;
        CREATE LOCAL TABLE copied (LIKE part INCLUDING ALL);
        CREATE TEMPORARY TABLE passing (LIKE part INCLUDING ALL)""",
    )
    for table in ("whole", "part", "copied", "passing"):
        assert follows_session(con, f"INSERT INTO {table} VALUES ({MOMENT}, '2024-05-02')"), table
        assert follows_session(con, f"UPDATE {table} SET day = day"), table
    assert con.take_notices() == []


def test_copy_and_its_condition_use_the_zone(con):
    run_script(con, SCHEMA)
    copy = "COPY t (id, at, day) FROM STDIN (FORMAT csv) WHERE at::date = day AND at >= '2024-05-02'"
    con.cursor().copy_expert(copy, io.StringIO("1,2024-05-02 00:30,2024-05-02\n2,2024-05-02 00:30,2024-05-01\n"))
    assert con.execute("SELECT id FROM t").fetchall() == [(1,)]


def test_a_domain_tests_only_assigned_values(con):
    run_script(con, SCHEMA + "INSERT INTO t (id) VALUES (1)")
    for change in (f"n = {MOMENT}", f"ns = ARRAY[timestamptz {MOMENT}]", f"s = ROW({MOMENT})"):
        assert follows_session(con, f"UPDATE t SET {change}")
    con.execute("SET TIME ZONE 'UTC'")
    assert accepts(con, "UPDATE t SET m = 'sad'")


@pytest.mark.parametrize("storage", ["memory", "disk"])
@pytest.mark.parametrize("has_partitions", [False, True])
@pytest.mark.parametrize("has_trigger", [False, True])
def test_triggers_partitions_and_actions_test_only_new_values(con, storage, has_partitions, has_trigger):
    columns = (
        "id int PRIMARY KEY, r int REFERENCES t ON UPDATE CASCADE ON DELETE SET NULL, n night, ns night[], s shift"
    )
    options = f"WITH (storage = {storage})"
    partitions = f"""PARTITION BY LIST (id);
        CREATE TABLE one PARTITION OF u FOR VALUES IN (1) {options};
        CREATE TABLE rest (s shift, ns night[], n night, r int, id int NOT NULL) {options};
        ALTER TABLE u ATTACH PARTITION rest DEFAULT"""
    trigger = """
        CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.id := NEW.id + 0; RETURN NEW; END';
        CREATE TRIGGER f BEFORE UPDATE ON u FOR EACH ROW EXECUTE FUNCTION f()"""
    run_script(
        con, f"{SCHEMA} CREATE TABLE u ({columns}) {partitions if has_partitions else options}; {trigger * has_trigger}"
    )
    con.execute(ROW, [1])
    run_script(con, "INSERT INTO u SELECT 1, 1, n, ns, s FROM t; UPDATE t SET day = NULL; SET TIME ZONE 'UTC'")
    for sql in (
        "UPDATE u SET r = 1",
        "UPDATE u SET id = 2 WHERE id = 1",
        "INSERT INTO u VALUES (2) ON CONFLICT (id) DO UPDATE SET r = 1",
        "MERGE INTO u USING t ON r = t.id WHEN MATCHED THEN UPDATE SET r = 1",
        "UPDATE t SET id = 3",
        "DELETE FROM t",
    ):
        assert accepts(con, sql), sql
    assert follows_session(con, "UPDATE u SET n = n + interval '1 minute'")


@pytest.mark.parametrize("target", ["u", "leaf"])
def test_a_generated_value_is_tested_only_if_its_inputs_change(con, target):
    run_script(
        con,
        f"""{SCHEMA}
        CREATE TABLE u (id int, at timestamptz, n night GENERATED ALWAYS AS (at) STORED) PARTITION BY LIST (id);
        CREATE TABLE leaf PARTITION OF u DEFAULT;
        INSERT INTO u VALUES (1, {MOMENT});
        SET TIME ZONE 'UTC'""",
    )
    assert accepts(con, f"UPDATE {target} SET id = 2")
    assert follows_session(con, f"UPDATE {target} SET at = at + interval '1 minute'")


def test_ddl_validates_in_its_own_zone(con):
    run_script(
        con,
        f"""
        CREATE DOMAIN moment AS timestamptz;
        CREATE TABLE u (at moment, local timestamp CHECK (local::date = '2024-05-02'));
        INSERT INTO u VALUES ({MOMENT}, {MOMENT});
        ALTER TABLE u ADD CONSTRAINT later CHECK (at::time < '01:00') NOT VALID""",
    )
    for sql in (
        "ALTER TABLE u VALIDATE CONSTRAINT later",
        "ALTER TABLE u ADD CHECK (at::time < '01:00')",
        "ALTER TABLE u ALTER local TYPE timestamptz USING at",
        "ALTER DOMAIN moment ADD CHECK (VALUE::date = '2024-05-02')",
        f"ALTER TABLE u ADD other moment DEFAULT {MOMENT}",
    ):
        assert follows_session(con, sql), sql


@pytest.mark.parametrize(("day", "is_valid"), [("2024-05-02", True), ("2024-05-01", False)])
def test_a_new_check_tests_concurrent_rows_in_its_zone(tmp_path, day, is_valid):
    with connect(tmp_path) as con, connect(tmp_path) as other:
        run_script(con, "CREATE TABLE u (at timestamptz, day date); SET row_locks = optimistic")
        run_script(con, "BEGIN; ALTER TABLE u ADD CHECK (day = at::date); SET TIME ZONE 'UTC'")
        other.execute(f"INSERT INTO u VALUES ({MOMENT}, '{day}')")
        assert accepts(con, "COMMIT") == is_valid


def test_later_ddl_in_another_zone_keeps_the_rows(con):
    run_script(con, SCHEMA)
    con.execute(ROW, [1])
    run_script(
        con,
        """
        SET TIME ZONE 'UTC';
        ALTER TABLE t ADD a int DEFAULT 1 CHECK (a > 0), ADD b serial, ADD c int GENERATED ALWAYS AS (id) STORED;
        ALTER TABLE t ALTER a TYPE numeric, ALTER day SET NOT NULL;
        ALTER TABLE t RENAME day TO date;
        ALTER TYPE mood RENAME VALUE 'sad' TO 'glad';
        ALTER DOMAIN night RENAME CONSTRAINT early TO late""",
    )
    assert follows_session(con, ROW, 2)


def test_replay_and_restores_keep_the_rows_and_the_zone(tmp_path):
    with connect(tmp_path / "data", archive=tmp_path / "archive") as con:
        run_script(con, SCHEMA)
        con.execute(ROW, [1])
        con.backup(tmp_path / "backup")
    for source in ("backup", "archive"):
        exdbsql.restore(tmp_path / source, tmp_path / f"from {source}")
    for folder in ("data", "from backup", "from archive"):
        assert exdbsql.verify(tmp_path / folder).checked
        with connect(tmp_path / folder, without_archive="end") as con:
            assert follows_session(con, ROW, 2)
            assert con.execute("SELECT count(*) FROM t").fetchone() == (2,)


def test_a_dump_keeps_the_rows_of_all_zones(con):
    run_script(con, SCHEMA + "ALTER TABLE t ADD CONSTRAINT recent CHECK (at::date > '2000-01-01')")
    con.execute(ROW, [1])
    con.execute("ALTER TABLE t DROP s")
    write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
    exdbsql.init_runtime()
    with exdbsql.open_database("dumped", exdbsql.load_dictionary(script.getvalue().decode())) as database:
        restored = database.connect()
        assert restored.execute("TABLE t").fetchall() == con.execute("TABLE t").fetchall()
        checks = "SELECT conname, convalidated FROM pg_constraint WHERE conname IN ('early', 'recent', 'same')"
        assert dict(restored.execute(checks)) == {"early": False, "recent": True, "same": False}
        restored.rollback()
        restored.autocommit = True
        assert follows_session(restored, "UPDATE t SET n = at")


def test_a_schema_file_matches_the_statements_that_a_session_ran(con):
    run_script(con, SCHEMA)
    exdbsql.init_runtime()
    assert con.session.dictionary.difference(exdbsql.load_dictionary(SCHEMA)) == []


@pytest.mark.parametrize(
    ("sql", "subject"),
    [
        ("ALTER TABLE x ADD CONSTRAINT k CHECK (at::date = day)", 'check constraint "k"'),
        ("ALTER TABLE x ADD n night", 'check constraint "early"'),
        ("ALTER TABLE x ADD g date GENERATED ALWAYS AS (at) STORED", 'generated column "g"'),
        ("CREATE INDEX i ON x (id) WHERE at > day", 'index "i"'),
        ("CREATE INDEX i ON x ((day::text)); ALTER TABLE x ALTER day TYPE timestamptz", 'index "i"'),
        ("CREATE INDEX i ON x (((at AT TIME ZONE 'UTC')::date), extract(epoch FROM at), tstzrange(at, at))", None),
        ("ALTER TABLE x ADD CHECK (at > '2020-01-01'), ADD CHECK (at::date <= current_date)", None),
    ],
)
def test_a_new_definition_in_utc_is_refused(con, sql, subject):
    run_script(con, SCHEMA + "CREATE DISTRIBUTED TABLE x (id int PRIMARY KEY, at timestamptz, day date)")
    if subject:
        with pytest.raises(exdbsql.ProgrammingError, match=f'{subject} of "x" must not depend on the time zone'):
            run_script(con, sql)
        run_script(con, f"{UNCHECKED}; {sql.rpartition(';')[2]}; RESET exdbsql.check_new_expressions")
    else:
        run_script(con, sql)
    run_script(con, "ALTER TABLE x ALTER id TYPE bigint, ADD extra int; ALTER TABLE x RENAME at TO moment")


def test_a_distributed_table_gets_no_such_check_from_another_definition(con):
    run_script(
        con, SCHEMA + "CREATE DOMAIN moment AS timestamptz; CREATE DISTRIBUTED TABLE y (id int PRIMARY KEY, at moment)"
    )
    for sql in (
        "CREATE DISTRIBUTED TABLE x (LIKE t INCLUDING ALL)",
        "ALTER DOMAIN moment ADD CHECK (VALUE::date > '2000-01-01')",
    ):
        with pytest.raises(exdbsql.ProgrammingError, match="must not depend on the time zone"):
            con.execute(sql)


def test_a_restored_distributed_table_keeps_utc(con):
    con.execute(UNCHECKED)
    run_script(con, SCHEMA + "CREATE DISTRIBUTED TABLE x (LIKE t INCLUDING ALL)")
    assert accepts(con, f"INSERT INTO x VALUES (1, {MOMENT}, '2024-05-01', '2024-05-02 00:30+00')")
    for change in ("day = '2024-05-02'", f"n = {MOMENT}", f"ns = ARRAY[timestamptz {MOMENT}]", f"s = ROW({MOMENT})"):
        assert not accepts(con, f"UPDATE x SET {change}")
