"""SQL that would silently give another result than in PostgreSQL is refused, and its remedy works."""

import io
import json

import pytest
import released
from sql_scripts import run_script

import exdbsql
from exdbsql.shell.execution.dump import write_dump

SCHEMA = """
CREATE DOMAIN pair AS int[];
CREATE DOMAIN word AS text COLLATE "und-x-icu";
CREATE TABLE t (at timestamptz, s text COLLATE "und-x-icu", x pair, b box);
INSERT INTO t VALUES ('2020-01-01 23:00+00', 'a', '{1,2}', '(2,2),(1,1)');
CREATE FUNCTION day(timestamptz) RETURNS date LANGUAGE sql IMMUTABLE AS 'SELECT $1::date';
CREATE FUNCTION utc_day(timestamptz) RETURNS date LANGUAGE sql IMMUTABLE RETURN ($1 AT TIME ZONE 'UTC')::date;
CREATE FUNCTION any_day(timestamptz) RETURNS date LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN $1::date; END';
CREATE FUNCTION lt(a text, b text) RETURNS bool LANGUAGE sql IMMUTABLE RETURN a < b;
CREATE FUNCTION early(a text) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN RETURN a < 'B'; END $$;
CREATE FUNCTION filled(a text) RETURNS bool LANGUAGE sql IMMUTABLE RETURN length(a) > 0
"""
MOVING = """
CREATE TABLE tree (k int) PARTITION BY LIST (k); CREATE TABLE one PARTITION OF tree FOR VALUES IN (1, 2);
CREATE TABLE other PARTITION OF tree DEFAULT; INSERT INTO tree VALUES (1);
CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER log AFTER UPDATE ON tree REFERENCING NEW TABLE AS n EXECUTE FUNCTION nothing();
MERGE INTO tree USING t ON true WHEN MATCHED THEN UPDATE SET k ="""
DEFINITIONS = {
    "ALTER TABLE t ADD d date GENERATED ALWAYS AS (day(at)) STORED": "42P17",
    "ALTER TABLE t ADD e date GENERATED ALWAYS AS (any_day(at)) STORED": "42P17",
    "CREATE DISTRIBUTED TABLE n (at timestamptz PRIMARY KEY CHECK (day(at) > '2020-01-01'))": "42P17",
    "ALTER TABLE t ADD g bool GENERATED ALWAYS AS (lt(s, 'B')) STORED": "0A000",
    """CREATE TABLE m (s text CHECK (early(s COLLATE "und-x-icu")))""": "0A000",
    "CREATE INDEX ON t (early(s))": "0A000",
    """CREATE DOMAIN soon AS text CHECK (early(VALUE COLLATE "und-x-icu"))""": "0A000",
    """CREATE DOMAIN soon_word AS word CHECK (early(VALUE))""": "0A000",
    """ALTER TABLE t ADD h bool DEFAULT early('a' COLLATE "und-x-icu")""": "0A000",
    "CREATE TABLE numbered (n int DEFAULT nextval('missing'))": "42P01",
    "CREATE VIEW v AS SELECT 'now'::timestamptz AS at": "42P17",
    "CREATE MATERIALIZED VIEW mv AS SELECT 'today'::date AS d WHERE false": "42P17",
    "ALTER TABLE t ADD CHECK (at <= 'today')": "42P17",
    "CREATE DOMAIN past AS date CHECK (VALUE < 'tomorrow')": "42P17",
    "CREATE POLICY p ON t USING (at > 'yesterday')": "42P17",
    "CREATE FUNCTION f() RETURNS date LANGUAGE sql RETURN 'today'::date": "42P17",
}
CALLER = """CREATE FUNCTION outer_day(timestamptz) RETURNS date LANGUAGE sql IMMUTABLE RETURN utc_day($1);
ALTER TABLE t ADD d date GENERATED ALWAYS AS (outer_day(at)) STORED, ADD g bool GENERATED ALWAYS AS (filled(s)) STORED;"""
UTC_DAY = "CREATE OR REPLACE FUNCTION utc_day(timestamptz) RETURNS date LANGUAGE sql IMMUTABLE"
STATEMENTS = {
    f"{CALLER} {UTC_DAY} RETURN $1::date": "42P17",
    f"{CALLER} CREATE OR REPLACE FUNCTION filled(a text) RETURNS bool LANGUAGE sql IMMUTABLE RETURN a < 'B'": "0A000",
    """ALTER FUNCTION any_day SET TimeZone = 'UTC';
       CREATE TABLE n (at timestamptz, d date GENERATED ALWAYS AS (any_day(at)) STORED);
       ALTER FUNCTION any_day RESET ALL""": "42P17",
    "SELECT ARRAY[x, x] FROM t": "0A000",
    "SELECT ARRAY(SELECT x FROM t)": "0A000",
    "CREATE VIEW v AS SELECT ARRAY[x] FROM t": "0A000",
    "UPDATE t SET b[0] = point(0, 0)": "0A000",
    """SELECT initcap('izmir' COLLATE "tr-x-icu")""": "0A000",
    """SELECT upper('ά' COLLATE "el-GR-x-icu")""": "0A000",
    """CREATE INDEX ON t (lower(s COLLATE "lt-x-icu"))""": "0A000",
    f"{MOVING} 3": "0A000",
    "CREATE VIEW v AS SELECT j::text FROM (t TABLESAMPLE SYSTEM (9) CROSS JOIN (SELECT 1) u) j; ALTER TABLE t ADD n int": "0A000",
}
ACCEPTED = {
    f"{CALLER} {UTC_DAY} RETURN timezone('UTC', $1)::date + 1; UPDATE t SET at = at RETURNING d::text": "2020-01-02",
    "ALTER TABLE t ADD d date GENERATED ALWAYS AS (utc_day(at)) STORED; SELECT d::text FROM t": "2020-01-01",
    """ALTER FUNCTION any_day SET TimeZone = 'Asia/Tokyo';
       CREATE TABLE n (at timestamptz, d date GENERATED ALWAYS AS (any_day(at)) STORED);
       INSERT INTO n SELECT at FROM t RETURNING d::text""": "2020-01-02",
    "CREATE INDEX ON t (day(at)); SET TimeZone = 'Asia/Tokyo'; SELECT count(*) FROM t WHERE day(at) = '2020-01-02'": 1,
    "ALTER TABLE t ADD g bool GENERATED ALWAYS AS (filled(s)) STORED; SELECT g FROM t": True,
    """ALTER TABLE t ADD g bool GENERATED ALWAYS AS (early(s COLLATE "default")) STORED; SELECT g FROM t""": False,
    "CREATE VIEW v AS SELECT 'now' AS word; TABLE v": "now",
    "SELECT ARRAY[x::int[], x::int[]]::text FROM t": "{{1,2},{1,2}}",
    "UPDATE t SET b[0] = point(3, 1) RETURNING b::text": "(3,1),(1,1)",
    """SELECT upper('i' COLLATE "tr-x-icu")""": "İ",
    f"{MOVING} 2; UPDATE tree SET k = 3; TABLE other": 3,
}
STORED = [
    """CREATE TABLE greek (s text COLLATE "el-x-icu", u text GENERATED ALWAYS AS (upper(s)) STORED, UNIQUE (s) INCLUDE (u))""",
    "CREATE INDEX ON greek (upper(s))",
    "CREATE VIEW nested AS SELECT ARRAY[x, x]::text AS a FROM t",
    "CREATE TABLE pairs (a smallint, b bigint)",
    """CREATE FUNCTION narrow() RETURNS TABLE (n smallint) LANGUAGE plpgsql
       AS 'BEGIN RETURN QUERY SELECT k FROM pairs p (k) JOIN pairs q (x, k) USING (k); END'""",
]
STORE = """
import json
connection = exdbsql.connect(sys.argv[1])
connection.autocommit = True
for statement in json.loads(sys.argv[2]):
    connection.execute(statement)
connection.close()
"""


