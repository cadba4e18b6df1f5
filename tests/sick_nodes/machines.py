"""Three servers with their own disks and links, and the faults that can strike each."""

import ctypes.util
import math
import os
import resource
import shutil
import signal
import subprocess
import time
from contextlib import ExitStack, contextmanager
from itertools import combinations

from exdbsql.daemon.ports import reserve_ports

from .disks import UNSHARE, Disk
from .links import Links

NODES = range(3)
SYNC_S, SLOW_SYNC_S = 0.002, 0.7
SLOW_BYTES_PER_S = 500_000
TIMEOUT_S = 90


def missing():
    """Return the reason why `Machines` cannot run here, or ""."""
    if not all(map(shutil.which, ("unshare", "nsenter", "setpriv", "mount"))):
        return "needs util-linux"
    if not ctypes.util.find_library("seccomp"):
        return "needs libseccomp"
    refused = subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode
    return "needs a mount namespace" if refused else ""


class Machines:
    """A context manager. A subclass defines `command`, `is_ready`, `leader` and the pattern `TABLE_FILES`.

    A node listens for its peers on `peer_ports`, and they dial `relay_ports`. Clients connect directly.
    `round_trips_ms` are the distances between the nodes 0 and 1, 0 and 2, and 1 and 2.
    """

    def __init__(self, folder, *, disk_megabytes=1000, sync_s=SYNC_S, round_trips_ms=(0, 0, 0)):
        self.folder, self.disk_megabytes, self.sync_s = folder.resolve(), disk_megabytes, sync_s
        self.processes, self.disks = {}, []
        pairs = map(frozenset, combinations(NODES, 2))
        self.links = Links(self.processes, zip(pairs, (ms / 1000 for ms in round_trips_ms), strict=True))

    def __enter__(self):
        with ExitStack() as stack:
            ports = (reserve_ports(len(NODES), stack) for _ in range(4))
            self.client_ports, self.http_ports, self.peer_ports, self.relay_ports = ports
            self.configure()
            stack.callback(self.links.close)
            for node in NODES:
                self.disks.append(Disk(self.folder / f"state{node}", self.disk_megabytes, self.sync_s))
                stack.callback(self.disks[node].close)
                self.links.forward(self.relay_ports[node], node, self.peer_ports[node])
                self.start(node)
                stack.callback(self.kill, node)
            self.wait_healthy()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *exception):
        self._stack.close()

    def configure(self):
        self.folder.mkdir(exist_ok=True)

    def start(self, node):
        """Start a node without waiting for it. It is killed when the calling thread ends."""
        command = [*self.disks[node].prefix, "setpriv", "--pdeathsig", "KILL", *self.command(node)]
        environment = {name: text for name, text in os.environ.items() if not name.startswith(("EXDBSQL_", "ETCD_"))}
        with (self.folder / f"node{node}.log").open("ab") as log:
            self.processes[node] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
            )

    def kill(self, node):
        self.processes[node].kill()
        self.processes[node].wait()

    def is_running(self, node):
        return self.processes[node].poll() is None

    def log(self, node):
        return (self.folder / f"node{node}.log").read_text(errors="replace")

    def wait_healthy(self, nodes=NODES):
        """Wait until the nodes are ready at the same time."""
        end = time.monotonic() + TIMEOUT_S
        while late := [node for node in nodes if not self.is_ready(node)]:
            for node in late:
                if time.monotonic() > end or not self.is_running(node):
                    problem = "is not ready" if self.is_running(node) else "has exited"
                    raise RuntimeError(f"node {node} {problem}:\n{self.log(node)[-3000:]}")
            time.sleep(0.1)

    @contextmanager
    def fault(self, name, node):
        """Inject one of the `FAULTS`, and remove its cause at the end. A flipped bit stays; its file is yielded."""
        with ExitStack() as heal:
            yield FAULTS[name](self, node, heal.callback)


def _kill(machines, node, later):
    machines.kill(node)
    later(machines.start, node)


def _pause(machines, node, later):
    machines.processes[node].send_signal(signal.SIGSTOP)
    later(machines.processes[node].send_signal, signal.SIGCONT)


def _limit_link(bytes_per_s):
    def inject(machines, node, later):
        machines.links.rates[node] = bytes_per_s
        later(machines.links.rates.pop, node)

    return inject


def _delay_syncs(seconds):
    def inject(machines, node, later):
        machines.disks[node].set_sync_time(seconds)
        later(machines.disks[node].set_sync_time, machines.sync_s)

    return inject


def _fill_disk(machines, node, later):
    machines.disks[node].fill()
    later(machines.disks[node].make_room)


def _flip_bit(machines, node, later):
    return machines.disks[node].flip_bit(machines.TABLE_FILES)


def _take_descriptors(machines, node, later):
    """The standard streams use up the limit. Descriptors that are open keep working."""
    process = machines.processes[node]
    soft, hard = resource.prlimit(process.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (3, hard))
    later(lambda: process.poll() is None and resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (soft, hard)))


FAULTS = {
    "kill": _kill,
    "pause": _pause,
    "network cut": _limit_link(0),
    "slow link": _limit_link(SLOW_BYTES_PER_S),
    "hung disk": _delay_syncs(math.inf),
    "slow syncs": _delay_syncs(SLOW_SYNC_S),
    "full disk": _fill_disk,
    "flipped bit": _flip_bit,
    "no file descriptors": _take_descriptors,
}
