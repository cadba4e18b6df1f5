"""``exdbsql serve DIR --join``: the settings of a durable cluster node, derived from the list of the founders.

The node's address is the entry of ``--join`` that names this machine. Its ID comes from identity.py.
"""

import re
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from exdbsql.cluster.host.wait_log import WaitLog
from exdbsql.cluster.parameters import ClusterParams, NotifyCallback
from exdbsql.cluster.transport.listening import ALL_ADDRESSES
from exdbsql.common.address import Address, parse_address
from exdbsql.daemon.certificate_folder import require_name, use_certificates
from exdbsql.daemon.config import ClusterSection, NodeConfig
from exdbsql.daemon.folder_options import FolderOptions, exposed, require_password
from exdbsql.daemon.generated_files import invalid
from exdbsql.daemon.host_names import HOST_NAME, checked_host
from exdbsql.daemon.identity import Identity, ask_for_identity, stored_identity
from exdbsql.daemon.log_writer import Output
from exdbsql.database.folder_settings import NO_TLS_VARIABLE, FolderSettings

_IMPLIED: Final = tuple(f"EXDBSQL_CLUSTER_{key}" for key in ("NODEID", "NODES", "FOUNDING", "HUB_ONLY", "CONFINED"))

RETRY_S: Final = 0.3
_PORT_DISTANCE: Final = 100
"""The SQL port is this far below the cluster port by default, and the HTTP port this far above."""

DEFAULT_CLUSTER_PORT: Final = 5600


class _ProvisionalSection(ClusterSection):
    """The section of a founder whose ID is its position in the list."""

    def parameters(self, notify: NotifyCallback | None = None, resolve: Callable[[str], Path] = Path) -> ClusterParams:
        return replace(super().parameters(notify, resolve), provisional_id=True)


class JoiningNode:
    """Builds the configuration of the node in a directory.

    Attributes:
        is_provisional: whether the last configuration has a provisional ID.

    Raises:
        InterfaceError: from any call. An option or a variable is invalid, or the node would be unprotected.
    """

    def __init__(self, folder: FolderOptions, join: FolderSettings) -> None:
        if not join.join:
            raise invalid("--advertise, --certs and --no-tls, or their variables, need --join or EXDBSQL_CLUSTER_JOIN")
        if join.certs and join.no_tls:
            raise invalid("--certs and --no-tls cannot be combined")
        self.is_provisional = False
        self._options, self._founders, self._no_tls = folder, founders_in(join.join), join.no_tls
        self._advertised = cluster_address(join.advertise) if join.advertise else None
        self._values = folder.values(refused=_IMPLIED, reason="cannot be combined with --join")
        if join.certs:
            use_certificates(self._values, Path(join.certs))
        for address in [self._advertised, *self._founders]:
            self._require_protection(address)

    def wait_for_config(self, pause: Callable[[float], object]) -> NodeConfig:
        """Wait until the node knows its address and its ID. `pause` gets seconds."""
        stored = stored_identity(self._options.folder)
        with Output(as_json=self._values.get("log", {}).get("format") == "json"):
            waits = WaitLog("this node")
            while isinstance(outcome := self._attempt(stored), str):
                waits.look(outcome, time.monotonic())
                pause(RETRY_S)
        return outcome

    def first_node_config(self) -> NodeConfig:
        """The configuration of node 0 in a cluster of which it is the only member.

        Only the first founder gets it, because a restore on two machines would create two clusters.
        """
        try:
            own = own_address(self._founders, self._advertised, None)
        except UnresolvedError as names:
            raise invalid(f"cannot resolve {names}", "Name this node's address with --advertise.") from None
        if own != self._founders[0]:
            hint = f"Restore it on {self._founders[0]}, and start the other nodes empty."
            raise invalid(f"only the first node of the sorted list takes a backup, and this is {own}", hint)
        return self._config(own, Identity(0))

    def _attempt(self, stored: Identity | None) -> NodeConfig | str:
        recorded = cluster_address(stored.listed.addr) if stored and stored.listed else None
        try:
            own = own_address(self._founders, self._advertised, recorded)
        except UnresolvedError as names:
            return f"one of these names to resolve to its machine: {names}. A further node needs --advertise"
        if stored is not None:
            return self._config(own, stored)
        alone = self._config(own, Identity(0))
        assert alone.cluster is not None
        found = ask_for_identity(own, self._founders, alone.cluster.parameters(resolve=alone.resolve))
        return f"its ID from a ready member: {found}" if isinstance(found, str) else self._config(own, found)

    def _config(self, own: Address, identity: Identity) -> NodeConfig:
        values = deepcopy(self._values)
        sql, cluster = values.setdefault("sql", {}), values.setdefault("cluster", {})
        host = _bind_host(own, self._options.listen or sql.get("listen"))
        cluster |= {"nodeId": identity.node_id, "nodes": identity.nodes(own, self._founders)}
        cluster.setdefault("tls_required", not self._no_tls)
        for address in own, _listen(cluster, Address(host, own.port)):
            self._require_protection(address)
        require_name(cluster.get("nwparams", {}).get("ssl_params", {}), own.host)
        if sql.get("admin_password") or sql.get("admin_password_file"):
            sql.setdefault("auth", "password")
        sql.setdefault("activity_scope", "cluster")
        sql.setdefault("require_ssl", "ssl_cert_file" in sql and not self._no_tls)
        if self._options.has_sql_port:
            self._options.choose_sql_address(sql, Address(host, max(own.port - _PORT_DISTANCE, 0)))
            self._require_protection(parse_address(sql["listen"], lowest_port=0), is_cluster_port=False)
        if "http" in values or not self._options.is_embedded:
            http = values.setdefault("http", {})
            status_page = _listen(http, Address(host, (own.port + _PORT_DISTANCE) % 65536))
            if HOST_NAME.fullmatch(own.host) and isinstance(names := http.setdefault("allowed_hosts", []), list):
                names.append(own.host)
            self._require_protection(status_page, is_cluster_port=False)
        config, self.is_provisional = self._options.checked(values), identity.is_provisional
        if identity.is_provisional:
            return config.model_copy(update={"cluster": _ProvisionalSection.model_validate(cluster)})
        return config

    def _require_protection(self, address: Address | None, *, is_cluster_port: bool = True) -> None:
        if address is None or address.is_loopback:
            return
        sql, cluster = self._values.get("sql", {}), self._values.get("cluster", {})
        if is_cluster_port and not (cluster.get("secret") or cluster.get("secret_file")):
            hint = "Give all nodes the same EXDBSQL_CLUSTER_SECRET, EXDBSQL_CLUSTER_SECRET_FILE or --certs folder."
            raise exposed(address, "a cluster secret", hint)
        if is_cluster_port and cluster.get("secret_required") is False:
            raise exposed(address, "a cluster secret", "Unset EXDBSQL_CLUSTER_SECRET_REQUIRED.")
        if not (is_cluster_port and self._options.is_embedded):
            require_password(dict(sql), address)
        has_peer_tls = not is_cluster_port or cluster.get("nwparams", {}).get("ssl_params")
        if not (self._no_tls or (has_peer_tls and sql.get("ssl_cert_file"))):
            hint = (
                "Give --certs a folder that exdbsql certs DIR --create has written. On a trusted network, --no-tls "
                f"or {NO_TLS_VARIABLE}=true sends all data in clear text."
            )
            raise exposed(address, "TLS", hint)