def definitions(dump):
    return [line for line in dump.getvalue().splitlines() if not line.startswith(b"--")]


@pytest.fixture
def con():
    with exdbsql.connect() as con:
        con.autocommit = True
        run_script(con, SCHEMA)
        yield con


@pytest.mark.parametrize(("script", "sqlstate"), [*DEFINITIONS.items(), *STATEMENTS.items()])
def test_refused(con, script, sqlstate):
    with pytest.raises(exdbsql.DatabaseError) as raised:
        run_script(con, script)
    assert raised.value.sqlstate == sqlstate and raised.value.hint


@pytest.mark.parametrize(("script", "expected"), ACCEPTED.items())
def test_accepted(con, script, expected):
    before, _, last = script.rpartition(";")
    run_script(con, before)
    assert con.execute(last).fetchall() == [(expected,)]


@pytest.mark.parametrize("definition", DEFINITIONS)
def test_a_dump_restores_a_refused_definition(con, definition):
    run_script(con, f"DELETE FROM t; SET exdbsql.check_new_expressions = off; {definition}")
    write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
    with exdbsql.connect() as restored:
        restored.autocommit = True
        run_script(restored, script.getvalue().decode())
        write_dump(restored, (again := io.BytesIO()).write, lambda *_: None)
    assert definitions(again) == definitions(script)


