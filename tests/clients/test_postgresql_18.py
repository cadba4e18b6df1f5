"""The programs of PostgreSQL 18 work against exdbsql. EXDBSQL_POSTGRESQL_18_BIN names their folder."""

import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

import exdbsql
from benchmarks.postgres_server import PostgresServer
from exdbsql.auth.authenticator import AuthPolicy
from exdbsql.common.address import Address
from exdbsql.database.database import Database
from exdbsql.engine.database import Database as Engine
from exdbsql.schema.credentials.passwords import make_verifier
from exdbsql.server.service import SqlService

BIN = os.environ.get("EXDBSQL_POSTGRESQL_18_BIN")
pytestmark = pytest.mark.skipif(not BIN, reason="EXDBSQL_POSTGRESQL_18_BIN is not set")

SCRIPT = (Path(__file__).parent / "library.sql").read_text(encoding="utf-8")
LISTINGS = """
    d dA dAc dAf dAo dAp da db dc dconfig dC dd dD ddp dE des det deu dew df dF dFd dFp dFt dg di dl dL dm dn do dO dp
    dP drds drg dRp dRs ds dt dT du dv dx dX dy l"""
NOT_NULL = """
    CREATE TABLE n (a int CONSTRAINT own NOT NULL, b int, c serial, d int NOT NULL NO INHERIT, e int, NOT NULL e);
    INSERT INTO n VALUES (1, NULL, 1, 1, 1);
    ALTER TABLE n ADD CONSTRAINT later NOT NULL b NOT VALID;
    ALTER TABLE n RENAME c TO renamed;
    CREATE TABLE p (k int PRIMARY KEY) PARTITION BY LIST (k); CREATE TABLE p1 PARTITION OF p DEFAULT;
    CREATE DOMAIN required AS int CONSTRAINT given NOT NULL;"""


@pytest.fixture
def program(tmp_path):
    """Runs a program, and returns its output. `errors` are the errors that it must report."""

    def run(name, *arguments, stdin="", errors=()):
        command = [Path(BIN, name), *arguments]
        environment = {"PGPASSWORD": "admin", "HOME": str(tmp_path), "PGMAXPROTOCOLVERSION": "3.2"}
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, env=environment, check=False)
        assert done.returncode == 0, done.stderr
        assert [line.partition("ERROR:  ")[2] for line in done.stderr.splitlines() if "ERROR:" in line] == [*errors]
        return done.stdout

    return run


@contextmanager
def served():
    """The connection string of a new server that requires passwords."""
    with Database("exdb", Engine(exdbsql.load_dictionary(""))) as database:
        service = SqlService(database, Address("127.0.0.1", 0), auth=AuthPolicy("password", make_verifier("admin")))
        service.start()
        try:
            yield f"host=127.0.0.1 port={service.address.port} user=exdb dbname=exdb"
        finally:
            service.stop()


@pytest.fixture
def ours():
    with served() as address:
        yield address


@pytest.fixture
def theirs(program):
    server = PostgresServer(settings=["shared_buffers=16MB"], binaries=Path(BIN))
    try:
        rules = Path(program("psql", "-At", server.address, stdin="SHOW hba_file").strip())
        rules.write_text("local all bench trust\nlocal all all scram-sha-256\n", encoding="ascii")
        program("psql", server.address, stdin="SELECT pg_reload_conf()")
        yield server.address
    finally:
        server.stop()


def test_psql_lists_every_kind_of_object(program, ours):
    commands = [f"\\{one}+{pattern}" for one in LISTINGS.split() for pattern in ("", " b*")]
    commands += ["\\dconfig+ *", "\\d+ pg_class", "\\d+ pg_roles", "\\df+ pg_s*", "\\dF+ english", "\\dx+ plpgsql"]
    assert "wal_level" in program("psql", ours, stdin="\n".join([SCRIPT, *commands]))


def test_maintenance_programs(program, ours):
    program("pgbench", "--initialize", "--init-steps=dtgvp", ours)
    assert "processed: 10/10" in program("pgbench", "--protocol=prepared", "--client=2", "--transactions=5", ours)
    program("vacuumdb", "--analyze", "--jobs=2", ours)
    program("vacuumdb", "--analyze-in-stages", "--missing-stats-only", ours)
    program("vacuumdb", "--min-xid-age=1", "--min-mxid-age=1", ours)
    program("reindexdb", "--jobs=2", "--concurrently", ours)
    program("reindexdb", "--system", ours)


