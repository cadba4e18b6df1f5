"""Runs a cluster behind HAProxy, with the configuration of docs/deployment.md and other ports."""

import os
import re
import shutil
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import forked
import local_cluster
import loopback
from waiting import eventually

GUIDE = Path(__file__).parents[2] / "docs" / "deployment.md"


def has_checked_all_nodes(statistics_port):
    """Until a node has passed its first check, a single failure marks it as down."""
    with socket.socket() as probe:
        if probe.connect_ex(("127.0.0.1", statistics_port)) != 0:
            return False
        probe.sendall(b"show stat\n")
        with probe.makefile() as reply:
            return reply.read().count(",L7OK,") == 3


@contextmanager
def balanced_cluster(folder, *, is_disk=False):
    """Yield three running nodes and the proxy's address."""
    program = shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")
    assert program, "these tests need haproxy"
    first = loopback.free_ports(11).start
    local_cluster.init(folder, 3, first, first + 3, first + 6)
    for path in folder.glob("node*.toml") if is_disk else ():
        path.write_text(path.read_text().replace("is_disk = false", "is_disk = true"))
    ports = {5432: first + 9} | {5500 + n: first + n for n in range(3)} | {5700 + n: first + 6 + n for n in range(3)}
    (text,) = re.findall(r"```haproxy\n(.*?)```", GUIDE.read_text(encoding="utf-8"), re.DOTALL)
    configuration = folder / "haproxy.cfg"
    configuration.write_text(re.sub(r"\b5\d{3}\b", lambda port: str(ports[int(port[0])]), text))
    statistics = folder / "statistics.cfg"
    statistics.write_text(f"global\n    stats socket 127.0.0.1:{first + 10}\n")
    with (
        local_cluster.running(folder, popen=forked.Popen) as cluster,
        subprocess.Popen([program, "-f", statistics, "-f", configuration]) as proxy,
    ):
        try:
            eventually(lambda: has_checked_all_nodes(first + 10))
            yield cluster, f"127.0.0.1:{ports[5432]}"
        finally:
            proxy.kill()
