"""Connects to the first available host of an ``exdb://`` target.

Each host is tried once, in order, and has `connect_timeout` to complete the handshake. The error lists every failure.
A refused login does not end the search, because that node may not have the newest roles yet.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from exdbsql.client.login import log_in
from exdbsql.client.options import ClientOptions
from exdbsql.common.address import Address, SharedName, Target
from exdbsql.common.shared_socket import OPEN_AGAIN
from exdbsql.protocol.wire_socket import WireSocket, no_answer, open_socket
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError, ProtocolError


@dataclass(frozen=True, slots=True)
class Greeting:
    """A completed handshake: the socket, the node's welcome message and its address."""

    wire: WireSocket
    welcome: dict[str, Any]
    address: Address | SharedName


@dataclass(frozen=True, slots=True)
class Hosts:
    """Where to connect, and how long to wait."""

    target: Target
    options: ClientOptions

    @property
    def others(self) -> int:
        """The number of alternative hosts."""
        return len(self.target.addresses) - 1

    def first(self) -> Greeting:
        """Connect to the first host that answers.

        Raises:
            OperationalError: nobody does (08001), the login fails (28000, 28P01), or the only host refuses.
        """
        return self._first_of(self.target.addresses)

    def first_after(self, lost: Address | SharedName) -> Greeting:
        """Connect to the next host that answers, trying the lost one last."""
        addresses = self.target.addresses
        following = addresses.index(lost) + 1
        return self._first_of(addresses[following:] + addresses[:following])

    def _first_of(self, addresses: Sequence[Address | SharedName]) -> Greeting:
        refusals: list[Error] = []
        for address in addresses:
            try:
                return self._greet(address)
            except OperationalError as error:
                refusals.append(error)
        if len(refusals) == 1:
            raise refusals[0]
        for refusal in refusals:
            if refusal.sqlstate in (states.INVALID_AUTHORIZATION, states.INVALID_PASSWORD):
                raise refusal
        raise OperationalError(
            "; ".join(error.message for error in refusals),
            sqlstate=states.CANNOT_CONNECT,
            hint=refusals[0].hint,
            retryable=True,
        )

    def _greet(self, address: Address | SharedName) -> Greeting:
        connected = open_socket(address, self.options.connect_timeout)
        wire = (
            WireSocket(connected, OPEN_AGAIN)
            if isinstance(address, SharedName) and not address.is_folder
            else WireSocket(connected)
        )
        try:
            welcome = log_in(wire, address, self.target, self.options)
        except ProtocolError as error:
            wire.close()
            if wire.has_postgresql_error:
                raise OperationalError(
                    f"the server at {address} is PostgreSQL or a proxy for it, not exdbsql",
                    sqlstate=states.CANNOT_CONNECT,
                    hint="Use psql for this server, or copy its data with: exdbsql import URL ./folder",
                ) from error
            raise OperationalError(f"{address}: {error.message}", sqlstate=states.CANNOT_CONNECT) from error
        except OperationalError as error:
            wire.close()
            if error.sqlstate != states.CONNECTION_FAILURE:
                raise
            raise no_answer(f"{address}: the connection was accepted, but the handshake did not complete") from error
        except BaseException:
            wire.close()
            raise
        wire.watch(self.options.heartbeat, self.options.heartbeat_timeout)
        wire.limit = welcome["limit"]
        return Greeting(wire, welcome, address)
