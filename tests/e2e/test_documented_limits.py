"""The refusals and differences that the SQL pages of the manual state. If a case fails, correct its page too."""

import re
from contextlib import closing

import pytest

import exdbsql
from documents import DOCUMENTS, ROOT
from exdbsql.schema.lexer.statements import split_statements

TABLE = "CREATE TABLE t (id int PRIMARY KEY, a text); INSERT INTO t VALUES (1, 'x');"
NOCASE = "CREATE COLLATION ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);"
PAIR = "CREATE TYPE pair AS (x int, y int);"
SAME = "CREATE FUNCTION same(int) RETURNS int IMMUTABLE RETURN $1;"
TRIGGER = "RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';"
DEFERRED = "CREATE CONSTRAINT TRIGGER g AFTER DELETE ON t INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION f();"
HASHED = "CREATE TYPE e AS ENUM ('a'); CREATE TABLE u (v e) PARTITION BY HASH (v);"

REFUSED = {
    "sql": [
        ("0A000", "SELECT count(DISTINCT id) OVER () FROM t"),
        ("0A000", NOCASE + "CREATE DISTRIBUTED TABLE u (a text COLLATE ci PRIMARY KEY)"),
        ("0A000", NOCASE + "CREATE TABLE u (a text COLLATE ci UNIQUE DEFERRABLE)"),
        ("0A000", NOCASE + "CREATE TABLE u (a text COLLATE ci PRIMARY KEY, b text COLLATE ci REFERENCES u)"),
        ("42P17", "CREATE INDEX ON t (JSON_VALUE(a::jsonb, '$' RETURNING timestamptz))"),
        ("0A000", "SELECT array_agg(DISTINCT t ORDER BY t USING *<) FROM t"),
        ("42P16", "CREATE TABLE u AS SELECT ROW(1, 2) AS r"),
        ("0A000", "SELECT '(1,a)'::record"),
        ("42601", "SELECT lag(id) IGNORE NULLS OVER () FROM t"),
        ("0A000", "SELECT xmax FROM t"),
        ("0A000", "SELECT id FROM t ORDER BY xmin"),
        ("0A000", "SELECT id FROM t WHERE ctid > '(0,1)'"),
        ("42P01", "UPDATE t SET a = 'y' RETURNING old.a"),
        ("42883", "SELECT inet '10.0.0.1' & inet '255.0.0.0'"),
        ("0A000", "SELECT 'a' ~ '(?b)a'"),
        ("22008", "SELECT date '0044-03-15 BC'"),
        ("22008", "SELECT date '10000-01-01'"),
        ("22008", "SELECT time '24:00'"),
        ("22008", "SELECT timetz '24:00+00'::time"),
        ("22008", "SELECT age(timestamp 'infinity')"),
        ("22007", "UPDATE t SET a = 'today'; ALTER TABLE t ADD CHECK (a::date > '2000-01-01')"),
        ("22023", "SET TIME ZONE 'CET-1CEST,M3.5.0,M10.5.0/3'"),
        ("0A000", "SELECT count(*) OVER (ORDER BY current_time RANGE interval '1h' PRECEDING)"),
        ("0A000", """ALTER TABLE t ADD CHECK (a COLLATE "de-x-icu" > 'a')"""),
        ("0A000", NOCASE + "SELECT a COLLATE ci LIKE 'x' FROM t"),
        ("0A000", NOCASE + "CREATE TYPE p AS (a text COLLATE ci)"),
        ("0A000", "SELECT lo_import('missing')"),
        ("0A000", "SELECT xmlelement(name a)"),
        ("0A000", "WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT n FROM r) CYCLE n SET c USING p SELECT n FROM r"),
        ("0A000", "BEGIN; PREPARE TRANSACTION 'x'"),
        *[("0A000", f"CREATE TABLE u (v {name})") for name in ("cid", "gtsvector")],
    ],
    "functions": [("42601", "SELECT COLLATION FOR (a) FROM t"), ("22008", "SELECT to_date('03', 'MM')")],
    "search#full-text-search": [
        ("0A000", "CREATE TEXT SEARCH DICTIONARY d (TEMPLATE = ispell)"),
        ("42P17", "CREATE INDEX ON t USING gin (to_tsvector(a))"),
    ],
    "extensions": [
        ("42883", "CREATE EXTENSION btree_gist; SELECT 1 <-> 2"),
        ("42704", "CREATE EXTENSION citext; ALTER TYPE citext RENAME TO c"),
        ("42804", "CREATE EXTENSION citext; CREATE TABLE u (a citext PRIMARY KEY, b text REFERENCES u)"),
        ("0A000", "CREATE EXTENSION postgis"),
        ("0A000", "CREATE EXTENSION citext; ALTER EXTENSION citext ADD TABLE t"),
        ("42804", 'CREATE EXTENSION citext; CREATE TABLE u (v citext COLLATE "de-x-icu")'),
        ("0A000", "CREATE EXTENSION pgcrypto; SELECT gen_salt('md5')"),
        ("0A000", "CREATE EXTENSION pgcrypto; SELECT pgp_sym_encrypt('a', 'b')"),
        ("54000", "CREATE EXTENSION pgcrypto; SELECT crypt('a', gen_salt('bf', 17))"),
    ],
    "sql#ranges": [
        ("0A000", "CREATE TABLE u (r int4multirange, EXCLUDE USING gist (r WITH &&))"),
        ("0A000", "CREATE DISTRIBUTED TABLE u (r int4range, EXCLUDE USING gist (r WITH &&))"),
        ("0A000", "CREATE TYPE r AS RANGE (subtype = jsonb)"),
        ("22008", "SELECT daterange '[2025-01-01,9999-12-31]'"),
    ],
    "search#gin-and-gist-indexes": [("0A000", "CREATE INDEX ON t USING gin (id other)")],
    "search#vectors": [("42883", "CREATE EXTENSION vector; SELECT array_to_vector(ARRAY[1], 1, true)")],
    "routines": [
        ("0A000", "CREATE FUNCTION f(int) RETURNS float8 IMMUTABLE RETURN random(); CREATE INDEX ON t (f(id))"),
        ("0A000", "CREATE VIEW v AS SELECT 1 AS n; CREATE FUNCTION f(v.n%TYPE) RETURNS int RETURN 1"),
        ("0A000", "CREATE AGGREGATE s(int ORDER BY int) (sfunc = int4pl, stype = int)"),
        ("0A000", "CREATE FUNCTION f() RETURNS int LANGUAGE c AS 'f'"),
        ("0A000", "CREATE AGGREGATE s(int) (sfunc = int4pl, stype = int, sortop = <)"),
        ("42883", "CREATE AGGREGATE s(float8) (sfunc = float8_accum, stype = float8[], initcond = '{0,0,0}')"),
        ("0A000", "CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN (SELECT id FROM t); CREATE INDEX ON t (f(id))"),
        ("42703", "CREATE FUNCTION f(t) RETURNS int IMMUTABLE RETURN 1; CREATE INDEX ON t (f(t))"),
        ("0A000", SAME + "CREATE OPERATOR == (rightarg = int, function = same)"),
        ("42883", "CREATE FUNCTION pg_temp.f() RETURNS int RETURN 1; ALTER TABLE t ALTER id SET DEFAULT pg_temp.f()"),
    ],
    "routines#plpgsql": [
        ("0A000", "SET plpgsql.extra_errors = 'all'"),
    ],
    "routines#event-triggers": [
        ("0A000", "CREATE EVENT TRIGGER e ON table_rewrite EXECUTE FUNCTION f()"),
    ],
    "routines#triggers": [
        ("55006", f"CREATE FUNCTION f() {TRIGGER} {DEFERRED} BEGIN; DELETE FROM t; ALTER TABLE t RENAME TO u"),
        (
            "42883",
            f"CREATE FUNCTION pg_temp.f() {TRIGGER} CREATE TRIGGER g AFTER INSERT ON t EXECUTE FUNCTION pg_temp.f()",
        ),
    ],
    "definitions": [
        ("0A000", 'CREATE TYPE p AS (a text COLLATE "de-x-icu")'),
        ("0A000", "CREATE TEMP TABLE u (a int, b int); CREATE STATISTICS s ON a, b FROM u"),
        ("0A000", PAIR + "CREATE TABLE u OF pair"),
        ("0A000", PAIR + "CREATE TABLE u (p pair); ALTER TYPE pair ALTER ATTRIBUTE x TYPE text"),
        ("0A000", "CREATE VIEW v AS SELECT 1 AS n; CREATE TABLE u (r v)"),
        ("0A000", "CREATE TEMP TABLE u (r t)"),
        ("0A000", "CREATE SEQUENCE s; CREATE DOMAIN d AS int DEFAULT nextval('s')"),
        ("0A000", "CREATE DOMAIN d AS int[]; CREATE TABLE u (v d[])"),
        ("0A000", SAME + "CREATE STATISTICS s ON (same(id)), a FROM t"),
        ("55000", "CREATE VIEW v AS SELECT DISTINCT a FROM t; DELETE FROM v"),
        ("0A000", "CREATE SCHEMA s CREATE TABLE u (n int)"),
        ("0A000", "CREATE RULE r AS ON INSERT TO t DO NOTHING"),
        ("0A000", "CREATE TABLE u () INHERITS (t)"),
        ("0A000", "CREATE FOREIGN TABLE u (n int) SERVER s"),
        ("0A000", "CLUSTER t USING t_pkey"),
        ("0A000", "CREATE CAST (text AS int) WITH INOUT"),
        ("0A000", "CREATE OPERATOR CLASS c FOR TYPE int USING btree AS OPERATOR 1 <"),
        ("0A000", "DROP SUBSCRIPTION s"),
        ("42701", "CREATE INDEX ON t (a, a)"),
    ],
    "partitions": [
        ("0A000", HASHED + "ALTER TYPE e RENAME VALUE 'a' TO 'b'"),
        ("0A000", HASHED + "CREATE POLICY p ON u USING (tableoid > 0)"),
        ("0A000", NOCASE + "CREATE TABLE u (a text COLLATE ci) PARTITION BY LIST (a)"),
        ("0A000", PAIR + "CREATE TABLE u (p pair) PARTITION BY LIST (p)"),
        ("0A000", "CREATE TABLE u (v timetz) PARTITION BY HASH (v)"),
        ("0A000", 'CREATE TABLE u (a text COLLATE "de-x-icu") PARTITION BY RANGE (a)'),
    ],
    "transactions": [
        ("25001", "DO 'BEGIN CREATE INDEX CONCURRENTLY ON t (a); END'"),
        ("25001", "DO 'BEGIN CREATE DATABASE d; END'"),
        ("25001", "DO 'BEGIN DISCARD ALL; END'"),
        ("25001", "DO 'BEGIN SCATTER t TO ALL; END'"),
        ("25001", "BEGIN; SAVEPOINT s; SELECT pg_export_snapshot()"),
        ("25001", "DO 'BEGIN VACUUM; END'"),
        ("2D000", "BEGIN; DO 'BEGIN COMMIT; END'"),
    ],
    "catalogs": [
        ("0A000", "DELETE FROM pg_class"),
        ("0A000", "UPDATE information_schema.tables SET table_name = 'x'"),
        ("0A000", "INSERT INTO pg_catalog.pg_enum VALUES (1)"),
        ("0A000", "TRUNCATE pg_class"),
        ("0A000", "DROP TABLE pg_class"),
        ("0A000", "ALTER TABLE pg_class ADD x integer"),
        ("0A000", "CREATE INDEX ON pg_class (oid)"),
        ("0A000", "GRANT SELECT ON pg_class TO PUBLIC"),
        ("0A000", "COMMENT ON TABLE pg_class IS 'x'"),
        ("42704", "CREATE TABLE u (v int2vector)"),
    ],
}
"""For each page, the SQLSTATE of the last statement of a script."""

