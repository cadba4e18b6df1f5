"""Three voters and two confined sites on loopback. A relay stands between each site and each voter."""

import subprocess
import sys
import time

import psycopg
from flapping_link import relay

from local_cluster import DeployedCluster

VOTERS, SITES = range(3), (3, 4)
SQL_PORT, PEER_PORT, CLOSED_PORT, RELAY_PORT = 5500, 5600, 5700, 5800
SCHEDULE = '[[{}]]\nall_databases = true\nnodes = [0, 1, 2]\ninterval = "5s"\n'
TIMEOUT_S = 240


def wait_until_none(find):
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            found = find()
        except (psycopg.OperationalError, psycopg.ProgrammingError) as error:
            found = error
        if not found:
            return
        assert time.monotonic() < deadline, found
        time.sleep(2)


class Chain(DeployedCluster):
    def __enter__(self):
        schedules = self.folder.with_suffix(".toml")
        schedules.write_text(SCHEDULE.format("scatter") + SCHEDULE.format("gather"))
        init = ["init", self.folder, "--nodes=3", "--sites=north,south", "--schedules", schedules]
        subprocess.run([sys.executable, "-m", "exdbsql", *init], check=True)
        self._hide_the_voters()
        self.links = []
        for site in SITES:
            for voter in VOTERS:
                port = RELAY_PORT + len(self.links)
                self._redirect(site, voter, port)
                self.links.append(self._reservations.enter_context(relay(port, PEER_PORT + voter)))
        return super().__enter__()

    def _hide_the_voters(self):
        """A site also dials the address that a voter advertises. The founders must agree on it at their first start."""
        for voter in VOTERS:
            self.start(voter)
        for voter in VOTERS:
            self.wait_ready(voter)
        self.stop()
        for voter in VOTERS:
            self._redirect(voter, voter, CLOSED_PORT + voter)

    def _redirect(self, node, voter, port):
        path = self.node_folders[node] / "node.toml"
        path.write_text(path.read_text().replace(f':{PEER_PORT + voter}" }}', f':{port}" }}'))

    def set_online(self, is_online):
        for link in self.links:
            link.limit = None if is_online else 0

    def sql(self, node, sql, database="shop", user="exdb"):
        with psycopg.connect(host="127.0.0.1", port=SQL_PORT + node, user=user, dbname=database) as connection:
            connection.autocommit = True
            cursor = connection.execute(sql)
            return cursor.fetchall() if cursor.description else []

    def login(self, node):
        """The variables of libpq. The hub's application names all voters, and has to find the home."""
        nodes = [node] if node in SITES else VOTERS
        return {
            "PGHOST": ",".join("127.0.0.1" for _ in nodes),
            "PGPORT": ",".join(str(SQL_PORT + one) for one in nodes),
            "PGUSER": f"site_{node}" if node in SITES else "shop",
        }

    def has_file_with(self, node, data):
        return any(data in path.read_bytes() for path in self.node_folders[node].rglob("*") if path.is_file())
