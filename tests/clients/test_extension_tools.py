"""pg_dump, psql and the drivers see the same extensions in exdbsql as in a PostgreSQL server that ran the same script."""

import asyncio

import asyncpg
import psycopg
import pytest
from psycopg.types import TypeInfo
from psycopg.types.hstore import register_hstore
from psycopg.types.range import RangeInfo
from test_catalog_tools import PSQL, database
from test_routine_tools import dumped

from benchmarks.postgres_server import PostgresServer

SCRIPT = """
CREATE SCHEMA ext;
CREATE EXTENSION citext; CREATE EXTENSION hstore SCHEMA ext; CREATE EXTENSION "uuid-ossp" SCHEMA ext;
CREATE EXTENSION pg_trgm; CREATE EXTENSION btree_gin; CREATE EXTENSION btree_gist; CREATE EXTENSION pgcrypto;
CREATE EXTENSION unaccent;
SELECT format('COMMENT ON EXTENSION %I IS ''x''', extname) FROM pg_extension WHERE extname <> 'plpgsql' \\gexec
CREATE DOMAIN email AS citext CHECK (VALUE IS NOT NULL);
CREATE TABLE t (
    id uuid PRIMARY KEY DEFAULT ext.uuid_generate_v4(), name citext DEFAULT 'x' CHECK (name <> 'root'), mail email, tags ext.hstore, n int,
    body text CHECK (similarity(body, 'spam') < 1), hash bytea GENERATED ALWAYS AS (digest(body, 'md5')) STORED,
    during daterange, words tsvector, flags bit(2)
);
CREATE INDEX by_body ON t USING gin (body gin_trgm_ops, n) WITH (fastupdate = off);
CREATE INDEX by_tags ON t USING gin (tags);
CREATE INDEX by_words ON t USING gin (to_tsvector('english', body));
CREATE INDEX by_time ON t USING gist (n, during);
CREATE INDEX ON t ((tags OPERATOR(ext.->) 'a'), similarity(body, 'a')) WHERE body <-> 'a' < '1' AND name ~ 'a';
CREATE FUNCTION keys(ext.hstore) RETURNS citext[] RETURN ext.akeys($1)::citext[];
INSERT INTO t VALUES (ext.uuid_nil(), 'Ann', 'a@b', 'a=>1', 1, 'text', DEFAULT, '[2000-01-01,)', 'a:1', '01');
"""


@pytest.fixture(scope="module")
def theirs():
    server = PostgresServer()
    try:
        with psycopg.connect(server.address, autocommit=True) as connection:
            connection.execute("CREATE ROLE exdb SUPERUSER LOGIN")
        yield database(f"{server.address} user=exdb", "extensions", SCRIPT)
    finally:
        server.stop()


@pytest.fixture(scope="module")
def ours(ports):
    """The database on another node than the one that ran the script."""
    return database(f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb", "extensions", SCRIPT) + f" port={ports[1]}"


def test_the_dumps_are_equal(run, ours, theirs):
    assert dumped(run, ours, "--clean") == dumped(run, theirs, "--clean")
    assert run(*PSQL, ours, "-c", "\\dx", "-c", "\\d t") == run(*PSQL, theirs, "-c", "\\dx", "-c", "\\d t")


def test_psql_lists_members_that_postgresql_has_too(run, ours, theirs):
    commands = ("--tuples-only", "--no-align", "-c", "\\dx+ hstore", "-c", "\\dx+ unaccent", "-c", "\\dFd public.*")
    listed, expected = (set(run(*PSQL, one, *commands).splitlines()) for one in (ours, theirs))
    assert {"type ext.hstore", "function unaccent(text)", "text search dictionary unaccent"} <= listed
    assert {
        one for one in listed - expected if not one.startswith(("operator ext.<(", "operator ext.<=", "operator ext.>"))
    } == {"type ext.hstore[]"}


def test_an_archive_of_postgresql_restores_over_itself(run, ours, theirs, tmp_path):
    run("pg_dump", "--format=custom", f"--file={tmp_path / 'archive'}", theirs)
    restored = database(ours, "extensions_copy")
    for options in ((), ("--clean",)):
        run("pg_restore", "--exit-on-error", *options, f"--dbname={restored}", str(tmp_path / "archive"))
    assert dumped(run, restored) == dumped(run, theirs)


def test_psycopg_finds_the_types(ours):
    with psycopg.connect(ours) as connection:
        assert TypeInfo.fetch(connection, "hstore") is None
        register_hstore(TypeInfo.fetch(connection, "ext.hstore"), connection)
        assert connection.execute("SELECT tags FROM t WHERE tags = %b", [{"a": "1"}]).fetchall() == [({"a": "1"},)]
        assert RangeInfo.fetch(connection, "daterange").subtype_oid == 1082


def test_asyncpg_finds_the_types(ours, ports):
    async def read():
        connection = await asyncpg.connect(f"postgresql://exdb@127.0.0.1:{ports[2]}/extensions")
        try:
            await connection.set_builtin_type_codec("hstore", schema="ext", codec_name="pg_contrib.hstore")
            await connection.set_type_codec("citext", encoder=str, decoder=str.upper)
            return await connection.fetchrow("SELECT name, tags, during, keys(tags) FROM t WHERE name = $1", "ann")
        finally:
            await connection.close()

    name, tags, during, keys = asyncio.run(read())
    assert (name, tags, during.lower.year, keys) == ("ANN", {"a": "1"}, 2000, ["A"])
