"""pg_dump carries partition trees to PostgreSQL and back, and psql describes them alike on both."""

import json
from pathlib import Path

import psycopg
import pytest

from benchmarks.postgres_server import PostgresServer

TRANSCRIPT = Path(__file__).parents[1] / "differential" / "transcripts" / "partition_catalogs.jsonl"
COMMANDS = (r"\d p", r"\d p1", r"\d other.p1a", r"\d pd", r"\d pe", r"\d pe2", "SELECT * FROM p ORDER BY id")


@pytest.mark.slow
def test_a_round_trip(run, ports, tmp_path):
    def database(server, name, script):
        run("psql", "--set=ON_ERROR_STOP=1", server, stdin=f"CREATE DATABASE {name};\n\\connect {name}\n{script}")
        return f"{server} dbname={name}"

    def described(address):
        return run("psql", *(f"--command={one}" for one in ("SET TIME ZONE 'UTC'", *COMMANDS)), address)

    ours = f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb"
    source = database(ours, "trees", "SELECT 1")
    with psycopg.connect(source, autocommit=True) as connection:
        for statement, outcome in map(json.loads, TRANSCRIPT.read_text().splitlines()):
            if outcome is None:
                connection.execute(statement)
    expected, server = described(source), PostgresServer()
    try:
        for name, target in (("theirs", server.address), ("trees_copy", ours)):
            run("pg_dump", "--no-owner", f"--file={tmp_path / name}", source)
            source = database(target, name, (tmp_path / name).read_text())
            assert described(source) == expected
    finally:
        server.stop()
