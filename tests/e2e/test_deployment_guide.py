"""Runs the commands of docs/guide/deployment.md and docs/reference/starting.md.

Each machine is a network namespace with a home folder. `ssh` and `scp` are replaced by commands in those folders. An
expected output that ends in `...` without a space before it is an error message; every other command must succeed.
"""

import itertools
import os
import re
import ssl
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

import exdbsql
from documents import BLOCK, COMMAND_TIMEOUT_S, ROOT, check_output
from waiting import eventually

from ..histories import namespaces

HOSTS = ["db1", "db2", "db3", "db4"]
ADDRESSES = {host: namespaces.address_of(node) for node, host in enumerate(HOSTS)}
PRELUDE = """
set -e
mount --bind ../hosts /etc/hosts
scp() { local to=${!#}; cp "${@:1:$#-1}" "../${to/://}"; }
ssh() { (cd "../$1"; "${@:2}"); }
"""


def sections(page):
    """The steps under each heading, as (machine, command, expected output)."""
    found = {}
    for section in re.split(r"\n#{2,3} ", (ROOT / "docs" / page).read_text(encoding="utf-8")):
        script = "".join(text for language, text in BLOCK.findall(section) if language == "shell")
        _, *parts = re.split(r"^(\w+)\$ (.*)\n", script.replace("\\\n", ""), flags=re.MULTILINE)
        if parts:
            found[section.partition("\n")[0]] = list(zip(parts[::3], parts[1::3], parts[2::3], strict=True))
    return found


class Machines:
    def __init__(self, network):
        self.network, self.folder = network, network.folder
        self.prod = self.folder / "admin/prod"
        self.exports = dict.fromkeys(["admin", *HOSTS], "")
        self.starting = []
        for machine in self.exports:
            (self.folder / machine).mkdir()
        (self.folder / "hosts").write_text("".join(f"{address} {host}\n" for host, address in ADDRESSES.items()))

    def shell(self, machine, line):
        """The arguments for `subprocess` that run a command line on a machine."""
        namespace, home = HOSTS.index(machine) if machine in HOSTS else "hub", self.folder / machine
        script = PRELUDE + self.exports[machine] + line
        return {
            "args": self.network.inside(namespace, "unshare", "--mount", "bash", "-c", script),
            "cwd": home,
            "env": os.environ | {"HOME": str(home), "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
            "stdin": subprocess.DEVNULL,
            "stderr": subprocess.STDOUT,
        }

    def start(self, host, line):
        node = HOSTS.index(host)
        with (self.folder / f"node{node}.log").open("wb") as log:
            self.network.processes[node] = subprocess.Popen(**self.shell(host, f"exec {line}"), stdout=log)

    def run(self, machine, line, expected=""):
        while self.starting:
            self.wait_ready(self.starting.pop())
        done = subprocess.run(
            **self.shell(machine, line), stdout=subprocess.PIPE, text=True, timeout=COMMAND_TIMEOUT_S, check=False
        )
        check_output(expected, done.stdout, line)
        assert bool(done.returncode) == bool(re.search(r"\w\.\.\.$", expected)), (line, done.stdout)

    def follow(self, steps):
        for machine, line, expected in steps:
            if line.startswith("export "):
                self.exports[machine] += line + "\n"
            elif line.endswith("&"):
                self.start(machine, line.removesuffix("&"))
                self.starting.append(machine)
            else:
                self.run(machine, line, expected)

    def connect(self, host, login=None):
        login = login or f"exdb:{(self.prod / 'admin.password').read_text().strip()}"
        url = f"exdb://{login}@{ADDRESSES[host]}:5500/?sslmode=verify-ca&sslrootcert={self.prod}/ca.crt"
        return closing(exdbsql.connect(url))

    def query(self, host, sql):
        with self.connect(host) as con:
            return con.execute(sql).fetchall()

    def wait_ready(self, host):
        self.network.wait_for(
            HOSTS.index(host), lambda: ("can write to replicated tables", "yes") in self.query(host, "SHOW CLUSTER")
        )


@contextmanager
def load(machines):
    """One writer per node commits before, during and after the block. Every commit must succeed and be stored."""
    stop, committed = threading.Event(), [0, 0, 0]

    def write(node):
        keys = itertools.count(10 + node, 3)
        while not stop.is_set():
            with machines.connect(HOSTS[node], "shop:choose-your-own") as con:
                for key in itertools.islice(keys, 10):
                    con.execute(f"INSERT INTO orders VALUES ({key}, 'load')")
                    con.commit()
                    committed[node] += 1
                    stop.wait(0.01)

    def wait_for_progress():
        before = list(committed)
        eventually(lambda: all(committed[node] > before[node] + 10 or writers[node].done() for node in range(3)))

    with ThreadPoolExecutor(3) as pool:
        writers = [pool.submit(write, node) for node in range(3)]
        try:
            wait_for_progress()
            yield
            wait_for_progress()
        finally:
            stop.set()
    for writer in writers:
        writer.result()
    count = "SELECT count(*) FROM orders WHERE item = 'load'"
    eventually(lambda: all(machines.query(host, count) == [(sum(committed),)] for host in HOSTS[:3]))


def served_certificates(machines, host):
    """The certificates that the SQL port and the cluster port present."""
    seen, handshake = [], ssl.SSLObject.do_handshake

    def record(sock, *arguments):
        handshake(sock, *arguments)
        seen.append(ssl.DER_cert_to_PEM_cert(sock.getpeercert(binary_form=True)))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ssl.SSLObject, "do_handshake", record)
        machines.query(host, "SELECT 1")
    return [*seen, ssl.get_server_certificate((ADDRESSES[host], 5600))]


