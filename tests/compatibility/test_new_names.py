"""The names of new types and functions stay free for stored data, and old logs do not know the new ones."""

import json

import frozen

import exdbsql
from exdbsql.engine.database import Database
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.extensions.manifests import manifests
from logged_ddl import replay_text

SCHEMA = """
CREATE TYPE vector AS ENUM ('up', 'down'); CREATE TYPE daterange AS ENUM ('week'); CREATE DOMAIN citext AS text;
CREATE DOMAIN int4range AS int CHECK (value > 0); CREATE TABLE hstore (similarity int); CREATE TABLE tsvector (a int);
CREATE TABLE t (v vector DEFAULT 'up'::vector, vs vector[], d daterange, c citext, n int4range CHECK (n <> 2::int4range));
CREATE INDEX ON t (v); CREATE VIEW w AS SELECT v, 'week'::daterange AS d, c::citext = 'A' AS same FROM t;
INSERT INTO t (vs, d, c, n) VALUES ('{down}', 'week', 'a', 1);
"""
QUERY = "SELECT w.v::text, w.d::text, same, vs[1] > t.v, (SELECT max(v)::text FROM t), n + 1 FROM w, t ORDER BY t.v"
TRY_EACH = """
import json
connection = exdbsql.connect()
connection.autocommit = True
is_accepted = {}
for text in json.load(sys.stdin):
    try:
        is_accepted[text] = bool(connection.execute(text))
    except exdbsql.Error:
        is_accepted[text] = False
print(json.dumps(is_accepted))
"""
NEW = [
    *(f'CREATE EXTENSION "{one.name}"' for one in manifests() if one.version),
    *("ALTER EXTENSION plpgsql UPDATE", "DROP EXTENSION IF EXISTS plpgsql"),
    *(
        f"CREATE TABLE t (a {name})"
        for name in ("tsvector", "pg_catalog.daterange", "int4range[]", "varbit", "regconfig")
    ),
    *(
        f"CREATE TABLE t (a {name})"
        for name in ("bit(2)", "time with time zone", "time(1) with time zone[]", "_tsrange")
    ),
    "CREATE DOMAIN d AS tsquery",
    *(
        f"CREATE VIEW v AS SELECT ({text})::text"
        for text in (
            "to_tsvector('a')",
            "isempty(numrange(1, 2))",
            "'a'::text @@ 'a'::text",
            "'a' @@ 'a'",
            "NULL::tsrange",
        )
    ),
]


TRIED = frozen.Program("new-names", "0.1.1", TRY_EACH, make_input=lambda: NEW)
BOX = [
    "CREATE TABLE box (w int)",
    "CREATE FUNCTION area(b box) RETURNS int RETURN b.w",
    "CREATE TABLE shelf (b box DEFAULT '(2)'::box)",
    "INSERT INTO shelf DEFAULT VALUES",
    "CREATE VIEW v AS SELECT area(b) + area('(1)'::box) AS total FROM shelf",
]


@frozen.log_and_checkpoint("new-names", "0.1.1", SCHEMA.split(";")[:-1])
def test_stored_objects_keep_names_that_are_now_types(tmp_path, stored):
    folder = stored.unpack(tmp_path)
    with exdbsql.connect(folder) as connection:
        assert connection.execute(QUERY).fetchall() == [("up", "week", False, True, "up", 2)]
        connection.execute("CREATE TABLE more AS SELECT * FROM t")
        connection.execute("CREATE SCHEMA ext")
        connection.execute("CREATE EXTENSION vector SCHEMA ext")
        connection.execute("ALTER TABLE more ADD e ext.vector(1) DEFAULT '[1]'")
    with exdbsql.connect(folder) as connection:
        assert connection.execute("SELECT v::text, e::text FROM more").fetchall() == [("up", "[1]")]


@frozen.log_and_checkpoint("table-named-box", "0.3.0", BOX)
def test_a_stored_table_keeps_the_name_box(tmp_path, stored):
    with exdbsql.connect(stored.unpack(tmp_path)) as connection:
        connection.execute("CREATE OR REPLACE FUNCTION area(b box) RETURNS int RETURN -b.w")
        assert connection.execute("SELECT total, area('2,2,0,0'::pg_catalog.box) FROM v").fetchall() == [(-3, 4)]


def test_such_names_replay():
    database = Database(Dictionary())
    for text in SCHEMA.split(";")[:-2]:
        assert replay_text(database, text) is None, text


def test_what_the_release_rejects_stays_rejected():
    assert set(json.loads(TRIED.output).values()) == {False}
    assert [text for text in NEW if not replay_text(Database(Dictionary()), text)] == []
