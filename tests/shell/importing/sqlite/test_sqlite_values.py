"""The types and values of imported SQLite columns."""

import pytest

import exdbsql
from exdbsql.shell.importing.sqlite.source import open_source
from exdbsql.shell.importing.steps import Options

UUID = "0a1b2c3d-0000-4000-8000-00000000000f"
# The declaration, the values, the type and the values in the target, and whether the import lists the column.
COLUMNS = [
    ("INT", ["9223372036854775807", "NULL"], "bigint", ["9223372036854775807", None], False),
    ("INT", ["9007199254740993", "0.5"], "numeric", ["9007199254740993", "0.5"], True),
    ("INT", ["1", "''"], "text", ["1", ""], True),
    ("BOOL", ["1", "'f'"], "boolean", ["true", "false"], False),
    ("BOOL", ["2"], "bigint", ["2"], True),
    ("REAL", ["0.1 + 0.2", "-9e999"], "double precision", ["0.30000000000000004", "-Infinity"], False),
    ("DECIMAL(5,2)", ["1.1", "3"], "numeric(5,2)", ["1.10", "3.00"], False),
    ("DECIMAL(5,2)", ["1.005"], "numeric", ["1.005"], True),
    ("NVARCHAR(3)", ["'007'", "'äöü'"], "character varying(3)", ["007", "äöü"], False),
    ("VARCHAR(3)", ["'abc '"], "text", ["abc "], True),
    ("TEXT", ["'\\N'", "char(9, 10, 13)"], "text", ["\\N", "\t\n\r"], False),
    ("TEXT", ["char(97, 0, 98)"], "bytea", ["\\x610062"], True),
    ("TEXT", ["CAST(x'e4' AS TEXT)"], "bytea", ["\\xe4"], True),
    ("BLOB", ["x'00ff'", "'\\x'"], "bytea", ["\\x00ff", "\\x5c78"], False),
    ("DATE", ["'2024-02-29'"], "date", ["2024-02-29"], False),
    ("DATE", ["'2023-02-29'"], "text", ["2023-02-29"], True),
    ("DATE", ["'2024-01-02T03:04'"], "timestamp without time zone", ["2024-01-02 03:04:00"], False),
    ("DATETIME", ["'2024-01-02 03:04:05+02:00'"], "timestamp with time zone", ["2024-01-02 01:04:05+00"], False),
    ("DATETIME", ["'2024-01-02 03:04:05.0000001'"], "timestamp without time zone", ["2024-01-02 03:04:05"], True),
    ("DATETIME", ["1700000000"], "bigint", ["1700000000"], True),
    ("JSON", ["'[1,  2]'", "5"], "json", ["[1,  2]", "5"], False),
    ("JSON", ["'{'"], "text", ["{"], True),
    ("UUID", [f"'{UUID}'"], "uuid", [UUID], False),
    ("", ["1"], "bigint", ["1"], False),
    ("", ["1", "'01'"], "text", ["1", "01"], True),
]
TYPES = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum > 0"


@pytest.mark.parametrize("case", COLUMNS, ids=lambda case: f"{case[0]} {case[1]}")
def test_the_type_holds_every_value(migration, case):
    declaration, values, type_name, texts, listed = case
    omissions = migration.file(f"CREATE TABLE t (v {declaration}); INSERT INTO t VALUES ({'), ('.join(values)})")
    assert migration.rows(TYPES) == [(type_name,)]
    assert migration.rows("SELECT v::text FROM t") == [(text,) for text in texts]
    assert bool(omissions) == listed


def test_numbers_convert_to_a_requested_timestamp(migration):
    script = "CREATE TABLE T (At); INSERT INTO t VALUES (1700000000), (1700000000000), (julianday(17e8, 'unixepoch'))"
    migration.file(script, types={"t.at": "timestamp"})
    assert migration.rows("SELECT at::text FROM t") == [("2023-11-14 22:13:20",)] * 3


def test_a_whole_julian_day_is_noon(migration):
    script = "CREATE TABLE t (at DATETIME); INSERT INTO t VALUES (julianday('2024-01-02 12:00'))"
    migration.file(script, types={"at": "timestamp"})
    assert migration.rows("SELECT at::text FROM t") == [("2024-01-02 12:00:00",)]


def test_dates_that_sqlite_cannot_read_stay_text_unless_a_type_is_given(migration):
    script = "CREATE TABLE t (a TIMESTAMP, b TIMESTAMP); INSERT INTO t VALUES ('2021/1/2', '2021/1/2')"
    (reason,) = migration.file(script, types={"b": "timestamp"}).values()
    assert "--type" in reason
    assert migration.rows("SELECT a, b::text FROM t") == [("2021/1/2", "2021-01-02 00:00:00")]


