"""Compares imports with a running MariaDB, if one is installed."""

import getpass
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

HERE = Path(__file__).parent
PROGRAMS = ("mariadb-install-db", "mariadbd", "mariadb", "mariadb-dump")
pytestmark = [pytest.mark.slow, pytest.mark.skipif(not all(map(shutil.which, PROGRAMS)), reason="needs MariaDB")]


@pytest.fixture(scope="module")
def run():
    """Starts a server with the database shop, and returns a function that runs a client program."""
    with tempfile.TemporaryDirectory() as folder:
        socket = Path(folder, "socket")
        flags = ["--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}", f"--user={getpass.getuser()}"]

        def client(program, *arguments, sql=""):
            command = [program, "--no-defaults", f"--socket={socket}", "--default-character-set=utf8mb4", *arguments]
            return subprocess.run(command, input=sql.encode(), stdout=subprocess.PIPE, check=True).stdout

        subprocess.run(["mariadb-install-db", *flags], capture_output=True, check=True)
        with subprocess.Popen(["mariadbd", *flags, "--skip-networking", f"--socket={socket}"]) as server:
            try:
                while not socket.exists() and server.poll() is None:
                    time.sleep(0.1)
                shop = (HERE / "shop.sql").read_text("utf-8")
                client("mariadb", "--wait", sql=f"CREATE DATABASE shop; USE shop;\n{shop}")
                yield client
            finally:
                server.kill()


def contents(importer):
    return [importer.rows(f'SELECT * FROM "{name}" ORDER BY 1') for name in ("customer", "order", "odd", "numbers")]


@pytest.mark.parametrize(
    "flags",
    [
        "--hex-blob --complete-insert --replace",
        "--compact --skip-extended-insert --insert-ignore",
        "--compatible=ansi",
        "--skip-quote-names --no-autocommit --databases",
    ],
)
def test_options_of_the_dump_do_not_change_the_rows(importer, run, flags):
    importer.load((HERE / "mariadb-dump.sql").read_bytes())
    expected = contents(importer)
    omissions = importer.load(run("mariadb-dump", *flags.split(), "shop"), if_exists="replace")
    assert ("completeness" in omissions) == ("--compact" in flags)
    assert contents(importer) == expected


@pytest.mark.parametrize("flag", ["--complete-insert", "--hex-blob"])
def test_rows_without_definitions(importer, run, flag):
    importer.load(run("mariadb-dump", "shop", "odd"))
    expected = importer.rows("DELETE FROM odd RETURNING *")
    importer.load(run("mariadb-dump", "--no-create-info", flag, "shop", "odd"), append=True)
    assert importer.rows("SELECT * FROM odd ORDER BY id") == sorted(expected)


def test_databases_become_schemas(importer, run):
    sql = """
        CREATE DATABASE a; CREATE DATABASE b; CREATE SEQUENCE a.s START 5 INCREMENT 2 NOCACHE;
        CREATE TABLE a.t (id int PRIMARY KEY DEFAULT nextval(a.s)); INSERT INTO a.t VALUES ();
        CREATE TABLE b.t (id int, FOREIGN KEY (id) REFERENCES a.t (id)); INSERT INTO b.t VALUES (5), (5);
        CREATE VIEW b.v AS SELECT a.t.id FROM a.t JOIN b.t ON a.t.id = b.t.id;
    """
    run("mariadb", sql=sql)
    assert list(importer.load(run("mariadb-dump", "--databases", "b", "a", "mysql"))) == ['database "mysql"']
    assert importer.rows("SELECT * FROM b.v") == [(5,), (5,)]
    assert importer.rows("INSERT INTO a.t DEFAULT VALUES RETURNING id") == [(7,)]


def printed(value):
    return "NULL" if value is None else str(int(value) if isinstance(value, bool) else value)


def test_views_give_the_same_answers(importer, run):
    script = (HERE / "views.sql").read_text("utf-8")
    views = run("mariadb", "-N", sql=f"CREATE DATABASE views; USE views;\n{script} SHOW TABLES").decode().split()
    importer.load(run("mariadb-dump", "views"))
    assert len(views) == script.count("CREATE ")
    for view in views:
        expected = run("mariadb", "-N", "--raw", "views", sql=f"SELECT * FROM {view}").decode().splitlines()
        found = ["\t".join(map(printed, row)) for row in importer.rows(f"SELECT * FROM {view}")]
        assert sorted(found) == sorted(expected), view


def test_generated_values_and_defaults_are_the_same(importer, run):
    sql = """
        CREATE DATABASE computed; USE computed;
        CREATE TABLE t (id int, z int(5) zerofill, f float, label text AS (concat('A', z)) STORED,
          half double AS (f / 2) STORED, tax double(9,2) AS (id * 1.077) STORED,
          state enum('new', 'paid') NOT NULL, stamp varchar(30) DEFAULT now());
        INSERT INTO t (id, z, f) VALUES (1, 42, 1234567);
    """
    run("mariadb", sql=sql)
    importer.load(run("mariadb-dump", "computed"))
    for query in ("SELECT label, half, tax FROM t", "INSERT INTO t (id) VALUES (2) RETURNING state, length(stamp)"):
        (row,) = importer.rows(query)
        assert list(map(printed, row)) == run("mariadb", "-N", "computed", sql=query).decode().split()
