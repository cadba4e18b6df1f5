"""`exdbsql serve DIR --join` on loopback: founding, IDs, emptied directories, and a standalone database as first node."""

import shutil
import subprocess
import sys

import psycopg
import pytest
from click.testing import CliRunner

import exdbsql
from exdbsql.shell.cli import main
from forked import Popen
from loopback import free_ports
from waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]
WAIT_S = 120


class Nodes:
    """Node n has the directory `n` and the n-th port. The first three are the founders."""

    def __init__(self, folder):
        self.folder, self.processes = folder, {}
        ports = sorted(free_ports(10))
        self.addresses = [f"127.0.0.1:{port}" for port in ports[:5]]
        self.sql_ports = ports[5:]

    def options(self, node, founders=(0, 1, 2)):
        return ["--join", ",".join(self.addresses[one] for one in founders), "--advertise", self.addresses[node]]

    def start(self, *nodes, founders=(0, 1, 2)):
        for node in nodes:
            command = ["-m", "exdbsql.__main__", "serve", self.folder / str(node), "--port", self.sql_ports[node]]
            with (self.folder / f"{node}.log").open("w") as log:
                self.processes[node] = Popen(
                    [sys.executable, *map(str, command), *self.options(node, founders)],
                    stdout=log,
                    stderr=subprocess.STDOUT,
                )

    def kill(self, *nodes, emptied=()):
        for node in nodes:
            self.processes[node].kill()
            self.processes.pop(node).wait()
        for node in emptied:
            shutil.rmtree(self.folder / str(node))

    def sql(self, node, text):
        with psycopg.connect(f"postgresql://exdb@127.0.0.1:{self.sql_ports[node]}/exdb", autocommit=True) as connection:
            cursor = connection.execute(text)
            return cursor.fetchall() if cursor.description else None

    def wait_ready(self, *nodes):
        def is_ready(node):
            assert self.processes[node].poll() is None, self.log(node)
            try:
                return ("can write to replicated tables", "yes") in self.sql(node, "SHOW CLUSTER")
            except psycopg.OperationalError:
                return False

        eventually(lambda: all(map(is_ready, nodes)), deadline_s=WAIT_S)

    def log(self, node):
        return (self.folder / f"{node}.log").read_text()

    def wait_for_log(self, node, text):
        eventually(lambda: text in self.log(node), text, WAIT_S)

    def ids(self, node):
        return {self.addresses.index(addr): node_id for node_id, addr, *_ in self.sql(node, "SHOW NODES")}


@pytest.fixture
def nodes(tmp_path, monkeypatch):
    monkeypatch.setenv("EXDBSQL_HTTP_LISTEN", "127.0.0.1:0")
    yield (made := Nodes(tmp_path))
    made.kill(*made.processes)


def test_two_emptied_nodes_serve_nothing_until_the_survivor_is_recovered(nodes):
    nodes.start(0, 1)
    nodes.start(2, founders=(2, 0, 1))
    nodes.wait_ready(0, 1, 2)
    nodes.sql(2, "CREATE TABLE t AS SELECT 7 AS n")
    nodes.kill(0, 1, 2, emptied=(0, 1))
    nodes.start(0, 1)
    nodes.wait_for_log(0, "not heard of: node 2")
    with pytest.raises(psycopg.errors.CannotConnectNow, match="not heard of: node 2"):
        nodes.sql(0, "SELECT count(*) FROM information_schema.tables")
    nodes.start(2)
    nodes.wait_for_log(0, "FORCE RECOVERY on node 2")
    with pytest.raises(psycopg.Error, match="this node is empty, and node 2 has data"):
        nodes.sql(0, "ALTER CLUSTER FORCE RECOVERY")
    nodes.sql(2, "ALTER CLUSTER FORCE RECOVERY")
    nodes.wait_ready(0, 1)
    assert nodes.sql(0, "SELECT n FROM t") == nodes.sql(1, "SELECT n FROM t") == [(7,)]


def test_ids_follow_addresses_when_nodes_are_added_and_the_list_changes(nodes):
    nodes.start(3, 4, 0, 1, 2)
    nodes.wait_ready(*range(5))
    ids = nodes.ids(0)
    assert [ids[0], ids[1], ids[2], {ids[3], ids[4]}] == [0, 1, 2, {3, 4}]
    nodes.sql(0, "SET synchronous_commit = remote_apply; CREATE TABLE t AS SELECT 7 AS n")
    nodes.kill(*range(5), emptied=(2, 4))
    nodes.start(2, founders=(1, 2, 3))
    nodes.wait_for_log(2, "node 1 waits for")  # its position in the new list
    nodes.start(0, 1, 3, 4, founders=(1, 2, 3))
    nodes.wait_ready(*range(5))
    assert nodes.ids(2) == ids
    assert nodes.sql(2, "SELECT n FROM t") == nodes.sql(4, "SELECT n FROM t") == [(7,)]


def test_a_standalone_database_becomes_the_first_node(nodes):
    def run(*arguments):
        return CliRunner().invoke(main, list(map(str, arguments)))

    old, backup = nodes.folder / "old", nodes.folder / "old.backup"
    with exdbsql.connect(old) as connection:
        connection.execute("CREATE TABLE t (n serial)")
        connection.execute("CREATE LOCAL TABLE l (n int)")
        connection.execute("INSERT INTO l VALUES (5)")
        connection.execute("INSERT INTO t DEFAULT VALUES")
        connection.commit()
    nodes.start(1, 2)
    assert run("backup", old, backup).exit_code == 0
    assert "is not empty" in run("restore", backup, old, *nodes.options(0)).output
    assert "only the first node" in run("restore", backup, nodes.folder / "3", *nodes.options(1)).output
    assert run("restore", backup, nodes.folder / "0", *nodes.options(0)).exit_code == 0
    assert "holds a standalone database" in run("serve", old, "--port", 0, *nodes.options(0)).output
    nodes.start(0)
    nodes.wait_ready(0, 1, 2)
    assert nodes.ids(1) == {0: 0, 1: 1, 2: 2}
    nodes.sql(1, "INSERT INTO t DEFAULT VALUES")
    assert nodes.sql(2, "SELECT count(DISTINCT n) FROM t") == [(2,)]
    assert nodes.sql(0, "SELECT n FROM l") == [(5,)]
    assert "is open already" in run("serve", nodes.folder / "0").output
    nodes.kill(0)
    assert "--join" in run("serve", (nodes.folder / "0").rename(nodes.folder / "moved")).output
