"""A bridge with a name server, in the network namespace of the tests."""

import itertools
import socket
import socketserver
import subprocess
import threading
from ipaddress import ip_address

GATEWAY = "10.80.0.1"
IPV6_GATEWAY = "fd00:80::1"


class _NameServer(socketserver.UDPServer):
    address_family = socket.AF_INET6  # It also receives IPv4.


def run(*command, **options) -> str:
    """The output of a command that must succeed."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, **options)
    assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


class Network:
    """`names` has the address of each host name that resolves."""

    def __init__(self) -> None:
        assert [name for _, name in socket.if_nameindex()] == ["lo"], "run the tests in a network namespace"
        self.names: dict[str, str] = {}
        self._numbers = itertools.count(2)
        run("ip", "link", "add", "bridge0", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/16", "dev", "bridge0")
        run("ip", "address", "add", f"{IPV6_GATEWAY}/64", "dev", "bridge0", "nodad")
        self._server = _NameServer(("::", 53), self._answer)
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def attach(self, pid: int, *, ipv6: bool) -> str:
        """Connect the namespace of a process to the bridge, and return its address, which is never used again.

        With `ipv6`, only loopback has IPv4. Otherwise IPv6 is disabled.
        """
        number = next(self._numbers)
        link, inside = f"veth{number}", ("nsenter", "--target", str(pid), "--net")
        if ipv6:
            address, suffix = f"fd00:80::{number:x}", "/64 nodad"
        else:
            address, suffix = f"10.80.{number // 250}.{number % 250 + 1}", "/16"
            run(*inside, "tee", "/proc/sys/net/ipv6/conf/all/disable_ipv6", input="1")
        run("ip", "link", "add", link, "up", "master", "bridge0", "type", "veth", "peer", "eth0", "netns", str(pid))
        commands = f"link set lo up\naddress add {address}{suffix} dev eth0\nlink set eth0 up\n"
        run(*inside, "ip", "-batch", "-", input=commands)
        return address

    def _answer(self, request, client, server) -> None:
        query, sender = request
        labels, end = [], 12
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode())
            end += 1 + length
        address = self.names.get(".".join(labels).lower())
        data, kind = ip_address(address).packed if address else b"", query[end + 1 : end + 3]
        has_record = (kind, len(data)) in ((b"\0\1", 4), (b"\0\x1c", 16))  # A and AAAA
        header = query[:2] + bytes([0x85, 0x80 if address else 0x83, 0, 1, 0, has_record, 0, 0, 0, 0])
        record = b"\xc0\x0c" + kind + b"\0\1\0\0\0\1\0" + bytes([len(data)]) + data if has_record else b""
        sender.sendto(header + query[12 : end + 5] + record, client)

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()
        run("ip", "link", "delete", "bridge0")
