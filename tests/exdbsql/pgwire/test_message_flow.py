"""Message sequences, valid and malformed, on a plain socket."""

import contextlib
import os
import random
import socket
import struct

import psycopg
import pytest
from hypothesis import given
from hypothesis import strategies as st

from exdbsql.pgwire import frontend
from exdbsql.schema.errors import ProtocolError


def message(kind, body=b""):
    return kind.encode() + struct.pack("!i", len(body) + 4) + body


def query(sql):
    return message("Q", sql.encode(errors="surrogateescape") + b"\0")


def parse(sql, name="", oids=()):
    return message("P", f"{name}\0{sql}\0".encode() + struct.pack(f"!h{len(oids)}i", len(oids), *oids))


def bind(*values, name="", portal="", code=0):
    fields = b"".join(struct.pack("!i", len(value)) + value for value in values)
    return message("B", f"{portal}\0{name}\0".encode() + struct.pack("!hhh", 1, code, len(values)) + fields + b"\0\0")


def execute(limit=0, portal=""):
    return message("E", f"{portal}\0".encode() + struct.pack("!i", limit))


def run(sql):
    return parse(sql) + bind() + execute()


def packet(code, body=b""):
    return struct.pack("!ii", len(body) + 8, code) + body


SYNC, DONE, DESCRIBE, TERMINATE = message("S"), message("c"), message("D", b"S\0"), message("X")
STARTUP = packet(3 << 16, b"user\0exdb\0\0")
INSERT, COPY, COUNT = "INSERT INTO w VALUES (1)", "COPY w (a) FROM STDIN", query("SELECT count(*) FROM w")
ALL, BEGIN = parse("SELECT * FROM w", "s"), query("BEGIN")
PORTAL = parse("VALUES (1), (2), (3)") + bind(portal="p")
LATIN1, ACUTE = "SET client_encoding = LATIN1", "SELECT 'é'"
NONE, ONE = " T D:0 C ZI", " T D:1 C ZI"


def replies(client):
    """A short form of each message, until the server closes the connection."""
    with client.makefile("rb") as stream, contextlib.suppress(ConnectionResetError):
        while header := stream.read(5):
            kind, body = chr(header[0]), stream.read(int.from_bytes(header[1:]) - 4)
            if kind in "EN":
                kind += ":" + next(field[1:] for field in body.split(b"\0") if field[:1] == b"C").decode()
            elif kind == "D":
                kind += ":" + body[6:].decode(errors="replace")
            elif kind == "t":
                kind += "".join(f":{oid}" for (oid,) in struct.iter_unpack("!I", body[2:]))
            yield kind + body.decode() if kind == "Z" else kind


def dial(service):
    return socket.create_connection(("127.0.0.1", service.address.port), timeout=30)


