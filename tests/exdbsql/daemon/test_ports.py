"""Reserved ports stay free for servers, but are not handed out twice."""

import socket
from contextlib import ExitStack

import pytest

import exdbsql
from exdbsql.daemon import ports
from loopback import free_ports


def test_a_reservation_lasts_until_it_is_released(monkeypatch):
    first = free_ports(3).start
    monkeypatch.setattr(ports, "PORTS", range(first, first + 3))
    with ExitStack() as held:
        assert ports.reserve_ports(2, held) == range(first, first + 2)
        with pytest.raises(exdbsql.OperationalError, match="no 2 consecutive free ports"):
            ports.reserve_ports(2, held)
        with socket.create_server((ports.LOOPBACK, first)):
            assert not ports.ports_free([first])
    with ExitStack() as held:
        assert ports.reserve_ports(2, held) == range(first, first + 2)
