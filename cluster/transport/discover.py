"""Asks the node at an address for its cluster's members. The call blocks and needs no local node.

It proves the cluster secret if one is given, sends one DISCOVER frame and expects one MEMBERS frame.
"""

import socket
import time
from dataclasses import dataclass

from exdbsql.cluster.core.node_ids import IdRequest
from exdbsql.cluster.information import NodeInfo
from exdbsql.cluster.parameters import SslParameters, check_int, check_secret, check_socket_path, split_address
from exdbsql.cluster.transport.frames import DISCOVER, MEMBERS, REFUSED
from exdbsql.cluster.transport.handshake import read_refusal
from exdbsql.cluster.transport.secret import ANY_NODE, DiallerProof
from exdbsql.cluster.transport.sockets import OTHER_ACCOUNTS, is_identified_by_account, is_path, secret_at, server_name
from exdbsql.cluster.transport.tls import context_of, refuse_chain
from exdbsql.cluster.transport.wire import Frame, FrameReader, encode_frame
from exdbsql.schema import sqlstate
from exdbsql.schema.credentials.accounts import is_own, peer_account
from exdbsql.schema.errors import ClusterError, ProtocolError


@dataclass(frozen=True, slots=True)
class Discovery:
    """An answer: who gave it, the cluster's id (0: the node is in none yet), and the members, in order of id.

    `definitions` are sent on request by a ready node, and only to a caller with the cluster secret if one is required.
    `assigned` answers a request for an ID: it is the ID, or the reason why there is none yet.
    """

    node_id: int
    cluster: int
    members: tuple[NodeInfo, ...]
    definitions: bytes | None = None
    assigned: int | str | None = None


def discover(
    addr: str, timeout_ms: int = 2000, ssl_params: SslParameters | None = None, secret: str | None = None
) -> list[NodeInfo]:
    """The members of the cluster that answers at `addr`, ``"host:port"`` or the path of a Unix socket.

    Raises:
        InvalidParameterError: `addr` is no address.
        ClusterError: nobody answers there within `timeout_ms`.
        ProtocolError: somebody else answers there.
    """
    return list(ask_who_is_there(addr, timeout_ms, ssl_params, secret, of_any_account=True).members)


def ask_who_is_there(
    addr: str,
    timeout_ms: int = 2000,
    ssl_params: SslParameters | None = None,
    secret: str | None = None,
    *,
    with_definitions: bool = False,
    id_request: IdRequest | None = None,
    of_any_account: bool = False,
) -> Discovery:
    """Like :func:`discover`, with the id of the node that answered, and its cluster's.

    A node acts on the answer. Without a secret, it therefore believes a local process only if that has its own account
    or is root, unless `of_any_account` is set.
    """
    check_int("timeout", timeout_ms, 1, 3_600_000)
    check_secret(secret)
    secret = secret_at(addr, secret)
    deadline = time.monotonic() + timeout_ms / 1000
    try:
        with _connected(addr, timeout_ms / 1000, ssl_params) as sock:
            if secret is not None:
                _prove(sock, secret, deadline, addr)
            if is_identified_by_account(addr, secret, ssl_params) and not (
                of_any_account or is_own(peer_account(sock))
            ):
                message = f"the process at {addr} runs under another account: {OTHER_ACCOUNTS}"
                raise ClusterError(message, sqlstate=sqlstate.INVALID_AUTHORIZATION)
            question = list(id_request) if id_request else with_definitions
            sock.sendall(encode_frame([DISCOVER, question] if question else [DISCOVER]))
            return _read_members(_first_frame(sock, deadline, addr))
    except OSError as error:
        raise ClusterError(
            f"no node answers at {addr}: {error.strerror or error or 'timed out'}",
            sqlstate=sqlstate.CANNOT_CONNECT,
            hint="Give the cluster address (not the SQL address) of a node that is running.",
        ) from error


def _prove(sock: socket.socket, secret: str, deadline: float, addr: str) -> None:
    proof = DiallerProof(secret, ANY_NODE)
    frame: Frame | None = proof.first_frame()
    while frame is not None:
        sock.sendall(encode_frame(frame))
        frame = proof.answer(_first_frame(sock, deadline, addr))


def _connected(addr: str, timeout_s: float, ssl_params: SslParameters | None) -> socket.socket:
    if is_path(addr):
        sock = socket.socket(socket.AF_UNIX)
        sock.settimeout(timeout_s)
        sock.connect(check_socket_path(addr))
    else:
        sock = socket.create_connection(split_address(addr), timeout=timeout_s)
    if ssl_params is None:
        return sock
    name = server_name(addr) if ssl_params.check_hostname else None
    tls = context_of(ssl_params, server=False).wrap_socket(sock, server_hostname=name)
    refused = refuse_chain(tls, ssl_params)
    if refused:
        tls.close()
        raise OSError(refused)
    return tls


def _first_frame(sock: socket.socket, deadline: float, addr: str) -> Frame:
    reader = FrameReader()
    while True:
        left = deadline - time.monotonic()
        if left <= 0:
            raise TimeoutError("timed out")
        sock.settimeout(left)
        data = sock.recv(65_536)
        if not data:
            raise _no_cluster_port(addr, "it closed the connection")
        try:
            frames = reader.feed(data)
        except ProtocolError as error:
            raise _no_cluster_port(addr, error.message) from None
        if frames and frames[0][0] == REFUSED:
            raise ClusterError(
                f"authentication with {addr} failed: {read_refusal(frames[0]).message}",
                sqlstate=sqlstate.INVALID_AUTHORIZATION,
                hint="Pass the cluster's secret to discover(), or a node's configuration to exdbsql discover -c.",
            )
        if frames:
            return frames[0]


def _no_cluster_port(addr: str, why: str) -> ProtocolError:
    return ProtocolError(
        f"{addr} is not a cluster port of exdbsql: {why}",
        hint="Give the cluster address of a node (cluster.nodes in its configuration), not its SQL address. "
        "If the cluster uses ssl_params, pass them too, with a certificate that it accepts.",
    )


def _read_members(frame: Frame) -> Discovery:
    try:
        kind, node_id, cluster, entries, *rest = frame
        definitions = rest.pop() if rest and type(rest[-1]) is bytes else None
        assigned = rest.pop() if rest and type(rest[-1]) in (int, str) else None
        if kind != MEMBERS or type(node_id) is not int or type(cluster) is not int or rest:
            raise ValueError("unexpected reply to the discovery request")
        members = []
        for member_id, where, rank in entries:
            if type(member_id) is not int or type(where) is not str or type(rank) is not int:
                raise ValueError("a member is malformed")
            members.append(NodeInfo(member_id, where, rank))
    except (ValueError, TypeError) as error:
        raise ProtocolError(f"a list of members is malformed: {error}") from None
    members.sort(key=lambda member: member.node_id)
    return Discovery(node_id, cluster, tuple(members), definitions, assigned)
