"""Composite values in the Python driver, in storage and on other nodes."""

from contextlib import closing, nullcontext
from datetime import date
from decimal import Decimal

import pytest

import exdbsql
from exdbsql.schema.types import codec
from exdbsql.schema.types.composite_types import MAX_NESTING

from .durable import opened, state_after_crash, state_of

TYPES = [
    "CREATE TYPE mood AS ENUM ('sad', 'ok')",
    "CREATE DOMAIN positive AS int CHECK (VALUE > 0)",
    "CREATE TYPE part AS (n positive, price numeric(5,2))",
    "CREATE TYPE item AS (m mood, day date, parts part[])",
]
ITEM = ("ok", date(2024, 2, 3), [(1, Decimal("2.50")), None])
AS_JSON = '{"m":"ok","day":"2024-02-03","parts":[{"n":1,"price":2.50},null]}'


def run(con, *statements):
    con.autocommit = True
    for statement in statements:
        con.execute(statement)


def with_item(con, kind=""):
    run(con, *TYPES, f"CREATE {kind} TABLE sale (id int PRIMARY KEY, what item)")
    con.execute("INSERT INTO sale VALUES (1, ?)", [ITEM])


def as_json(con):
    return [text for (text,) in con.execute("SELECT to_json(what)::text FROM sale ORDER BY what")]


def test_tuples_are_parameters_and_records_are_results(con):
    with_item(con)
    cursor = con.execute("SELECT what, (what).parts FROM sale WHERE what = ?", [ITEM])
    what, parts = cursor.fetchone()
    assert [column[1] for column in cursor.description] == ["item", "part[]"]
    assert (what, what.names, parts[0].names) == (ITEM, ("m", "day", "parts"), ("n", "price"))
    con.executemany("INSERT INTO sale VALUES (?, ?)", [(2, what), (3, {"m": "sad"}), (4, "(sad,2020-01-01,)")])
    assert con.execute("SELECT id FROM sale ORDER BY what, id").fetchall() == [(4,), (3,), (1,), (2,)]
    assert con.execute("SELECT sum(n) FROM unnest(?::part[])", [[(1, 2), (3, 4)]]).fetchone() == (4,)
    con.execute("INSERT INTO sale VALUES (5, ROW(?, ?, ?))", ["ok", date(2024, 2, 3), ITEM[2]])
    assert con.execute("SELECT what FROM sale WHERE id = 5").fetchone() == (ITEM,)


@pytest.mark.sampled
@pytest.mark.parametrize(
    ("value", "state"),
    [(("ok",), "42846"), (5, "42804"), ({"mode": 1}, "42804"), (("no", None, None), "22P02"),
     (("ok", None, [(0, 1)]), "23514"), (("ok", None, [(1, 1000)]), "22003")],
)  # fmt: skip
def test_a_parameter_that_does_not_fit(con, value, state):
    with_item(con)
    with pytest.raises(exdbsql.Error) as caught:
        con.executemany("INSERT INTO sale VALUES (?, ?)", [(n, value) for n in range(2, 40)])
    assert caught.value.sqlstate == state
    assert as_json(con) == [AS_JSON]


def test_clients_get_the_extension_of_plain_records():
    with exdbsql.connect() as con:
        with_item(con)
        row = con.execute("SELECT ARRAY[ROW(what)] FROM sale").fetchone()
    stored, sent = (codec.unpack(pack(row))[0][0][0] for pack in (codec.pack, codec.pack_for_client))
    assert stored == sent == ITEM
    assert (stored.shape.composite.name, sent.shape.composite, sent[2][0].shape.composite) == ("item", None, None)


@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_values_keep_their_types_on_disk(tmp_path, has_checkpoint):
    exdbsql.connect(tmp_path / "db").close()
    with closing(opened(tmp_path / "db")) as database, closing(database.connect()) as con:
        with_item(con)
        run(con, "CREATE TABLE archive AS SELECT sale FROM sale", "CREATE UNIQUE INDEX ON sale (what)")
        if has_checkpoint:
            database.storage.write_checkpoint()
    with closing(exdbsql.connect(tmp_path / "db")) as con:
        assert as_json(con) == [AS_JSON]
        assert con.execute("SELECT count(*) FROM archive a JOIN sale s ON a.sale = s").fetchone() == (1,)
        with pytest.raises(exdbsql.IntegrityError):
            con.execute("INSERT INTO sale VALUES (2, ?)", [ITEM])


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["REPLICATED", "LOCAL", "DISTRIBUTED"])
def test_every_node_converts_its_rows(nodes, kind):
    first, second = (node.connect() for node in nodes[:2])
    with_item(first, kind)
    run(second, 'INSERT INTO sale VALUES (2, \'(sad,,"{""(2,)""}")\')')
    run(
        first,
        "ALTER TYPE part ADD ATTRIBUTE note text",
        "ALTER TYPE part RENAME ATTRIBUTE n TO count",
        "ALTER TYPE mood ADD VALUE 'bad' BEFORE 'sad'",
        "ALTER TYPE part RENAME TO piece",
    )
    second.execute("INSERT INTO sale (id, what.m) VALUES (3, 'bad')")
    assert as_json(second)[:2] == [
        '{"m":"bad","day":null,"parts":null}',
        '{"m":"sad","day":null,"parts":[{"count":2,"price":null,"note":null}]}',
    ]
    if kind == "REPLICATED":
        first.execute("ALTER TYPE item DROP ATTRIBUTE day")
        assert as_json(second)[0] == '{"m":"bad","parts":null}'
    else:
        with pytest.raises(exdbsql.DdlNotSupportedError, match="DROP ATTRIBUTE"):
            first.execute("ALTER TYPE item DROP ATTRIBUTE day")


