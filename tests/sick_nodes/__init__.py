"""Injects faults into real servers from outside, for tests and benchmarks. It needs Linux.

    with SickCluster(folder) as cluster:
        with cluster.fault("hung disk", cluster.leader()):
            ...
        cluster.wait_healthy()

`Machines` has the faults and works for any server. `missing` tells why it cannot run here.
"""

from .cluster import SickCluster
from .machines import FAULTS, NODES, Machines, missing

__all__ = ["FAULTS", "NODES", "Machines", "SickCluster", "missing"]
