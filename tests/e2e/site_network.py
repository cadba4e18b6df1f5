"""One network namespace for each node, and a router between them that delays and drops packets.

Each namespace has only loopback and a TUN device, whose packets a thread of the test forwards. That needs no netem.
Voters reach each other at once. A site reaches only the voters, and accepts no connection, as behind NAT.
"""

import asyncio
import fcntl
import os
import struct
import subprocess
import threading
from contextlib import ExitStack, contextmanager

from ..histories import namespaces

TUN = "/dev/net/tun"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
MTU = 60_000
"""Large packets keep the router's CPU time low."""
IPV4_WITHOUT_OPTIONS, TCP, SYN, ACK = 0x45, 6, 0x02, 0x10


def available():
    return namespaces.available() and os.access(TUN, os.R_OK | os.W_OK)


def namespace_of(node):
    return f"exdb{os.getpid()}-site{node}"


class Router:
    """`offline` holds the nodes whose packets are dropped. `between_sites` collects attempts to reach another site."""

    def __init__(self, loop, devices, voters, delay_s):
        self.offline, self.between_sites = set(), set()
        self._loop, self._devices, self._voters, self._delay_s = loop, devices, voters, delay_s
        for node, device in enumerate(devices):
            loop.add_reader(device, self._route, node)

    def _route(self, source):
        packet = self._devices[source].read(MTU)
        if packet[0] != IPV4_WITHOUT_OPTIONS or packet[9] != TCP:
            return
        target, is_dialling = packet[19] - 1, packet[33] & (SYN | ACK) == SYN
        if source in self._voters and target in self._voters:
            self._deliver(source, target, packet)
        elif source not in self._voters and target not in self._voters:
            self.between_sites.add((source, target))
        elif target in self._voters or not is_dialling:
            self._loop.call_later(self._delay_s, self._deliver, source, target, packet)

    def _deliver(self, source, target, packet):
        if source not in self.offline and target not in self.offline:
            self._devices[target].write(packet)


@contextmanager
def site_network(nodes, voters, delay_s):
    """Yield the router. Node i has the address `namespaces.address_of(i)`."""
    with ExitStack() as stack:
        devices = [stack.enter_context(_machine(node)) for node in range(nodes)]
        loop = asyncio.new_event_loop()
        stack.callback(loop.close)
        router = Router(loop, devices, voters, delay_s)
        thread = threading.Thread(target=loop.run_forever, daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(loop.call_soon_threadsafe, loop.stop)
        yield router


@contextmanager
def _machine(node):
    name = namespace_of(node)
    with ExitStack() as stack:
        _ip(f"netns add {name}")
        stack.callback(_ip, f"netns del {name}")
        with namespaces.within(name):
            device = stack.enter_context(open(TUN, "r+b", buffering=0))
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"wan", IFF_TUN | IFF_NO_PI))
        _ip(f"-n {name} link set lo up")
        _ip(f"-n {name} addr add {namespaces.address_of(node)}/24 dev wan")
        _ip(f"-n {name} link set wan mtu {MTU} up")
        yield device


def _ip(arguments):
    subprocess.run(["ip", *arguments.split()], check=True)
