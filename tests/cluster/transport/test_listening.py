"""The listening sockets of a host with several addresses."""

import asyncio
import errno
import socket
from contextlib import closing

import pytest

from exdbsql.cluster.transport.listening import listen_at


@pytest.fixture(autouse=True)
def wildcards_are_loopback(monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, port, *more: resolve(host, port, *more[:3]))


def bound(port=0):
    async def addresses():
        with closing(await listen_at(asyncio.Protocol, "*", port)) as server:
            return dict(one.getsockname()[:2] for one in server.sockets)

    return asyncio.run(addresses())


def test_both_families_get_the_same_free_port():
    ports = bound()
    assert ports == dict.fromkeys(("127.0.0.1", "::1"), ports["127.0.0.1"])


def test_a_port_that_is_in_use_in_one_family_is_refused():
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as other, pytest.raises(OSError, match="in use"):
        bound(other.getsockname()[1])


def test_a_kernel_without_ipv6_gets_ipv4(monkeypatch):
    class Ipv4Socket(socket.socket):
        def __init__(self, family=-1, *more, **options):
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, *more, **options)

    monkeypatch.setattr(socket, "socket", Ipv4Socket)
    assert list(bound()) == ["127.0.0.1"]
