"""Decides which process owns a shared database, and lets the others attach. No timeout decides that.

1. A process first opens a link to the database (:mod:`.link`). If nobody listens, it takes the name's lock
   (:mod:`.name_lock`), binds the sockets and is the owner. The lock of the data directory is a second guard.
2. The owner answers a link when its database is open. It refuses a request that contradicts its own options.
3. The answer of a durable database includes the listening sockets. New links and clients therefore wait when the owner
   has gone, and only a process that was attached competes for the lock.
4. A successor (:mod:`.successor`) gives the lock to a server that asks for it. If its processes have all left, it also
   gives it to a new one that has other options or another release.
5. The sockets are named after the folder's path. Containers may share them and have different folders at that path, so
   the owner admits only a process that sees the same folder.
"""

import logging
import os
import select
import socket
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from threading import Event, Thread, current_thread
from time import monotonic, sleep
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from exdbsql.common.address import SharedName
from exdbsql.common.shared_socket import connect_if_listening, is_strangers, remove_sockets, shared_file, unusable
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.threads.supervisor import PROCESS
from exdbsql.schema.versioning.version import PACKAGE_VERSION
from exdbsql.sharing.link import Listeners, Message, OwnSocket, is_readable, receive, send
from exdbsql.sharing.name_lock import NameLock, holder_of

if TYPE_CHECKING:
    from exdbsql.database.database import Database

log = logging.getLogger("exdbsql")

OPENING_TIMEOUT_S: Final = 60.0
"""How long a process waits for an owner that is paused, or still opens or closes the database."""
_PAUSE_S: Final = 0.005
_LOCK_AGAIN_S: Final = 0.1
_FAILURE_CHECK_S: Final = 3.0
"""The interval at which an owner checks its node. It also limits the restarts of a node that keeps failing."""
_REQUEST_TIMEOUT_S: Final = 1.0
"""The owner drops a silent link after this time. Its process then opens another."""


class Server(Protocol):
    """An open database, with the threads that serve it."""

    @property
    def database(self) -> Database:
        """The database."""

    @property
    def is_active(self) -> bool:
        """Whether it has clients or peers, which an exit of the process must not cut off."""

    def serve_locally(self, listener: socket.socket) -> None:
        """Accept SQL clients of this account on a socket, which the server then owns."""

    def close(self) -> None:
        """Let the transactions of clients finish, and close the database."""


class Host(NamedTuple):
    """What an owner has opened.

    Attributes:
        terms: what attached processes learn about the database. It has at least "name", "node_id" and "is_durable".
        admit: raises an Error for a request that contradicts the terms.
        has_more: tells whether the database has options that it would lack if a request had opened it.
    """

    server: Server
    terms: Message
    admit: Callable[[Message], None]
    has_more: Callable[[Message], bool] = lambda request: False


class Attachment(NamedTuple):
    """An open link to the owner, with its answer. `listeners` is None for a database in memory."""

    link: OwnSocket
    terms: Message
    listeners: Listeners | None


def enter(name: SharedName, request: Message, held: Listeners | None = None) -> Attachment | Ownership:
    """Attach to the owner, or become it. `held` are the sockets of the former attachment, which this call takes over.

    Raises:
        SharingError: the sockets or the lock cannot be created, or belong to another folder.
        Error: the owner refuses the request, or does not answer in time (08001).
    """
    path, link = shared_file(name, "lock"), None
    deadline = monotonic() + OPENING_TIMEOUT_S
    try:
        while monotonic() < deadline or held is not None:
            if link is None and (link := _open_link(name, request)) is None and held is not None:
                held.close()  # Their files were removed.
                held = None
            if (link is None or held is not None) and (lock := NameLock.take(path)) is not None:
                listeners, held = held, None
                return Ownership(name, lock, listeners)
            if link is None:
                sleep(_PAUSE_S)
            elif is_readable(link, _LOCK_AGAIN_S):
                answer, descriptors = receive(link)
                if answer is not None and "folder" not in answer:
                    outcome = _outcome(name, link, answer, descriptors)
                    link = None
                    return outcome
                link.close()
                link = None
                if answer is not None and answer["folder"] != _identity(name):  # The owner may just have created it.
                    why = f"{holder_of(path)} has another folder with the path {name.dbname}"
                    raise unusable(path.parent, why, sqlstate.OBJECT_IN_USE)
    finally:
        if link is not None:
            link.close()
        if held is not None:
            held.close()
    raise OperationalError(
        f"{holder_of(path)} owns the database {name.dbname} but did not accept connections within {OPENING_TIMEOUT_S:g} s",
        sqlstate=sqlstate.CANNOT_CONNECT,
        retryable=True,
        hint="The process may be paused, or still be opening the database.",
    )