TRUE = {
    "sql": [
        "CREATE TABLE u (b bpchar UNIQUE DEFERRABLE); INSERT INTO u VALUES ('a ') RETURNING octet_length(b) = 1",
    ],
    "functions": ["SELECT pg_column_size(1) = 4 AND pg_column_size('abc'::text) = 7", "SELECT upper('ß') = 'ß'"],
    "search#full-text-search": ["SELECT count(*) = 29 FROM pg_ts_config"],
    "sql#ranges": ["SELECT numrange(1, 3) @> 2"],
    "definitions": [
        "CREATE VIEW v AS SELECT * FROM t; UPDATE v SET a = 'y'; SELECT a = 'y' FROM t",
        "ALTER TABLE t SET (fillfactor = 5000); SELECT reloptions IS NULL FROM pg_class WHERE relname = 't'",
    ],
    "catalogs": [
        "SELECT count(*) = 0 FROM pg_attribute WHERE attrelid = 't'::regclass AND attnum < 0",
        "CREATE MATERIALIZED VIEW m AS SELECT 1::oid AS o; SELECT pg_typeof(o) = 'oid'::regtype FROM m",
        "SELECT count(*) = 0 FROM pg_index WHERE indrelid = 'pg_class'::regclass",
    ],
    "postgresql-clients": ["SELECT pg_typeof(pg_sleep(0)) = 'text'::regtype", "BEGIN; VACUUM t; SELECT id = 1 FROM t"],
}
"""For each page, scripts whose last statement returns true."""


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        yield connection


