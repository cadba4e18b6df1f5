"""Objects keep their OIDs, and no two relations share one."""

from contextlib import closing

import pytest

import exdbsql
from exdbsql.commands.definitions import ddl
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl import transactional
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.dictionary_wire import dictionary_for_client, dictionary_from_wire
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.model.delta import apply_delta, delta_between, delta_from_wire, delta_to_wire
from exdbsql.schema.model.entries.oids import derived_oid
from exdbsql.schema.structures.copies import replace

CREATE = "CREATE TABLE a (x int);"
RENAME = CREATE + "ALTER TABLE a RENAME TO b;"


def after(script):
    return Dictionary().with_all(parse_ddl(script))


@pytest.fixture
def con():
    with closing(exdbsql.connect()) as connection:
        connection.autocommit = True
        connection.execute(CREATE)
        yield connection


@pytest.mark.parametrize("last", ["DROP TABLE b", "ALTER TABLE b RENAME TO a", "DROP SCHEMA public CASCADE"])
def test_unneeded_seeds_are_removed(last):
    assert after(RENAME).oids and not after(RENAME + last).oids


def test_names_with_one_hash_get_different_oids():
    assert derived_oid("class", "plumless") == derived_oid("class", "buckeroo")
    oid_of = after("CREATE TABLE plumless (); CREATE SEQUENCE buckeroo").oid_of
    assert oid_of.relation("plumless") == derived_oid("class", "plumless") != oid_of.relation("buckeroo")


@pytest.mark.parametrize(("first", "second"), [(CREATE, RENAME), (RENAME, CREATE)])
def test_concurrent_transactions_cannot_take_one_oid(first, second):
    delta = delta_from_wire(delta_to_wire(delta_between(Dictionary(), after(second))))
    with pytest.raises(ConflictError, match="OID"):
        apply_delta(after(first), delta)


def test_a_renamed_database_keeps_its_objects(con):
    con.execute("CREATE DATABASE one")
    with closing(con.session.open_sibling("one")) as session:
        session.run("CREATE TABLE t AS SELECT 'pg_am'::regclass AS r, 'public'::regnamespace AS n")
        session.run("ALTER TABLE t ADD d information_schema.yes_or_no DEFAULT 'NO'")
        session.run("UPDATE t SET r = 't'")
        session.run("ALTER SCHEMA public RENAME TO s")
        session.commit()
    con.execute("ALTER DATABASE one RENAME TO two")
    with closing(con.session.open_sibling("two")) as session:
        assert session.run("TABLE s.t")[1] == [("s.t", "s", "NO")]


def test_a_rename_of_an_older_log_records_nothing():
    assert not Dictionary().with_all(replace(one, keeps_oids=False) for one in parse_ddl(RENAME)).oids


def test_a_block_keeps_a_label_that_was_renamed_without_history(con, monkeypatch):
    """Level 3 recorded neither the renames of labels nor the order of unique keys."""
    for module in (ddl, transactional):
        monkeypatch.setattr(module, "with_history", lambda statement: statement)
    con.execute("ALTER TABLE a ADD UNIQUE (x)")
    con.execute("ALTER TABLE a ADD PRIMARY KEY (x)")
    con.execute("CREATE TYPE e AS ENUM ('old')")
    con.execute("CREATE TABLE t (e e)")
    con.execute(
        "DO $$DECLARE x e := 'old'; BEGIN ALTER TYPE e RENAME VALUE 'old' TO 'new'; INSERT INTO t VALUES (x); END$$"
    )
    assert dict(con.session.dictionary.oids) == {("label", "e", "new"): "old"}
    assert con.execute("TABLE t").fetchall() == [("new",)]


@pytest.mark.parametrize("kind", ["regclass[]", '"char"', "information_schema.yes_or_no"])
def test_a_client_reads_columns_with_the_types_of_the_catalogs(kind):
    made = after(f"CREATE TABLE t (c {kind})")
    packed = dictionary_for_client(made)
    assert dictionary_from_wire(Dictionary, packed).tables == made.tables


def test_the_driver_takes_names_or_oids_and_returns_strings(con):
    con.execute("CREATE TABLE t (r regclass PRIMARY KEY, rs regclass[])")
    con.executemany("INSERT INTO t VALUES (?, ?)", [("a", ["t"]), (1259, [1259])])
    con.execute("INSERT INTO t VALUES " + ", ".join(f"('{n}', '{{a}}')" for n in range(1, 40)))
    for key, row in (("a", ("a", ["t"])), (1259, ("pg_class", ["pg_class"]))):
        cursor = con.execute("SELECT * FROM t WHERE r = ?", (key,))
        name, names = cursor.fetchone()
        assert (name, list(names)) == row and type(name) is str and cursor.description[0][1] == "text"
    names = ", ".join(["'a'", "'pg_class'"] * 20)
    assert con.execute(f"SELECT count(*) FROM t WHERE r IN ({names})").fetchall() == [(2,)]


def test_a_value_still_serves_as_text(con):
    query = "SELECT upper(pg_typeof(1)), pg_typeof(1) LIKE 'int%', 1259::regclass = 'gone', pg_typeof(1) = 'a'::text"
    assert con.execute(query).fetchall() == [("INTEGER", True, False, False)]
    query = "SELECT coalesce(to_regclass('gone'), 'none'), string_agg(pg_typeof(1), ','), pg_typeof(1) || 1"
    assert con.execute(query).fetchall() == [("none", "integer", "integer1")]


def test_a_start_up_schema_may_name_objects():
    schema = after(RENAME + """CREATE TABLE w (r regclass DEFAULT 'b', k "char", d information_schema.yes_or_no)""")
    with Database("x", Engine(schema)) as database, database.connect() as con:
        assert con.execute("INSERT INTO w DEFAULT VALUES RETURNING *").fetchall() == [("b", None, None)]