FLOWS = {
    "empty": (query(" ; -- no\n") + run("") + SYNC, "I ZI 1 2 I ZI"),
    "comment first": (query("/* ; */ (SELECT ';');;"), "T D:; C ZI"),
    "implicit rollback": (query(f"{INSERT}; {INSERT}; SELECT 1") + COUNT, "C E:23505 ZI" + NONE),
    "commit inside": (query(f"BEGIN; {INSERT}; COMMIT; DELETE FROM w; SELECT x") + COUNT, "C C C C E:42703 ZI" + ONE),
    "late begin": (query(f"{INSERT}; BEGIN") + query("ROLLBACK") + COUNT, "C C ZT C ZI" + NONE),
    "implicit savepoint": (query(f"{INSERT}; SAVEPOINT s"), "C E:25P01 ZI"),
    "syntax is checked first": (query(f"{INSERT}; SELECT '") + COUNT, "E:42601 ZI" + NONE),
    "failed block": (
        query("BEGIN; SELECT x; ROLLBACK") + run("SELECT 1") + SYNC + run("ROLLBACK") + SYNC,
        "C E:42703 ZE E:25P02 ZE 1 2 C ZI",
    ),
    "pipeline rollback": (run(INSERT) * 3 + SYNC + COUNT, "1 2 C 1 2 E:23505 ZI" + NONE),
    "pipeline commit": (run(INSERT) + message("H") + SYNC + COUNT, "1 2 C ZI" + ONE),
    "skipped query": (parse("SELECT x") + COUNT + SYNC, "E:42703 ZI"),
    "error at commit": (
        query("CREATE TEMP TABLE c (a int REFERENCES w INITIALLY DEFERRED)")
        + run("INSERT INTO c VALUES (1)") * 2
        + SYNC,
        "C ZI 1 2 C 1 2 C E:23503 ZI",
    ),
    "inference": (parse("SELECT $3 FROM w WHERE a = ANY($1) LIMIT $2") + DESCRIBE + SYNC, "1 t:1007:20:25 T ZI"),
    "declared": (parse("INSERT INTO w VALUES ($1, $2)", oids=[20]) + DESCRIBE + SYNC, "1 t:20:1043 n ZI"),
    "unused": (parse("SELECT '$1'", oids=[23]) + bind(b"1") + execute() + SYNC, "1 2 D:$1 C ZI"),
    "no spaces": (parse("SELECT $1||$2||'$1'||$$,$2$$") + bind(b"a", b"b") + execute() + SYNC, "1 2 D:ab$1,$2 C ZI"),
    "key operator": (parse("SELECT $1::jsonb ? $2") + bind(b"{}", b"b") + execute() + SYNC, "1 2 D:f C ZI"),
    "two commands": (parse("SELECT 1; SELECT 2") + SYNC, "E:42601 ZI"),
    "value count": (parse("SELECT $1") + bind() + SYNC, "1 E:08P01 ZI"),
    "bad value": (
        parse("SELECT $1::int") + bind(b"x") + SYNC + bind(b"12345", code=1) + SYNC,
        "1 E:22P02 ZI E:22P03 ZI",
    ),
    "bad format": (parse("SELECT $1") + bind(b"x", code=2) + SYNC, "1 E:22023 ZI"),
    "bad encoding": (query("SELECT '\udcff'") + parse("SELECT $1") + bind(b"\0") + SYNC, "E:22021 ZI 1 E:22021 ZI"),
    "calls on demand": (
        query("CREATE TEMP SEQUENCE n")
        + (parse("SELECT nextval('n') FROM generate_series(1, 9)") + bind() + execute(1) + SYNC)
        + (bind() + execute(1) + execute(2) + SYNC)
        + query("SELECT nextval('n')"),
        "C ZI 1 2 D:1 s ZI 2 D:2 s D:3 D:4 s ZI T D:5 C ZI",
    ),
    "locks on demand": (
        query("INSERT INTO w SELECT generate_series(1, 6); BEGIN")
        + (parse("SELECT a FROM w ORDER BY a FOR UPDATE") + bind(portal="p") + execute(2, "p") + SYNC)
        + query("DELETE FROM w WHERE a = 3; FETCH p")
        + (execute(0, "p") + SYNC),
        "C C ZT 1 2 D:1 D:2 s ZT C T D:4 C ZT D:5 D:6 C ZT",
    ),
    "suspension": (
        parse("VALUES (1), (2)") + bind() + execute(1) * 3 + SYNC + execute() + SYNC,
        "1 2 D:1 s D:2 s C ZI E:34000 ZI",
    ),
    "named portal": (
        query("BEGIN") + parse("VALUES (1), (2)") + bind(portal="p") + (execute(1, "p") + SYNC) * 2 + bind(portal="p"),
        "C ZT 1 2 D:1 s ZT D:2 s ZT E:42P03",
    ),
    "portal runs once": (run(INSERT) + execute() + SYNC, "1 2 C E:55000 ZI"),
    "cursor as portal": (
        query("BEGIN; DECLARE c CURSOR FOR VALUES (1), (2)") + execute(1, "c") + execute(0, "c") + SYNC,
        "C C ZT D:1 s D:2 C ZT",
    ),
    "cursor hides its keys": (
        query("BEGIN; CREATE TABLE h AS VALUES (7), (8); DECLARE c CURSOR FOR SELECT * FROM h")
        + execute(1, "c")
        + query("DELETE FROM h WHERE CURRENT OF c; DECLARE d CURSOR FOR SELECT sum(column1) FROM h; FETCH d"),
        "C C C ZT D:7 s C C T D:8 C ZT",
    ),
    "names": (
        parse("SELECT 1", "s") * 2 + SYNC + query("EXECUTE s; DEALLOCATE s") + bind(name="s") + SYNC,
        "1 E:42P05 ZI T D:1 C C ZI E:26000 ZI",
    ),
    "prepare": (query("PREPARE s(int) AS SELECT $1") + bind(b"07", name="s") + execute() + SYNC, "C ZI 2 D:7 C ZI"),
    "close": (parse("SELECT 1", "s") + message("C", b"Ss\0") * 2 + bind(name="s") + SYNC, "1 3 3 E:26000 ZI"),
    "show": (parse("SHOW DateStyle") + DESCRIBE + SYNC, "1 t T ZI"),
    "status": (
        query("BEGIN; SET application_name = x") + query("ROLLBACK") + query("COMMIT"),
        "C C S ZT C S ZI N:25P01 C ZI",
    ),
    "copy": (query(f"{COPY}; COPY w TO STDOUT") + message("d", b"1\n2") + SYNC + DONE, "G C H d d c C ZI"),
    "extended copy": (run(COPY) + SYNC + message("d", b"1\n") + DONE + SYNC + COUNT, "1 2 G C ZI" + ONE),
    "copy fail": (query(COPY) + message("d", b"1\n") + message("f", b"no\0") + COUNT, "G E:57014 ZI" + NONE),
    "copy error": (query(COPY) + message("d", b"x\n") * 3 + DONE + COUNT, "G E:22P02 ZI" + NONE),
    "error after extended copy": (
        run(COPY) + SYNC + message("d", b"1\n") + DONE + run(INSERT) + SYNC + COUNT,
        "1 2 G C 1 2 E:23505 ZI" + NONE,
    ),
    "flush after extended copy": (
        run(COPY) + SYNC + message("d", b"1\n") + DONE + message("H") + SYNC + COUNT,
        "1 2 G C ZI" + ONE,
    ),
    "new column": (
        ALL + SYNC + query("ALTER TABLE w ADD c int") + bind(name="s") + SYNC + message("D", b"Ss\0") + SYNC,
        "1 ZI C ZI E:0A000 ZI t E:0A000 ZI",
    ),
    "renamed column": (ALL + query("ALTER TABLE w RENAME b TO c") + bind(name="s") + SYNC, "1 C ZI E:0A000 ZI"),
    "longer column": (ALL + query("ALTER TABLE w ALTER b TYPE varchar(9)") + bind(name="s"), "1 C ZI E:0A000"),
    "same columns": (ALL + query("CREATE INDEX ON w (b)") + bind(name="s") + execute() + SYNC, "1 C ZI 2 C ZI"),
    "dropped table": (ALL + query("DROP TABLE w") + bind(name="s") + SYNC, "1 C ZI E:42P01 ZI"),
    "other search path": (
        query("BEGIN; CREATE SCHEMA f; CREATE TABLE f.x (a int); CREATE SCHEMA g; CREATE TABLE g.x (a text)")
        + (query("SET search_path = f") + parse("SELECT a FROM x", "s"))
        + (query("SET search_path = g") + bind(name="s") + SYNC),
        "C C C C C ZT C ZT 1 C ZT E:0A000 ZE",
    ),
    "result formats": (
        parse(f"{INSERT} RETURNING a") + message("B", b"\0\0" + struct.pack("!5h", 0, 0, 2, 0, 0)) + SYNC,
        "1 E:08P01 ZI",
    ),
    "describe after error": (ALL + query("BEGIN; SELECT x") + message("D", b"Ss\0"), "1 C E:42703 ZE E:25P02"),
    "encoding within a query": (query(f"{LATIN1}; {ACUTE}"), "C T D:\ufffd C S ZI"),
    "encoding within a pipeline": (run(LATIN1) + run("SELECT 'é'") + SYNC, "1 2 C 1 2 D:é C S ZI"),
    "encoding rolled back": (query(f"{LATIN1}; SELECT x") + query(ACUTE), "C E:42703 ZI T D:é C ZI"),
    "local encoding": (
        query("SET LOCAL client_encoding = LATIN1; SELECT 1") + query("SELECT chr(233)"),
        "C T D:1 C ZI T D:é C ZI",
    ),
    "portal after savepoint": (
        query("BEGIN; SAVEPOINT s") + PORTAL + query("ROLLBACK TO s") + execute(1, "p") + SYNC,
        "C C ZT 1 2 C ZT E:34000 ZE",
    ),
    "portal before savepoint": (
        BEGIN + PORTAL + query("SAVEPOINT s") + execute(1, "p") + query("ROLLBACK TO s") + execute(1, "p") + SYNC,
        "C ZT 1 2 C ZT D:1 s C ZT D:2 s ZT",
    ),
    "cursor declared again": (
        query("BEGIN; DECLARE c CURSOR FOR SELECT 1; SAVEPOINT s; CLOSE c; DECLARE c CURSOR FOR SELECT 2")
        + query("ROLLBACK TO s; FETCH c"),
        "C C C C C ZT C E:34000 ZE",
    ),
    "portal as cursor": (
        BEGIN + PORTAL + query("FETCH p") + execute(1, "p") + query("MOVE p; FETCH p; CLOSE p") + execute(1, "p"),
        "C ZT 1 2 T D:1 C ZT D:2 s C T C C ZT E:34000",
    ),
    "portal sees the rows of its bind": (
        BEGIN + parse("SELECT count(*) FROM w") + bind(portal="p") + query(INSERT) + execute(0, "p") + SYNC,
        "C ZT 1 2 C ZT D:0 C ZT",
    ),
    "block after commit": (
        query("COMMIT; LOCK w") + query("COMMIT; SET LOCAL a.b = 1"),
        "N:25P01 C C ZI N:25P01 C C ZI",
    ),
    "late isolation level": (query("SELECT 1; BEGIN ISOLATION LEVEL SERIALIZABLE"), "T D:1 C E:25001 ZI"),
    "warning of a query": (query("SELECT pg_advisory_unlock(1)"), "T N:01000 D:f C ZI"),
    "release restores the mode": (
        query("BEGIN; SAVEPOINT s; SET TRANSACTION READ ONLY; RELEASE s; SHOW transaction_read_only"),
        "C C C C T D:off C ZT",
    ),
    "forms of set": (
        query("SET XML OPTION DOCUMENT; SET xmloption FROM CURRENT; RESET TRANSACTION ISOLATION LEVEL; SHOW xmloption")
        + query("SET LOCAL none.such = 1")
        + query("SET LOCAL no_such = 1"),
        "C C C T D:document C ZI N:25P01 C ZI N:25P01 E:42704 ZI",
    ),
    "arguments of execute": (
        query("PREPARE a (int) AS SELECT $1 + $2; PREPARE b (int, int) AS SELECT $1")
        + query("EXECUTE a (1, 2); EXECUTE b (4, 5); EXECUTE a (1)"),
        "C C ZI T D:3 C T D:4 C E:42601 ZI",
    ),
    "pg_prepared_statements": (
        parse("SELECT $1 + 1", "a", [20])
        + query("PREPARE b (date) AS SELECT $1 FROM w WHERE a = $2")
        + query(
            "SELECT concat(name, from_sql, parameter_types, left(statement, 9)) FROM pg_prepared_statements ORDER BY 1"
        ),
        "1 C ZI T D:af{bigint}SELECT $1 D:bt{date,integer}PREPARE b C ZI",
    ),
    "portal scans forward": (BEGIN + PORTAL + query("FETCH 2 p; FETCH 0 p"), "C ZT 1 2 T D:1 D:2 C E:55000 ZE"),
    "portal ends with sync": (PORTAL + SYNC + query("FETCH p"), "1 2 ZI E:34000 ZI"),
    "portal ends with commit": (BEGIN + PORTAL + query("COMMIT AND CHAIN; FETCH p"), "C ZT 1 2 C E:34000 ZE"),
    "one name space": (
        BEGIN
        + PORTAL
        + query("SAVEPOINT s; DECLARE p CURSOR FOR SELECT 1")
        + (query("ROLLBACK TO s; DECLARE c CURSOR FOR SELECT 1") + parse("SELECT 1") + bind(portal="c")),
        "C ZT 1 2 C E:42P03 ZE C C ZT 1 E:42P03",
    ),
    "pg_cursors": (
        BEGIN
        + query("DECLARE c SCROLL CURSOR WITH HOLD FOR SELECT 1")
        + PORTAL
        + run("SELECT concat(name, is_holdable, is_scrollable, left(statement, 6)) FROM pg_cursors ORDER BY name")
        + SYNC,
        "C ZT C ZT 1 2 1 2 D:ffSELECT D:cttDECLAR D:pffVALUES C ZT",
    ),
    "execute moves a cursor": (
        query("BEGIN; DECLARE c SCROLL CURSOR FOR VALUES (1), (2)")
        + message("D", b"Pc\0")
        + execute(0, "c")
        + query("FETCH PRIOR c")
        + message("C", b"Pc\0")
        + query("FETCH c"),
        "C C ZT T D:1 D:2 C T D:2 C ZT 3 E:34000 ZE",
    ),
    "binary cursor": (query("DECLARE c BINARY CURSOR FOR SELECT 16705::int2; FETCH c"), "C T D:AA C ZI"),
    "conflicting cursor options": (query("DECLARE c SCROLL NO SCROLL CURSOR FOR SELECT 1"), "E:42P11 ZI"),
    "warnings outside a block": (
        b"".join(
            map(query, ["ROLLBACK", "SET LOCAL a.b = 1", "SET CONSTRAINTS ALL DEFERRED", "SET TRANSACTION READ ONLY"])
        ),
        " ".join(["N:25P01 C ZI"] * 4),
    ),
    "second begin": (query("BEGIN; BEGIN; SELECT x") + query("COMMIT"), "C N:25001 C E:42703 ZE C ZI"),
    "existing table": (query("CREATE TEMP TABLE IF NOT EXISTS w AS SELECT 1"), "N:42P07 C ZI"),
    "skipped definitions": (
        query(
            "DROP TABLE IF EXISTS x, y; DROP TYPE IF EXISTS x; DROP SCHEMA IF EXISTS x; ALTER VIEW IF EXISTS x RENAME TO y"
        )
        + query("CREATE TEMP TABLE IF NOT EXISTS w (a int); CREATE INDEX IF NOT EXISTS w_pkey ON w (b)")
        + query("ALTER TABLE w ADD IF NOT EXISTS a int, DROP IF EXISTS z, DROP CONSTRAINT IF EXISTS z")
        + query("BEGIN; CREATE SCHEMA IF NOT EXISTS public; CREATE TYPE e AS ENUM ('a')")
        + query("ALTER TYPE e ADD VALUE IF NOT EXISTS 'a'"),
        (
            "N:00000 N:00000 C N:00000 C N:00000 C N:00000 C ZI N:42P07 C N:42P07 C ZI N:00000 N:00000 N:42701 C ZI "
            "C N:42P06 C C ZT N:42710 C ZT"
        ),
    ),
    "definitions that are not skipped": (
        query("BEGIN; CREATE TABLE IF NOT EXISTS x (a int); CREATE TEMP TABLE IF NOT EXISTS x (a int)")
        + query("ALTER TABLE w ADD IF NOT EXISTS c int, DROP IF EXISTS b, DROP CONSTRAINT IF EXISTS w_pkey")
        + query("CREATE SCHEMA IF NOT EXISTS x; DROP SCHEMA IF EXISTS x; DROP TABLE IF EXISTS w"),
        "C C C ZT C ZT C C C ZT",
    ),
    "long names": (
        query(f"SELECT 1 AS {'a' * 64}") + run(f"SELECT 2 AS {'é' * 32}") + query(f"ALTER TABLE w ADD {'B' * 64} int"),
        "N:42622 T D:1 C ZI N:42622 1 2 D:2 C N:42622 C ZI",
    ),
    "end of an implicit block": (
        query(f"{INSERT}; COMMIT; DELETE FROM w; ROLLBACK") + COUNT,
        "C N:25P01 C C N:25P01 C ZI" + ONE,
    ),
    **{
        f"implicit {sql}": (query(f"{INSERT}; {sql}") + COUNT, "C E:25P01 ZI" + NONE)
        for sql in ("COMMIT AND CHAIN", "ROLLBACK AND CHAIN", "ROLLBACK TO s", "RELEASE s")
    },
    "last statement fails at commit": (
        query("CREATE TEMP TABLE c (a int REFERENCES w INITIALLY DEFERRED); INSERT INTO c VALUES (1)"),
        "C E:23503 ZI",
    ),
}


