"""Existing consumers read the change stream, and its formats are those of PostgreSQL and wal2json."""

import json
import re
from contextlib import closing
from pathlib import Path

import psycopg
import psycopg2.extras
import pytest

from benchmarks.postgres_server import PostgresServer, find_binaries

SCHEMA = """
    CREATE TYPE mood AS ENUM ('ok'); CREATE DOMAIN small AS numeric(4,1); CREATE SCHEMA "a b";
    CREATE TABLE w (v varchar(9) NOT NULL, k int PRIMARY KEY, n numeric(6,2), r real, f float8, b bool, y bytea,
        c char(3), j jsonb, a int[], z timestamptz(3), i interval, m mood, d small, g int GENERATED ALWAYS AS (k + 1) STORED);
    CREATE TABLE "a b"."F" (a int, b text, c regclass); ALTER TABLE "a b"."F" REPLICA IDENTITY FULL;
    CREATE TABLE x (k int PRIMARY KEY, u int NOT NULL UNIQUE, hidden text); ALTER TABLE x REPLICA IDENTITY USING INDEX x_u_key;
    CREATE TABLE r (k int PRIMARY KEY, v text) PARTITION BY LIST (k); CREATE TABLE r1 PARTITION OF r DEFAULT;
    CREATE TABLE r2 PARTITION OF r FOR VALUES IN (9);
    CREATE PUBLICATION q FOR TABLE w, "a b"."F", x (k, u) WHERE (u > 0), r WITH (publish_via_partition_root)"""
CHANGES = r"""
    INSERT INTO w VALUES (E'é"\n\1', 1, 1.5, 0.1, 1e30, true, '\x00ff', 'a', '{"a": 1}', '{1,NULL}', '2020-01-01Z', '1 day', 'ok', 2)
    INSERT INTO w VALUES ('', 2, 'NaN', '-Infinity'), ('', 3, NULL, NULL)
    UPDATE w SET b = false WHERE k = 1
    UPDATE w SET k = 4 WHERE k = 2
    DELETE FROM w WHERE k = 3
    INSERT INTO "a b"."F" VALUES (1, NULL, 'pg_class')
    UPDATE "a b"."F" SET a = 2
    DELETE FROM "a b"."F"
    INSERT INTO x VALUES (1, 0, 'h')
    UPDATE x SET u = 1
    UPDATE x SET u = 2
    UPDATE x SET k = 2
    UPDATE x SET u = -1
    ALTER TABLE w ADD e int DEFAULT 7
    UPDATE w SET v = 'v' WHERE k = 4
    INSERT INTO r VALUES (1)
    INSERT INTO r VALUES (7, 'outbox'); SELECT pg_logical_emit_message(true, 'a', 'é"'); INSERT INTO r VALUES (6)
    INSERT INTO r VALUES (8, 'outbox'); DELETE FROM r WHERE k = 8
    INSERT INTO x VALUES (8, 8); DELETE FROM x WHERE k = 8; ALTER TABLE x ADD n int; INSERT INTO x VALUES (8, 8)
    SELECT pg_logical_emit_message(false, 'b', '\x610062'::bytea)
    SELECT pg_logical_emit_message(true, 'b', '')
    TRUNCATE r1
    INSERT INTO r VALUES (2)
    TRUNCATE r
    TRUNCATE x; INSERT INTO x VALUES (5, 5)"""


@pytest.fixture
def url(urls):
    with psycopg.connect(urls[0], autocommit=True) as con:
        con.execute("CREATE DATABASE streamed")
        yield urls[0].removesuffix("exdb") + "streamed"
        con.execute("DROP DATABASE streamed (FORCE)")