def _open_link(name: SharedName, request: Message) -> OwnSocket | None:
    if (connected := connect_if_listening(name, "link", OPENING_TIMEOUT_S)) is None:
        return None
    link = OwnSocket(connected.detach())
    link.setblocking(True)
    send(link, request | {"release": PACKAGE_VERSION, "folder": _identity(name)})
    return link


def _identity(name: SharedName) -> list[int] | None:
    """The device and the inode of the folder, if this process sees one."""
    with suppress(OSError):
        if name.is_folder:
            status = os.stat(name.dbname)
            return [status.st_dev, status.st_ino]
    return None


def _outcome(name: SharedName, link: OwnSocket, answer: Message, descriptors: list[int]) -> Attachment | Ownership:
    if "error" in answer:
        from exdbsql.protocol.messages import error_from_wire

        raise error_from_wire(answer["error"])
    listeners = Listeners(*map(OwnSocket, descriptors[:2])) if descriptors else None
    if "terms" in answer:
        return Attachment(link, answer["terms"], listeners)
    ownership = Ownership(name, NameLock.adopt(shared_file(name, "lock"), descriptors[2]), listeners)
    with link:
        is_readable(link, None)  # The successor has then closed the database.
    return ownership


class Ownership:
    """The lock and the sockets of an owner. After `publish`, a thread answers links and starts the SQL service.

    Attributes:
        links: those of the attached processes.
    """

    def __init__(self, name: SharedName, lock: NameLock, listeners: Listeners | None) -> None:
        self.name, self.lock = name, lock
        self.links: set[OwnSocket] = set()
        self._heir: OwnSocket | None = None
        self._thread: Thread | None = None
        self._has_had_links = False
        try:
            self.listeners = listeners or Listeners.bind(name)
            self._woken, self._waker = (OwnSocket(one.detach()) for one in socket.socketpair())
        except BaseException:
            lock.give_back()
            raise

    def publish(self, host: Host) -> None:
        """Let other processes attach."""
        self._thread = PROCESS.start("sharing", self.serve, host)

    def serve(self, host: Host, linger_s: float | None = None) -> None:
        """Work until `withdraw`. A successor gives `linger_s`, and also returns when it has had no link for so long."""
        sql, links = self.listeners
        waiting, alone_since = [self._woken, links, sql], monotonic()
        links.setblocking(False)
        while self._heir is None:
            poll = select.poll()
            for one in (*waiting, *self.links):
                poll.register(one, select.POLLIN)
            limit_ms = None if linger_s is None or self.links else max(alone_since + linger_s - monotonic(), 0) * 1000
            ready = {descriptor for descriptor, _ in poll.poll(limit_ms)}
            if not ready or self._woken.fileno() in ready:
                return
            for link in [one for one in self.links if one.fileno() in ready]:
                self.links.remove(link)
                link.close()
                alone_since = monotonic()
            if links.fileno() in ready:
                self._answer(host, is_successor=linger_s is not None)
            if sql.fileno() in ready:  # Most programs have no client, and need not load the service.
                waiting.remove(sql)
                host.server.serve_locally(OwnSocket(os.dup(sql.fileno())))

    def _answer(self, host: Host, *, is_successor: bool) -> None:
        try:
            link = OwnSocket(self.listeners.links.accept()[0].detach())
        except OSError:  # Descriptors may be short.
            sleep(_LOCK_AGAIN_S)
            return
        link.settimeout(_REQUEST_TIMEOUT_S)
        request, _ = (None, []) if is_strangers(link) else receive(link)
        if request is None or is_readable(link, 0):  # Its process has given up.
            link.close()
            return
        if request["folder"] != (folder := _identity(self.name)):
            with link:
                send(link, {"folder": folder})
            return
        descriptors = [one.fileno() for one in self.listeners] if host.terms["is_durable"] else []
        refusal = _refusal(host, request)
        differs = refusal is not None or request["release"] != PACKAGE_VERSION or host.has_more(request)
        is_unused = self._has_had_links and not self.links  # The process that has started it may link later.
        if is_successor and (request.get("is_server") or (differs and request.get("is_new") and is_unused)):
            self._heir = link
            send(link, {}, [*descriptors, self.lock.fileno()])
        elif refusal is None:
            self.links.add(link)
            self._has_had_links = True
            send(link, {"terms": host.terms}, descriptors)
        else:
            from exdbsql.protocol.messages import error_to_wire

            with link:
                send(link, {"error": error_to_wire(refusal)})

    def interrupt(self) -> None:
        """Make `serve` return. A signal handler may call this."""
        with suppress(OSError):
            self._waker.send(b"\0")

    def withdraw(self) -> None:
        """Answer no more links. They wait for the next owner."""
        self.interrupt()
        if self._thread is not None and self._thread is not current_thread():
            self._thread.join()

    def close(self, host: Host) -> None:
        """Close the database and give it up. Nobody takes over a node whose cluster `stop()` has ended."""
        replication = host.server.database.replication
        is_final = replication is not None and replication.node.was_stopped
        try:
            with closing(host.server), ExitStack() as first:
                first.callback(self.withdraw)
                if replication is not None and host.terms["is_durable"] and not is_final:
                    from exdbsql.sharing.turns import await_turn

                    await_turn(host.server.database, lambda: self._heir is not None or self._has_links())
        finally:
            for link in self.links if is_final else ():
                send(link, {})
            self.end()

    def end(self) -> None:
        """Give up the database, which must be closed. The attached processes then compete for the lock."""
        self.withdraw()
        if self._heir is None:
            self.remove_unused_sockets()
            self.lock.give_back()
        self.pass_on()

    def _has_links(self) -> bool:
        return not all(is_readable(link, 0) for link in list(self.links))

    def remove_unused_sockets(self) -> None:
        """Remove the socket files, unless a process is attached or waits for an answer."""
        is_used = is_readable(self.listeners.links, 0) or self._has_links()
        if self.lock.is_there and not is_used:
            remove_sockets(self.name)

    def pass_on(self) -> None:
        """Close this process's descriptors, and leave the files to another process that has the lock too."""
        self.lock.close()
        for one in (*self.listeners, self._woken, self._waker, *self.links, *filter(None, [self._heir])):
            one.close()
        self.links.clear()


def await_failure(host: Host, cancelled: Event) -> bool:
    """Return True when the cluster node of this host has failed and should be replaced, or False when the event is set.

    It also returns False if the folder is gone, because a successor would begin without the rows.
    """
    replication = host.server.database.replication
    assert replication is not None
    while not cancelled.wait(_FAILURE_CHECK_S):
        if replication.node.has_failed:
            if is_gone := _refusal(host, {}) is not None:
                log.error(
                    "the folder of the failed node was removed, so process %d may have the only copy of some rows; "
                    "export them with read_consistency = local before it ends",
                    os.getpid(),
                )
            return not is_gone
    return False


def _refusal(host: Host, request: Message) -> Error | None:
    try:
        host.admit(request)
    except Error as error:
        return error
    return None
