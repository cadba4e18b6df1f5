"""Real processes without rocksdict, or without the interfaces that macOS and Windows lack."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tiny_batches import stage_above

import exdbsql
from exdbsql.daemon.local_cluster import LocalCluster
from exdbsql.engine.durability.storage import Storage

HERE = Path(__file__).parent
HIDING = [sys.executable, str(HERE / "hidden_interfaces.py")]
FILL = "INSERT INTO {} SELECT g, repeat(md5(g::text), 100) FROM generate_series(1, 3000) g"
COUNT = "SELECT count(*) FROM {} WHERE body = repeat(md5(id::text), 100)"

pytestmark = [pytest.mark.rocksdb, pytest.mark.skipif(sys.platform != "linux", reason="it hides parts of Linux")]


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))  # Without the accounts of peers, a server writes ~/.exdbsql_password.


def run(*words):
    return subprocess.run([*HIDING, *words], input="", capture_output=True, text=True, check=False)


def without_rocksdict(*words):
    return run("rocksdict", "-m", "exdbsql", *words)


@pytest.mark.parametrize(("hidden", "rows"), [("macos", 3000), ("windows", 3000), ("windows,rocksdict", 1000)])
def test_embedded_use(hidden, rows):
    done = run(hidden, HERE / "embedded_use.py")
    assert (done.stderr, done.stdout) == ("", f"{rows} rows\n")


@pytest.mark.parametrize(
    "command", ["serve ./data --join 127.0.0.1 --no-tls --until-eof", "demo", "shell exdb:///shared"]
)
def test_a_command_that_needs_unix_points_to_the_image(command):
    done = run("windows", "-m", "exdbsql", *command.split())
    assert done.returncode and "Traceback" not in done.stderr
    assert "needs Linux or macOS" in done.stderr and "docs/guide/containers.md" in done.stderr
    assert not Path("data").exists()


@pytest.mark.slow
def test_each_request_for_the_disk_says_what_to_do(monkeypatch):
    requests = [
        "CREATE TABLE d (n int) WITH (storage = disk)",
        "CREATE TEMP TABLE d (n int) WITH (storage = disk)",
        "CREATE TABLE d WITH (storage = disk) AS SELECT 1",
        "CREATE MATERIALIZED VIEW d WITH (storage = disk) AS SELECT 1",
        "CREATE TABLE t (n int); ALTER TABLE t SET (storage = disk)",
    ]
    Path("script.sql").write_text(";\n".join(requests))
    done = without_rocksdict("shell", "memory", "--on-error", "continue", "-f", "script.sql")
    assert done.stderr.count("pip install rocksdict") == len(requests)
    Path("script.sql").write_text(requests[0])
    serve = ("serve", "./data", "--port", "0", "--until-eof")
    assert "pip install rocksdict" in without_rocksdict(*serve, "--schema", "script.sql").stderr
    monkeypatch.setenv("EXDBSQL_DATABASE_STORAGE", "disk")
    assert "pip install rocksdict" in without_rocksdict(*serve).stderr
    assert not Path("data").exists()


def stored_files():
    return {path: path.read_bytes() for path in Path("data").rglob("*") if path.is_file() and path.name != "lock"}


@pytest.mark.slow
def test_a_folder_with_table_files_stays_unchanged_and_its_backup_opens():
    with exdbsql.connect("data") as con:
        con.autocommit = True
        con.execute("CREATE TABLE t (id int PRIMARY KEY, body text) WITH (storage = disk)")
        con.execute(FILL.format("t"))
        con.backup("backup")
    before = stored_files()
    for command in ("shell", "verify"):
        done = without_rocksdict(command, "./data")
        assert done.returncode and "pip install rocksdict" in done.stderr
    assert stored_files() == before
    assert without_rocksdict("restore", "backup", "./restored").returncode == 0
    done = without_rocksdict("shell", "./restored", "-tc", "ALTER TABLE t ADD n int", "-c", COUNT.format("t"))
    assert done.stdout == "3000\n"
    for folder in ("data", "restored"):
        with exdbsql.connect(folder) as con:
            assert con.execute(COUNT.format("t")).fetchall() == [(3000,)]


def test_a_folder_opens_if_no_table_uses_its_table_files():
    storage = Storage.open(Path("data"), exdbsql.load_dictionary("CREATE TABLE t (id int PRIMARY KEY, body text)"))
    leftover = storage.engine.disk.new_space()  # as of a dropped table that is not yet collected
    leftover.write([(b"key", b"value")])
    storage.write_checkpoint()
    storage.close()
    assert list(Path("data").glob("*.tables"))
    assert without_rocksdict("shell", "./data", "-c", FILL.format("t")).stderr == ""
    with exdbsql.connect("data") as con:
        assert con.execute(COUNT.format("t")).fetchall() == [(3000,)]


def test_a_staged_commit_in_the_log_needs_no_rocksdict(monkeypatch):
    stage_above(monkeypatch, 10)
    with exdbsql.connect("data") as con, exdbsql.connect("data"):
        con.execute("CREATE TABLE t WITH (storage = memory) AS SELECT generate_series(1, 500) AS n")
        con.commit()
    assert any(b"spill" in data for data in stored_files().values())
    assert without_rocksdict("shell", "./data", "-tc", "SELECT count(*) FROM t").stdout == "500\n"


class MixedCluster(LocalCluster):
    def command(self, node):
        command = super().command(node)
        return [*HIDING, "macos,rocksdict", *command[2:]] if node == 2 else command

    def wait_for_rows(self, node, table):
        self.wait_ready(node)
        with self.connect(node) as con:
            self.wait_for(node, lambda: con.execute(COUNT.format(table)).fetchall() == [(3000,)])


@pytest.mark.slow
def test_a_member_without_rocksdict_follows_tables_on_disk(tmp_path):
    cluster = MixedCluster.create(tmp_path / "cluster")
    cluster.environment["EXDBSQL_DATABASE_DB_SEGMENT_SIZE"] = str(48 << 20)  # each FILL spills and is staged
    with cluster, cluster.connect(0) as con:
        con.execute("CREATE TABLE t (id int PRIMARY KEY, body text) WITH (storage = disk)")
        con.execute("CREATE TABLE own (id int PRIMARY KEY, body text) WITH (storage = disk)")
        con.execute("CREATE DISTRIBUTED TABLE d (id int PRIMARY KEY, body text) WITH (storage = disk)")
        con.execute(FILL.format("t"))
        con.execute("ALTER TABLE t ALTER id TYPE numeric")
        con.execute(FILL.format("d"))
        con.execute("SCATTER d TO ALL")
        cluster.wait_for_rows(2, "d")
        assert 'table "t" stays in memory' in cluster.log(2, 1000)
        with cluster.connect(2) as other:
            other.execute("SET work_mem = '64MB'")
            other.execute(FILL.format("own"))
        cluster.wait_for_rows(0, "own")

        cluster.kill(2)
        cluster.start(2)
        cluster.wait_for_rows(2, "t")
        cluster.wait_for_rows(2, "d")

        cluster.kill(2)
        (log_folder,) = cluster.folder.rglob("node-2")
        shutil.rmtree(log_folder)
        cluster.start(2)
        cluster.wait_for_rows(2, "t")
        # A snapshot defines the table once. A replay of the log would warn again at ALTER TABLE.
        assert cluster.log(2, 1000).rpartition("serves SQL")[2].count('table "t" stays in memory') == 1
