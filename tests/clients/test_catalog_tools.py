"""pg_dump and psql see the same objects in exdbsql as in a PostgreSQL server that ran the same script."""

import asyncio
import re
import subprocess
from pathlib import Path

import asyncpg
import pytest

from benchmarks.postgres_server import PostgresServer

SCRIPT = (Path(__file__).parent / "library.sql").read_text(encoding="utf-8")
PSQL = ("psql", "--no-psqlrc", "--quiet", "--set=ON_ERROR_STOP=1")


def database(server, name, script=""):
    """Create a database, run the script in it, and return its connection string."""
    subprocess.run([*PSQL, server], input=f"CREATE DATABASE {name};", text=True, check=True)
    subprocess.run([*PSQL, f"{server} dbname={name}"], input=script, text=True, check=True)
    return f"{server} dbname={name}"


@pytest.fixture(scope="module")
def theirs():
    server = PostgresServer()
    try:
        subprocess.run([*PSQL, server.address, "-c", "CREATE ROLE exdb SUPERUSER LOGIN"], check=True)
        yield database(f"{server.address} user=exdb", "library", SCRIPT)
    finally:
        server.stop()


@pytest.fixture(scope="module")
def ours(ports):
    """The database on another node than the one that ran the script."""
    return database(f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb", "library", SCRIPT) + f" port={ports[1]}"


def comparable(dump):
    """The statements and rows, without the owner of public and the positions of sequences, which advance in blocks."""
    ignored = ("--", "\\restrict", "\\unrestrict", "ALTER SCHEMA public OWNER")
    dump = re.sub(r"(setval\('.*'), \d+, true", r"\1, true", dump)
    return [line for line in dump.splitlines() if line and not line.startswith(ignored)]


def test_a_dump_restores_into_postgresql(run, ours, theirs):
    restored = database(theirs, "restored", run("pg_dump", ours))
    expected = database(theirs, "expected", run("pg_dump", theirs))
    assert comparable(run("pg_dump", restored)) == comparable(run("pg_dump", expected))
    query = "SELECT nextval('author_id_seq') > max(id), (SELECT max FROM shop.best) FROM author"
    assert run(*PSQL, "-At", restored, "-c", query) == "t|1\n"


def test_an_archive_restores_into_exdbsql(run, ours, tmp_path):
    run("pg_dump", "--format=custom", f"--file={tmp_path / 'archive'}", ours)
    restored = database(ours, "restored")
    run("pg_restore", "--exit-on-error", f"--dbname={restored}", tmp_path / "archive")
    assert comparable(run("pg_dump", restored)) == comparable(run("pg_dump", ours))


@pytest.mark.parametrize(
    "command",
    [
        *("d", "d public.*", "d shop.*", "d+ book", "d+ book_price", "di", "dv", "ds", "dm shop.*"),
        *("dT+", "dD+ shop.*", "dn+ shop", "dp", "dd", "df"),
    ],
)
def test_psql_describes_as_postgresql_does(run, ours, theirs, command):
    assert run(*PSQL, ours, "-c", f"\\{command}") == run(*PSQL, theirs, "-c", f"\\{command}")


def test_asyncpg_introspects_arrays_of_enums(ours, ports):
    async def read():
        connection = await asyncpg.connect(f"postgresql://exdb@127.0.0.1:{ports[0]}/library")
        try:
            return await connection.fetchrow('SELECT moods, $1::integer[] FROM "Odd (Name)"', [1, 2])
        finally:
            await connection.close()

    assert tuple(asyncio.run(read())) == (["sad"], [1, 2])
