"""Finds free loopback ports for the nodes of a local cluster."""

import os
import random
import socket
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from typing import Final

from exdbsql.cluster.transport.listening import ALL_ADDRESSES
from exdbsql.common.address import Address
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError

LOOPBACK: Final = "127.0.0.1"
PORTS: Final = range(24_000, 30_000)
"""These lie below the ephemeral ports, which an outgoing connection could take while a node is down."""
_ATTEMPTS: Final = 1000


def ports_free(ports: Iterable[int]) -> bool:
    """Whether a server could listen at all of these loopback ports now."""
    try:
        for port in ports:
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, os.name == "posix")  # as servers do
                probe.bind((LOOPBACK, port))
    except OSError:
        return False
    return True


def reserve_ports(count: int, reservations: ExitStack) -> range:
    """Return consecutive free ports. No other call, in any process, returns them until `reservations` is closed.

    A reservation is a UDP socket with the same port number, so the TCP port stays free for the node.

    Raises:
        OperationalError: no free ports were found (58030).
    """
    choice = random.SystemRandom()  # test runners seed the global generator alike in every process
    for _ in range(_ATTEMPTS):
        first = choice.randrange(PORTS.start, PORTS.stop - count)
        ports = range(first, first + count)
        with suppress(OSError), ExitStack() as held:
            for port in ports:
                held.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((LOOPBACK, port))
            if ports_free(ports):
                reservations.push(held.pop_all())
                return ports
    raise OperationalError(
        f"{LOOPBACK} has no {count} consecutive free ports between {PORTS.start} and {PORTS.stop}",
        sqlstate=sqlstate.IO_ERROR,
    )


def reachable_locally(bound: Address) -> Address:
    """The address at which this machine reaches a listener. That is loopback if it listens on all interfaces."""
    return Address({ALL_ADDRESSES: LOOPBACK, "0.0.0.0": LOOPBACK, "::": "::1"}.get(bound.host, bound.host), bound.port)
