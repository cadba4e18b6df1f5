"""Values of regclass and "char" in parameters, results and COPY, and the OID of a renamed type."""

import struct

import pytest
from psycopg import generators


@pytest.fixture
def oid(pg):
    pg.execute('CREATE TEMP TABLE r (t regclass PRIMARY KEY, a regtype[], k "char")')
    return pg.execute("SELECT 'w'::regclass::oid").fetchone()[0]


def test_parameters_and_results(pg, oid):
    raw, packed = pg.pgconn, struct.pack("!I", oid)
    raw.prepare(b"p", b"INSERT INTO r VALUES ($1, $2, $3) RETURNING t, a, k, ROW(t)")
    raw.send_describe_prepared(b"p")  # The blocking call would keep the GIL from the server.
    (described,) = pg.wait(generators.execute(raw))
    assert [described.param_type(i) for i in range(3)] == [described.ftype(i) for i in range(3)] == [2205, 2211, 18]
    result = raw.exec_prepared(b"p", [packed, b"{int4}", b"\xc3"], [1, 0, 1])
    assert [result.get_value(0, i) for i in range(4)] == [b"w", b"{integer}", b"\\303", b"(w)"]
    result = raw.exec_params(b"SELECT * FROM r WHERE t = $1", [b"w"], [2205], result_format=1)
    assert [result.get_value(0, i)[-4:] for i in range(3)] == [packed, struct.pack("!I", 23), b"\xc3"]


@pytest.mark.parametrize("form", ["text", "csv", "binary"])
def test_copy(pg, oid, form):
    pg.execute("INSERT INTO r VALUES ('w', '{text,w}', 'é')")
    with pg.cursor().copy(f"COPY r TO STDOUT (FORMAT {form})") as copy:
        data = b"".join(copy)
    assert (struct.pack("!I", oid) if form == "binary" else b"{text,w}") in data
    pg.execute("TRUNCATE r")
    with pg.cursor().copy(f"COPY r FROM STDIN (FORMAT {form})") as copy:
        copy.write(data)
    assert pg.execute("SELECT t::oid, a::text, k::int FROM r").fetchall() == [(oid, "{text,w}", -61)]


def test_a_renamed_type_keeps_its_oid_on_the_wire(pg):
    def sent(name):
        query = f"SELECT x, ARRAY[x], ROW(x) FROM {name} x".encode()
        result = pg.pgconn.exec_params(query, [], result_format=1)
        return [(result.ftype(i), result.get_value(0, i)) for i in range(3)]

    pg.execute("INSERT INTO w VALUES (1)")
    before = sent("w")
    pg.execute("ALTER TABLE w RENAME TO renamed")
    assert sent("renamed") == before


def test_parameters_name_the_text_search_objects_of_users(pg):
    with pg.transaction(force_rollback=True):
        pg.execute("CREATE TEXT SEARCH CONFIGURATION mine (COPY = english)")
        pg.execute("CREATE TEXT SEARCH DICTIONARY plain (TEMPLATE = simple)")
        pg.execute("CREATE DOMAIN language AS regconfig; CREATE TYPE pair AS (c regconfig, n int)")
        pg.execute("CREATE TABLE k (c regconfig, a regconfig[], d language, p pair)")
        query = "SELECT to_tsvector(%s, %s)::text, ts_lexize(%s, 'A')"
        assert pg.execute(query, ["public.mine", "cats", "plain"]).fetchone() == ("'cat':1", ["a"])
        values = ("mine", "{mine,english}", "mine", "(mine,1)")
        insert = "INSERT INTO k VALUES (%s, %s, %s, %s) RETURNING c::text, a::text, d::text, p::text"
        assert pg.execute(insert, values).fetchone() == values
        (oid,) = pg.execute("SELECT oid FROM pg_ts_config WHERE cfgname = 'mine'").fetchone()
        pg.pgconn.send_query_params(b"SELECT $1::regconfig::text", [struct.pack("!I", oid)], None, [1])
        (result,) = pg.wait(generators.execute(pg.pgconn))
        assert result.get_value(0, 0) == b"mine"


def test_a_composite_parameter_takes_a_label_that_is_newer_than_its_statement(pg):
    pg.execute("CREATE TYPE temper AS ENUM ('calm'); CREATE TYPE tempered AS (t temper, n int)")
    pg.pgconn.send_prepare(b"p", b"SELECT $1::tempered::text")
    pg.wait(generators.execute(pg.pgconn))
    pg.execute("ALTER TYPE temper ADD VALUE 'hot'")
    pg.pgconn.send_query_prepared(b"p", [b"(hot,1)"])
    (result,) = pg.wait(generators.execute(pg.pgconn))
    pg.execute("DROP TYPE tempered, temper")
    assert result.get_value(0, 0) == b"(hot,1)"


def test_a_binary_composite_with_an_enum_keeps_its_instant(pg):
    pg.execute("CREATE TYPE shift AS ENUM ('day'); CREATE TYPE begun AS (s shift, t timestamptz)")
    packed = pg.execute("SELECT '(day,2020-01-02 00:00+00)'::begun", binary=True).pgresult.get_value(0, 0)
    pg.execute("SET DateStyle = SQL; SET TimeZone = 'Asia/Kolkata'")
    pg.pgconn.send_query_params(b"SELECT ($1::begun).t::text", [packed], None, [1])
    (result,) = pg.wait(generators.execute(pg.pgconn))
    pg.execute("DROP TYPE begun, shift")
    assert result.get_value(0, 0) == b"01/02/2020 05:30:00 IST"
