"""The SQL service: one event loop for all clients, and a bounded thread pool for statements.

1. Short requests (:mod:`exdbsql.scheduling.executors`) run in the loop, because a thread switch would cost more than
   the work. They run as fibers (:mod:`exdbsql.cluster.threads.fibers`), so a waiting commit does not block the loop.
   Other requests run in the pool, which never uses a socket. They take turns
   (:mod:`exdbsql.schema.threads.time_slices`).
2. An idle client costs a socket and a few objects (:mod:`exdbsql.server.client_connection`).
3. Cluster calls such as barrier and stop may wait for other nodes. They use separate threads, up to one per client.
4. In a served cluster node, the listener runs in the same loop (:mod:`exdbsql.cluster.threads.event_loop`).
5. A service that still runs when the program exits is stopped. Otherwise Python would kill the loop's thread, which
   crashes the process if that thread is in a fiber.

A connection begins in :mod:`exdbsql.server.login`.
"""

import asyncio
import atexit
import contextlib
import errno
import multiprocessing
import secrets
import socket
import threading
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

import exdbsql.engine.routines.plpgsql  # noqa: F401 - loading it on first use would stall the event loop
from exdbsql.auth.authenticator import Authenticator, AuthPolicy
from exdbsql.auth.limits import Refusable
from exdbsql.cluster.transport.listening import ALL_ADDRESSES, listen_at
from exdbsql.commands.configuration.setting_definitions import SERVER_VERSION
from exdbsql.common.address import Address
from exdbsql.common.forking import close_in_children, let_go
from exdbsql.common.shared_socket import BACKLOG, is_strangers, owner_has_left
from exdbsql.database.database import Database
from exdbsql.protocol import messages
from exdbsql.scheduling.executors import Pools
from exdbsql.scheduling.scheduler import BaseService
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.threads.locks import new_lock
from exdbsql.server.login import Login
from exdbsql.session.session import Session

RESERVED_CONNECTIONS: Final = 3
"""PostgreSQL's default of `superuser_reserved_connections`."""
CLOSING_TIMEOUT_S: Final = 5.0
EXIT_TIMEOUT_S: Final = 0.5
"""Replaces `CLOSING_TIMEOUT_S` when the program exits, or after a long drain."""
LAST_STATEMENTS_S: Final = 1.0
"""The last wait for statements that cannot be cancelled, such as ALTER CLUSTER STOP or a Python function."""
HANG_CHECK_S: Final = 1.0


