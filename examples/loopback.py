"""Ports of loopback for node processes on this machine."""

import random

from exdbsql.daemon import ports
from exdbsql.daemon.ports import ports_free

PORTS = range(10_000, ports.PORTS.start)
"""Where `free_ports` looks: below the ephemeral ports, and below those of `exdbsql demo` and the pytest plugin."""
_next_port: int | None = None


def free_ports(count: int) -> range:
    """Neighbouring ports of loopback that nobody uses now, and that this process has not been given before."""
    global _next_port
    first = random.choice(PORTS) if _next_port is None else _next_port
    while True:
        if first + count > PORTS.stop:
            first = PORTS.start
        found = range(first, first + count)
        first = _next_port = found.stop
        if ports_free(found):
            return found
