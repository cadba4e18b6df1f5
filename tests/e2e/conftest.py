"""What the end-to-end tests share: a folder with configurations on free ports, and node processes that always end."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from exdbsql.daemon.initialize import InitPlan, write_cluster
from forked import Popen

sys.path.insert(0, str(Path(__file__).parent))

import local_cluster
import loopback


@pytest.fixture
def cluster_folder(tmp_path: Path) -> Path:
    """Three configurations of `exdbsql init`, on free ports."""
    base = loopback.free_ports(6).start
    folder = tmp_path / "cluster"
    write_cluster(folder, InitPlan(nodes=3, sql_port=base, cluster_port=base + 3, is_disk=False))
    return folder


@pytest.fixture
def cluster(cluster_folder: Path) -> Iterator[local_cluster.LocalCluster]:
    """Three running nodes, all ready."""
    with local_cluster.running(cluster_folder, popen=Popen) as running:
        yield running
