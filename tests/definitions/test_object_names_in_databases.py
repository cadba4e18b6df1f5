"""Temporary tables and trigger conditions find the objects of their own database. The answers are PostgreSQL's."""

import pytest

import exdbsql
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.query.dictionary import Dictionary

OBJECTS = """CREATE SCHEMA s; CREATE TABLE t (a int); CREATE TABLE s.u (a int); CREATE TYPE e AS ENUM ('x');
CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'"""
NAMES = {
    "'t'::regclass::text": "t",
    "'s.u'::regclass::text": "s.u",
    "('s.' || 'u')::regclass::text": "s.u",
    "'e'::regtype::text": "e",
    "'s'::regnamespace::text": "s",
}


@pytest.fixture(params=["main", "shop"])
def con(request):
    with Database("main", Engine(Dictionary())) as database:
        with database.connect() as first:
            first.autocommit = True
            first.execute("CREATE DATABASE shop")
        with database.connect(request.param) as made:
            made.autocommit = True
            for sql in OBJECTS.split(";", 4):
                made.execute(sql)
            yield made


@pytest.mark.parametrize(("value", "name"), NAMES.items())
def test_a_temporary_table(con, value, name):
    con.execute(f"CREATE TEMP TABLE w (a text DEFAULT {value} CHECK (a = {value}), b text)")
    con.execute("INSERT INTO w DEFAULT VALUES")
    con.execute(f"ALTER TABLE w ADD c text DEFAULT {value}")
    con.execute(f"ALTER TABLE w ALTER b TYPE text USING {value}")
    assert con.execute("TABLE w").fetchall() == [(name, name, name)]
    with pytest.raises(exdbsql.IntegrityError):
        con.execute("INSERT INTO w VALUES ('other')")


def test_a_temporary_table_prints_under_the_search_path(con):
    con.execute("CREATE TEMP TABLE w (a text DEFAULT 't'::regclass::text, b text DEFAULT 's.u'::regclass::text)")
    con.execute("INSERT INTO w DEFAULT VALUES")
    con.execute("SET search_path = s")
    con.execute("INSERT INTO w DEFAULT VALUES")
    assert con.execute("TABLE w").fetchall() == [("t", "s.u"), ("public.t", "u")]


def test_a_temporary_table_follows_renames(con):
    generated = "o oid GENERATED ALWAYS AS ('t'::regclass::oid) STORED"
    con.execute(f"CREATE TEMP TABLE w (own regclass DEFAULT 'w'::regclass, {generated})")
    con.execute("CREATE INDEX ON w (own) WHERE o <> 's.u'::regclass")
    for sql in ("ALTER TABLE t RENAME TO k", "ALTER TABLE s.u RENAME TO v"):
        con.execute("INSERT INTO w DEFAULT VALUES")
        con.execute(sql)
    con.execute("ALTER TABLE w RENAME TO z")
    con.execute("INSERT INTO z DEFAULT VALUES")
    assert con.execute("SELECT own::text, o::regclass::text FROM z").fetchall() == [("z", "k")] * 3


@pytest.mark.parametrize("kind", ["TABLE", "TEMP TABLE"])
@pytest.mark.parametrize(("value", "name"), [*NAMES.items(), ("to_regclass('s.u')::text", "s.u")])
def test_the_condition_of_a_trigger(con, kind, value, name):
    con.execute(f"CREATE {kind} w (a text)")
    con.execute(f"CREATE TRIGGER g BEFORE INSERT ON w FOR EACH ROW WHEN (new.a = {value}) EXECUTE FUNCTION skip()")
    assert con.execute(f"INSERT INTO w VALUES ('{name}'), ('other') RETURNING a").fetchall() == [("other",)]
