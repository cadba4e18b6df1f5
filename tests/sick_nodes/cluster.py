"""Three durable nodes with the configuration of `exdbsql init`, on `Machines`."""

import http.client
import sys
from contextlib import closing, suppress

import psycopg

from exdbsql.daemon.initialize import InitPlan, write_cluster
from waiting import eventually

from .machines import NODES, TIMEOUT_S, Machines


class SickCluster(Machines):
    TABLE_FILES = "node-*/working.tables/**/*.sst"

    def configure(self):
        ports = {"sql_port": self.client_ports[0], "cluster_port": self.relay_ports[0], "http_port": self.http_ports[0]}
        write_cluster(self.folder, InitPlan(len(NODES), **ports, is_disk=True))
        for node, port in enumerate(self.peer_ports):
            path = self.folder / f"node{node}.toml"
            path.write_text(path.read_text().replace("[cluster]\n", f'[cluster]\nlisten = "127.0.0.1:{port}"\n'))

    def command(self, node):
        return [sys.executable, "-P", "-m", "exdbsql", "serve", "-c", self.folder / f"node{node}.toml"]

    def is_ready(self, node):
        """Whether /ready succeeds within the time that the manual's HAProxy allows."""
        with suppress(OSError), closing(http.client.HTTPConnection("127.0.0.1", self.http_ports[node], 3)) as probe:
            probe.request("GET", "/ready")
            return probe.getresponse().status == 200
        return False

    def connect(self, *nodes, **options):
        """Open a psycopg connection in autocommit mode. libpq tries the nodes in order."""
        hosts = ",".join(f"127.0.0.1:{self.client_ports[node]}" for node in nodes)
        options = {"autocommit": True, "connect_timeout": 20} | options
        return psycopg.connect(f"postgresql://exdb@{hosts}/exdb", **options)

    def sql(self, node, statement, parameters=None):
        """Run a statement on a new connection, and return its rows, if any."""
        with self.connect(node) as connection:
            cursor = connection.execute(statement, parameters)
            return cursor.fetchall() if cursor.description else None

    def status(self, node):
        return self.sql(node, "SELECT exdb_status() -> 'cluster'")[0][0]

    def leader(self, ask=0):
        while (leader := self.status(ask)["leader"]) is None:
            self.wait_healthy([ask])
        return leader

    def digests(self, table):
        """Return the distinct digests of a table on all nodes."""
        return {self.sql(node, "SELECT table_digest(%s)", [table])[0][0] for node in NODES}

    def create_table_files(self):
        """Create the table `archive` on disk, and wait until each node has a file for the fault "flipped bit"."""
        self.sql(0, "CREATE TABLE archive (id serial PRIMARY KEY, body text) WITH (storage = disk)")
        self.sql(0, "INSERT INTO archive (body) SELECT md5(n::text) FROM generate_series(1, 30000) n")
        eventually(lambda: all(any(disk.files.glob(self.TABLE_FILES)) for disk in self.disks), deadline_s=TIMEOUT_S)
