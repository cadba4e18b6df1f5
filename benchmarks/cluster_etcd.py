"""etcd for the cluster benchmark.

Each node process starts one server as its child, and its writers are clients of that server, over loopback: that is how it is
used. It writes to disk, so its folder should lie in memory.
"""

import base64
import http.client
import json
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from servers import TIMEOUT_S, child, free_ports, until


def etcd_command(node: int, folder: str, client_port: int, peer_port: int, dialed_ports: Sequence[int]) -> list[str]:
    client, peer, *dialed = (f"http://127.0.0.1:{port}" for port in (client_port, peer_port, *dialed_ports))
    members = ",".join(f"n{number}={url}" for number, url in enumerate(dialed))
    return [
        *("etcd", "--name", f"n{node}", "--data-dir", folder, "--max-txn-ops", "20000"),
        *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", dialed[node]),
        *("--listen-client-urls", client, "--advertise-client-urls", client),
        *("--initial-cluster", members, "--initial-cluster-state", "new"),
    ]


def post(con: http.client.HTTPConnection, path: str, body: dict[str, Any]) -> bytes:
    con.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
    answer = con.getresponse()
    text = answer.read()
    if answer.status != 200:
        raise http.client.HTTPException(f"etcd: {answer.status} {text[:200]!r}")
    return text


class Etcd:
    """etcd with its JSON gateway: a commit is one put, or one transaction of puts."""

    def __init__(self, node: int, ports: list[int], state_dir: str) -> None:
        self.node, self.port = node, free_ports(1)[0]
        Path(state_dir).mkdir(parents=True)
        arguments = etcd_command(node, f"{state_dir}/data", self.port, ports[node], ports)
        self.server = child(arguments, Path(state_dir, "log"))
        until(lambda: self.writer(999, 1)())

    def writer(self, number: int, rows: int) -> Callable[[], None]:
        con = http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)
        first = (self.node * 1000 + number) * 100_000
        keys = [base64.b64encode(str(first + i).encode()).decode() for i in range(rows)]
        value = 0

        def commit() -> None:
            nonlocal value
            value += 1
            text = base64.b64encode(str(value).encode()).decode()
            puts = [{"key": key, "value": text} for key in keys]
            if rows == 1:
                post(con, "/v3/kv/put", puts[0])
            else:
                post(con, "/v3/kv/txn", {"success": [{"request_put": put} for put in puts]})

        return commit

    def close(self) -> None:
        self.server.kill()


def why_not(name: str) -> str:
    """What is missing for a system, or ""."""
    if not shutil.which("setpriv"):
        return f"{name} is left out: it is started with setpriv (package util-linux)"
    return "" if shutil.which("etcd") else "etcd is not installed (package etcd-server)"