def test_the_report_names_the_option_for_a_django_duration(migration):
    script = """CREATE TABLE django_migrations (id integer);
        CREATE TABLE t (id bigint PRIMARY KEY, up bigint REFERENCES t, a bigint, b bigint);
        INSERT INTO t VALUES (1, 1, 5, 90000001)"""
    (reason,) = migration.file(script, types={"t.b": "interval"}).values()
    assert "DurationField, Django needs --type t.a=interval" in reason
    assert migration.rows("SELECT a, b::text FROM t") == [(5, "00:01:30.000001")]


@pytest.mark.parametrize("source", ["file", "dump"])
def test_a_table_named_like_the_storage_of_a_virtual_table_is_imported(migration, source):
    getattr(migration, source)("""CREATE TABLE page_content (id, body); INSERT INTO page_content VALUES (1, 'a');
        CREATE VIRTUAL TABLE page USING fts5(body, content=page_content); INSERT INTO page_config VALUES ('pgsz', 64);
        CREATE VIRTUAL TABLE old USING fts4(body); CREATE VIRTUAL TABLE box USING rtree(id, a, b);""")
    assert migration.rows("SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == [("page_content",)]
    assert migration.rows("TABLE page_content") == [(1, "a")]


def test_a_bad_value_names_its_place(migration):
    with pytest.raises(exdbsql.DataError, match='table "t", row 2'):
        migration.file("CREATE TABLE t (v); INSERT INTO t VALUES (1), (1.5)", types={"v": "integer"})


def test_a_type_for_no_column_is_refused(migration):
    with pytest.raises(exdbsql.DataError, match='--type names column "w"'):
        migration.file("CREATE TABLE t (v)", types={"w": "integer"})


def test_django_gets_the_types_that_it_uses_on_postgresql(migration):
    assert not migration.file("""CREATE TABLE django_migrations (id integer);
        CREATE TABLE t (a datetime, b char(32), "c" text CHECK ((JSON_VALID("c") OR "c" IS NULL)))""")
    assert migration.rows(TYPES) == [("timestamp with time zone",), ("uuid",), ("jsonb",)]


@pytest.mark.parametrize(("stored", "data", "option"), [("UTF-16le", "e400", None), ("UTF-8", "e4", "latin-1")])
def test_other_encodings(migration, stored, data, option):
    script = f"PRAGMA encoding = '{stored}'; CREATE TABLE t (v TEXT); INSERT INTO t VALUES (x'{data}');"
    migration.file(script + "UPDATE t SET v = CAST(v AS TEXT)", encoding=option)
    assert migration.rows("SELECT v FROM t") == [("ä",)]


def test_one_snapshot_includes_the_log_and_leaves_the_file_unchanged(migration):
    migration.source.executescript("PRAGMA journal_mode = WAL; CREATE TABLE t (v); INSERT INTO t VALUES (1)")
    before = migration.path.read_bytes()
    with open_source(migration.path, Options()) as plan:
        migration.source.execute("INSERT INTO t VALUES (2)")
        assert list(plan.tables[0].read(["bigint"])) == [(b"1\n", 1)]
    assert migration.path.read_bytes() == before


def test_a_truncated_file_is_refused(migration):
    migration.source.executescript("CREATE TABLE t (v); INSERT INTO t VALUES (zeroblob(50000))")
    with pytest.raises(exdbsql.DataError, match="malformed"):
        migration.dump(migration.path.read_bytes()[:20000])


def test_a_narrower_type_is_listed_if_it_changes_a_value(migration):
    script = "CREATE TABLE t (a, b, c); INSERT INTO t VALUES ('2024-01-01 13:00', 1.235, 1704067200)"
    assert migration.file(script, types={"a": "date", "b": "numeric(9,2)", "c": "date"}) == {
        'column "a" of table "t"': "the time of day is discarded, because the column is date",
        'column "b" of table "t"': "values are rounded, because the column is numeric(9,2)",
    }


def test_generated_values_reach_an_existing_table(migration):
    migration.run("CREATE TABLE t (b int, g int); COMMIT")
    migration.file("CREATE TABLE t (b INT, g INT AS (b * 2)); INSERT INTO t VALUES (1)", append=True)
    assert migration.rows("SELECT * FROM t") == [(1, 2)]


def test_a_text_column_over_a_date_stays_generated(migration):
    assert migration.file("CREATE TABLE t (d DATE, g TEXT AS (d)); INSERT INTO t VALUES ('2020-01-02')") == {}
    migration.run("SET DateStyle = 'SQL, DMY'; INSERT INTO t VALUES ('2020-03-04')")
    assert migration.rows("SELECT g FROM t ORDER BY d") == [("2020-01-02",), ("2020-03-04",)]
