"""Drivers and nodes work with those of the latest release, and refuse older ones."""

import socket
import subprocess
import sys

import psycopg
import pytest
import released
import sample_database as sample
from typed_samples import SAMPLES

import exdbsql
from exdbsql.common.address import Address
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.protocol import messages
from exdbsql.server.service import SqlService

LATEST = released.LATEST_COMMIT
CLIENT = """
import sys, exdbsql
with exdbsql.connect(*sys.argv[1:]) as con:
    con.autocommit = True
    con.execute("CREATE TABLE sample (id integer PRIMARY KEY, name text, price numeric(8, 2), made timestamp)")
    for ending in ("ROLLBACK", "ROLLBACK", "COMMIT"):
        con.execute("BEGIN")
        rows = "SELECT i, 'n' || i, i * 0.25, timestamp '2020-01-01' FROM generate_series(1, 7000) AS g(i)"
        print(con.execute("INSERT INTO sample " + rows).rowcount, con.transaction_state)
        con.execute(ending)
    for last in (0, 1, 5, 7000):
        cursor = con.execute("SELECT * FROM sample WHERE id <= ? ORDER BY id", [last])
        print(cursor.description, cursor.fetchall())
    con.execute("DROP TABLE sample")
"""


def run_current(code, *arguments):
    return subprocess.run([sys.executable, "-c", code, *arguments], capture_output=True, text=True, check=True).stdout


@pytest.fixture
def service():
    with Database("exdb", Engine(exdbsql.load_dictionary(""))) as database:
        running = SqlService(database, Address("127.0.0.1", 0))
        running.start()
        yield running
        running.stop()


@pytest.mark.parametrize("records", [{}, {"records": True}, {"records": 2}])
def test_a_node_refuses_the_hello_of_an_older_driver(service, records):
    """These are the fields of 0.1.x, of 0.2.0, and of 0.3.0 and 0.4.0."""
    hello = ["hello", {"magic": "exdbsql", "versions": [3], "client": "old", "database": None, "user": None} | records]
    with socket.create_connection(("127.0.0.1", service.address.port)) as client, client.makefile("rb") as replies:
        client.sendall(messages.encode(hello))
        (reply,) = messages.FrameReader().feed(replies.read())
    with pytest.raises(exdbsql.OperationalError, match=r"needs a driver or shell of exdbsql 0\.5\.0") as raised:
        messages.check_welcome(reply)
    assert (raised.value.sqlstate, raised.value.hint) == ("08001", "Upgrade exdbsql on the client.")


@pytest.mark.parametrize(
    "fields", [{"server": "0.2.0"}, *({"server": one, "takes_settings": True} for one in ("0.3.0", "0.4.0"))]
)
def test_the_driver_refuses_the_welcome_of_an_older_node(service, monkeypatch, fields):
    monkeypatch.setattr(messages, "welcome", lambda values: ["welcome", values | fields | {"version": 3}])
    with pytest.raises(exdbsql.OperationalError, match=rf"{service.address} is older than exdbsql 0\.5\.0") as raised:
        exdbsql.connect(f"exdb://{service.address}")
    assert raised.value.sqlstate == "08001"


@pytest.mark.parametrize("version", ["0.5.0", "0.30.0", "10.4.0"])
def test_the_driver_accepts_later_versions(service, monkeypatch, version):
    monkeypatch.setattr("exdbsql.server.service.SERVER_VERSION", version)
    with exdbsql.connect(f"exdb://{service.address}") as con:
        assert con.session.welcome["server"] == version


def postgresql_answers(address):
    """What a client of PostgreSQL's protocol receives: fields in text and in binary, COPY data and an error."""
    with psycopg.connect(f"postgresql://exdb@{address}/exdb", autocommit=True) as con:
        yield [con.info.parameter_status(name) for name in ("server_version", "DateStyle", "client_encoding")]
        for is_binary in (False, True):
            result = con.execute("SELECT * FROM item WHERE id = %s", [1], binary=is_binary, prepare=True).pgresult
            yield result.command_status
            yield [
                (result.fname(i), result.ftype(i), result.fmod(i), result.get_value(0, i))
                for i in range(result.nfields)
            ]
        with con.cursor().copy("COPY item TO STDOUT") as copy:
            yield sorted(map(bytes, copy))
        with pytest.raises(psycopg.errors.UniqueViolation) as raised:
            con.execute("INSERT INTO part VALUES (1, 1)")
        yield raised.value.diag.constraint_name, raised.value.diag.message_detail


