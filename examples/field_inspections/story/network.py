"""Three voters and three confined sites on loopback. A relay stands between each site and each voter."""

import subprocess
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Self

import psycopg

from flapping_link import Relay, relay
from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports

PROJECT = Path(__file__).parent.parent
HUB, VOTERS = 0, range(3)
NORTH, SOUTH, EAST = SITES = range(3, 6)
DEPOTS = {NORTH: "north", SOUTH: "south", EAST: "east"}
BYTES_PER_SECOND, BYTES_BETWEEN_RESETS = 32_000, 150_000
SHARED_TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = 'public' AND tablename <> 'django_session'"


class Network(DeployedCluster):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.sql_ports, self.peer_ports = free_ports(6), free_ports(6)
        self.links: dict[int, list[Relay]] = {site: [] for site in SITES}
        options = [f"--sites={','.join(DEPOTS.values())}", f"--schedules={PROJECT / 'setup' / 'schedules.toml'}"]
        ports = [f"--sql-port={self.sql_ports[0]}", f"--cluster-port={self.peer_ports[0]}"]
        init = [EXDBSQL, "init", str(folder), "--nodes=3", *options, *ports]
        subprocess.run(init, check=True, stdout=subprocess.DEVNULL)

    def __enter__(self) -> Self:
        with ExitStack() as undo:
            undo.push(self)
            self._hide_the_voters()
            for site in SITES:
                for voter, port in zip(VOTERS, free_ports(3), strict=True):
                    self._edit(site, f':{self.peer_ports[voter]}" }}', f':{port}" }}')
                    self.links[site].append(self._reservations.enter_context(relay(port, self.peer_ports[voter])))
                self.set_online(site, True)
            super().__enter__()
            undo.pop_all()
        return self

    def _hide_the_voters(self) -> None:
        """A site also dials the address that a voter advertises, so each voter advertises a closed port.

        The founders of a cluster need equal lists of addresses, so they start once before that.
        """
        for voter in VOTERS:
            self.start(voter)
        for voter in VOTERS:
            self.wait_ready(voter)
        self.stop()
        for voter, closed in zip(VOTERS, free_ports(3), strict=True):
            self._edit(voter, f':{self.peer_ports[voter]}" }}', f':{closed}" }}')
            self._edit(voter, 'interval = "10s"', 'interval = "3s"')

    def _edit(self, node: int, old: str, new: str) -> None:
        path = self.node_folders[node] / "node.toml"
        path.write_text(path.read_text(encoding="utf-8").replace(old, new), encoding="utf-8")

    def set_online(self, site: int, is_online: bool) -> None:
        for link in self.links[site]:
            link.rate, link.limit = BYTES_PER_SECOND, BYTES_BETWEEN_RESETS if is_online else 0

    def sql(self, node: int, sql: str, user: str = "exdb", database: str = "inspections") -> list[Any]:
        address = f"host=127.0.0.1 port={self.sql_ports[node]} user={user} dbname={database}"
        with psycopg.connect(address, autocommit=True) as connection:
            cursor = connection.execute(sql)
            return cursor.fetchall() if cursor.description else []

    def run_file(self, name: str, user: str, database: str) -> None:
        """Run a file of setup/ on the hub."""
        shell = [EXDBSQL, "shell", f"exdb://{user}@{self.address(HUB)}/{database}", "-f", str(PROJECT / "setup" / name)]
        subprocess.run(shell, check=True, stdout=subprocess.DEVNULL)

    def rows(self, node: int, role: str = "exdb") -> list[tuple[str, dict[str, Any]]]:
        """The rows of the shared tables that a role sees, each after the name of its table."""
        tables = self.sql(node, SHARED_TABLES)
        query = " UNION ALL ".join(f"SELECT '{table}', to_jsonb(t) FROM {table} t" for (table,) in tables)
        return self.sql(node, query, role) if tables else []
