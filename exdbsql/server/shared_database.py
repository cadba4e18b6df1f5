"""Shares a database by name between the processes of one machine: ``open_database(..., is_shm=True)``.

Rows are Python objects and cannot be in shared memory, so one process owns the database and the others are clients.

1. The first process to open the name serves it on a Unix socket (:mod:`exdbsql.common.shared_socket`). The library
   starts daemon threads for the event loop and for long statements.
2. Later processes *attach*. Their connections behave like network connections.
3. A lock (:mod:`.name_lock`) decides between concurrent opens, and the loser waits for the service. Files left by a
   dead process are reused.
4. The database ends when its owner exits or closes it. Attached processes get an OperationalError. They never attach
   automatically to a new database of that name, which may be empty.
5. An attaching process must give the same schema (initial or current), node id and durability. The owner's other
   parameters apply.
6. A forked child of the owner is attached.
"""

import contextlib
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, Self, cast
from weakref import WeakSet

from exdbsql.auth.authenticator import AuthPolicy
from exdbsql.client.hosts import Hosts
from exdbsql.client.options import ClientOptions
from exdbsql.client.remote_session import RemoteSession
from exdbsql.common.address import SharedName, Target
from exdbsql.common.forking import close_in_children, hint_after_fork
from exdbsql.common.shared_socket import OPEN_AGAIN, shared_file, unusable
from exdbsql.database.database import Database
from exdbsql.database.startup_schema import split_seed
from exdbsql.dbapi.async_connection import AsyncConnection
from exdbsql.dbapi.connection import Connection
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, InterfaceError, InvalidParameterError, OperationalError, ProtocolError
from exdbsql.schema.model.printing.difference import Sides
from exdbsql.server.name_lock import NameLock, holder_of
from exdbsql.server.service import SqlService

OPENING_TIMEOUT_S: Final = 30.0
"""How long to wait for a process that has the name and does not serve it yet."""

_PAUSE_S: Final = 0.005
_NOT_THERE: Final = frozenset({states.CANNOT_CONNECT, states.CONNECTION_FAILURE, states.ADMIN_SHUTDOWN})


@dataclass(frozen=True, slots=True)
class Wanted:
    """The properties that a program expects of a shared database.

    Attributes:
        dictionary: its schema.
        node_id: the node that it is in its cluster; None where the program does not say.
        is_disk: whether it is durable.
    """

    dictionary: Dictionary
    node_id: int | None
    is_disk: bool


class SharedService(SqlService):
    """The SQL service of a shared database's owner. `end` also closes the database.

    Args:
        name: the database's.
        lock: the right to it.
        database: the database.
        wanted: how it was opened.
    """

    def __init__(self, name: SharedName, lock: NameLock, database: Database, wanted: Wanted) -> None:
        # Attached processes are embedded connections, and only this account can reach the socket.
        super().__init__(database, name, server_files=True, auth=AuthPolicy("trust"))
        self._name = name
        self._lock = lock
        self._file = shared_file(name, "sock")
        self.identity = secrets.token_hex(8)
        self._terms = {
            "identity": self.identity,
            "schema": wanted.dictionary.digest(),
            "is_disk": wanted.is_disk,
        }

    def greeting(self) -> dict[str, Any]:
        """Add the database's properties and instance ID to the welcome message."""
        return {**super().greeting(), "shared": self._terms}

    def farewell(self) -> Error:
        """Return the error that attached processes receive at shutdown."""
        return OperationalError(
            f"the process that owned the database {self._name.dbname} has closed it",
            sqlstate=states.ADMIN_SHUTDOWN,
            hint=OPEN_AGAIN,
        )

    def end(self) -> None:
        """Stop serving, close the database, and then release the name."""
        try:
            self.stop()
            if self._lock.is_there:
                with contextlib.suppress(OSError):  # whoever opens the name next removes it
                    self._file.unlink()
            self.database.close()
        finally:
            self._lock.give_back()


class SharedDatabase:
    """A database that other processes of this machine may open, too. Made by :func:`exdbsql.open_database` with ``is_shm=True``.

    Attributes:
        name: its `dbname`.
        node_id: the node's id in its cluster, or None.
    """

    def __init__(self, name: str, identity: str, node_id: int | None, service: SharedService | None = None) -> None:
        self.name = name
        self.node_id = node_id
        self._identity = identity
        self._service = service
        self._sessions: WeakSet[RemoteSession] = WeakSet()
        self._closed = False
        close_in_children(self)

    @property
    def is_here(self) -> bool:
        """Whether this process owns the database, which then ends with it."""
        return self._service is not None

    @property
    def owned_database(self) -> Database | None:
        """The underlying database in the process that owns it; otherwise None."""
        return None if self._service is None else self._service.database

    @property
    def dictionary(self) -> Dictionary:
        """The dictionary as it is now. An attached process asks for it, with the errors of `connect`."""
        self._check_open()
        if self._service is not None:
            return self._service.database.dictionary
        with contextlib.closing(self._attached_session()) as session:
            return cast("Dictionary", session.dictionary())

    def connect(self, *, plain_values: bool = False) -> Connection:
        """A new connection; one thread uses it at a time.

        In an attached process it is like one over the network: `listen`, `create_function` and `create_aggregate` are for the process that has
        the database, and files of COPY are found from its working folder.

        Raises:
            InterfaceError: the database is closed.
            OperationalError: the process that had it has ended or closed it (08001).
        """
        self._check_open()
        if self._service is not None:
            return self._service.database.connect(plain_values=plain_values)
        return Connection(self._attached_session(), plain_values=plain_values)

    def connect_async(self, *, plain_values: bool = False) -> AsyncConnection:
        """A new connection for the tasks of the event loop that runs in this thread; not awaited. Errors as `connect`.

        Raises:
            InterfaceError: no loop runs here.
        """
        return AsyncConnection(self.connect(plain_values=plain_values))

    def _attached_session(self) -> RemoteSession:
        session = _session_with(SharedName(self.name))
        if session.welcome["shared"]["identity"] != self._identity:
            session.close()
            raise _another_has(self.name)
        self._sessions.add(session)
        return session

    def _check_open(self) -> None:
        if self._closed:
            raise InterfaceError(f"the database {self.name} is closed", sqlstate="08003", hint=hint_after_fork())

    def close(self) -> None:
        """Close this process's connections, and the database if this process owns it. Closing twice is allowed."""
        self._closed = True
        service, self._service = self._service, None
        if service is not None:
            service.end()
        for session in list(self._sessions):
            session.close()

    def after_fork(self) -> None:
        """In a forked child, attach to the database's owner."""
        self._service = None
        self._sessions = WeakSet()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