def run_all_but_last(con, script):
    """Returns the last statement."""
    *setup, last = split_statements(TABLE + script)
    for statement in setup:
        con.execute(statement.text)
    return last.text


@pytest.mark.parametrize(("page", "sqlstate", "script"), [(page, *case) for page in REFUSED for case in REFUSED[page]])
def test_a_documented_refusal(con, page, sqlstate, script):
    last = run_all_but_last(con, script)
    with pytest.raises(exdbsql.Error) as raised:
        con.execute(last)
    assert raised.value.sqlstate == sqlstate, f"{page}: {raised.value.message}"


@pytest.mark.parametrize(("page", "script"), [(page, script) for page in TRUE for script in TRUE[page]])
def test_a_documented_result(con, page, script):
    assert con.execute(run_all_but_last(con, script)).fetchall() == [(True,)], page


def names_in(page, start, end):
    """The code spans of a page between two texts."""
    text = (ROOT / "docs" / "reference" / page).read_text(encoding="utf-8")
    return set(re.findall(r"`([^`]+)`", text.partition(start)[2].partition(end)[0]))


def test_the_listed_types_are_the_base_types(con):
    listed = names_in("sql.md", "| Group | Types |", "\n\n")
    listed |= names_in("catalogs.md", "## Types of the catalogs", "## Sizes") - {"reg", "information_schema"}
    unlisted = con.execute(
        "SELECT typname FROM pg_type WHERE typtype = 'b' AND typname !~ '^(_|reg)'"
        " AND oid NOT IN (SELECT name::regtype::oid FROM unnest(?::text[]) AS name)",
        [sorted(listed)],
    )
    only_in_catalogs = {"pg_ndistinct", "pg_dependencies", "pg_mcv_list", "cid", "gtsvector"}
    assert {name for (name,) in unlisted if not name.startswith("pg_brin_")} == only_in_catalogs


