"""The nodes that run programs with DISTRIBUTED tables: a hub, one trusted site and two confined sites."""

import json
import re
import shutil
import sys
from pathlib import Path

import forked
from exdbsql.daemon.ports import reserve_ports

from ..servers import Nodes, temporary_folder

VOTERS = {"sites": 1, "hub": 3}
"""The size of the hub of each target."""
PLACES = ("auto", "disk", "memory")


class Layout:
    """The IDs of the nodes."""

    def __init__(self, target):
        count = VOTERS[target]
        self.voters, self.sites = range(count), range(count, count + 3)
        self.nodes, self.confined = range(count + 3), self.sites[1:]


class Chain(Nodes):
    """What `exdbsql init --sites` writes, without schedules. The file `switch` names a fault of faults.py."""

    switch = None

    @classmethod
    def configure(cls, layout, switch=None):
        chain, size = cls(temporary_folder()), len(layout.nodes)
        chain.use(None)
        chain.switch = switch
        port = reserve_ports(2 * size, chain._reservations).start
        schedules = chain.folder / "schedules.toml"
        schedules.write_text('[[scatter]]\nnodes = [0]\ninterval = "1d"\n')
        options = ["--nodes", len(layout.voters), "--sites", ",".join(f"site{node}" for node in layout.sites)]
        options += ["--schedules", schedules, "--sql-port", port, "--cluster-port", port + size]
        forked.run(chain.cli("init", chain.folder / "chain", *options)).check_returncode()
        for path in sorted(chain.folder.glob("chain/*/node.toml")):
            text = path.read_text().partition("\n[[")[0]
            node = int(re.search(r"nodeId = (\d+)", text)[1])
            keys = f'memory = "2GB"\nstorage = "{PLACES[node % 3]}"\ntable_budget = "1MB"'
            text = re.sub(r"(?m)^memory = .*", keys, text)
            if node in layout.voters:
                schema = path.with_name("schema.sql")
                schema.write_text(re.sub(rf"ALTER CLUSTER ADMIT SITE {layout.sites[0]} [^;]*;", "", schema.read_text()))
            elif node not in layout.confined:
                for name in ("cluster.secret", "node.crt", "node.key"):  # A site's certificate would confine it.
                    shutil.copy(chain.folder / "node0" / name, path.parent)
                text = re.sub(r"(?m)^confined = .*", 'secret_file = "cluster.secret"', text)
            path.write_text(text)
            path.parent.rename(chain.folder / f"node{node}")
        return chain

    def _file(self, node, suffix):
        return self.folder / f"node{node}" / "node.toml" if suffix == "toml" else super()._file(node, suffix)

    def command(self, node):
        command = super().command(node)
        if self.switch:
            faults = str(Path(__file__).with_name("faults.py"))
            return [sys.executable, "-P", faults, str(self.switch), *command[command.index("serve") :]]
        return command

    def is_ready(self, node):
        with self.connect(node) as connection:
            return ("state", "ready") in connection.cursor().execute("SHOW CLUSTER").fetchall()

    def saved_conflicts(self, node, database):
        """The entries of `conflicts.jsonl`."""
        path = self.folder / f"node{node}" / "state" / "conflicts.jsonl"
        entries = map(json.loads, path.read_text(encoding="utf-8").splitlines() if path.exists() else ())
        return [entry for entry in entries if entry["datname"] == database]