def open_shared(dbname: str, wanted: Wanted, open_here: Callable[[], Database]) -> SharedDatabase:
    """Attach to a shared database, or open it as its owner.

    Args:
        dbname: its name.
        wanted: what the caller means by it.
        open_here: opens it in this process.

    Raises:
        InvalidParameterError: the database of that name is another one; says what differs.
        OperationalError: the process that has the name does not serve it in time (08001); the folder cannot be used
            (42501, 58030).
        Error: those of `open_here`.
    """
    name = SharedName(dbname)
    path = shared_file(name, "lock")
    end = time.monotonic() + OPENING_TIMEOUT_S
    while True:
        try:
            lock = NameLock.take(path)
        except OSError as error:
            raise unusable(path.parent, error.strerror or str(error)) from error
        is_kept = False
        try:
            # Asked with the lock, too: where somebody has emptied the folder, the lock is on a new file, and who has the database lives.
            found = _attach(name, wanted)
            if found is None and lock is not None:
                found = _serve(name, wanted, lock, open_here)
                is_kept = True
            if found is not None:
                return found
        finally:
            if lock is not None and not is_kept:
                lock.give_back()
        if time.monotonic() > end:
            raise OperationalError(
                f"{holder_of(path)} owns the database {dbname} but did not accept connections within {OPENING_TIMEOUT_S:g} s",
                sqlstate=states.CANNOT_CONNECT,
                retryable=True,
                hint="the process may be paused or still opening the database",
            )
        time.sleep(_PAUSE_S)


def _serve(name: SharedName, wanted: Wanted, lock: NameLock, open_here: Callable[[], Database]) -> SharedDatabase:
    database = open_here()
    service = SharedService(name, lock, database, wanted)
    try:
        service.start()
    except BaseException:
        database.close()
        raise
    return SharedDatabase(name.dbname, service.identity, database.node_id, service)


def _attach(name: SharedName, wanted: Wanted) -> SharedDatabase | None:
    """The database of the process that serves it, or None where none does."""
    try:
        session = _session_with(name)
    except OperationalError as error:
        if error.sqlstate in _NOT_THERE and not isinstance(error.__cause__, ProtocolError):  # that: of another version
            return None
        raise
    try:
        _check_same(name.dbname, session, wanted)
        return SharedDatabase(name.dbname, session.welcome["shared"]["identity"], session.welcome["node_id"])
    except OperationalError as error:
        if error.sqlstate in _NOT_THERE:  # it has ended meanwhile
            return None
        raise
    finally:
        session.close()


def _session_with(name: SharedName) -> RemoteSession:
    return RemoteSession(Hosts(Target((name,), database=name.dbname), ClientOptions()))


def _check_same(dbname: str, session: RemoteSession, wanted: Wanted) -> None:
    """Refuse a database that is another one than the program means."""
    terms, node_id = session.welcome["shared"], session.welcome["node_id"]
    if wanted.node_id is not None and wanted.node_id != node_id:
        what = "in no cluster" if node_id is None else f"node {node_id} of its cluster"
        raise InvalidParameterError(
            f"clusterParams: nodeId is {wanted.node_id}, but the shared database {dbname} is {what}",
            hint="give each node a dbname of its own",
        )
    if wanted.is_disk != terms["is_disk"]:
        kind = "durable" if terms["is_disk"] else "in memory"
        raise InvalidParameterError(f"is_disk: the shared database {dbname} is {kind}")
    _, seed = split_seed(wanted.dictionary)
    if wanted.dictionary.digest() == terms["schema"] or (seed is not None and seed.reads_clock):
        return
    lines = wanted.dictionary.difference(session.dictionary(), Sides("in this schema", "in the database"))
    if lines:
        raise InvalidParameterError(
            f"dictionary: the shared database {dbname} has a different schema",
            detail="\n".join(lines),
            hint=f"give every process the same schema, or use connect('{SharedName(dbname)}'), which does not check it",
        )


def _another_has(name: str) -> OperationalError:
    """The error of a database whose name has another one by now."""
    return OperationalError(
        f"the shared database {name} was closed, and another process has opened a new one with that name",
        sqlstate=states.CANNOT_CONNECT,
        hint="call open_database() to attach to the new database",
    )
