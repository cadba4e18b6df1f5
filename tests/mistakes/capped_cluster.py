"""Three durable nodes with the default `memory`, each in a control group as a container would have."""

import os
import re
from contextlib import contextmanager, suppress
from pathlib import Path

from exdbsql.daemon.local_cluster import LocalCluster

MB = 2**20
CAP_MB = 320
"""It gives `memory` its least value of 256 MB."""


def _own_group():
    """The folder of this process's memory group, and the name of a limit's file there."""
    groups = Path("/proc/self/cgroup").read_text()
    if found := re.search(r"(?m)^\d+:memory:/(.*)$", groups):
        return Path("/sys/fs/cgroup/memory", found[1]), "memory.limit_in_bytes"
    return Path("/sys/fs/cgroup", re.search(r"(?m)^0::/(.*)$", groups)[1]), "memory.max"


@contextmanager
def capped_group(name, cap_mb):
    """A group below this process's own, whose limits therefore still apply."""
    parent, limit = _own_group()
    group = parent / f"exdbsql-{os.getpid()}-{name}"
    group.mkdir()
    try:
        with (group / limit).open("r+") as file:
            file.write(str(cap_mb * MB))
        yield group
    finally:
        group.rmdir()


def can_cap():
    with suppress(OSError), capped_group("probe", CAP_MB):
        return True
    return False


class CappedCluster(LocalCluster):
    groups = ()

    def command(self, node):
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', self.groups[node] / "cgroup.procs", *super().command(node)]

    def peak_mb(self, node, resets=False):
        """The largest resident size since the last reset."""
        folder = Path("/proc", str(self.processes[node].pid))
        peak = int(re.search(r"VmHWM:\s+(\d+)", (folder / "status").read_text())[1]) // 1024
        if resets:
            (folder / "clear_refs").write_text("5")
        return peak

    def terms(self):
        terms = []
        for node in self.nodes:
            with self.connect(node) as connection:
                terms.append(dict(connection.execute("SHOW CLUSTER").fetchall())["term"])
        return terms


@contextmanager
def capped_cluster(folder, cap_mb=CAP_MB):
    cluster = CappedCluster.create(folder)
    for file in folder.glob("node*.toml"):  # Each node has a container of its own.
        file.write_text(file.read_text().replace('memory = "33%"', 'memory = "100%"'))
    with capped_group(0, cap_mb) as first, capped_group(1, cap_mb) as second, capped_group(2, cap_mb) as third:
        cluster.groups = first, second, third
        with cluster:
            yield cluster
