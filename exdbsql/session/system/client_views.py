"""The functions that return the addresses of a session's connection."""

from exdbsql.session.session import Session


class ClientViews:
    """The connection of one session."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def client_address(self) -> str | None:
        """``inet_client_addr``."""
        return _address_and_port(self._session.client and self._session.client.peer)[0]

    def client_port(self) -> int | None:
        """``inet_client_port``."""
        return _address_and_port(self._session.client and self._session.client.peer)[1]

    def server_address(self) -> str | None:
        """``inet_server_addr``."""
        return _address_and_port(self._session.client and self._session.client.server)[0]

    def server_port(self) -> int | None:
        """``inet_server_port``."""
        return _address_and_port(self._session.client and self._session.client.server)[1]


def _address_and_port(address: object) -> tuple[str | None, int | None]:
    """Embedded sessions and Unix sockets have neither."""
    return (address[0].partition("%")[0], address[1]) if isinstance(address, tuple) else (None, None)
