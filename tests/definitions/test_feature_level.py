"""DDL that the first release logged and rejected stays rejected. Other DDL is stored as that release stores it."""

import json

import frozen

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.upgrade import text_ddl
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.schema.types import codec

SCHEMA = """
CREATE TABLE t (id int PRIMARY KEY CHECK (id > 0), up int REFERENCES t, a int NOT NULL, b text, at timestamp);
CREATE UNIQUE INDEX i ON t (a); CREATE SEQUENCE s; CREATE VIEW v AS SELECT id FROM t;
CREATE TYPE e1 AS ENUM ('a'); CREATE TABLE t1 (a e1 DEFAULT 'a'::public.e1);
CREATE TYPE e2 AS ENUM ('a'); CREATE VIEW v2 AS SELECT CAST('a' AS public.e2)::text AS a;
CREATE TYPE e3 AS ENUM ('a'); CREATE TABLE t3 (a e3 CHECK (a = 'a'::public.e3))
"""
OLD = [
    "CREATE TABLE o1 (id int DEFAULT nextval('s') REFERENCES t, date date DEFAULT '2024-01-01', c bpchar(2))",
    "CREATE TABLE IF NOT EXISTS t (id int DEFAULT nextval('s'::regclass))",
    "CREATE VIEW o2 AS SELECT nextval('s'::regclass::text), 't'::regclass AS r, 'date(' AS d",
    "CREATE VIEW o3 AS WITH w AS (SELECT 1), date (x) AS (SELECT 1) SELECT x FROM date",
    "CREATE VIEW o4 AS SELECT x FROM generate_series(1, 2) date (x)",
    "CREATE VIEW o5 AS VALUES (1) UNION VALUES (2)",
    "CREATE INDEX ON t USING hash (b) INCLUDE (a)",
    "COMMENT ON INDEX i IS 'two\nlines'",
]
LOGGED_BY_THE_RELEASE = [
    "CREATE TABLE n1 (id int DEFAULT nextval('s'::regclass))",
    "CREATE TABLE n2 (a int REFERENCES t (a))",
    "CREATE TABLE n3 (c char(1) DEFAULT 'x'::bpchar)",
    "CREATE TABLE n4 (at timestamp DEFAULT CURRENT_TIMESTAMP(0))",
    "CREATE VIEW n5 AS SELECT b ~ similar_to_escape('x') FROM t",
    "CREATE VIEW n6 AS SELECT CAST(b AS bpchar) FROM t",
    "CREATE VIEW n7 AS SELECT nextval(CAST('s' AS regclass))",
    *(f"ALTER TYPE e{i} RENAME TO renamed{i}" for i in (1, 2, 3)),
    "CREATE VIEW n11 AS SELECT @ a AS a FROM t",
    "ALTER TABLE t ALTER a SET DEFAULT 3000000000",
    "CREATE VIEW n8 AS SELECT N'x'",
    "ALTER TABLE t ALTER b SET DEFAULT N'x'",
    "CREATE INDEX ON t (date(at))",
    "CREATE UNIQUE INDEX ON t (lower(b), date(at))",
    "CREATE VIEW x1 AS SELECT at > 'today' FROM t",
    "CREATE TABLE x2 (d date DEFAULT CAST('now' AS date))",
    "CREATE VIEW x3 AS SELECT DISTINCT date(at) FROM t",
    "CREATE VIEW x4 AS SELECT pg_catalog.date(at) FROM t",
    "CREATE VIEW x5 AS SELECT set_config('a.b', b, true) FROM t",
    "CREATE VIEW x6 AS SELECT like_escape(b, '!') FROM t",
    "CREATE VIEW x7 AS SELECT b LIKE ANY (SELECT b FROM t) FROM t",
    "COMMENT ON COLUMN v.id IS 'x'",
    "COMMENT ON INDEX t_pkey IS 'x'",
]
APPLY = """
import json
from exdbsql.schema import codec
from exdbsql.schema import dictionary
connection = exdbsql.connect()
connection.autocommit = True
failed = []
for text in sys.argv[2:]:
    try:
        connection.execute(text)
    except exdbsql.Error:
        failed.append(text)
made = connection.session.dictionary
print(json.dumps([failed, made.digest(), codec.pack(dictionary.dictionary_to_wire(made)).hex()]))
"""
STATEMENTS = [*SCHEMA.split(";"), *OLD, *LOGGED_BY_THE_RELEASE]
APPLIED = frozen.Program("level-0-ddl", "0.1.0", APPLY, *STATEMENTS)


def without_references(dictionary):
    """The wire form without the keys that the release ignores."""
    return {key: value for key, value in dictionary_to_wire(dictionary).items() if key not in ("references", "aliases")}


def test_a_replay_rejects_the_statements_that_the_release_rejects():
    failed, digest, packed = json.loads(APPLIED.output)
    assert failed == LOGGED_BY_THE_RELEASE
    exdbsql.connect().close()  # it registers the compiler of definitions
    database = Database(Dictionary())
    outcomes = [text_ddl.apply_statement(database, at, "ddl", text) for at, text in enumerate(STATEMENTS, 1)]
    assert [text for text, error in zip(STATEMENTS, outcomes, strict=True) if error] == failed
    after = database.dictionary
    assert (after.digest(), codec.pack(without_references(after)).hex()) == (digest, packed)
