"""One server, started as `docker run` would, and the scripts that initialize it."""

import gzip
import itertools
import lzma
import re
import shlex
from importlib.metadata import distribution

import psycopg
import pytest
from packaging.requirements import Requirement

from exdbsql.shell.connection.targets import connect_to
from tests.containers import guide
from tests.containers.clients import query
from tests.containers.debian import DOCKERFILE
from tests.containers.engine import Container, volume
from waiting import eventually

SCRIPTS = "/docker-entrypoint-initdb.d"
pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def scripts(tmp_path):
    (tmp_path / "scripts").mkdir()
    return tmp_path / "scripts"


@pytest.fixture
def create(image, network, stack, scripts, tmp_path):
    numbers = itertools.count()

    def create(data="data", user=None, **environment) -> Container:
        container = Container(image, network, tmp_path / f"server{next(numbers)}", "server", user)
        stack.callback(container.remove)
        container.environment = environment
        container.writable = {image.volume: data, "/tmp": "tmp"}
        container.writable = {
            path: volume(tmp_path / name, container.user) for path, name in container.writable.items()
        }
        container.read_only = {SCRIPTS: scripts}
        return container

    return create


def target(container: Container, user="postgres", database="postgres", password="secret") -> str:
    return psycopg.conninfo.make_conninfo(
        host=container.address, port=5500, user=user, dbname=database, password=password
    )


def test_the_command_of_the_guide(create, image):
    (command,) = (shlex.split(line) for line in guide.commands("One server") if line.startswith("docker run"))
    options = list(itertools.pairwise(command))
    assert [value.split(":")[1] for option, value in options if option == "-v"] == [image.volume]
    variables = dict(value.split("=") for option, value in options if option == "-e")
    server = create(**variables).start().wait_ready()
    url = target(server, password=variables["POSTGRES_PASSWORD"])
    assert query(url, "SELECT rolsuper FROM pg_roles WHERE rolname = current_user") == [(True,)]
    query(url, "CREATE TABLE kept AS SELECT 47 AS n")
    with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
        query(target(server, password="wrong"), "SELECT 1")
    assert server.execute(*image.health_check).returncode == 0
    assert server.execute("pg_isready").returncode == 0
    assert "entrypoint" in server.execute("cat", "/proc/1/cmdline").stdout
    assert server.execute("id", "-u").stdout != "0\n"
    assert "Read-only file system" in server.execute("touch", "/opt/exdbsql/file").stderr
    assert server.stop() == 0
    assert "WARNING" not in server.log.replace("WARNING: SQL traffic", "")
    server.start().wait_ready()
    assert query(url, "TABLE kept") == [(47,)]


def binaries(requirement: Requirement) -> set[str]:
    """The extension modules of a distribution and of all that it requires."""
    package = distribution(requirement.name)
    found = {str(file.locate()) for file in package.files if file.suffix == ".so"}
    for one in map(Requirement, package.requires or ()):
        if not one.marker or any(one.marker.evaluate({"extra": extra}) for extra in ("", *requirement.extras)):
            found |= binaries(one)
    return found


def test_the_packages_have_all_that_the_product_loads(create):
    server = create(POSTGRES_PASSWORD="secret").start().wait_ready()
    modules = binaries(Requirement("exdbsql" + re.search(r"'\.(\[.+])'", DOCKERFILE)[1]))
    assert any("rocksdict" in path for path in modules)
    linked = server.execute("ldd", *modules)
    assert linked.returncode == 0 and "not found" not in linked.stdout, linked.stdout + linked.stderr

    # The Python of the tests may bring its own ICU and certificates, so those of the system are also checked directly.
    assert "libicui18n.so" in server.execute("ldconfig", "-p").stdout
    assert server.execute("grep", "-q", "BEGIN CERTIFICATE", "/usr/lib/ssl/cert.pem").returncode == 0
    assert server.execute("locale", "charmap").stdout == "UTF-8\n"
    programs = "bash gzip xz zstd psql pg_dump pg_restore"
    assert server.execute("sh", "-ec", f"for name in {programs}; do $name --version; done").returncode == 0
    statement = """
        SELECT 'ä' < 'b' COLLATE "de-x-icu", extract(hour FROM timestamptz '2024-01-01 12:00Z' AT TIME ZONE 'US/Eastern')
    """
    assert query(target(server), statement) == [(True, 7)]


def test_temporary_files_are_on_the_volume_and_a_start_deletes_those_of_a_killed_command(create, tmp_path):
    server = create(POSTGRES_PASSWORD="secret")
    server.start(["sh", "-c", "exdbsql verify /missing; python -c 'import tempfile; print(tempfile.gettempdir())'"])
    server.process.wait(60)
    assert server.log.endswith(f"{server.image.volume}/exdbsql-tmp\n")

    temporary = tmp_path / "data/exdbsql-tmp"
    (temporary / "exdbsql-restore-1").mkdir()
    (temporary / "of-the-user").touch()
    server.start().wait_ready()
    assert [path.name for path in temporary.iterdir()] == ["of-the-user"]

    (in_use := temporary / "exdbsql-restore-2").mkdir()
    assert create(POSTGRES_PASSWORD="").start().process.wait(60) == 1
    assert in_use.exists()


