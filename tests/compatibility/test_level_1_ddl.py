"""DDL in a log of feature level 1 has the outcome that it had in its release."""

import json
from dataclasses import replace
from datetime import UTC, date, datetime

import frozen

import exdbsql
from exdbsql.cluster.replica.agreements import Agreements
from exdbsql.database.database import Database as SessionDatabase
from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.types import codec
from exdbsql.schema.types.sql_types import TEXT
from logged_ddl import replay_text

SCHEMA = """
CREATE TABLE t (
    id int PRIMARY KEY, a int NOT NULL, b text, up int CONSTRAINT up REFERENCES t, twice int GENERATED ALWAYS AS (a * 2) STORED
);
CREATE TABLE w (a int); CREATE TABLE keyless (a int); CREATE SEQUENCE counter;
CREATE TABLE owner (id serial); CREATE TABLE sharer (id int DEFAULT nextval('owner_id_seq'));
CREATE TABLE widened (id int GENERATED ALWAYS AS IDENTITY); ALTER TABLE widened ALTER id TYPE bigint;
CREATE UNIQUE INDEX i ON t (a); CREATE SEQUENCE s; CREATE VIEW v AS SELECT id FROM t
"""
LEVEL_1 = [
    "CREATE VIEW sized AS SELECT pg_table_size('t'::regclass) AS c",
    "CREATE TABLE alike (f boolean, n int, CHECK (f <=> n > 3))",
    "CREATE EXTENSION IF NOT EXISTS plpgsql WITH SCHEMA pg_catalog",
    "CREATE TABLE o1 (id int REFERENCES t, c text, d text DEFAULT lower('X')) /* feature level 2 */",
    "ALTER TABLE o1 ADD n int, ALTER c TYPE varchar(9) USING upper(c)",
    "CREATE VIEW old_rows AS SELECT json_agg(w) AS a, count(t) AS b, row_to_json(ROW(1)) AS c FROM w LEFT JOIN t ON true",
    "CREATE VIEW old_values AS SELECT (a, a) IN (VALUES (1, 2)) FROM w",
    "CREATE VIEW old_calls AS SELECT id, make_interval(days => a) FROM jsonb_populate_record(NULL::t, '{}')",
]
LOGGED_BY_THE_RELEASE = [
    "CREATE VIEW in_values AS SELECT 1 FROM t WHERE 1 IN (VALUES (1))",
    "CREATE VIEW locking AS SELECT 1 FROM t FOR UPDATE",
    "ALTER TABLE s RENAME TO s2",
    "ALTER TABLE v RENAME TO v2",
    "ALTER INDEX w RENAME TO w2",
    "ALTER TABLE t ADD CHECK (z > 0), ADD z int",
    "DROP TABLE owner CASCADE",
]
"""The release parses these, and rejects them when it applies the log entry. Each succeeds only once."""
LEVEL_2 = [
    "CREATE TABLE shifted (a int[] DEFAULT '[0:0]={1}')",
    'CREATE EXTENSION IF NOT EXISTS "plpgsql"',
    "ALTER TABLE t ADD UNIQUE USING INDEX i",
    "CREATE TABLE once (a int, EXCLUDE (a WITH =))",
    "ALTER TABLE w ADD EXCLUDE (a WITH =)",
    "CREATE TYPE pair AS (a int)",
    "CREATE TABLE of_rows (r w[])",
    "ALTER TABLE keyless ADD r w",
    "CREATE FUNCTION f() RETURNS int RETURN 1",
    "CREATE TRIGGER same BEFORE UPDATE ON w FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()",
    "ALTER TABLE w DISABLE TRIGGER ALL",
    "DROP EXTENSION IF EXISTS hstore",
    *(
        f"CREATE VIEW expression_{i} AS SELECT {text} AS c FROM w"
        for i, text in enumerate(
            [
                "w::text",
                "count(DISTINCT (a, a))",
                "float8(a)",
                "make_date(2000, 1, day => a)",
                "(SELECT max(w.a))",
                "'{}'::jsonb ? ANY (ARRAY['a'])",
                "(jsonb_each('{}')).key",
                "a::text REGEXP 'a'",
                "a::text NOT RLIKE 'a'",
                "pg_get_viewdef('v')",
                "(SELECT count(*) FROM pg_settings)",
                "a::numeric(2, -2)",
                "json_object('{a,b}')",
                "jsonb_populate_record(NULL::widened, '{}')",
            ]
        )
    ),
    "CREATE TABLE scans (picture oid)",
    "CREATE TABLE labels (label name)",
    "CREATE TABLE tagged (tags _text)",
    "CREATE VIEW index_sizes AS SELECT pg_indexes_size('t')",
    "ALTER TABLE t ALTER CONSTRAINT up DEFERRABLE",
    "ALTER TABLE t ALTER twice DROP EXPRESSION",
    "ALTER TABLE t * ALTER b SET DEFAULT 'x'",
    "ALTER SEQUENCE counter SET LOGGED",
    "CREATE RECURSIVE VIEW ones (n) AS SELECT 1",
    "CREATE VIEW two AS SELECT 1 OPERATOR(public.+) 1 AS n",
    "CREATE VIEW days AS SELECT isempty(daterange(NULL, NULL))",
    "ALTER TABLE o1 ALTER n TYPE bigint USING o1.id",
    "ALTER TABLE o1 ALTER c TYPE bool USING n IS NOT NULL",
    *LOGGED_BY_THE_RELEASE,
]
APPLY = """
import json
connection = exdbsql.connect()
connection.autocommit = True
failed = []
for text in sys.argv[2:]:
    try:
        connection.execute(text)
    except exdbsql.Error:
        failed.append(text)
print(json.dumps(failed))
"""
APPLIED = frozen.Program("level-1-ddl", "0.1.1", APPLY, *SCHEMA.split(";"), *LEVEL_1, *LEVEL_2)


