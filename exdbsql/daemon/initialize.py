"""``exdbsql init``: writes one commented configuration per node, a secret and a sample schema.

The files work with ``exdbsql serve`` without editing. Existing files are never overwritten.
"""

import json
import secrets
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path

from exdbsql.daemon.generated_files import create_files, invalid

SAMPLE_SCHEMA = """\
-- The initial schema. Every node must start with the same schema. Later DDL on any node is replicated.

-- Replicated (the default): a commit reaches a quorum of nodes before it returns.
CREATE TABLE sites (
    id      integer PRIMARY KEY,
    name    text NOT NULL UNIQUE,
    country text NOT NULL
);

CREATE TABLE readings (
    site     integer NOT NULL,
    taken_at timestamp NOT NULL,
    celsius  double precision NOT NULL CHECK (celsius > -100),
    PRIMARY KEY (site, taken_at)
);
CREATE INDEX readings_by_time ON readings (taken_at);

-- Distributed: changes are sent to other nodes only by SCATTER and GATHER.
CREATE DISTRIBUTED TABLE observations (
    id   integer PRIMARY KEY,
    node integer NOT NULL,
    note text
);

-- Local: every node has the table, but its rows are never sent to other nodes.
CREATE LOCAL TABLE scratch (
    id   integer PRIMARY KEY,
    note text
);
"""

_CONFIG = """\
# Node {node_id} of {nodes}. Start it with:  exdbsql serve -c {file}
# Paths are relative to this file. An unknown key is an error.

[database]
name = {name}
schema = "schema.sql"
is_disk = {is_disk:<5}              # true stores commits on disk, false only in memory; the same on all nodes
state_dir = "state{node_id}"      # folder for the membership file and the stored data
memory = "{memory}%"               # this node's share of the machine's or container's memory, or a size such as "2GB"

[sql]
# Your own account and root need no password. For a cluster on several machines, use exdbsql init --hosts.
listen = "{host}:{sql_port}"
workers = 32                 # statements that run at the same time
max_connections = 2000
{http}
[cluster]
nodeId = {node_id}                   # this node's index in the list
secret_file = "cluster.secret"
nodes = [
{members}
]

[cluster.nwparams]
connectTimeout = 5000        # ms
connectInterval = 200        # ms between attempts
keepAliveTime = 1000         # ms; a silent node is disconnected after keepAliveTime * keepAliveProbes
keepAliveProbes = 10

[cluster.window]             # batches transactions that commit at about the same time
bsize = 0                    # bytes
length = 0                   # transactions; 0 turns the window off
timeout = 1                  # ms
"""

_HTTP = """
[http]                       # the status page, /metrics, /health and /ready
listen = "{host}:{port}"
"""


@dataclass(frozen=True, slots=True)
class InitPlan:
    """What to write: how many nodes, their ports (node i gets base + i), the database's name."""

    nodes: int = 3
    sql_port: int = 5500
    cluster_port: int = 5600
    name: str = "exdb"
    host: str = "127.0.0.1"
    http_port: int | None = None
    is_disk: bool = True

    def check(self) -> None:
        """Refuse plans that cannot work.

        Raises:
            InterfaceError: no nodes, ports that run into each other or out of range.
        """
        if not 1 <= self.nodes <= 64:
            raise invalid(f"a cluster must have between 1 and 64 nodes, not {self.nodes}")
        if not 1 <= len(self.name) <= 63:
            raise invalid(f"a database name must have between 1 and 63 characters, not {len(self.name)}")
        bases = {"SQL": self.sql_port, "cluster": self.cluster_port}
        if self.http_port is not None:
            bases["HTTP"] = self.http_port
        for base in bases.values():
            if not 1 <= base <= 65535 - self.nodes + 1:
                raise invalid(f"ports {base} to {base + self.nodes - 1} are not all between 1 and 65535")
        for (one, first), (other, second) in combinations(bases.items(), 2):
            if abs(first - second) < self.nodes:
                raise invalid(
                    f"{one} ports from {first} and {other} ports from {second} overlap for {self.nodes} nodes"
                )


def write_cluster(folder: str | Path, plan: InitPlan, schema: str = SAMPLE_SCHEMA) -> list[Path]:
    """Write ``node0.toml`` …, ``schema.sql`` and ``cluster.secret`` into `folder`, which is made where missing.

    Returns:
        The files written, in that order.

    Raises:
        InterfaceError: a bad plan, a file that is already there (nothing is written then), a folder that cannot be
            written to.
    """
    plan.check()
    files = {f"node{node_id}.toml": _config_text(plan, node_id) for node_id in range(plan.nodes)}
    files["schema.sql"] = schema
    files["cluster.secret"] = secrets.token_hex(32) + "\n"
    return create_files(Path(folder), files)


def _config_text(plan: InitPlan, node_id: int) -> str:
    members = "\n".join(
        f'    {{ addr = "{plan.host}:{plan.cluster_port + other}", qrank = 1 }},' for other in range(plan.nodes)
    )
    return _CONFIG.format(
        node_id=node_id,
        nodes=plan.nodes,
        file=f"node{node_id}.toml",
        name=json.dumps(plan.name, ensure_ascii=False),  # a string of JSON is one of TOML
        is_disk=json.dumps(plan.is_disk),
        memory=100 // plan.nodes,
        host=plan.host,
        sql_port=plan.sql_port + node_id,
        members=members,
        http="" if plan.http_port is None else _HTTP.format(host=plan.host, port=plan.http_port + node_id),
    )