@pytest.fixture
def con(url):
    with psycopg.connect(url, autocommit=True) as made:
        made.execute("CREATE TABLE t (k int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
        yield made


def test_pg_recvlogical(run, url, con):
    program = find_binaries() / "pg_recvlogical", "-d", url, "--slot=s", "--no-loop"
    run(*program, "--create-slot", "--plugin=wal2json")
    for k in 1, 2:
        con.execute(f"INSERT INTO t VALUES ({k})")
        (end,) = con.execute("SELECT pg_current_wal_lsn()").fetchone()
        output = run(*program, "--start", "-o", "pretty-print", "-f", "-", f"--endpos={end}")
        assert json.loads(output)["change"][0]["columnvalues"] == [k]
    run(*program, "--drop-slot")


def test_psycopg2(url, con):
    def consume(message):
        received.extend(json.loads(message.payload)["change"][0]["columnvalues"])
        message.cursor.send_feedback(flush_lsn=message.data_start, force=True)
        raise psycopg2.extras.StopReplication

    received = []
    for k in 1, 2:
        with closing(psycopg2.connect(url, connection_factory=psycopg2.extras.LogicalReplicationConnection)) as wal:
            cursor = wal.cursor()
            if k == 1:
                cursor.create_replication_slot("s", output_plugin="wal2json")
            cursor.start_replication("s", decode=True)
            con.execute(f"INSERT INTO t VALUES ({k})")
            with pytest.raises(psycopg2.extras.StopReplication):
                cursor.consume_stream(consume)
    assert received == [1, 2]


@pytest.mark.parametrize("plugin", ["pgoutput", "wal2json"])
def test_pg_logical_replication(run, url, con, plugin):
    con.execute("SELECT pg_create_logical_replication_slot('s', %s)", [plugin])
    for k in 1, 2:
        con.execute(f"INSERT INTO t VALUES ({k})")
        assert run("node", Path(__file__).with_name("node_consumer.js"), url, plugin) == f"{k}\n"


@pytest.fixture(scope="module")
def both(ports):
    """Connections to exdbsql and PostgreSQL, with a slot of each format that has the same changes."""
    server, ours = (
        PostgresServer(settings=["wal_level=logical", "synchronous_commit=on"]),
        f"host=127.0.0.1 port={ports[0]} user=exdb",
    )
    try:
        with psycopg.connect(ours, autocommit=True) as admin:
            admin.execute("CREATE DATABASE formats")
            both = [psycopg.connect(one, autocommit=True) for one in (f"{ours} dbname=formats", server.address)]
            for con in both:
                con.execute(f"SET timezone = 'Asia/Tokyo'; {SCHEMA}")
                con.execute(
                    "SELECT pg_create_logical_replication_slot(p, p) FROM unnest('{pgoutput,wal2json}'::text[]) p"
                )
                for line in CHANGES.splitlines():
                    con.execute(line)
            yield both
            for con in both:
                con.close()
            admin.execute("DROP DATABASE formats")
    finally:
        server.stop()


def peek(con, slot, *options):
    sql = f"SELECT data FROM pg_logical_slot_peek_binary_changes(%s, NULL, NULL{', %s' * len(options)})"
    return [data for (data,) in con.execute(sql, [slot, *options])]


@pytest.mark.parametrize("binary", ["off", "on"])
def test_pgoutput_is_that_of_postgresql(both, binary):
    """Apart from OIDs, positions, times, and how often a table is described."""

    def messages(con):
        found = peek(
            con, "pgoutput", "proto_version", "3", "publication_names", "q", "binary", binary, "messages", binary
        )
        found = [one[:2] + one[10:] if one[:1] == b"M" else one for one in found]
        objects = "SELECT oid, relname FROM pg_class UNION SELECT oid, typname FROM pg_type"
        for oid, name in con.execute(
            f"SELECT * FROM ({objects}) o WHERE relname IN ('w', 'F', 'x', 'r', 'mood', 'small')"
        ):
            found = [one.replace(oid.to_bytes(4), name.encode()) for one in found]
        described = {one for one in found if one[0] in b"RY" and b"\0r1\0" not in one}
        return [
            *sorted(described),
            *((one[0], len(one)) if one[0] in b"BC" else one for one in found if one[0] not in b"RY"),
        ]

    assert messages(both[0]) == messages(both[1])


@pytest.mark.parametrize("version", ["1", "2"])
@pytest.mark.parametrize(
    "options",
    [
        "",
        "include-xids=1 include-timestamp=1 include-lsn=1 pretty-print=1 include-pk=1",
        "include-type-oids=1 include-not-null=1 include-column-positions=1 include-pk=1",
        "include-schemas=0 include-types=0 include-transaction=0 include-pk=1",
        "include-typmod=0 add-msg-prefixes=a,c",
        "include-domain-data-type=1 filter-msg-prefixes=a",
        "write-in-chunks=1 pretty-print=1",
        "add-tables=public.*,*.F filter-tables=*.x actions=update,truncate",
    ],
)
def test_wal2json_is_that_of_the_plugin(both, version, options):
    """Apart from OIDs, positions, times, empty transactions, and the truncation of a table that has no own rows."""

    def lines(con):
        text = b"~".join(
            [*peek(con, "wal2json", "format-version", version, *re.findall("[^ =]+", options)), b""]
        ).decode()
        text = re.sub(r'("(xid|lsn|nextlsn|timestamp)": ?)[^,}]+|\d{5,}', r"\1#", text)
        if con is both[1]:  # The plugin writes invalid JSON for a message outside a transaction.
            text = re.sub(r'("change": ?\[\s*),', r"\1", text)
        text = re.sub(r'{"action":"T"[^}]*"table":"r"}~', "", text)
        return re.sub(r'{[^{]*"change": ?\[[\s~]*]\s*}~|{"action":"B"[^}]*}~{"action":"C"[^}]*}~', "", text).split("~")

    assert lines(both[0]) == lines(both[1])