def test_the_listed_extensions_are_the_available_ones(con):
    available = {name for (name,) in con.execute("SELECT name FROM pg_available_extensions")}
    assert names_in("extensions.md", "# Extensions", "They have") == available - {"plpgsql"}


@pytest.mark.parametrize("name", ["Connection", "Cursor"])
def test_the_members_that_asyncio_lacks_are_listed(name):
    missing = set(dir(getattr(exdbsql, name))) - set(dir(getattr(exdbsql, f"Async{name}")))
    documented = {re.sub(r"\(.*", "", span) for span in names_in("python-api.md", f"\n## {name}\n", "\n## ")}
    without_effect = {"nextset", "setinputsizes", "setoutputsize"}
    unlisted = (missing & documented) - without_effect - names_in("python-api.md", "## asyncio", "\n## ")
    assert [member for member in unlisted if not member.endswith("Error")] == []


def test_ddl_on_different_objects_conflicts_if_one_depends_on_the_other(tmp_path):
    with closing(exdbsql.connect(tmp_path / "db")) as first, closing(exdbsql.connect(tmp_path / "db")) as second:
        second.autocommit = True
        second.execute("CREATE TABLE t (id int, a text)")
        second.execute("CREATE TABLE log (n int)")
        first.execute("INSERT INTO log VALUES (1)")
        first.execute("CREATE VIEW v AS SELECT a FROM t")
        second.execute("ALTER TABLE t DROP COLUMN a")
        with pytest.raises(exdbsql.ConflictError):
            first.commit()


def test_no_page_or_hint_installs_the_project_by_name():
    by_name = re.compile(r"pip install ['\"]?exdbsql")
    folders = "benchmarks", "cluster", "engine", "examples", "exdbsql", "schema", "shell"
    files = [*DOCUMENTS, *(file for folder in folders for file in (ROOT / folder).rglob("*.py"))]
    assert [page.name for page in files if by_name.search(page.read_text(encoding="utf-8"))] == []


@pytest.mark.parametrize(
    ("row_locks", "level", "seen"),
    [
        ("wait", "READ COMMITTED", 2),
        *((locks, level, 1) for locks in ("wait", "optimistic") for level in ("REPEATABLE READ", "SERIALIZABLE")),
    ],
)
def test_a_reader_neither_waits_nor_fails_because_of_changed_rows(tmp_path, row_locks, level, seen):
    with closing(exdbsql.connect(tmp_path / "db")) as reader, closing(exdbsql.connect(tmp_path / "db")) as writer:
        writer.execute("CREATE TABLE t AS SELECT 1 AS n")
        writer.commit()
        for session in (reader, writer):
            session.autocommit = True
            session.execute(f"SET row_locks = {row_locks}")
            session.execute(f"BEGIN ISOLATION LEVEL {level}")
        writer.execute("UPDATE t SET n = 2")
        assert reader.execute("SELECT n FROM t").fetchall() == [(1,)]
        writer.execute("COMMIT")
        assert reader.execute("SELECT n FROM t").fetchall() == [(seen,)]
        assert reader.execute("COMMIT").statusmessage == "COMMIT"


def test_a_failed_concurrent_build_leaves_no_index(con):
    con.execute("CREATE TABLE t AS SELECT 1 AS n FROM generate_series(1, 2)")
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("CREATE UNIQUE INDEX CONCURRENTLY i ON t (n)")
    assert con.execute("SELECT to_regclass('i')").fetchall() == [(None,)]


def test_no_handler_catches_a_timeout(con):
    con.execute("SET statement_timeout = 300")
    with pytest.raises(exdbsql.OperationalError, match="statement timeout"):
        con.execute("DO 'BEGIN PERFORM pg_sleep(60); EXCEPTION WHEN query_canceled THEN NULL; END'")