def check_that_foreign_nodes_are_refused(machines):
    """The first node has the secret but a foreign certificate. The second has a valid certificate but no secret."""
    machines.run("db4", "exdbsql init --hosts db1,db2,db3,db4 other")
    machines.run("db4", "cp ../admin/prod/{ca.crt,cluster.secret} other/db4")
    expect_refusal(machines, "may have rejected this node's certificate")
    machines.run("db4", "cp ../admin/prod/db1/node.{crt,key} other/cluster.secret other/db4")
    expect_refusal(machines, "has a different cluster secret")


def expect_refusal(machines, reason):
    machines.start("db4", "exdbsql serve -c other/db4/node.toml")
    machines.network.wait_for(3, lambda: machines.network.log(3, lines=1000).count(reason) >= 3)
    assert [row[0] for row in machines.query("db1", "SHOW NODES")] == [0, 1, 2]
    machines.network.kill(3)


def check_that_a_foreign_node_gets_no_id(machines):
    machines.run("db4", "cp -r ../admin/prod other; exdbsql certs other --add db4")
    machines.run("db4", "echo not-the-real-secret > other/cluster.secret")
    machines.start("db4", "exdbsql serve ./foreign --join db1,db2,db3 --certs other --advertise db4")
    machines.network.wait_for(3, lambda: machines.network.log(3, lines=1000).count("a different cluster secret") >= 3)
    assert not (machines.folder / "db4/foreign").exists()
    machines.network.kill(3)


def check_renewal(machines, steps, certificate_of):
    before = {host: served_certificates(machines, host) for host in HOSTS[:3]}
    with load(machines):
        machines.follow(steps)
    for host, old in before.items():
        assert served_certificates(machines, host) == [certificate_of(host).read_text()] * 2 != old


@pytest.fixture
def machines(tmp_path):
    if not namespaces.available():
        pytest.skip("network namespaces need root and iproute2")
    with namespaces.namespace_network(tmp_path, len(HOSTS)) as network:
        yield (made := Machines(network))
    logs = "".join(path.read_text() for path in tmp_path.glob("node*.log"))
    secrets = [(made.prod / name).read_text().strip() for name in ("admin.password", "cluster.secret")]
    assert not [text for text in (*secrets, "choose-your-own", "Traceback") if text in logs], logs


@pytest.mark.timeout(400)
@pytest.mark.slow
def test_the_deployment_guide(machines):
    guide = sections("guide/deployment.md")
    machines.follow(guide.pop("Generate the files"))
    machines.follow(guide.pop("Start the nodes"))
    machines.follow(guide.pop("Create a user for the application"))
    machines.follow(guide.pop("Check that strangers are refused"))
    check_that_a_foreign_node_gets_no_id(machines)
    check_renewal(machines, guide.pop("Renew the certificates"), lambda host: machines.prod / "node.crt")
    machines.follow(guide.pop("Add a node"))
    assert [row[:2] for row in machines.query("db4", "SHOW NODES")] == [(i, f"db{i + 1}:5600") for i in range(4)]
    machines.follow(guide.pop("Load balancing"))
    assert b"sql.example.net" in ssl.PEM_cert_to_DER_cert((machines.prod / "node.crt").read_text())
    assert not guide


@pytest.mark.timeout(400)
@pytest.mark.slow
def test_a_deployment_with_configuration_files(machines):
    page = sections("reference/starting.md")
    machines.follow(page.pop("Configuration files"))
    machines.follow(sections("guide/deployment.md")["Create a user for the application"])
    refused = "exdbsql: authentication with db1:5600 failed: node 0 has a different cluster secret..."
    discover = "exdbsql discover db1:5600 -c prod/db1/node.toml"
    machines.run("admin", f"EXDBSQL_CLUSTER_SECRET=not-the-real-secret {discover}", refused)
    check_that_foreign_nodes_are_refused(machines)
    check_renewal(machines, page.pop("Renew the certificates"), lambda host: machines.prod / host / "node.crt")
    machines.follow(page.pop("Add a node"))
    machines.wait_ready("db4")
    assert machines.query("db4", "SELECT item FROM orders WHERE id = 1") == [("tea",)]
    for host in HOSTS:
        assert b"sql.example.net" in ssl.PEM_cert_to_DER_cert((machines.prod / host / "node.crt").read_text())
    assert not page