class SqlService(BaseService):
    """Listens at an address and serves a database. `start` and `stop` may be called from any thread.

    Args:
        database: what is served.
        address: where to listen; port 0 takes a free one. With None, it serves only after `serve_locally`.
        workers: statements that run at the same time, apart from those that wait or have run for long.
        max_connections: clients at the same time. Superusers have `RESERVED_CONNECTIONS` more.
        frame_limit: bytes that one message may have.
        server_files: whether clients may COPY from and to files of this machine.
        auth: the login rules. By default, they trust only this account and root, for roles without a password.
        settings: the defaults of session settings, where they differ from the built-in ones.
        config_file: the path that the setting of this name shows.
    """

    def __init__(
        self,
        database: Database,
        address: Address | None,
        *,
        workers: int = 32,
        max_connections: int = 2000,
        frame_limit: int = messages.DEFAULT_FRAME_LIMIT,
        server_files: bool = False,
        auth: AuthPolicy | None = None,
        settings: Mapping[str, str] | None = None,
        config_file: str = "",
    ) -> None:
        super().__init__(database, Pools(workers, max_connections + RESERVED_CONNECTIONS, database.engine.supervisor))
        self.address = address
        self.max_connections = max_connections
        self.frame_limit = frame_limit
        self.server_files = server_files
        self.logins: set[Refusable] = set()
        self.authenticator = Authenticator(
            auth or AuthPolicy(), lambda: database.engine.dictionary.access, keyring=database.engine.keyring
        )
        self._local_authenticator = Authenticator(
            AuthPolicy("trust"), lambda: database.engine.dictionary.access, keyring=database.engine.keyring
        )
        if auth is not None and auth.certificate is not None:
            database.certificates.add("sql", auth.certificate.in_use)
        self._settings, self._config_file = settings or {}, config_file
        self.is_stopping = self.is_drained = False
        self._stop_lock = new_lock()
        """Only one thread stops the service. Another would wait for work that the ending loop never runs."""
        self._thread: threading.Thread | None = None
        self._servers: list[asyncio.Server] = []
        self.identity = secrets.token_hex(8)

    def start(self, *, stops_at_exit: bool = True) -> None:
        """Listen, and serve in a thread of the service's own. Without `stops_at_exit`, the caller applies rule 5.

        Raises:
            OperationalError: the address cannot be listened at (58030), because the port is in use for example.
        """
        close_in_children(self)
        self._thread = self.database.engine.supervisor.start("service", self._run)
        try:  # the calling thread may be running another event loop
            asyncio.run_coroutine_threadsafe(self._listen(), self.loop).result()
        except BaseException:
            self.loop.call_soon_threadsafe(self.loop.stop)
            self._thread.join()
            raise
        self.pools.time_slices.start()
        if stops_at_exit:
            atexit.register(self._stop_at_exit)

    def serve_locally(self, listener: socket.socket) -> None:
        """Also accept the clients of a Unix socket that only this account can reach. They need no password."""

        async def listen() -> None:
            login = partial(Login, self, self._local_authenticator)
            server = await self.loop.create_unix_server(login, sock=listener, backlog=BACKLOG, cleanup_socket=False)
            self._servers.append(server)

        asyncio.run_coroutine_threadsafe(listen(), self.loop).result()

    def after_fork(self) -> None:
        """Close the inherited sockets in a forked process."""
        let_go(self.loop.descriptors())

    async def _listen(self) -> None:
        if self.database.replication is not None:
            self._drop_hung_clients(set())
        if self.address is None:
            return
        host, port = self.address.host, self.address.port
        try:
            server = await listen_at(partial(Login, self, self.authenticator), host, port, backlog=BACKLOG)
        except OSError as error:
            reason = "the port is in use" if error.errno == errno.EADDRINUSE else error.strerror or str(error)
            raise OperationalError(
                f"cannot serve SQL at {self.address}: {reason}",
                sqlstate=states.IO_ERROR,
                hint="stop the process that uses the address, or change sql.listen",
            ) from error
        self.address = Address(host, server.sockets[0].getsockname()[1])
        if self.database.replication is not None:
            # The nodes of every release take 0.0.0.0 for a wildcard.
            told = Address("0.0.0.0", self.address.port) if host == ALL_ADDRESSES else self.address
            self.database.replication.sql_addresses.own = str(told)
        self._servers.append(server)

    def _drop_hung_clients(self, earlier: set[tuple[object, int | None]]) -> None:
        """On a hung node, close the connections that are still in the request of the `earlier` check.

        They get no error, because the outcome of a commit is unknown.
        """
        assert self.database.replication is not None
        running: set[tuple[object, int | None]] = set()
        for link in list(self.links) if self.database.replication.node.is_hung() else ():
            if (link, link.running_request) in earlier:
                link.cut_off()
            elif link.running_request is not None:
                running.add((link, link.running_request))
        self.loop.call_later(HANG_CHECK_S, self._drop_hung_clients, running)

    @property
    def _is_serving(self) -> bool:
        return self._thread is not None and self._thread.is_alive()

    def _run(self) -> None:
        asyncio.set_event_loop(self.loop)
        self.loop.run_forever()
        self.fibers.close()
        self.loop.close()

    def end_idle_clients(self, idle_s: float, awaits_logins: bool) -> None:
        """Close the port, end the sessions that have been idle for `idle_s`, and set `is_drained`. Call it in the loop."""
        for server in self._servers:
            server.close()
        farewell = self.farewell()
        for link in list(self.links):
            link.end_if_idle(farewell, idle_s)
        self.is_drained = not (self.links or (awaits_logins and self.logins))

    def stop(self, stop_listener: Callable[[], object] | None = None, drained_s: float = 0.0) -> None:
        """Take no more clients, stop the statements that run, close every connection, end the threads.

        Args:
            stop_listener: ends a listener that runs in the service's loop. It is called after the last statement.
            drained_s: how long clients have had to finish. It shortens the wait for their connections to close.
        """
        timeout_s = max(CLOSING_TIMEOUT_S - drained_s, min(CLOSING_TIMEOUT_S, EXIT_TIMEOUT_S))
        atexit.unregister(self._stop_at_exit)
        with self._stop_lock:
            if self._is_serving:
                asyncio.run_coroutine_threadsafe(self._close(timeout_s), self.loop).result()
                self._end_threads(stop_listener)

    def _stop_at_exit(self) -> None:
        """Apply rule 5, unless `multiprocessing` will still wait for children, which may be clients."""
        if self._is_serving and all(child.daemon for child in multiprocessing.active_children()):
            with contextlib.suppress(TimeoutError):  # a blocked loop must not prevent the exit
                asyncio.run_coroutine_threadsafe(self._close(EXIT_TIMEOUT_S), self.loop).result(CLOSING_TIMEOUT_S)
                self._end_threads()

    def _end_threads(self, stop_listener: Callable[[], object] | None = None) -> None:
        assert self._thread is not None
        self.pools.time_slices.stop()
        self.pools.statements.end(wait=True, timeout_s=LAST_STATEMENTS_S)
        self.pools.calls.end(wait=False)
        try:
            if stop_listener is not None:
                stop_listener()
        finally:
            self.loop.call_soon_threadsafe(self.loop.stop)
            self._thread.join()
        for link in list(self.links):
            link.let_go()

    async def _close(self, timeout_s: float) -> None:
        self.is_stopping = True
        for server in self._servers:
            server.close()
        for login in list(self.logins):
            login.refuse(self.farewell())
        for link in list(self.links):
            link.end(self.farewell())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while self.links:
                    await asyncio.sleep(0.01)
        for link in self.links:
            link.cut_off()

    def farewell(self) -> Error:
        """Return the error that clients receive at shutdown."""
        if self.address is None and self.database.storage is None:
            return owner_has_left(self.database.name, states.ADMIN_SHUTDOWN)
        return OperationalError(
            "the node is shutting down",
            sqlstate=states.ADMIN_SHUTDOWN,
            retryable=True,
            hint="connect to another node, and run the transaction again",
        )

    def greeting(self) -> dict[str, Any]:
        """Return the fields of the welcome message."""
        return {
            "server": SERVER_VERSION,
            "database": self.database.name,
            "node_id": self.database.node_id,
            "limit": self.frame_limit,
            "identity": self.identity,
        }

    @property
    def free_connections(self) -> int:
        """How many more clients `max_connections` allows. It is negative while reserved connections are in use."""
        trusted_logins = len(self.logins) - len(self.authenticator.pending)  # the others have their own limit
        return self.max_connections - len(self.links) - trusted_logins

    def refusal(self, connected: socket.socket, *, may_use_reserve: bool) -> Error | None:
        """The error for a client that cannot be admitted now, or None."""
        if self.is_stopping:
            return self.farewell()
        if self.free_connections + (RESERVED_CONNECTIONS if may_use_reserve else 0) <= 0:
            return OperationalError(
                f"the node has too many connections: the limit is {self.max_connections}",
                sqlstate="53300",
                retryable=True,
                hint="Raise max_connections under [sql] in the node's configuration, and check the limit of open files.",
            )
        if is_strangers(connected):
            return OperationalError("this database belongs to another user", sqlstate=states.INSUFFICIENT_PRIVILEGE)
        return None

    def open_session(self, database: str | None, role: str, *, is_local: bool = False) -> Session:
        """Open a session for a client that has logged in. One that `is_local` may use files, as an embedded one does.

        Raises:
            Error: the database does not exist (3D000) or may not have arrived (57P03), or the role may no longer
                log in (28000).
        """
        session = self.database.open_session()
        try:
            session.may_use_files = self.server_files or is_local
            session.settings.set_defaults(self._settings)
            session.settings.report(**self._reported_settings())
            session.log_in(role, database)
        except BaseException as error:
            session.close()
            if isinstance(error, Error) and error.sqlstate == states.INVALID_CATALOG_NAME and self._is_catching_up():
                raise OperationalError(
                    f'the node has not caught up with its cluster, and does not know the database "{database}"',
                    sqlstate=states.CANNOT_CONNECT_NOW,
                    retryable=True,
                    hint="Try again, or connect to another node.",
                ) from None
            raise
        return session

    def _is_catching_up(self) -> bool:
        replication = self.database.replication
        return replication is not None and replication.holds_up_writes and not replication.has_diverged

    def _reported_settings(self) -> dict[str, str]:
        policy = self.authenticator.policy
        values = {
            "authentication_timeout": f"{policy.timeout_s:g}s",
            "config_file": self._config_file,
            "max_connections": str(self.max_connections),
            "superuser_reserved_connections": str(RESERVED_CONNECTIONS),
        }
        if self.address is not None:
            values |= {"listen_addresses": self.address.host, "port": str(self.address.port)}
        if policy.certificate is not None:
            certificate, key = map(str, policy.certificate.files)
            values |= {"ssl": "on", "ssl_cert_file": certificate, "ssl_key_file": key}
        return values