@pytest.mark.sampled
@pytest.mark.parametrize("name", FLOWS)
def test_flow(pg, name):
    data, expected = FLOWS[name]
    with socket.socket(fileno=os.dup(pg.fileno())) as client:
        client.settimeout(30)
        client.sendall(data + TERMINATE)
        assert " ".join(replies(client)) == expected


@pytest.mark.parametrize(
    ("data", "last"),
    [
        (packet(2 << 16), "E:0A000"),
        (packet(3 << 16, b"\0"), "E:28000"),
        (packet(3 << 16, b"user\0x"), "E:08P01"),
        (struct.pack("!ii", 20_000, 3 << 16), "E:08P01"),
        (packet(3 << 16, b"user\0exdb\0database\0none\0\0"), "E:3D000"),
        (packet(3 << 16, b"user\0exdb\0none\0x\0\0"), "E:42704"),
        (STARTUP + message("?"), "E:08P01"),
        (STARTUP + b"Q\x7f\xff\xff\xff", "E:08P01"),
        (STARTUP + b"Q\0\0\0\3", "E:08P01"),
        (STARTUP + message("Q", b"SELECT 1"), "E:08P01"),
        *((STARTUP + message(kind, b"x"), "E:08P01") for kind in "PDECS"),
        (STARTUP + message("B", b"\0\0\0\0\0\1\0\0\0\x09x\0\0"), "E:08P01"),
    ],
)
def test_malformed_input_ends_only_its_connection(service, conninfo, data, last):
    with psycopg.connect(conninfo) as other, dial(service) as client:
        client.sendall(data)
        assert list(replies(client))[-1] == last
        assert other.execute("SELECT 1").fetchone() == (1,)


