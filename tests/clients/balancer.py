"""Runs a cluster behind HAProxy, with the configuration of docs/guide/deployment.md and other ports."""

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

GUIDE = Path(__file__).parents[2] / "docs" / "guide" / "deployment.md"


def has_checked_all_nodes(statistics_port):
    """Until a node has passed its first check, a single failure marks it as down."""
    with socket.socket() as probe:
        if probe.connect_ex(("127.0.0.1", statistics_port)) != 0:
            return False
        probe.sendall(b"show stat\n")
        with probe.makefile() as reply:
            return reply.read().count(",L7OK,") == 3


def find_haproxy():
    return shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")


@contextmanager
def haproxy(folder, sql_port, http_port):
    """Yield the address of a proxy for three nodes. The ports are those of node 0."""
    assert find_haproxy(), "these tests need haproxy"
    port, statistics_port = loopback.free_ports(2)
    ports = {5432: port} | {5500 + n: sql_port + n for n in range(3)} | {5700 + n: http_port + n for n in range(3)}
    (text,) = re.findall(r"```haproxy\n(.*?)```", GUIDE.read_text(encoding="utf-8"), re.DOTALL)
    configuration = folder / "haproxy.cfg"
    configuration.write_text(re.sub(r"\b5\d{3}\b", lambda found: str(ports[int(found[0])]), text))
    statistics = folder / "statistics.cfg"
    statistics.write_text(f"global\n    stats socket 127.0.0.1:{statistics_port}\n")
    with subprocess.Popen([find_haproxy(), "-f", statistics, "-f", configuration]) as proxy:
        try:
            eventually(lambda: has_checked_all_nodes(statistics_port))
            yield f"127.0.0.1:{port}"
        finally:
            proxy.kill()


@contextmanager
def balanced_cluster(folder, *, is_disk=False):
    """Yield three running nodes and the proxy's address."""
    first = loopback.free_ports(9).start
    local_cluster.init(folder, 3, first, first + 3, first + 6)
    for path in folder.glob("node*.toml") if is_disk else ():
        path.write_text(path.read_text().replace("is_disk = false", "is_disk = true"))
    with local_cluster.running(folder, popen=forked.Popen) as cluster, haproxy(folder, first, first + 6) as proxy:
        yield cluster, proxy