def test_a_dump_with_statistics_restores_in_both_directions(program, ours, theirs, tmp_path):
    program("psql", theirs, stdin=f"{SCRIPT}{NOT_NULL} ANALYZE; CREATE DATABASE back;")
    back, archive = f"{theirs} dbname=back", tmp_path / "archive"
    for source, target in ((theirs, ours), (ours, back)):
        program("pg_dump", "--statistics", "--format=custom", f"--file={archive}", source)
        program("pg_restore", "--no-owner", "--jobs=2", f"--dbname={target}", archive)
    query = "TABLE n; TABLE book ORDER BY 1"
    assert program("psql", back, stdin=query) == program("psql", theirs, stdin=query)
    violation = 'new row for relation "n" violates check constraint "later"'
    program("psql", ours, stdin="INSERT INTO n VALUES (1, NULL, 1, 1, 1)", errors=[violation])


def test_a_dump_is_a_start_up_schema_and_a_script_for_the_shell(program, run, theirs, tmp_path):
    program("psql", theirs, stdin=f"{NOT_NULL} ANALYZE;")
    program("pg_dump", "--no-data", "--statistics", "--no-owner", f"--file={tmp_path / 'schema.sql'}", theirs)
    table = exdbsql.load_dictionary((tmp_path / "schema.sql").read_text(encoding="utf-8")).table("n")
    assert [column.name for column in table.columns if column.not_null] == ["a", "renamed", "d", "e"]
    run(sys.executable, "-m", "exdbsql", "shell", tmp_path / "data", "-f", tmp_path / "schema.sql")


def test_pg_dumpall_restores_logins_in_both_directions(program, ours, theirs):
    script = """
        CREATE ROLE staff; CREATE ROLE ann LOGIN PASSWORD 'a\u200bb' VALID UNTIL '2999-01-01' IN ROLE staff;
        ALTER ROLE ann SET work_mem = '9MB'; CREATE DATABASE shop OWNER ann;
        \\connect shop
        CREATE TABLE t AS SELECT 7; GRANT SELECT ON t TO staff;"""
    login, query = "user=ann password=a\u200bb dbname=shop", "TABLE t; SHOW work_mem"
    program("psql", ours, stdin=script)
    program("psql", theirs, stdin=program("pg_dumpall", f"--dbname={ours}"))
    assert program("psql", "-At", f"{theirs} {login} require_auth=scram-sha-256", stdin=query) == "7\n9MB\n"
    with served() as other:
        existing = 'role "exdb" already exists', 'database "exdb" already exists'
        program("psql", other, stdin=program("pg_dumpall", f"--dbname={theirs}"), errors=existing)
        assert program("psql", "-At", f"{other} {login} require_auth=scram-sha-256", stdin=query) == "7\n9MB\n"


def test_each_node_reports_its_position_and_the_replicated_rows(program, urls, ports):
    program("psql", urls[0], stdin="CREATE TABLE counted (n int); INSERT INTO counted VALUES (1), (2)")
    query = """
        SELECT system_identifier IS NOT NULL, pg_current_wal_lsn() > '0/0', inet_server_port(),
            (pg_last_wal_replay_lsn() IS NOT NULL) = pg_is_in_recovery(), current_setting('config_file') ~ 'toml$',
            pg_stat_get_tuples_inserted('counted'::regclass) FROM pg_control_system()"""
    assert [program("psql", "-At", url, stdin=query) for url in urls] == [f"t|t|{port}|t|t|2\n" for port in ports]
    program("psql", urls[0], stdin="DROP TABLE counted")


def test_a_dump_has_virtual_columns_points_and_boxes(program, ours, theirs):
    script = """CREATE TABLE place (at point DEFAULT '1,2', parts box[], x float8 GENERATED ALWAYS AS (at[0] * 2));
        CREATE INDEX ON place USING gist (at); INSERT INTO place (parts) VALUES ('{0,0,1,1;2,2,3,3}');"""
    program("psql", ours, stdin=script)
    program("psql", theirs, stdin=program("pg_dump", "--no-owner", "--table=place", ours))
    shown = "TABLE place;\n\\d place"
    assert program("psql", ours, stdin=shown) == program("psql", theirs, stdin=shown)