def _listen(section: dict[str, Any], default: Address) -> Address:
    """Complete the key ``listen``, whose variable may be missing or lack the port."""
    address = parse_address(section.get("listen") or str(default), default_port=default.port, lowest_port=0)
    section["listen"] = str(address)
    return address


class UnresolvedError(Exception):
    """No entry names this machine, but one may once its name resolves. An orchestrator can publish names late."""


def cluster_address(text: str) -> Address:
    """The canonical form of ``HOST[:PORT]``. Raises InterfaceError."""
    address = parse_address(text.strip(), default_port=DEFAULT_CLUSTER_PORT)
    return Address(checked_host(address.host), address.port)


def founders_in(text: str) -> list[Address]:
    """The addresses of a comma-separated list. They are sorted, so that a node's ID does not depend on their order."""
    addresses = [cluster_address(part) for part in text.split(",")]
    if repeated := [one for one in addresses if addresses.count(one) > 1]:
        raise invalid(f"--join lists {repeated[0]} twice")
    return sorted(addresses, key=lambda one: re.sub(r"\d+", lambda digits: digits[0].zfill(20), str(one)))


def own_address(founders: Sequence[Address], advertised: Address | None, recorded: Address | None) -> Address:
    """This node's cluster address.

    `recorded` is its address in the membership file. It decides where this machine's interfaces do not.

    Raises:
        InterfaceError: no entry or several entries name this machine, or `advertised` spells one differently.
        UnresolvedError: the answer depends on a name that does not resolve.
    """
    if advertised is not None:
        if advertised in founders or advertised == recorded:
            return advertised
        numbers = _resolve(advertised)
        for one in founders:  # Accepting the other spelling would make the node's identity depend on DNS.
            if one.port == advertised.port and numbers & _resolve(one):
                raise invalid(f"--advertise {advertised} is listed in --join as {one}", f"Write --advertise {one}.")
        return advertised
    resolved = {one: _resolve(one) for one in founders}
    local = [one for one in founders if any(map(_is_local, resolved[one]))]
    if recorded is not None and (len(local) != 1 or _is_further_node_here(recorded, founders)):
        return recorded
    if len(local) == 1:
        return local[0]
    if local:
        raise invalid(
            f"several addresses of --join belong to this machine: {', '.join(map(str, local))}",
            "Name this node's address with --advertise.",
        )
    if unresolved := [one.host for one in founders if not resolved[one]]:
        raise UnresolvedError(", ".join(unresolved))
    raise invalid(
        "no address of --join belongs to this machine",
        "A further node, or one behind NAT, needs --advertise with the address at which the others reach it.",
    )


def _bind_host(address: Address, sql_listen: str | None) -> str:
    """The default host of the node's ports. A name is not used, because many machines resolve their own to loopback.

    Both families are opened only on request, because a firewall may cover just the one that the cluster uses.
    """
    if address.is_loopback:
        return address.host
    if sql_listen and parse_address(sql_listen, default_port=0, lowest_port=0).host == ALL_ADDRESSES:
        return ALL_ADDRESSES
    numbers = _resolve(address)
    return "::" if numbers and all(":" in number for number in numbers) else "0.0.0.0"


def _is_further_node_here(recorded: Address, founders: Sequence[Address]) -> bool:
    return recorded not in founders and any(map(_is_local, _resolve(recorded)))


def _resolve(address: Address) -> set[str]:
    try:
        return {str(found[4][0]) for found in socket.getaddrinfo(address.host, None, type=socket.SOCK_STREAM)}
    except OSError:
        return set()


def _is_local(number: str) -> bool:
    """Only an address of this machine can be bound."""
    family = socket.AF_INET6 if ":" in number else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.bind((number, 0))
        return True
    return False
