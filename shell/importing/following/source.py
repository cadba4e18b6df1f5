"""A blocking connection to the PostgreSQL database that moves.

A request has no time limit, because decoding a large transaction can take hours. While a request gets no answer, a
second connection asks whether the source works on it. Unlike TCP's keepalives, this also detects a server that hangs.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

from exdbsql.schema.errors import Error, NotSupportedError, OperationalError
from exdbsql.shell.importing.following.login import connect_arguments

try:
    import asyncpg
except ImportError as error:
    raise NotSupportedError(
        "following PostgreSQL needs the package asyncpg", hint="Run: pip install asyncpg"
    ) from error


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
_IS_WORKING: Final = """SELECT true FROM pg_stat_activity
    WHERE pid = $1 AND coalesce(wait_event, '') NOT IN ('ClientRead', 'ClientWrite')"""


class Source:
    """Its methods raise the server's errors as OperationalError, and a lost connection as 08006."""

    def __init__(self, url: str) -> None:
        self.url = url
        self._arguments = connect_arguments(url)
        self._timeout_s: int = self._arguments["timeout"]
        self._loop = asyncio.new_event_loop()
        self._loop.set_exception_handler(lambda _loop, _context: None)  # Ctrl-C or a timeout abandons a task.
        self._connection: Any = None
        self._pid = 0
        self._chunks = 0  # counts what `stream` has received

    @property
    def major_version(self) -> int:
        """The first number of the server's version."""
        return int(self._connection.get_server_version().major)

    @property
    def encoding(self) -> str:
        """PostgreSQL's name for the encoding of the database."""
        return str(self._connection.get_settings().server_encoding)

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
        """Passes each row to `consume` as a line of COPY. The server waits meanwhile. It uses the simple protocol.

        An Error of `consume` is raised after the last row, because an interrupted COPY leaves the connection unusable.
        """
        rest, failure = bytearray(), None

        async def receive(data: bytes) -> None:
            nonlocal failure
            self._chunks += 1
            if failure is not None:
                return
            rest.extend(data)
            if b"\n" in data:
                *lines, rest[:] = bytes(rest).split(b"\n")
                try:
                    for line in lines:
                        consume(line)
                except Error as error:
                    failure = error

        self._run(self._connection.copy_from_query(query, output=receive))
        if failure is not None:
            raise failure

    def _open(self, settings: dict[str, str]) -> None:
        try:
            self._connection = self._run(self._connect(settings))
        except ValueError as error:
            raise OperationalError(f"the source URL is invalid: {error}", sqlstate="22023") from None
        self._pid = self._connection.get_server_pid()
        if "replication" not in settings:
            self._pid = self.value("SELECT pg_backend_pid()")  # A pooler announces a number of its own.
        wanted = ", ".join(f"('{name}', '{value}')" for name, value in _SETTINGS.items())
        self.execute(
            f"SELECT set_config(name, v, false) FROM pg_settings JOIN (VALUES {wanted}) w (name, v) USING (name)"
        )

    async def _connect(self, settings: dict[str, str]) -> Any:
        return await asyncpg.connect(**self._arguments, server_settings=settings)

    async def _watch[T](self, work: Awaitable[T]) -> T:
        """Raises TimeoutError if the source stays silent, and does not work on the request."""
        request = asyncio.ensure_future(work)
        doubted_at = None  # the value of `_chunks` when the last check failed
        while True:
            chunks = self._chunks
            await asyncio.wait([request], timeout=self._timeout_s)
            if request.done():
                return request.result()
            if doubted_at == self._chunks:  # An answer that was under way during the check has had time to arrive.
                raise TimeoutError
            if self._connection is not None and chunks == self._chunks and not await self._is_working():
                doubted_at = chunks

    async def _is_working(self) -> bool:
        try:
            other = await self._connect({})
            try:
                async with asyncio.timeout(self._timeout_s):
                    return bool(await other.fetchval(_IS_WORKING, self._pid))
            finally:
                other.terminate()
        except asyncpg.TooManyConnectionsError:
            return True  # The server answers, and nothing is known against the request.
        except OSError, asyncpg.PostgresError, asyncpg.InterfaceError:
            return False

    def _run[T](self, work: Awaitable[T]) -> T:
        try:
            return self._loop.run_until_complete(self._watch(work))
        except asyncpg.PostgresError as error:
            message = f"source: {error.args[0]}"
            raise OperationalError(message, sqlstate=error.sqlstate, detail=error.detail, hint=error.hint) from None
        except asyncpg.ClientConfigurationError:
            raise
        except (OSError, asyncpg.InterfaceError, asyncpg.InternalClientError) as error:
            reason = str(error) or "it does not answer"
            raise OperationalError(f"no connection to the source: {reason}", sqlstate="08006") from None


@contextmanager
def connect_source(url: str, *, is_replication: bool = False) -> Iterator[Source]:
    """Connects to the database of a URL."""
    source = Source(url)
    try:
        source._open({"replication": "database"} if is_replication else {})
        yield source
    finally:
        if source._connection is not None:
            with suppress(Exception):
                source._connection.terminate()
                source._loop.run_until_complete(asyncio.sleep(0))  # closes the socket
        source._loop.close()
