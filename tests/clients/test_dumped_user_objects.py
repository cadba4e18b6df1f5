"""Domains, operators, collations, ranges, publications and other objects on three nodes, in binary results and in dumps."""

import json
import sys
from pathlib import Path

import psycopg
import pytest

from benchmarks.postgres_server import PostgresServer

TRANSCRIPTS = Path(__file__).parents[1] / "differential" / "transcripts"
OTHERS = ["nested_domains", "enums_in_domains", "user_collations", "user_ranges", "statistics_objects"]
NAMES = [
    pytest.param("user_operators", marks=pytest.mark.slow),
    pytest.param("publications", marks=pytest.mark.slow),
    pytest.param("search_configurations", marks=pytest.mark.slow),
    *(pytest.param(one, marks=pytest.mark.soak) for one in OTHERS),
]
RELATIONS = "SELECT oid::regclass::text FROM pg_class WHERE oid > 16383 AND relkind IN ('r', 'v', 'm')"
DEFINITIONS = [
    "SELECT oprname::text, oprcode::text FROM pg_operator WHERE oid > 16383 AND oprname <> '<->'",
    "SELECT collname::text, collisdeterministic, colliculocale FROM pg_collation WHERE collnamespace <> 11",
    "SELECT rngmultitypid::regtype::text, rngsubdiff::text FROM pg_range WHERE rngtypid > 16383",
    "SELECT typname::text, format_type(typbasetype, typtypmod) FROM pg_type WHERE typtype = 'd' AND oid > 16383",
    "SELECT pg_get_statisticsobjdef(oid) FROM pg_statistic_ext",
    "SELECT t::text, pubupdate, pubviaroot, obj_description(oid) FROM pg_publication_tables t NATURAL JOIN pg_publication",
    "SELECT mapcfg::regconfig::text, maptokentype, mapseqno, mapdict::regdictionary::text FROM pg_ts_config_map",
    "SELECT relname::text, pg_get_replica_identity_index(oid)::text FROM pg_class WHERE relreplident IN ('f', 'i')",
]


@pytest.fixture(scope="module")
def theirs():
    server = PostgresServer()
    try:
        yield server.address
    finally:
        server.stop()


def outcome(connection, statement):
    try:
        cursor = connection.execute(statement, binary=True, prepare=False)
    except psycopg.Error as error:
        return error.sqlstate
    return [list(row) for row in cursor] if cursor.description else None


def contents(address):
    with psycopg.connect(address) as connection:
        queries = [f"SELECT whole::text FROM {name} AS whole" for (name,) in connection.execute(RELATIONS)]
        return {one: sorted(connection.execute(one), key=repr) for one in (*queries, *DEFINITIONS)}


@pytest.mark.parametrize("name", NAMES)
def test_other_nodes_and_restored_databases_agree(name, run, ports, theirs):
    def database(server, called, script=""):
        run("psql", server, "-c", f"CREATE DATABASE {called}")
        run("psql", "-v", "ON_ERROR_STOP=1", f"{server} dbname={called}", stdin=script)
        return f"{server} dbname={called}"

    ours = f"host=127.0.0.1 port={ports[0]} user=exdb dbname=exdb"
    source = database(ours, name)
    with psycopg.connect(source, autocommit=True) as connection:
        for statement, expected in map(json.loads, (TRANSCRIPTS / f"{name}.jsonl").read_text().splitlines()):
            assert outcome(connection, statement) == expected, statement
    describe = "\\d+ (public|app|lib).*\n\\do+\n\\dO+\n\\dD+\n\\dT+\n\\dX\n\\dF+\n\\dFd+\n\\dy+\n\\df\n"
    if name == "publications":  # psql fails if there is none.
        describe += "\\dRp+\n"
    run("psql", "-v", "ON_ERROR_STOP=1", source, stdin=describe)
    expected, script = contents(source), run("pg_dump", "--no-owner", source)
    assert contents(f"{source} port={ports[2]}") == expected
    assert contents(database(theirs, name, script)) == expected
    assert contents(database(ours, f"{name}_restored", script)) == expected
    script = run(sys.executable, "-m", "exdbsql", "dump", f"exdb://127.0.0.1:{ports[1]}/{name}")
    assert contents(database(ours, f"{name}_own", script)) == expected
    with psycopg.connect(ours, autocommit=True) as connection:
        for suffix in ("", "_restored", "_own"):
            connection.execute(f"DROP DATABASE {name}{suffix} WITH (FORCE)")
