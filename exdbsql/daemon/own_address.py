"""Reads the list of ``--join``, and finds the entry that names this machine."""

import re
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from exdbsql.common.address import Address, parse_address
from exdbsql.daemon.generated_files import invalid
from exdbsql.daemon.host_names import checked_host

DEFAULT_CLUSTER_PORT: Final = 5600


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


def bind_host(address: Address) -> str:
    """The host to listen on for clients. A name is not used, because many machines resolve their own to loopback."""
    if address.is_loopback:
        return address.host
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