def test_a_dump_keeps_the_names_that_tables_share(con):
    names = "SELECT conrelid::regclass::text, conname FROM pg_constraint ORDER BY 1, 2"
    run_script(
        con,
        """DELETE FROM t; CREATE TABLE z (n int PRIMARY KEY CHECK (n > 0) REFERENCES z); CREATE TABLE a (LIKE z INCLUDING ALL);
           ALTER TABLE a ADD CONSTRAINT z_n_fkey FOREIGN KEY (n) REFERENCES a""",
    )
    write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
    with exdbsql.connect() as restored:
        restored.autocommit = True
        run_script(restored, script.getvalue().decode())
        assert restored.execute(names).fetchall() == con.execute(names).fetchall()


def test_a_dump_creates_the_standard_bodies_of_an_index_before_it(con):
    run_script(
        con,
        """DELETE FROM t; CREATE FUNCTION blank(a text) RETURNS bool IMMUTABLE RETURN NOT filled(a);
           CREATE INDEX ON t (blank(s))""",
    )
    write_dump(con, (script := io.BytesIO()).write, lambda *_: None)
    with exdbsql.connect() as restored:
        restored.autocommit = True
        run_script(restored, script.getvalue().decode())
        assert restored.execute("SELECT blank('')").fetchall() == [(True,)]


@pytest.mark.slow
def test_stored_definitions_keep_working(tmp_path):
    statements = [*SCHEMA.split(";\n"), *DEFINITIONS, *STORED]
    released.run(STORE, tmp_path, json.dumps(statements), commit=released.LEVEL_5_COMMIT)
    with exdbsql.connect(str(tmp_path)) as con:
        con.autocommit = True
        run_script(con, "ALTER TABLE t ADD n int; ALTER TABLE t RENAME x TO y; ALTER TABLE greek ADD n int")
        assert con.execute("INSERT INTO greek VALUES ('ά') RETURNING u").fetchall() == [("Ά",)]
        assert con.execute("SELECT a, at = now() FROM nested, v").fetchall() == [("{{1,2},{1,2}}", True)]
        assert con.execute("UPDATE t SET n = 1 RETURNING d::text, g").fetchall() == [("2020-01-01", False)]
        assert con.execute("SELECT * FROM narrow()").fetchall() == []
        con.execute("ALTER TABLE greek DROP CONSTRAINT greek_s_key")


def test_a_hyphen_after_a_range_is_not_refused():
    """Release 0.5.0 accepts it, and a table with such a definition must keep accepting rows."""
    with exdbsql.connect() as con:
        con.execute("CREATE TABLE t (a text, g text GENERATED ALWAYS AS (regexp_replace(a, '[^a-z-_]', '')) STORED)")
        assert con.execute("INSERT INTO t VALUES ('a-_!') RETURNING g").fetchall() == [("a-_",)]
