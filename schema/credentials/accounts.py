"""Tells whether the other end of a local connection runs under this process's account of the operating system.

Linux names the account of a Unix socket's peer (SO_PEERCRED), and that of a TCP socket in this network namespace
(sock_diag(7)). Elsewhere, a process proves its account with a generated password that only this account can read.
"""

import ipaddress
import os
import secrets
import socket
import struct
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import atomic_write

_CREDENTIALS: Final = struct.Struct("iII")
"""struct ucred: the process, the user and the group."""
_REQUEST: Final = struct.Struct("=IHH8xBB2xI4s16s16s4x8s")
"""struct nlmsghdr and struct inet_diag_req_v2: the family, protocol and states, both ports and addresses, a cookie."""
_REPLY: Final = struct.Struct("=4xH11xB62xII")
"""struct nlmsghdr and struct inet_diag_msg: the type of the message, and the socket's state, user and inode."""
_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST = 4, 20, 1
_ESTABLISHED, _SYN_RECV, _LISTEN = 1, 3, 10
_ALL: Final = 0xFFFF_FFFF


class _TcpSocket(NamedTuple):
    """`inode` is 0 if no process holds the socket. `account` may then be 0 too, which does not mean root."""

    state: int
    account: int
    inode: int


def is_own(account: int | None) -> bool:
    """Whether a result of `peer_account` is this process's account or root."""
    return account is not None and account in (0, os.geteuid())


def peer_account(connected: Any) -> int | None:
    """The user ID at the other end of a socket. It is None if the peer is remote or gone, or the system cannot tell."""
    if connected is None or not hasattr(socket, "SO_PEERCRED"):
        return None
    try:
        if connected.family == socket.AF_UNIX:
            data = connected.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
            return int(_CREDENTIALS.unpack(data)[1])
        if not can_name_accounts():
            return None
        peer = connected.getpeername()
        found = _find_socket(peer, connected.getsockname())
        if found is None or found.state == _LISTEN:  # The kernel answers with a listener if the connection is gone.
            return None
        if not found.inode and found.state in (_ESTABLISHED, _SYN_RECV):  # The peer has yet to accept the connection.
            found = _find_socket(peer, (peer[0], 0))
        connected.getpeername()  # It fails after a reset, when another socket may have taken the peer's port.
    except OSError:
        return None
    return found.account if found is not None and found.inode else None


def _find_socket(own: tuple[Any, ...], other: tuple[Any, ...]) -> _TcpSocket | None:
    """The TCP socket at `own` that is connected to `other`, or else the one that listens there."""
    source, target = (getattr(one, "ipv4_mapped", None) or one for one in map(ipaddress.ip_address, (own[0], other[0])))
    family, ports = socket.AF_INET if source.version == 4 else socket.AF_INET6, struct.pack("!HH", own[1], other[1])
    header, no_cookie = (_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST), b"\xff" * 8
    request = _REQUEST.pack(*header, family, socket.IPPROTO_TCP, _ALL, ports, source.packed, target.packed, no_cookie)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG) as kernel:
        kernel.setblocking(False)  # The kernel has replied when the call that sends returns.
        kernel.send(request)
        reply = kernel.recv(4096)
    kind, *fields = _REPLY.unpack_from(reply.ljust(_REPLY.size, b"\0"))
    return _TcpSocket(*fields) if kind == _SOCK_DIAG_BY_FAMILY else None


@cache
def can_name_accounts() -> bool:
    """Whether `peer_account` works for all local connections on this system."""
    if sys.platform != "linux" or not (hasattr(socket, "AF_NETLINK") and hasattr(socket, "SO_PEERCRED")):
        return False
    try:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            found = _find_socket(probe.getsockname(), ("127.0.0.1", 0))
        return found is not None and found.account == os.geteuid() and not _looks_like_unmapped_accounts()
    except OSError:
        return False


def _looks_like_unmapped_accounts() -> bool:
    """A user namespace shows one ID for all accounts that it does not map, and this process may have that ID."""
    if os.geteuid() != int(Path("/proc/sys/kernel/overflowuid").read_bytes()):
        return False
    return Path("/proc/self/uid_map").read_bytes().split() != [b"0", b"0", b"%d" % _ALL]


def account_password_file() -> Path:
    """The file with the password that stands for this account where `can_name_accounts` is false."""
    return Path(os.path.expanduser("~/.exdbsql_password"))


def account_password() -> str:
    """The password in `account_password_file`, which is generated if the file is missing.

    Raises:
        OperationalError: the file cannot be created, or another account may know its content (F0000).
    """
    path = account_password_file()
    try:
        if not strict_paths.exists(path):
            # Processes that start together must end with the same, complete file.
            temporary = path.with_name(f"{path.name}.{secrets.token_hex(8)}")
            with suppress(FileExistsError), atomic_write(path, temporary, exclusive=True, replace=False) as new:
                new.write(f"{secrets.token_hex(32)}\n".encode())
        with path.open(encoding="ascii", errors="replace") as file:
            status, password = os.fstat(file.fileno()), file.read().strip()
        if password and (os.name != "posix" or (status.st_uid == os.geteuid() and not status.st_mode & 0o077)):
            return password
        why = "it is empty, or open to another account"
    except OSError as error:
        why = error.strerror or str(error)
    raise OperationalError(
        f"this system cannot name the account of a local peer, and the password file {path} is unusable: {why}",
        sqlstate=sqlstate.CONFIG_FILE_ERROR,
        hint="Remove the file, or set HOME to a private directory in which it can be generated.",
    )
