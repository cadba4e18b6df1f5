"""The FunctionCall message, and large objects as a client sees them."""

import os
import socket
import struct

import psycopg
import pytest


def call(con, name, *arguments, form=1):
    """Send the message on the socket of an idle connection. Return the result, or the SQLSTATE."""
    (oid,) = con.execute("SELECT oid FROM pg_proc WHERE proname = %s", (name,)).fetchone() or (1,)
    values = [struct.pack("!i", one) if isinstance(one, int) else one for one in arguments]
    body = struct.pack("!Ihhh", oid, 1, form, len(values))
    body += b"".join(struct.pack("!i", len(one)) + one for one in values) + struct.pack("!h", form)
    answers = {}
    with socket.socket(fileno=os.dup(con.fileno())) as raw, raw.makefile("rb") as stream:
        raw.settimeout(30)
        raw.sendall(b"F" + struct.pack("!i", len(body) + 4) + body)
        while b"Z" not in answers:
            kind, length = struct.unpack("!ci", stream.read(5))
            answers[kind] = stream.read(length - 4)
    return answers[b"V"][4:] if b"V" in answers else answers[b"E"].split(b"\0C")[1][:5].decode()


def test_calls_in_both_formats(pg):
    data = bytes(range(256)) * 50
    pg.execute("BEGIN")
    oid = call(pg, "lo_creat", -1)
    descriptor = call(pg, "lo_open", oid, 0x60000)
    assert call(pg, "lowrite", descriptor, data) == struct.pack("!i", len(data))
    assert call(pg, "lo_lseek64", b"0", b"-3", b"2", form=0) == b"12797"
    assert call(pg, "loread", descriptor, 10) == data[-3:]
    pages = pg.execute(f"SELECT data FROM pg_largeobject WHERE loid = {int.from_bytes(oid)}")
    assert b"".join(page for (page,) in pages) == data


def test_errors_keep_the_connection(pg):
    assert [call(pg, "lo_close", 5), call(pg, "lo_close"), call(pg, "absent")] == ["42704", "08P01", "42883"]


def test_objects_belong_to_their_database(conninfo):
    def run(database, sql="SELECT lo_get(oid) FROM pg_largeobject_metadata"):
        with psycopg.connect(conninfo, dbname=database, autocommit=True) as con:
            cursor = con.execute(sql)
            return cursor.description and cursor.fetchall()

    run("test", "CREATE DATABASE one")
    run("one", "CREATE ROLE ann")
    run("one", "SET ROLE ann; SELECT lo_from_bytea(1, 'a')")
    run("test", "ALTER DATABASE one RENAME TO two")
    run("test", "CREATE DATABASE one")
    assert (run("test"), run("one"), run("two")) == ([], [], [(b"a",)])
    with pytest.raises(psycopg.errors.DependentObjectsStillExist):
        run("test", "DROP ROLE ann")
    for sql in "DROP DATABASE one", "DROP DATABASE two", "DROP ROLE ann", "CREATE DATABASE one":
        run("test", sql)
    assert run("one") == []
