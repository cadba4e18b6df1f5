"""The names of new types and functions stay free for stored data, and old logs do not know the new ones."""

import json

import pytest
import released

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
STORE = """
from pathlib import Path
from exdbsql.engine.durability.storage import Storage
for source in ("log", "checkpoint"):
    with exdbsql.connect(f"{sys.argv[1]}/{source}") as connection:
        connection.autocommit = True
        for statement in sys.argv[2].split(";")[:-1]:
            connection.execute(statement)
storage = Storage.open(Path(sys.argv[1], "checkpoint"))
storage.write_checkpoint()
storage.close()
"""
REFUSED = """
import json
connection = exdbsql.connect()
connection.autocommit = True
accepted = []
for text in sys.argv[1:]:
    try:
        accepted.append(connection.execute(text) and text)
    except exdbsql.Error:
        pass
print(json.dumps(accepted))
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


@pytest.mark.slow
def test_stored_objects_keep_names_that_are_now_types(tmp_path):
    released.run(STORE, tmp_path, SCHEMA, commit=released.LEVEL_1_COMMIT)
    for source in ("log", "checkpoint"):
        with exdbsql.connect(tmp_path / source) as connection:
            assert connection.execute(QUERY).fetchall() == [("up", "week", False, True, "up", 2)]
            connection.execute("CREATE TABLE more AS SELECT * FROM t")
            connection.execute("CREATE SCHEMA ext")
            connection.execute("CREATE EXTENSION vector SCHEMA ext")
            connection.execute("ALTER TABLE more ADD e ext.vector(1) DEFAULT '[1]'")
        with exdbsql.connect(tmp_path / source) as connection:
            assert connection.execute("SELECT v::text, e::text FROM more").fetchall() == [("up", "[1]")]


@pytest.mark.slow
def test_a_stored_table_keeps_the_name_box(tmp_path):
    schema = """CREATE TABLE box (w int); CREATE FUNCTION area(b box) RETURNS int RETURN b.w;
        CREATE TABLE shelf (b box DEFAULT '(2)'::box); INSERT INTO shelf DEFAULT VALUES;
        CREATE VIEW v AS SELECT area(b) + area('(1)'::box) AS total FROM shelf;"""
    released.run(STORE, tmp_path, schema, commit=released.LEVEL_3_COMMIT)
    for source in ("log", "checkpoint"):
        with exdbsql.connect(tmp_path / source) as connection:
            connection.execute("CREATE OR REPLACE FUNCTION area(b box) RETURNS int RETURN -b.w")
            assert connection.execute("SELECT total, area('2,2,0,0'::pg_catalog.box) FROM v").fetchall() == [(-3, 4)]


def test_such_names_replay():
    database = Database(Dictionary())
    for text in SCHEMA.split(";")[:-2]:
        assert replay_text(database, text) is None, text


@pytest.mark.slow
def test_what_the_release_rejects_stays_rejected():
    assert json.loads(released.run(REFUSED, *NEW, commit=released.LEVEL_1_COMMIT)) == []
    assert [text for text in NEW if not replay_text(Database(Dictionary()), text)] == []