DEFINITIONS = """
CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION vector; CREATE EXTENSION pg_trgm;
CREATE EXTENSION ltree; CREATE EXTENSION earthdistance CASCADE; CREATE DOMAIN mail AS citext CHECK (VALUE <> '');
CREATE TYPE pair AS (a int, h hstore); CREATE TYPE hours AS RANGE (subtype = time);
CREATE TABLE u (m mail, p pair, h hours, x xml, at point, v int GENERATED ALWAYS AS (at[0]), c char(3) UNIQUE);
CREATE TABLE t (s text, r int4range, z timestamptz CHECK (z::date > '2000-01-01'), EXCLUDE USING gist (r WITH &&));
CREATE INDEX ON t USING gin (s gin_trgm_ops); CREATE TABLE parent (a int) PARTITION BY LIST (a);
CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, a int) WITH (on_conflict = 'newest_column');
CREATE VIEW v AS SELECT s FROM t WITH CHECK OPTION; CREATE AGGREGATE total(int) (sfunc = int4pl, stype = int)
"""
READ = """
import sys, exdbsql
with exdbsql.connect(sys.argv[1]) as con:
    dictionary = con.session.dictionary()
    for name in "utd":
        print([(one.name, str(one.type)) for one in dictionary.tables[name].columns], dictionary.tables[name].on_conflict)
    print(sorted(dictionary.types), sorted(dictionary.views), sorted(dictionary.routines))
    print(sorted((name, one.method) for name, one in dictionary.indexes.items()))
    for name, text in zip(sys.argv[2::2], sys.argv[3::2]):
        for count in (1, 500):
            query = f"SELECT a, ARRAY[a], ROW(a) FROM (SELECT ?::{name}) s (a), generate_series(1, {count})"
            print(con.execute(query, [text]).fetchall()[-1])
"""
VALUES = [word for name, texts in SAMPLES.items() for word in (name, texts[0])] + ["int[]", "[0:0]={7}"]


@pytest.mark.slow
def test_both_protocols_beside_the_latest_release(tmp_path):
    with released.running(tmp_path, sample.SCHEMA, commit=LATEST) as cluster:
        old, new = cluster.address(0), cluster.address(1)
        expected = run_current(CLIENT)
        assert run_current(CLIENT, f"exdb://{old}") == expected
        with cluster.connect_consistent(0) as connection:
            sample.execute(connection, sample.FIRST + DEFINITIONS.split(";"))
        cluster.upgrade(1)
        assert list(postgresql_answers(new)) == list(postgresql_answers(old))
        answers = [released.run(READ, f"exdb://{node}", *VALUES, commit=LATEST) for node in (old, new)]
        answers += [run_current(READ, f"exdb://{node}", *VALUES) for node in (old, new)]
        assert answers == answers[:1] * 4 and "newest_column" in answers[0]


@pytest.mark.slow
def test_the_driver_and_the_shell_of_the_latest_release(service):
    url = f"exdb://{service.address}"
    assert released.run(CLIENT, url, commit=LATEST) == run_current(CLIENT)
    with exdbsql.connect(url) as connection:
        sample.execute(connection, DEFINITIONS.split(";"))
    assert released.run(READ, url, *VALUES, commit=LATEST) == run_current(READ, url, *VALUES)
    shown = released.run(released.CLI, "shell", url, "-c", r"\dt", "-c", r"\d t", commit=LATEST)
    assert "parent" in shown and "gin_trgm_ops" in shown
    assert "standalone" in released.run(released.CLI, "status", url, commit=LATEST)


def test_a_client_gets_neither_roles_nor_settings(service):
    with exdbsql.connect(f"exdb://{service.address}") as con:
        con.autocommit = True
        con.execute("CREATE DATABASE app")
        con.execute("CREATE USER ann PASSWORD 'sesame'")
        for owner in ("ROLE ann", "ROLE ALL", "DATABASE app"):
            con.execute(f"ALTER {owner} SET my.token = 'secret'")
        sent = con.session.dictionary()
    assert (sent.databases["app"], dict(sent.common_settings), "ann" in sent.access.roles) == ({}, {}, False)