def test_encryption_and_newer_versions_are_declined(service):
    with dial(service) as client:
        for code in (frontend.GSS_REQUEST, frontend.SSL_REQUEST):
            client.sendall(packet(code))
            assert client.recv(1) == b"N"
        client.sendall(packet(3 << 16 | 2, b"user\0exdb\0_pq_.x\0y\0\0") + TERMINATE)
        assert [reply for reply in replies(client) if reply != "S"] == ["v", "R", "K", "ZI"]


def test_a_wrong_cancel_key_has_no_effect(service, conninfo):
    with psycopg.connect(conninfo) as connection, connection.cursor() as cursor:
        with cursor.copy("COPY t (id) FROM STDIN"), dial(service) as client:
            client.sendall(packet(frontend.CANCEL_REQUEST, struct.pack("!ii", connection.info.backend_pid, 0)))
            assert list(replies(client)) == []
        assert cursor.rowcount == 0


def mutated(data, rng):
    data = bytearray(data)
    for _ in range(rng.randrange(4)):
        at = rng.randrange(len(data))
        data[at : at + rng.choice((0, 1, 1, 1, 2))] = [rng.choice((0, 1, 255, rng.randrange(256)))]
    return bytes(data)


def decoded(parts):
    reader, messages = frontend.MessageReader(1000), []
    try:
        for part in parts:
            for kind, body, _ in reader.feed(part):
                if kind == frontend.INVALID:
                    reader.refuse(body, 0)
                messages += frames(body + execute() + SYNC if kind == frontend.RUN else message(chr(kind), body))
    except ProtocolError as error:
        messages.append(error.message)
    return messages


