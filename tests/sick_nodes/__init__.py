"""Injects faults into real servers from outside, for tests and benchmarks. It needs Linux.

    with SickCluster(folder) as cluster:
        with cluster.fault("hung disk", cluster.leader()):
            ...
        cluster.wait_healthy()

`Machines` has the faults and works for any server. `missing` tells why it cannot run here.

Each node has its own tmpfs, on which a sync takes 2 ms.

| Fault | Method |
|---|---|
| Kill, pause | SIGKILL, SIGSTOP |
| Network cut, slow link | A relay passes nothing, or 500 kB/s, on the node's connections to its peers. They stay open. |
| Hung disk, slow syncs | A seccomp filter holds all syncs and writes to the disk, or delays each sync by 0.7 s. |
| Full disk | Another file takes all free space. |
| Flipped bit | One bit changes in the middle of the largest table file. |
| No file descriptors | The process's limit drops to 3. |
"""

from .cluster import SickCluster
from .machines import FAULTS, NODES, Machines, missing

__all__ = ["FAULTS", "NODES", "Machines", "SickCluster", "missing"]