@pytest.mark.parametrize(
    "statement",
    [
        "ALTER TYPE part DROP ATTRIBUTE price, ADD ATTRIBUTE price numeric(5,2)",
        "ALTER TYPE part ADD ATTRIBUTE more positive",
        "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'",
        "ALTER DOMAIN positive SET NOT NULL",
        "DROP TYPE mood CASCADE",
        "DROP DOMAIN positive CASCADE",
        "ALTER TABLE sale DROP COLUMN id",
        "CREATE TABLE of_view (v shown)",
        "CREATE TEMP TABLE of_table (s sale)",
    ],
)
def test_changes_that_stored_values_cannot_follow_are_refused(statement):
    with exdbsql.connect() as con:
        with_item(con)
        run(con, "CREATE TABLE archive AS SELECT sale FROM sale", "CREATE VIEW shown AS SELECT 1 AS a")
        with pytest.raises(exdbsql.NotSupportedError):
            con.execute(statement)
        assert as_json(con) == [AS_JSON]


def test_cached_plans_follow_a_type(con):
    run(con, "CREATE TYPE pair AS (a int)", "CREATE TABLE r (a int)", "CREATE VIEW v AS SELECT 1 AS a")
    run(con, "CREATE TYPE outside AS (p pair, r r)")
    queries = [
        f'SELECT to_jsonb(json_populate_record(NULL::{t}, \'{{"p": {{}}, "r": {{}}}}\'))::text'
        for t in ("outside", "r", "v")
    ]
    assert not any('"b"' in con.execute(query).fetchone()[0] for query in queries)
    run(con, "ALTER TYPE pair ADD ATTRIBUTE b int", "ALTER TABLE r ADD b int")
    run(con, "CREATE OR REPLACE VIEW v AS SELECT 1 AS a, 2 AS b")
    assert [con.execute(query).fetchone()[0].count('"b"') for query in queries] == [2, 1, 1]


def test_nesting_has_a_limit():
    with exdbsql.connect() as con:
        run(con, "CREATE TYPE t1 AS (a int)", *(f"CREATE TYPE t{n + 1} AS (a t{n}[])" for n in range(1, MAX_NESTING)))
        run(con, "CREATE TYPE flat AS (a int)")
        for statement in (f"CREATE TYPE deeper AS (a t{MAX_NESTING})", "ALTER TYPE t1 ADD ATTRIBUTE b flat"):
            with pytest.raises(exdbsql.Error) as caught:
                con.execute(statement)
            assert caught.value.sqlstate == "54001"


def test_a_view_keeps_the_fields_that_it_was_created_with(con):
    run(con, "CREATE TYPE pair AS (a int, b int)", "CREATE VIEW v AS SELECT (p).* FROM (SELECT NULL::pair AS p) s")
    con.execute("ALTER TYPE pair ADD ATTRIBUTE c int")
    with pytest.raises(exdbsql.ProgrammingError, match="view v depends on column a"):
        con.execute("ALTER TYPE pair DROP ATTRIBUTE a")
    con.execute("ALTER TYPE pair RENAME ATTRIBUTE a TO z")
    assert [column[0] for column in con.execute("SELECT * FROM v").description] == ["a", "b"]


def test_values_of_an_earlier_definition_are_not_stored(database):
    with closing(database.connect()) as one, closing(database.connect()) as other:
        run(one, "CREATE TYPE pair AS (a int)", "CREATE TABLE kept (p pair)")
        run(other, "CREATE TEMP TABLE own AS SELECT ROW(1)::pair AS p")
        one.execute("ALTER TYPE pair ADD ATTRIBUTE b int")
        with pytest.raises(exdbsql.ProgrammingError, match="cannot cast type record to pair"):
            other.execute("INSERT INTO kept SELECT p FROM own")


@pytest.mark.sampled
@pytest.mark.parametrize("use", ["CREATE TABLE late AS SELECT sale FROM sale", "CREATE TYPE late AS (i item)"])
@pytest.mark.parametrize("is_use_first", [False, True])
def test_a_new_use_beside_a_concurrent_change(nodes, use, is_use_first):
    first, second = (node.connect() for node in nodes[:2])
    with_item(first)
    statements = [use, "ALTER TYPE part ADD ATTRIBUTE note text"][:: 1 if is_use_first else -1]
    run(second, "BEGIN", statements[1])
    first.execute(statements[0])
    try:
        second.execute("COMMIT")
    except exdbsql.ConflictError:
        second.execute(statements[1])
    value = (
        "late FROM late" if "TABLE" in use else """json_populate_record(NULL::late, '{"i": {"parts": [{}]}}') AS late"""
    )
    for con in (first, second):
        assert '"note":null' in con.execute(f"SELECT to_json(late)::text FROM (SELECT {value}) s").fetchone()[0]


