"""A site keeps collecting while its hub is down, ships its rows later, and then evicts them.

    python examples/hub_and_sites.py

The nodes are processes on loopback, with their data in a temporary folder. docs/sites.md explains the set-up.
"""

import subprocess
import tempfile
from pathlib import Path

from local_cluster import EXDBSQL, DeployedCluster
from loopback import free_ports

HUB, NORTH, SOUTH = range(3)
COUNT = "SELECT count(*) FROM reading"
SCHEDULES = """
[[scatter]]
tables = ["reading"]
nodes = [0]
interval = "1s"

[[gather]]
tables = ["price"]
where = "site = $1"
nodes = [0]
interval = "1s"

[[evict]]
tables = ["reading"]
nodes = [0]
interval = "1s"
"""


def write_nodes(folder: Path) -> None:
    schedules, ports = folder / "schedules.toml", free_ports(6)
    schedules.write_text(SCHEDULES, encoding="utf-8")
    options = [f"--schedules={schedules}", f"--sql-port={ports[0]}", f"--cluster-port={ports[3]}"]
    subprocess.run([EXDBSQL, "init", folder, "--sites=north,south", *options], check=True, stdout=subprocess.DEVNULL)


def show(cluster: DeployedCluster) -> None:
    def query(node: int, sql: str) -> list[tuple[object, ...]]:
        with cluster.connect(node) as connection:
            return connection.execute(sql).fetchall()

    with cluster.connect(HUB) as hub:
        hub.execute(
            "CREATE DISTRIBUTED TABLE reading (id uuid PRIMARY KEY DEFAULT uuidv7(), value integer)"
            " WITH (strict_conflicts = true)"  # an insert of an evicted key must not replace the hub's row
        )
        hub.execute("CREATE DISTRIBUTED TABLE price (site integer PRIMARY KEY, cents integer)")
        hub.execute("INSERT INTO price VALUES (1, 250), (2, 270)")
    cluster.wait_for(NORTH, lambda: all(query(site, "TABLE price") for site in (NORTH, SOUTH)))
    print("Prices: north has", query(NORTH, "TABLE price"), "and south has", query(SOUTH, "TABLE price"))

    cluster.terminate(HUB)
    with cluster.connect(NORTH) as north:
        north.execute("INSERT INTO reading (value) SELECT generate_series(1, 1000)")
    cluster.kill(NORTH)
    cluster.start(NORTH)
    cluster.wait_for(NORTH, lambda: bool(query(NORTH, COUNT)))
    print("The hub is down. After a crash, north has", query(NORTH, COUNT)[0][0], "readings.")

    cluster.start(HUB)
    cluster.wait_for(NORTH, lambda: query(NORTH, COUNT) == [(0,)])
    print("The hub is back and has", query(HUB, COUNT)[0][0], "readings. North has evicted them.")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        write_nodes(Path(temporary))
        with DeployedCluster(Path(temporary)) as running:
            show(running)