def test_exactly_the_statements_that_the_release_rejects_are_rejected():
    assert json.loads(APPLIED.output) == LEVEL_2
    database = Database(Dictionary().with_all(parse_ddl(SCHEMA)))
    assert [text for text in LEVEL_1 + LEVEL_2 if replay_text(database, text)] == LEVEL_2


def test_a_future_function_is_rejected_without_a_gate(monkeypatch):
    (length,) = [one for one in REGISTRY.functions["length"] if one.args == (TEXT,)]
    monkeypatch.setitem(REGISTRY.functions, "future", [replace(length, name="future")])
    monkeypatch.setitem(REGISTRY.functions, "md5", [replace(length, name="md5", args=(TEXT, TEXT))])
    for call in ("future('a')", "md5('a', 'b')"):
        assert replay_text(Database(Dictionary()), f"CREATE VIEW v AS SELECT {call}").sqlstate == "0A000"


def test_a_nested_join_lacks_its_last_table():
    database = Database(Dictionary().with_all(parse_ddl("CREATE TABLE t (a int)")))
    text = "CREATE VIEW v AS SELECT {}.a FROM t a JOIN t b JOIN t c ON true ON true"
    assert replay_text(database, text.format("c")).sqlstate == "42P01"
    assert replay_text(database, text.format("a")) is None


def applied_at_level_1(setup, text):
    """A connection to a database that has applied `text` as a log entry of level 1."""
    engine = Database(Dictionary())
    connection = SessionDatabase("test", engine).connect()
    connection.autocommit = True
    for statement in setup:
        connection.execute(statement)
    assert replay_text(engine, text) is None
    return connection


def test_logged_changes_of_type_run_one_by_one():
    setup = "CREATE TABLE t (a int, b int)", "INSERT INTO t VALUES (1, 2)"
    with applied_at_level_1(setup, "ALTER TABLE t ALTER a TYPE bigint USING b, ALTER b TYPE bigint USING a") as con:
        assert con.execute("SELECT * FROM t").fetchall() == [(2, 2)]


def test_a_logged_default_or_using_sees_the_preset_options():
    setup = "CREATE TABLE t (a int, d date)", "INSERT INTO t VALUES (1, '2020-01-02')", "SET DateStyle = German"
    setting = "current_setting('DateStyle')"
    text = f"ALTER TABLE t ALTER a TYPE text USING {setting}, ALTER d TYPE text, ADD s text DEFAULT {setting}"
    with applied_at_level_1(setup, text) as con:
        assert con.execute("SELECT * FROM t").fetchall() == [("ISO, MDY", "2020-01-02", "ISO, MDY")]


def test_renaming_a_label_that_a_check_uses_stays_rejected():
    dictionary = Dictionary().with_all(
        parse_ddl("CREATE TYPE e AS ENUM ('a', 'b'); CREATE TABLE t (e e CHECK (e <> 'b'))")
    )
    text = "ALTER TYPE e RENAME VALUE '{}' TO 'c'"
    assert replay_text(Database(dictionary), text.format("a")) is None
    assert replay_text(Database(dictionary), text.format("b")).sqlstate == "22P02"


def test_a_checkpoint_keeps_level_2():
    agreements = Agreements()
    agreements.feature_level = 2
    assert Agreements.from_wire(agreements.to_wire()).feature_level == 2


def test_a_start_up_script_converts_rows_under_its_own_settings():
    script = """
    CREATE TABLE t (at timestamp, day text); INSERT INTO t VALUES ('2020-01-01 09:00', '3/4/2025');
    SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'ISO, DMY';
    ALTER TABLE t ALTER at TYPE timestamptz; ALTER TABLE t ALTER day TYPE date USING day::date;
    """
    (packed,) = exdbsql.load_dictionary(script).seed.tables.values()
    _, (row,) = codec.unpack(packed)
    assert tuple(row) == (datetime(2020, 1, 1, tzinfo=UTC), date(2025, 4, 3))
