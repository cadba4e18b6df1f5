"""Names and strings of a statement have no meaning in generated code."""

import json

import pytest

import exdbsql
from exdbsql.engine.query.codegen.namespace import Namespace

TEXTS = ["{0!r:.1}+str(6*7)+{0!r:.1}", "{", "it's", 'a"b', "\\", "a\nb", "txn.x", ":=", "\ufb01", "x\xb2", "_0", "p1"]


@pytest.fixture
def con():
    connection = exdbsql.connect()
    connection.autocommit = True
    yield connection
    connection.close()


def quoted(text, quote='"'):
    return quote + text.replace(quote, quote * 2) + quote


@pytest.mark.parametrize("alias", ["p0", "p1", "p2", "row", "key", "_", "_1", "cte_1"])
def test_an_alias_is_not_a_variable(con, alias):
    con.execute("CREATE TABLE person (id integer PRIMARY KEY, name text, age integer)")
    con.execute("INSERT INTO person VALUES (1, 'a', 20), (2, 'b', 30), (3, 'c', 5)")
    con.execute(f"DELETE FROM person {quoted(alias)} WHERE age > 10 AND name <> 'b'")
    con.execute(f"UPDATE person {quoted(alias)} SET age = 1, name = 'z' WHERE age = 5")
    assert con.execute("SELECT * FROM person ORDER BY id").fetchall() == [(2, "b", 30), (3, "z", 1)]


@pytest.mark.parametrize("text", TEXTS)
def test_json_keys(con, text):
    query = f"SELECT to_json(t)::text, to_jsonb(t)::text FROM (SELECT 1 AS {quoted(text)}) t"
    assert list(map(json.loads, con.execute(query).fetchone())) == [{text: 1}] * 2


@pytest.mark.sampled
@pytest.mark.parametrize("text", TEXTS)
def test_constraints_defaults_locks_and_shortcuts(con, text):
    name, literal = quoted(text), quoted(text, "'")
    check = f"CONSTRAINT {name} CHECK ({name} <> 'no')"
    con.execute(f"CREATE TABLE {name} (id integer PRIMARY KEY, {name} text NOT NULL DEFAULT {literal} {check})")
    con.execute(f"CREATE INDEX i ON {name} (({name} || {literal})) WHERE {name} <> {literal}")
    con.cursor().executemany(f"INSERT INTO {name} (id) VALUES (?)", [(i,) for i in range(20)])
    con.cursor().executemany(f"UPDATE {name} SET {name} = ? WHERE id = ?", [("x", i) for i in range(1, 20)])
    assert con.execute(f"SELECT * FROM {name} WHERE {name} <> 'x' FOR UPDATE SKIP LOCKED").fetchall() == [(0, text)]
    with pytest.raises(exdbsql.IntegrityError) as raised:
        con.execute(f"UPDATE {name} SET {name} = 'no' WHERE id = 1")
    assert (raised.value.table, raised.value.constraint) == (text, text)


@pytest.mark.parametrize("text", TEXTS)
def test_enum_types_and_labels(con, text):
    name, literal = quoted(text), quoted(text, "'")
    con.execute(f"CREATE TYPE {name} AS ENUM ({literal})")
    query = f"SELECT x::{name}::text, enum_first(NULL::{name})::text FROM (SELECT {literal}::text AS x) t"
    assert con.execute(query).fetchall() == [(text, text)]


def test_types_with_similar_names_keep_their_own_labels(con):
    con.execute("""CREATE TYPE "a b" AS ENUM ('x')""")
    con.execute("CREATE TYPE a_b AS ENUM ('y')")
    query = """SELECT x::"a b"::text, y::a_b::text FROM (VALUES ('x', 'y')) t (x, y)"""
    assert con.execute(query).fetchall() == [("x", "y")]


def test_two_record_functions_keep_their_own_columns(con):
    query = """SELECT * FROM jsonb_to_record('{"a": 1}') x (a integer), jsonb_to_record('{"b": "c"}') y (b text)"""
    assert con.execute(query).fetchall() == [(1, "c")]


@pytest.mark.parametrize("text", TEXTS)
def test_a_string_in_a_template_is_bound(text):
    namespace = Namespace()
    lines = ["def run(x):", "    return " + namespace.fill(f"({text!r}, {{0}})", ["x"])]
    assert namespace.function("run", lines)(1) == (text, 1)
    assert repr(text) in namespace.listing(lines)


@pytest.mark.parametrize("code", ["'a'", '"a"', "1  # a", "\ufb01"])
def test_source_with_text_is_not_compiled(code):
    with pytest.raises(AssertionError, match="not bound"):
        Namespace().function("run", [f"def run(): return {code}"])


def test_named_tuples_with_names_that_python_normalises():
    row = exdbsql.namedtuple_row(["fi", "\ufb01", "\uff2eone", "\xb5g"])((1, 2, 3, 4))
    assert row._asdict() == {"fi": 1, "_1": 2, "_2": 3, "\xb5g": 4}
