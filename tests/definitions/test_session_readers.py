"""Generated columns, indexes and DISTRIBUTED checks give the same results in every session, or are refused."""

import io

import pytest
from sql_scripts import run_script

import exdbsql
from exdbsql.shell.execution.dump import write_dump

SCHEMA = """
CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION ltree;
CREATE TYPE dated AS (d date, s text);
CREATE TABLE t (id int, s text, d date, at timestamptz, r tsrange, j jsonb, c dated, ci citext, ch char(2), v varchar,
                h hstore, l ltree);
CREATE DISTRIBUTED TABLE x (id int PRIMARY KEY, s text, d date);
CREATE FUNCTION day(timestamptz) RETURNS date LANGUAGE sql IMMUTABLE AS 'SELECT $1::date';
CREATE FUNCTION utc_day(timestamptz) RETURNS date LANGUAGE sql IMMUTABLE RETURN ($1 AT TIME ZONE 'UTC')::date;
CREATE FUNCTION text_day(text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN $1::timestamptz::date; END';
CREATE FUNCTION folded(path text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$
    DECLARE candidate text := lower(path); BEGIN RETURN candidate; END $$;
CREATE FUNCTION slot(timestamptz, int) RETURNS tstzrange LANGUAGE sql IMMUTABLE
    RETURN tstzrange($1 - make_interval(mins => 5), $1 + $2 * interval '1 minute');
CREATE FUNCTION days(timestamptz, int) RETURNS tstzrange LANGUAGE sql IMMUTABLE
    RETURN tstzrange($1, $1 + $2 * interval '1 day' + interval '1 hour')
"""
INSERT = """INSERT INTO t (s, d, at, r)
VALUES ('2020-01-02 01:00+00', '2020-01-02', '2020-01-02 01:00+00', '[2020-01-02,)')"""
SETTINGS = ["SET TimeZone = 'America/New_York'", "SET DateStyle = 'SQL, DMY'"]
GENERATED = "ALTER TABLE t ADD g text GENERATED ALWAYS AS ({}) STORED"
STYLED = [
    *("s::date IS NULL", "(j ->> 'd')::timestamp IS NULL", "s::date[] IS NULL", "s::tsrange IS NULL", "(s::dated).s"),
    *("d", "s || d", "concat(d)", "format('%s', r)", "quote_literal(c)", "array_to_string(ARRAY[d], ',')"),
    *("to_jsonb(r)", "hstore(c)", "(jsonb_populate_record(c, j)).s"),
]
OF_SESSION = [
    *("(at AT TIME ZONE current_setting('timezone'))::date IS NULL", "current_setting('DateStyle')"),
    *("current_schemas(true)", "pg_is_in_recovery()", "to_regclass(s) IS NULL", "format_type(id, NULL)"),
]
CONSTANT = [
    *("to_date(s, 'YYYY-MM-DD') - d", "to_char(d::timestamp, 'YYYY')", "to_jsonb(d)", "(c).s", "concat(s, id)"),
    *("d - '2020-01-01'::date", "isempty(daterange(d, d, '[]'))", "to_tsvector('english', s)", "s::interval"),
    "current_setting('server_version')",
]
REFUSED = {
    **{GENERATED.format(one): "42P17" for one in STYLED + OF_SESSION},
    **{f"CREATE INDEX ON t (({one}))": "42P17" for one in OF_SESSION},
    "ALTER TABLE x ADD CHECK (s::date < d)": "42P17",
    "CREATE UNIQUE INDEX ON t (id, day(at))": "42P17",
    "CREATE UNIQUE INDEX ON t (id) WHERE day(at) > d": "42P17",
    "ALTER TABLE t ADD EXCLUDE (day(at) WITH =)": "42P17",
    "ALTER TABLE t ADD EXCLUDE USING gist (days(at, id) WITH &&)": "42P17",
    "CREATE UNIQUE INDEX ON t ((at + make_interval(days => id)))": "42P17",
    "CREATE INDEX ON t (id nosuch_ops)": "42704",
    "CREATE INDEX ON t USING hash (id nosuch_ops)": "42704",
    "CREATE UNIQUE INDEX ON t (ci text_ops)": "0A000",
    "CREATE UNIQUE INDEX ON t (ci text_pattern_ops)": "0A000",
    "CREATE UNIQUE INDEX ON t (s bpchar_ops)": "0A000",
    "CREATE UNIQUE INDEX ON t (c record_image_ops)": "0A000",
}
ACCEPTED = [
    *map(GENERATED.format, CONSTANT),
    "ALTER TABLE t ADD CHECK (s::date < d)",
    "CREATE INDEX ON t (day(at), (s::date))",
    "CREATE UNIQUE INDEX ON t (utc_day(at))",
    "ALTER TABLE t ADD EXCLUDE USING gist (slot(at, id) WITH &&)",
    "CREATE INDEX ON t (ci text_pattern_ops, h btree_hstore_ops, l ltree_ops, j jsonb_ops)",
    "CREATE UNIQUE INDEX ON t (id pg_catalog.int4_ops, v text_ops, s varchar_pattern_ops, ch bpchar_pattern_ops)",
    "CREATE UNIQUE INDEX ON t (ci public.citext_pattern_ops, lower(ci::text) text_pattern_ops)",
]