def test_the_backup_and_the_archive_of_the_guide(create, tmp_path):
    (variable,) = re.findall("`(EXDBSQL_ARCHIVE.+?)`", guide.TEXT)
    server = create(POSTGRES_PASSWORD="choose-your-own", **{variable: "/archive"})
    server.writable["/archive"] = volume(tmp_path / "archive", server.user)
    query(target(server.start().wait_ready(), password="choose-your-own"), "CREATE TABLE kept AS SELECT 47 AS n")
    command = guide.commands("Back up")[0].replace("docker exec", "env").replace(" -e", "").replace("CONTAINER", "")
    done = server.execute("sh", "-ec", f"cd /tmp; {command}; exdbsql restore db.backup ./copy")
    assert done.returncode == 0, done.stderr
    assert server.stop() == 0

    del server.writable["/tmp"]
    server.start(["sh", "-ec", f"exdbsql verify /archive; exdbsql restore /archive {server.image.volume}/copy"])
    assert server.process.wait(90) == 0, server.log
    for folder in (tmp_path / "tmp/copy", tmp_path / "data/copy"):
        with connect_to(str(folder), "postgres") as con:
            assert con.execute("TABLE kept").fetchall() == [(47,)]


def test_scripts_run_once_in_order_and_leave_nothing_else(create, scripts, tmp_path):
    def note(text: str) -> str:
        return f"INSERT INTO steps (name) VALUES ('{text}');\n"

    table = "CREATE TABLE steps (n serial, name text, who text DEFAULT current_user);\r\n"
    (scripts / "1_table.sql").write_text("\N{BYTE ORDER MARK}" + table)
    (scripts / "10_copy.sql.gz").write_bytes(gzip.compress("COPY steps (name) FROM STDIN;\né\n\\.\n".encode()))
    (scripts / "a.sql.xz").write_bytes(lzma.compress(note("xz").encode()))
    (scripts / "B c.sh").write_text(f'psql --username "$POSTGRES_USER" --dbname "$POSTGRES_DB" -c "{note("sourced")}"')
    (scripts / "c.sh").write_text(f'#!/bin/sh\npsql -c "{note("executable")}"\n')
    (scripts / "c.sh").chmod(0o755)
    (scripts / "d.sql").write_text("CREATE DATABASE other;\n\\c other\nCREATE TABLE there AS SELECT 1 AS n")
    (scripts / "notes.txt").write_text("not SQL")
    (tmp_path / "password").write_text("it's $ecret\n")
    server = create(user="54321:0", POSTGRES_USER="My Shop", POSTGRES_PASSWORD_FILE="/run/secrets/password")
    server.read_only["/run/secrets/password"] = tmp_path / "password"
    url = target(server.start().wait_ready(), "My Shop", "My Shop", "it's $ecret")
    steps = [(name, "My Shop") for name in ("é", "xz", "sourced", "executable")]
    assert query(url, "SELECT name, who FROM steps ORDER BY n") == steps
    assert query(f"{url} dbname=other", "TABLE there") == [(1,)]
    assert query(url, "SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_' ORDER BY 1") == [("My Shop",), ("exdb",)]
    assert query(url, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'") == [("steps",)]
    assert f"ignoring {SCRIPTS}/notes.txt" in server.log

    (scripts / "e.sql").write_text("an error")
    query(url, "CREATE ROLE exdbsql_initdb SUPERUSER")
    backup = "EXDB_PASSWORD=$(cat $POSTGRES_PASSWORD_FILE) exdbsql backup 127.0.0.1:5500 /tmp/backup"
    assert server.execute("sh", "-c", backup).returncode == 0
    server.kill()
    server.start().wait_ready()
    assert query(url, "SELECT count(*) FROM steps") == [(4,)]

    restored = create("restored", user=server.user, POSTGRES_PASSWORD="secret")
    restored.start(["exdbsql", "restore", "/tmp/backup", restored.image.environment["EXDBSQL_DATABASE_STATE_DIR"]])
    assert restored.process.wait(60) == 0
    assert query(f"{url} host={restored.start().wait_ready().address}", "SELECT count(*) FROM steps") == [(4,)]


def test_a_database_with_a_start_up_schema_is_not_new(create, scripts):
    (scripts / "1.sql").write_text("an error")
    (scripts / "schema").write_text("CREATE TABLE kept (n integer)")
    server = create(POSTGRES_PASSWORD="secret", EXDBSQL_DATABASE_SCHEMA=f"{SCRIPTS}/schema").start().wait_ready()
    assert query(target(server, "exdb", "exdb"), "TABLE kept") == []


FAILURES = {
    "2.sql": (b"SELECT 1;\n\nSELECT * FROM missing;\n", "2.sql:3: ERROR"),
    "2.sh": (b"true\npsql -c 'TABLE missing' | cat\ntrue\n", "2.sh:2: exit status 1"),
    "open.sql": (b"BEGIN;\nCREATE TABLE lost (n int);\n", "cannot run inside a transaction block"),
    "cut.sql.gz": (gzip.compress(b"SELECT 1;\n")[:-6], "unexpected end of file"),
    "wide.sql": ("SELECT 1;\n".encode("utf-16-be"), "save it as UTF-8"),
}
FIRST_SCRIPT = """
    CREATE ROLE reader LOGIN;
    CREATE DATABASE other OWNER reader;
    CREATE EXTENSION citext;
    CREATE SCHEMA app AUTHORIZATION reader;
    CREATE TABLE IF NOT EXISTS runs (id serial, name citext);
    CREATE FUNCTION one() RETURNS int RETURN 1;
    CREATE PUBLICATION everything FOR ALL TABLES;
    SELECT pg_create_logical_replication_slot('changes', 'pgoutput');
    ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
    INSERT INTO runs (name) VALUES ('first');
"""


@pytest.mark.parametrize(
    ("user", "database", "failures"),
    [
        ("postgres", "postgres", ["2.sql", "open.sql"]),
        pytest.param("exdb", "exdb", ["2.sql"], marks=pytest.mark.soak),
        pytest.param("shop", "orders", list(FAILURES), marks=pytest.mark.soak),
    ],
)
def test_a_failed_script_ends_the_server_and_a_restart_begins_again(create, scripts, user, database, failures):
    (scripts / "1.sql").write_text(FIRST_SCRIPT)
    server = create(POSTGRES_USER=user, POSTGRES_DB=database, POSTGRES_PASSWORD="secret")
    for name in failures:
        content, message = FAILURES[name]
        (scripts / name).write_bytes(content)
        assert server.start().process.wait(90) == 1
        assert message in server.log
        assert f"initialization script {SCRIPTS}/{name} failed" in server.log
        (scripts / name).unlink()
    assert query(target(server.start().wait_ready(), user, database), "TABLE runs") == [(1, "first")]


def test_no_server_admits_remote_clients_before_the_scripts_have_ended(create, scripts, image):
    (scripts / "1.sh").write_text("psql -c 'CREATE TABLE half (n int)'; echo halfway; sleep 600")
    server = create(POSTGRES_PASSWORD="secret").start()
    eventually(lambda: "halfway" in server.log, deadline_s=90)
    assert server.answers("/health")
    health = server.execute(*image.health_check)
    assert (health.returncode, health.stdout.strip()) == (1, "not ready: initializing")
    with pytest.raises(psycopg.OperationalError, match="not initialized"):
        query(target(server), "SELECT 1")
    assert server.stop() == 0

    # Rows that clients wrote now would be lost when the initialization begins again.
    plain = create(EXDBSQL_SQL_ADMIN_PASSWORD="secret")
    plain.start(["exdbsql", "serve", image.environment["EXDBSQL_DATABASE_STATE_DIR"]])
    eventually(lambda: plain.answers("/health"), deadline_s=90)
    with pytest.raises(psycopg.OperationalError, match="not initialized"):
        query(target(plain), "SELECT 1")
    (keep,) = re.findall("`(DROP ROLE .+?)`", guide.TEXT)
    assert plain.execute("env", "PGPASSWORD=secret", "psql", "-U", "exdb", "-c", keep).returncode == 0
    assert plain.stop() == 0
    assert query(target(server.start().wait_ready()), "TABLE half") == []


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"POSTGRES_HOST_AUTH_METHOD": "trust"}, "Set POSTGRES_PASSWORD or POSTGRES_PASSWORD_FILE"),
        ({"POSTGRES_PASSWORD": "a", "POSTGRES_PASSWORD_FILE": "/b"}, "both POSTGRES_PASSWORD and"),
        ({"POSTGRES_PASSWORD": "a", "POSTGRES_DB_FILE": "/b"}, "cannot read /b, which POSTGRES_DB_FILE names"),
        ({"POSTGRES_PASSWORD": "a"}, "Mount a new volume at /var/lib/exdbsql instead"),
    ],
)
def test_mistakes_create_no_database(create, tmp_path, variables, message):
    server = create(**variables)
    server.writable["/var/lib/postgresql/data"] = volume(tmp_path / "postgresql", server.user)
    assert server.start().process.wait(60) == 1
    assert message in server.log
    assert sorted(path.name for path in (tmp_path / "data").iterdir()) == ["exdbsql-tmp", "lost+found"]


def test_a_restart_undoes_the_settings_of_a_failed_script(create, scripts):
    (scripts / "1.sql").write_text("ALTER DATABASE exdb SET default_transaction_read_only = on; SELECT 1 / 0;")
    server = create(POSTGRES_PASSWORD="secret", POSTGRES_DB="exdb")
    assert server.start().process.wait(90) == 1
    (scripts / "1.sql").write_text("CREATE TABLE t AS SELECT 1 AS n;")
    assert query(target(server.start().wait_ready(), "postgres", "exdb"), "TABLE t") == [(1,)]