@given(st.integers())
def test_decoding_does_not_depend_on_packet_boundaries(seed):
    rng = random.Random(seed)
    for data, _ in FLOWS.values():
        data, size = mutated(data, rng), rng.randrange(1, 20)
        assert decoded([data]) == decoded(data[at : at + size] for at in range(0, len(data), size))


@pytest.mark.sampled
@pytest.mark.parametrize("described", [b"", message("D", b"P\0")], ids=["plain", "described"])
@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        ("SELECT 7", "1 2 {T}D:7 C ZI"),
        (INSERT, "1 2 {n}C ZI"),
        ("SELECT x", "E:42703 ZI"),
        (f"{INSERT}, (1)", "1 2 {n}E:23505 ZI"),
    ],
)
def test_a_request_that_ends_its_packet(pg, described, sql, expected):
    expected = expected.format(T="T " * bool(described), n="n " * bool(described)).split()
    with socket.socket(fileno=os.dup(pg.fileno())) as client:
        client.settimeout(30)
        answers = replies(client)
        client.sendall(parse(sql) + bind() + described + execute() + SYNC)
        assert [next(answers) for _ in expected] == expected
        client.sendall(TERMINATE)
        assert list(answers) == []


def frames(data):
    while data:
        end = 1 + int.from_bytes(data[1:5])
        yield data[:end]
        data = data[end:]


@pytest.mark.slow
@pytest.mark.parametrize("runs", [60, pytest.param(500, marks=pytest.mark.soak)])
def test_random_message_sequences_cause_no_internal_error(service, conninfo, caplog, runs):
    known = [frame for data, _ in FLOWS.values() for frame in frames(data)]
    with psycopg.connect(conninfo, autocommit=True) as other:
        other.execute("CREATE TABLE w (a integer PRIMARY KEY, b varchar(5))")
        for seed in range(runs):
            rng = random.Random(seed)
            chosen = [f for _ in range(12) for f in known[rng.randrange(len(known)) :][:3]]
            sent = [message(chr(f[0]), mutated(f[5:], rng)) if f[5:] and rng.random() < 0.05 else f for f in chosen]
            with dial(service) as client:
                client.sendall(STARTUP + b"".join(sent) + TERMINATE)
                assert "E:XX000" not in list(replies(client)), seed
            with dial(service) as client:
                client.sendall(mutated(STARTUP + sent[0], rng)[: rng.randrange(40)])
        assert other.execute("SELECT 1").fetchone() == (1,)
    assert [record for record in caplog.records if record.levelname == "ERROR"] == []
