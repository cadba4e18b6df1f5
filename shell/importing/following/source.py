"""A blocking connection to the PostgreSQL database that moves."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, TypeVar

from exdbsql.schema.errors import NotSupportedError, OperationalError
from exdbsql.shell.importing.postgresql.source import split_password

try:
    import asyncpg
except ImportError as error:
    raise NotSupportedError(
        "following PostgreSQL needs the package asyncpg", hint="Install exdbsql with the extra follow."
    ) from error

T = TypeVar("T")

TEXT_SETTINGS: Final = {
    "DateStyle": "ISO, MDY",
    "IntervalStyle": "postgres",
    "TimeZone": "UTC",
    "bytea_output": "hex",
    "extra_float_digits": "3",
    "search_path": "",
    "row_security": "off",
    "default_transaction_isolation": "read committed",
    "statement_timeout": "0",
    "lock_timeout": "0",
    "idle_in_transaction_session_timeout": "0",
    "idle_session_timeout": "0",
    "transaction_timeout": "0",
}
"""With these settings, both sides read all rows without a time limit, and write a value as the same text."""

_SETTINGS: Final = TEXT_SETTINGS | {
    "default_transaction_read_only": "off",
    "quote_all_identifiers": "off",
    "standard_conforming_strings": "on",
}
# asyncpg would send these options of libpq to the server, which does not know them.
_CLIENT_OPTIONS: Final = re.compile(r"(?<=[?&])(?:connect_timeout|keepalives\w*|tcp_user_timeout)=[^&]*&?")


class Source:
    """Its methods raise the server's errors as OperationalError, and a lost connection as 08006."""

    def __init__(self, url: str, loop: asyncio.AbstractEventLoop) -> None:
        self.url, self._loop = url, loop
        self._connection: Any = None

    def query(self, sql: str, *parameters: object) -> Sequence[Any]:
        """Returns the rows of a statement."""
        return list(self._run(self._connection.fetch(sql, *parameters)))

    def value(self, sql: str, *parameters: object) -> Any:
        """Returns the first value of a query, or None if it has no rows."""
        return self._run(self._connection.fetchval(sql, *parameters))

    def execute(self, sql: str) -> None:
        """Runs statements through the simple protocol, which also a replication connection accepts."""
        self._run(self._connection.execute(sql))

    def stream(self, query: str, consume: Callable[[bytes], object]) -> None:
        """Passes each row to `consume` as a line of COPY. The server waits meanwhile. It uses the simple protocol."""
        rest = bytearray()

        async def receive(data: bytes) -> None:
            rest.extend(data)
            if b"\n" in data:
                *lines, rest[:] = bytes(rest).split(b"\n")
                for line in lines:
                    consume(line)

        self._run(self._connection.copy_from_query(query, output=receive))

    def _open(self, settings: dict[str, str]) -> None:
        address, password = split_password(self.url)
        address = _CLIENT_OPTIONS.sub("", address).rstrip("?&")
        try:
            self._connection = self._run(asyncpg.connect(address, password=password or None, server_settings=settings))
        except ValueError as error:
            raise OperationalError(f"the source URL is invalid: {error}", sqlstate="22023") from None
        wanted = ", ".join(f"('{name}', '{value}')" for name, value in _SETTINGS.items())
        self.execute(
            f"SELECT set_config(name, v, false) FROM pg_settings JOIN (VALUES {wanted}) w (name, v) USING (name)"
        )

    def _run(self, work: Awaitable[T]) -> T:
        try:
            return self._loop.run_until_complete(work)
        except asyncpg.PostgresError as error:
            message = f"source: {error.args[0]}"
            raise OperationalError(message, sqlstate=error.sqlstate, detail=error.detail, hint=error.hint) from None
        except asyncpg.ClientConfigurationError:
            raise
        except (OSError, asyncpg.InterfaceError, asyncpg.InternalClientError) as error:
            raise OperationalError(f"no connection to the source: {error or 'timeout'}", sqlstate="08006") from None


@contextmanager
def connect_source(url: str, *, is_replication: bool = False) -> Iterator[Source]:
    """Connects to the database of a URL."""
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda _loop, _context: None)  # Ctrl-C abandons a task.
    source = Source(url, loop)
    try:
        source._open({"application_name": "exdbsql import"} | ({"replication": "database"} if is_replication else {}))
        yield source
    finally:
        if source._connection is not None:
            with suppress(Exception):
                source._connection.terminate()
                loop.run_until_complete(asyncio.sleep(0))  # closes the socket
        loop.close()
