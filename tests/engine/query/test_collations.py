"""ICU collations. The expected answers are those of PostgreSQL 15."""

import ctypes.util

import pytest

import exdbsql
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.model.entries.wire import table_from_wire, table_to_wire

pytestmark = pytest.mark.skipif(not any(map(ctypes.util.find_library, ("icui18n", "icucore"))), reason="needs ICU")

SETUP = [
    'CREATE TABLE t (id int PRIMARY KEY, sv text COLLATE "sv-x-icu" UNIQUE, de varchar(9) COLLATE "de-x-icu", c text)',
    "INSERT INTO t SELECT n, w, w, w FROM unnest(ARRAY['a', 'Z', 'ä', 'B', 'å', NULL]) WITH ORDINALITY AS u (w, n)",
    'CREATE VIEW v AS SELECT c COLLATE "de-x-icu" AS w FROM t',
]
POSTGRESQL_ANSWERS = {
    "SELECT sv FROM t ORDER BY sv": "a B Z å ä None",
    "SELECT id FROM t ORDER BY de DESC LIMIT 3": "6 2 4",
    "SELECT id FROM t ORDER BY sv LIMIT 2 FOR UPDATE": "1 4",
    "SELECT id FROM t ORDER BY sv FETCH FIRST 2 ROWS WITH TIES": "1 4",
    'SELECT sv FROM t ORDER BY sv COLLATE "C"': "B Z a ä å None",
    "SELECT w FROM v ORDER BY 1": "a å ä B Z None",
    "SELECT DISTINCT de || c FROM t ORDER BY 1": "aa åå ää BB ZZ None",
    "SELECT DISTINCT ON (sv) id FROM t ORDER BY sv, id": "1 4 2 5 3 6",
    "SELECT sv FROM t UNION SELECT 'b' ORDER BY 1": "a b B Z å ä None",
    "SELECT sv FROM t GROUP BY sv ORDER BY count(*), sv": "a B Z å ä None",
    "SELECT id FROM t WHERE sv BETWEEN 'b' AND 'å' ORDER BY id": "2 4 5",
    "SELECT id FROM t WHERE (sv, id) > ('B', 4) ORDER BY id": "2 3 5",
    "SELECT id FROM t ORDER BY (sv, id)": "1 4 2 5 3 6",
    "SELECT id FROM t ORDER BY ROW(de)": "1 5 3 4 2 6",
    "SELECT id FROM t WHERE sv < ANY (ARRAY['b', NULL])": "1",
    "SELECT id FROM t WHERE c >= ALL (SELECT de FROM t WHERE id < 6)": "2",
    "SELECT id FROM t WHERE sv = 'B' OR sv LIKE 'a%' ORDER BY id": "1 4",
    "SELECT array_agg(DISTINCT sv ORDER BY sv DESC)::text, count(DISTINCT sv) FROM t": "{NULL,ä,å,Z,B,a} 5",
    "SELECT id FROM t WHERE (sv, random()) > ('B', 2) ORDER BY id": "2 3 5",
    "SELECT min(sv) FROM t": "a",
    "SELECT max(sv), max(de), max(c), max(ARRAY[de])::text FROM t": "ä Z å {NULL}",
    "SELECT max(de) OVER (ORDER BY id), rank() OVER (ORDER BY sv) FROM t ORDER BY id": "a 1 Z 3 Z 5 Z 2 Z 4 Z 6",
    "SELECT string_agg(c, '' ORDER BY sv), string_agg(DISTINCT de, '' ORDER BY de) FROM t": "aBZåä aåäBZ",
    "SELECT rank('b') WITHIN GROUP (ORDER BY sv), percentile_disc(0) WITHIN GROUP (ORDER BY sv) FROM t": "2 a",
    "SELECT greatest(de, 'b') FROM t ORDER BY id": "b Z b B b b",
    "SELECT (SELECT sv FROM t WHERE id >= o.id ORDER BY sv LIMIT 1) FROM t o ORDER BY id": "a B B B å None",
    "SELECT w FROM t, unnest(ARRAY[sv]) w ORDER BY 1": "a B Z å ä None",
    "SELECT unnest(ARRAY[sv]) FROM t ORDER BY 1": "a B Z å ä None",
    "SELECT id FROM t ORDER BY nullif(sv || left(random()::text, 0), 'x')": "1 4 2 5 3 6",
    "WITH w AS MATERIALIZED (SELECT coalesce(de, 'c') AS x FROM t) SELECT x FROM w ORDER BY x": "a å ä B c Z",
    "WITH d AS (DELETE FROM t WHERE sv > 'b' RETURNING de) SELECT de FROM d ORDER BY 1": "å ä B Z",
    "INSERT INTO t VALUES (1, 'C') ON CONFLICT (id) DO UPDATE SET c = least(t.sv, excluded.sv) RETURNING c": "a",
    "SELECT upper('ßi' COLLATE \"de-x-icu\"), lower('I' COLLATE \"tr-x-icu\"), 'I' COLLATE \"tr-x-icu\" ILIKE 'i'": "SSI ı False",
    "SELECT sv < de FROM t": "42P22",
    'SELECT sv COLLATE "C" < de COLLATE "de-x-icu" FROM t': "42P21",
    "SELECT 'a' < 'b' COLLATE \"zz-x-icu\"": "42704",
    'CREATE TABLE u (n int COLLATE "sv-x-icu")': "42804",
}


@pytest.fixture
def con():
    with exdbsql.connect() as connection:
        for statement in SETUP:
            connection.execute(statement)
        connection.commit()
        yield connection
        connection.rollback()


def answer(con, sql):
    try:
        return " ".join(str(value) for row in con.execute(sql).fetchall() for value in row)
    except exdbsql.DatabaseError as error:
        return error.sqlstate


@pytest.mark.sampled
@pytest.mark.parametrize("sql", POSTGRESQL_ANSWERS)
def test_answer(con, sql):
    assert answer(con, sql) == POSTGRESQL_ANSWERS[sql]


def test_alter_type_sets_and_resets_the_collation(con):
    assert answer(con, "SELECT min(c), min(sv) FROM t") == "B a"
    con.execute("DROP VIEW v")
    con.execute('ALTER TABLE t ALTER c TYPE text COLLATE "und-x-icu", ALTER sv TYPE text')
    con.commit()
    assert answer(con, "SELECT min(c), min(sv) FROM t") == "a B"


def test_a_definition_cannot_depend_on_the_library(con):
    con.execute("""ALTER TABLE t ADD CHECK (sv <> '' AND lower(sv) COLLATE "C" > '0')""")
    assert answer(con, "ALTER TABLE t ADD CHECK (sv > '0')") == "0A000"


def test_checkpoints_and_snapshots_encode_the_collation():
    (statement,) = parse_ddl(SETUP[0])
    decoded = table_from_wire(table_to_wire(statement.table), {})
    assert [column.collation for column in decoded.columns] == [None, "sv-x-icu", "de-x-icu", None]


def test_the_collation_is_stored(tmp_path):
    with exdbsql.connect(tmp_path / "db") as con:
        for statement in (*SETUP, "COMMIT"):
            con.execute(statement)
    with exdbsql.connect(tmp_path / "db") as con:
        assert answer(con, "SELECT max(sv), max(de) FROM t") == "ä Z"
        assert 'sv text COLLATE "sv-x-icu"' in answer(con, "SHOW CREATE TABLE t")
