"""Three nodes ingest sensor readings locally. Dask aggregates all of them into a replicated table.

pip install '.[dask]'
python examples/dask_sensors.py [READINGS_PER_SENSOR]
"""

import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import pandas as pd
from dask.distributed import Client

import local_cluster
from exdbsql.integrations.dask import read_table, write_table
from loopback import free_ports

NODES = 3
SENSORS_PER_NODE = 4
SCHEMA = (
    """CREATE DISTRIBUTED TABLE reading (
        sensor integer, taken_at timestamp, celsius double precision NOT NULL, PRIMARY KEY (sensor, taken_at))""",
    """CREATE TABLE daily (
        sensor integer, day date, readings bigint NOT NULL, mean double precision, peak double precision,
        PRIMARY KEY (sensor, day))""",
)


def measure(sensor: int, count: int) -> pd.DataFrame:
    """Invented temperatures, one a minute."""
    minutes = np.arange(count)
    noise = np.random.default_rng(sensor).normal(0, 0.5, count)
    return pd.DataFrame(
        {
            "sensor": sensor,
            "taken_at": pd.Timestamp("2025-06-01") + pd.to_timedelta(minutes, unit="min"),
            "celsius": 15 + sensor - 6 * np.cos(2 * np.pi * minutes / 1440) + noise,
        }
    )


def ingest(cluster: local_cluster.LocalCluster, node: int, count: int) -> int:
    """Store the readings of a node's own sensors. These commits send nothing to the other nodes."""
    with cluster.connect(node) as con:
        for sensor in range(node * SENSORS_PER_NODE, (node + 1) * SENSORS_PER_NODE):
            con.cursor().insert_arrow("reading", measure(sensor, count))
        return int(con.execute("SELECT count(*) FROM reading").fetchall()[0][0])


def aggregate(url: str) -> int:
    """Read all segments, and write one row for each sensor and day."""
    readings = read_table(url, "reading")
    by_day = readings.assign(day=readings.taken_at.dt.floor("D")).groupby(["sensor", "day"])
    daily = by_day.celsius.agg(["count", "mean", "max"]).rename(columns={"count": "readings", "max": "peak"})
    return write_table(daily, url, "daily")


def main(count: int) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        folder, port = Path(scratch) / "cluster", free_ports(2 * NODES).start
        local_cluster.init(folder, NODES, sql_port=port, cluster_port=port + NODES)
        with local_cluster.running(folder, NODES) as cluster:
            with cluster.connect(0) as con:
                con.execute("SET synchronous_commit = remote_apply")
                for statement in SCHEMA:
                    con.execute(statement)
            with ThreadPoolExecutor() as pool:
                for node, stored in enumerate(pool.map(lambda node: ingest(cluster, node, count), range(NODES))):
                    print(f"node {node} holds {stored:,} readings")

            with Client(n_workers=2, threads_per_worker=1, host="127.0.0.1", dashboard_address="127.0.0.1:0"):
                print(f"Dask wrote {aggregate(f'exdb://{cluster.address(0)}/'):,} daily rows")

            for node in range(NODES):
                with cluster.connect(node) as con:
                    ((days, total, peak),) = con.execute("SELECT count(*), sum(readings), max(peak) FROM daily")
                    print(f"node {node} has {days:,} daily rows for {total:,} readings; the peak is {peak:.1f} °C")


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 20 * 1440)
