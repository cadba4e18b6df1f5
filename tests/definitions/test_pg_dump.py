"""The output of pg_dump loads unchanged through the shell, and the result equals the PostgreSQL database."""

import os
import shutil
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

import exdbsql
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema.ddl.parser import parse_ddl

SCHEMA = Path(__file__).parent / "dumps" / "shop.sql"
RELATIONS = "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public'"
CHECKS = [
    RELATIONS,
    "SELECT conname, contype, convalidated FROM pg_constraint WHERE connamespace = 'public'::regnamespace",
    "SELECT indexname FROM pg_indexes WHERE schemaname = 'public'",
    """SELECT objsubid, description FROM pg_description JOIN pg_class c ON c.oid = objoid
    WHERE relnamespace = 'public'::regnamespace""",
    "INSERT INTO customer (email) VALUES ('c@x') RETURNING id, name, country, kind, tags, aliases, photo, score",
    'INSERT INTO "order" (amount) VALUES (2) RETURNING id, ticket, state, sizes, total, "time"',
    "INSERT INTO visit DEFAULT VALUES RETURNING id, n",
]


@pytest.fixture
def postgresql():
    """A connection to a new PostgreSQL database with the schema, and its connection string."""
    server = os.environ.get("EXDBSQL_POSTGRESQL")
    if not server or not shutil.which("pg_dump"):
        pytest.skip("this test needs pg_dump and a PostgreSQL server in EXDBSQL_POSTGRESQL")
    import psycopg

    name = f"dump_{uuid.uuid4().hex}"
    target = psycopg.conninfo.make_conninfo(server, dbname=name, options="-c TimeZone=UTC")
    with psycopg.connect(server, autocommit=True) as admin:
        admin.execute(f"CREATE DATABASE {name} TEMPLATE template0 ENCODING 'UTF8' LOCALE 'C'")
        try:
            with psycopg.connect(target, autocommit=True) as connection:
                connection.execute(SCHEMA.read_text(encoding="utf-8"))
                yield connection, target
        finally:
            admin.execute(f"DROP DATABASE {name} WITH (FORCE)")


def as_text(connection, query):
    """The rows in JSON, which includes the column names and is the same through both drivers."""
    return sorted(connection.execute(f"WITH r AS ({query}) SELECT to_jsonb(r)::text FROM r").fetchall())


@pytest.mark.parametrize(
    "options",
    [
        "",
        pytest.param("--clean --if-exists --inserts", marks=pytest.mark.soak),
        pytest.param("--column-inserts --quote-all-identifiers", marks=pytest.mark.soak),
    ],
)
@pytest.mark.slow
def test_round_trip(postgresql, tmp_path, options):
    reference, target = postgresql
    dump, folder = tmp_path / "dump.sql", tmp_path / "database"
    subprocess.run(["pg_dump", *options.split(), "-f", dump, "-d", target], check=True)
    shell = [sys.executable, "-c", "from exdbsql.shell.cli import main; main()", "shell", folder, "-f", dump]
    with exdbsql.connect(folder) as empty:
        empty.execute(f'CREATE ROLE "{reference.info.user}"')
    for _ in range(2 if "--clean" in options else 1):
        done = subprocess.run(shell, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr[-1000:]
    queries = [f'SELECT * FROM "{name}"' for (name,) in reference.execute(RELATIONS)] + CHECKS
    with exdbsql.connect(folder) as loaded:
        assert {q: as_text(loaded, q) for q in queries} == {q: as_text(reference, q) for q in queries}
        dictionary = loaded.session.dictionary
    assert Dictionary().with_all(parse_ddl(dictionary.to_sql())).difference(dictionary) == []