@pytest.mark.parametrize(
    "user",
    [
        "CREATE VIEW z AS SELECT ('(5,6)'::p).y",
        "CREATE FUNCTION z() RETURNS int RETURN (ROW(5, 6)::p).y",
        "CREATE TABLE z (a int DEFAULT ('(5,6)'::p).y)",
    ],
)
@pytest.mark.parametrize(
    ("create", "alter"),
    [("TYPE p AS", "TYPE p DROP ATTRIBUTE x, ADD ATTRIBUTE w int"), ("TABLE p", "TABLE p DROP x, ADD w int")],
)
def test_stored_values_do_not_move_to_other_fields(create, alter, user):
    con = exdbsql.connect()
    con.autocommit = True
    for sql in (f"CREATE {create} (x int, y int)", "CREATE VIEW by_name AS SELECT (NULL::p).y", user):
        con.execute(sql)
    with pytest.raises(exdbsql.NotSupportedError, match="by position"):
        con.execute(f"ALTER {alter}")
    con.execute(f"DROP {user.split()[1]} z")
    con.execute(f"ALTER {alter}")
    con.close()


WITH_EXTENSION = [
    "CREATE SCHEMA s",
    "CREATE ROLE installer SUPERUSER",
    "SET ROLE installer",
    "CREATE EXTENSION citext SCHEMA s",
    "RESET ROLE",
    "CREATE TYPE p AS (a int, b s.citext, c int)",
    "CREATE TYPE nest AS (ps p[])",
]
DROP_EXTENSION = "DROP EXTENSION citext CASCADE"
DROP_ATTRIBUTE = "ALTER TYPE p DROP ATTRIBUTE b CASCADE"
INSERT_FIELDS = "INSERT INTO u (x, n, z) SELECT x, ROW(ARRAY[x])::nest, 4 FROM (SELECT (1, 'b', 3)::p AS x) one"
READ_FIELDS = "SELECT (x).c, (n).ps[1].c, z FROM u"


def with_fields(con, kind="", options=""):
    columns = "y s.citext GENERATED ALWAYS AS ((x).b) STORED, x p, n nest, z int"
    run(con, *WITH_EXTENSION, f"CREATE {kind} TABLE u ({columns}) {options}", INSERT_FIELDS)


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["", "TEMP", "LOCAL"])
@pytest.mark.parametrize(
    "drop", [DROP_EXTENSION, DROP_ATTRIBUTE, "DROP SCHEMA s CASCADE", "DROP OWNED BY installer CASCADE"]
)
def test_one_statement_drops_a_column_and_a_field(con, drop, kind):
    with_fields(con, kind)
    run(con, "BEGIN", INSERT_FIELDS, drop, "COMMIT")
    assert con.execute(READ_FIELDS).fetchall() == [(3, 3, 4)] * 2


@pytest.mark.sampled
@pytest.mark.parametrize("storage", ["memory", "disk"])
@pytest.mark.parametrize("drops", [[DROP_EXTENSION], [DROP_ATTRIBUTE], ["ALTER TABLE u DROP y", DROP_EXTENSION]])
def test_recovery_replaces_a_field(tmp_path, drops, storage):
    exdbsql.connect(tmp_path / "db").close()
    with closing(opened(tmp_path / "db")) as database, closing(database.connect()) as con:
        with_fields(con, options=f"WITH (storage = {storage})")
        run(con, "BEGIN", *drops, "ALTER TYPE p ADD ATTRIBUTE d int", "COMMIT")
        assert con.execute(READ_FIELDS).fetchall() == [(3, 3, 4)]
        assert state_after_crash(tmp_path / "db") == state_of(database)


@pytest.mark.sampled
@pytest.mark.parametrize("kind", ["REPLICATED", "LOCAL"])
@pytest.mark.parametrize("drop", [DROP_EXTENSION, DROP_ATTRIBUTE])
def test_a_cluster_drops_a_field_only_from_replicated_rows(nodes, drop, kind):
    first, second = (node.connect() for node in nodes[:2])
    with_fields(first, kind)
    run(second, INSERT_FIELDS)
    with pytest.raises(exdbsql.DdlNotSupportedError) if kind == "LOCAL" else nullcontext():
        first.execute(drop)
    assert set(second.execute(READ_FIELDS)) == {(3, 3, 4)}


@pytest.mark.sampled
@pytest.mark.parametrize("key", ["UNIQUE", "PRIMARY KEY"])
def test_keys_must_differ_without_a_dropped_field(con, key):
    run(con, *WITH_EXTENSION, f"CREATE TABLE u (x p {key})", "INSERT INTO u VALUES ((1, 'a', 3)), ((1, 'b', 3))")
    con.execute("BEGIN")
    with pytest.raises(exdbsql.IntegrityError):
        con.execute(DROP_EXTENSION)