@pytest.fixture
def con():
    with exdbsql.connect() as con:
        con.autocommit = True
        run_script(con, SCHEMA)
        yield con


def test_refused_and_accepted_definitions(con):
    def outcome(sql):
        try:
            con.execute(sql)
        except exdbsql.DatabaseError as error:
            return error.sqlstate
        con.execute("ALTER TABLE t DROP IF EXISTS g")
        return None

    expected = REFUSED | dict.fromkeys(ACCEPTED)
    assert {sql: outcome(sql) for sql in expected} == expected


@pytest.mark.parametrize(
    "definition",
    [
        GENERATED.format("s || d"),
        "CREATE INDEX ON t (current_setting('timezone'))",
        "CREATE UNIQUE INDEX ON t (day(at))",
        "ALTER TABLE x ADD CHECK (s::date < d)",
        "CREATE UNIQUE INDEX ON t (ci text_pattern_ops)",
        "CREATE INDEX ON t USING hash (id nosuch_ops)",
    ],
)
def test_a_stored_definition_works_and_its_dump_loads(con, definition):
    run_script(con, f"SET exdbsql.check_new_expressions = off; {definition}; RESET exdbsql.check_new_expressions")
    run_script(con, f"{INSERT}; ALTER TABLE t ALTER id TYPE bigint; ALTER TABLE x ADD n int")
    write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
    assert b"SET exdbsql.check_new_expressions = off" in script.getvalue()
    exdbsql.init_runtime()
    with exdbsql.open_database("dumped", exdbsql.load_dictionary(script.getvalue().decode())) as database:
        restored = database.connect()
        assert restored.execute("SELECT t::text FROM t").fetchall() == con.execute("SELECT t::text FROM t").fetchall()


@pytest.mark.parametrize("setting", SETTINGS)
def test_an_index_changes_no_result_in_another_session(con, setting):
    keys = ["day(at)", "text_day(s)", "(d::text)", "(r::text)", "folded(s)"]
    run_script(con, "".join(f"CREATE INDEX ON t ({key});" for key in keys) + f"{INSERT}; {setting}; {INSERT}")
    for key in keys:
        query = "SELECT id FROM t WHERE {} = '{}'".format(key, *con.execute(f"SELECT {key}::text FROM t").fetchone())
        assert len(con.execute(query).fetchall()) == 2, key
    assert "Index" in con.execute(f"EXPLAIN {query}").fetchone()[0]  # This routine has no dates.


@pytest.mark.parametrize("setting", SETTINGS)
@pytest.mark.parametrize("key", ["text_day(s)", "(r::text)", "utc_day(at)"])
def test_on_conflict_finds_its_index_in_another_session(con, setting, key):
    run_script(con, f"CREATE UNIQUE INDEX ON t ({key}); {INSERT}; {setting}")
    assert con.execute(f"{INSERT} ON CONFLICT ({key}) DO NOTHING").rowcount == 0
