"""The commands of docs/reference/security.md rotate the authority of a running cluster, which clients keep using."""

import json
import os
import re
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import exdbsql
import forked
from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports
from waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

HOSTS = "127.0.0.1", "127.0.0.2", "127.0.0.3"
SCP = 'scp() { cp "$1" "machines/${2%:exdb/}/"; }\n'


class Machines(DeployedCluster):
    def connect(self, node, authority=None):
        password = (self.node_folders[node] / "admin.password").read_text().strip()
        query = f"sslmode=verify-full&sslrootcert={authority or self.folder.parent / 'client.crt'}"
        connection = exdbsql.connect(f"exdb://exdb:{password}@{self.address(node)}/?{query}")
        connection.autocommit = True
        return connection

    def status(self, node):
        with self.connect(node) as connection:
            return json.loads(connection.execute("SELECT exdb_status()::text").fetchone()[0])


def steps():
    manual = (Path(__file__).parents[2] / "docs/reference/security.md").read_text(encoding="utf-8")
    section = manual.split("## Rotating the certificate authority")[1].split("\n## ")[0]
    blocks = re.findall(r"```shell-session\n(.*?)```", section, re.DOTALL)
    return [block.replace("admin$ ", "").replace("db1 db2 db3", " ".join(HOSTS)) for block in blocks]


def shell(folder, script):
    path = f"{Path(EXDBSQL).parent}{os.pathsep}{os.environ['PATH']}"
    subprocess.run(["bash", "-ec", SCP + script], cwd=folder, env=os.environ | {"PATH": path}, check=True)


def write(cluster, node, written, done):
    """Each commit has a new connection. Nothing is retried."""
    while not done.wait(0.2):
        with cluster.connect(node) as connection:
            connection.execute("INSERT INTO beat VALUES (?, ?)", (node, written[node]))
        written[node] += 1


def test_the_rotation_under_load(tmp_path):
    ports = free_ports(2)
    shell(tmp_path, f"exdbsql init --hosts {','.join(HOSTS)} --sql-port {ports[0]} --cluster-port {ports[1]} prod")
    shell(tmp_path, "exdbsql certs prod --days 20; cp prod/ca.crt old.crt; cp prod/ca.crt client.crt")
    shutil.copytree(tmp_path / "prod", tmp_path / "machines")
    written, done = [0, 0], threading.Event()
    with Machines(tmp_path / "machines", popen=forked.Popen) as cluster, ThreadPoolExecutor(2) as pool:
        before = cluster.status(0)
        assert [(one["port"], one["kind"]) for one in before["certificates"]] == [
            *(("cluster", "leaf"), ("cluster", "authority"), ("sql", "leaf"))
        ]
        assert len(before["warnings"]) == 2
        eventually(lambda: all(text in cluster.log(0, 1000) for text in before["warnings"]))
        with cluster.connect(0) as connection:
            connection.execute("CREATE TABLE beat (node int, n int, PRIMARY KEY (node, n))")
            connection.execute("ALTER CLUSTER TRANSFER LEADERSHIP TO NODE 0")
        writers = [pool.submit(write, cluster, node, written, done) for node in (0, 1)]
        try:
            for step in steps():
                shell(tmp_path, step + "cp prod/ca.crt new.crt; mv new.crt client.crt")
                assert cluster.terminate(2) == 0  # Its return needs new connections with both peers.
                cluster.start(2)
                cluster.wait_for(2, lambda: cluster.status(2)["cluster"]["quorum"]["tolerated_failures"] == 1)
                goal = max(written) + 2
                eventually(lambda goal=goal: min(written) >= goal or any(one.done() for one in writers))
        finally:
            done.set()
        assert [one.result() for one in writers] == [None, None]
        with cluster.connect(2) as connection:
            assert connection.execute("SELECT count(*) FROM beat").fetchone() == (sum(written),)
        for node in range(3):
            after = cluster.status(node)
            assert after["warnings"] == []
            assert after["certificates"][1]["subject"] != before["certificates"][1]["subject"]
            with pytest.raises(exdbsql.OperationalError, match="certificate verification failed"):
                cluster.connect(node, tmp_path / "old.crt")
