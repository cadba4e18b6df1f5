"""One process's part in a shared database, which all its handles and connections have in common.

1. The first use enters the database (:mod:`.ownership`), and the last one leaves it. So does the interpreter's exit.
2. While the process is attached to a durable database, a thread waits for the end of its link. It then enters again. If
   it gets the lock, it starts a successor. It opens the database in this process only if that fails.
3. If that fails too, the next use tries again, and gets the error.
4. If the node of an owner fails, its process closes the database and its own sessions, and starts a successor. An
   owner whose folder was removed stays.
5. A forked child has no part. It enters at its first use.
"""

import atexit
import logging
import socket
from contextlib import suppress
from threading import Event
from typing import ClassVar, Final, Protocol

from exdbsql.common.address import SharedName
from exdbsql.common.forking import close_in_children
from exdbsql.common.shared_socket import SharingError, owner_has_left
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error
from exdbsql.schema.threads.locks import new_reentrant_lock
from exdbsql.schema.threads.supervisor import PROCESS
from exdbsql.sharing.link import Listeners, Message, is_readable, receive
from exdbsql.sharing.ownership import Attachment, Host, Ownership, await_failure, enter

log = logging.getLogger("exdbsql")

CLOSE_TIMEOUT_S: Final = 5.0
"""How long the end of a session waits for its cancelled statement."""


class Recipe(Protocol):
    """How to open a database. A successor gets it pickled."""

    @property
    def name(self) -> SharedName:
        """Identifies the database among those of the account."""

    @property
    def request(self) -> Message:
        """What the caller expects of the database, for the owner's `Host.admit`."""

    @property
    def prefers_successor(self) -> bool:
        """Whether another process should open the database."""

    def open(self) -> Host:
        """Open the database in this process."""

    def following(self, terms: Message) -> Recipe:
        """The recipe with which an owner with these terms is replaced."""


class Use:
    """Keeps a database open until `release`. The constructor raises the errors of `enter` and of `Recipe.open`."""

    def __init__(self, recipe: Recipe) -> None:
        while not (share := Share.of(recipe.name)).add(self, recipe):
            pass
        self.share = share

    def release(self) -> None:
        """The last use waits until the database is closed. Repetitions are allowed."""
        self.share.remove(self)


class Share:
    """Thread-safe.

    Attributes:
        host: the database, if this process owns it.
        terms: those of the last owner.
        obstacle: why other processes cannot attach, or None.
    """

    _shares: ClassVar[dict[SharedName, Share]] = {}

    def __init__(self, name: SharedName) -> None:
        self.name = name
        self._is_over, self._has_left = False, Event()
        self.host: Host | None = None
        self.terms: Message = {}
        self.obstacle: SharingError | None = None
        self._lock = new_reentrant_lock()  # A finalizer can release a use at any time.
        self._uses: set[Use] = set()
        self._admitted: list[Message] = []
        self._recipe: Recipe | None = None
        self._place: Attachment | Ownership | None = None
        close_in_children(self)

    @classmethod
    def of(cls, name: SharedName) -> Share:
        """This process's share of a folder. Each handle of a database that is shared by name has its own."""
        if not name.is_folder:
            return cls(name)
        return cls._shares.get(name) or cls._shares.setdefault(name, cls(name))

    def add(self, use: Use, recipe: Recipe) -> bool:
        """Return False if the last use has ended this share meanwhile."""
        with self._lock:
            if self._is_over:
                return False
            self._uses.add(use)
            try:
                if self._recipe is None:
                    self._enter(recipe, recipe.request | {"is_new": True})
                else:
                    self.reach_owner()
                    if recipe.request not in self._admitted:
                        self._admit(recipe.request)
                if recipe.request not in self._admitted:
                    self._admitted.append(recipe.request)
            except BaseException:
                self.remove(use)
                raise
            return True

    def _admit(self, request: Message) -> None:
        if isinstance(former := self._place, Attachment):  # Its link stays open meanwhile, for the case of a refusal.
            assert self._recipe is not None
            self._enter(self._recipe, request, former.listeners and former.listeners.copy())
            _close(former)
        if self.host is not None:
            self.host.admit(request)

    def _enter(self, recipe: Recipe, request: Message, held: Listeners | None = None) -> None:
        try:
            place = enter(self.name, request, held)
            while isinstance(place, Ownership) and recipe.prefers_successor and _has_successor(place, recipe):
                place = enter(self.name, request | {"is_new": False})
        except SharingError as obstacle:
            if not self.name.is_folder:
                raise
            self.obstacle = obstacle  # The directory's own lock refuses a second process.
            self._own(recipe, None)
            return
        if isinstance(place, Ownership):
            self._own(recipe, place)
            return
        self._place = place
        self._note(recipe, place.terms)
        if place.listeners is not None:
            PROCESS.start("attachment", self._watch, place)

    def _own(self, recipe: Recipe, ownership: Ownership | None) -> None:
        try:
            host = recipe.open()
        except BaseException as error:
            if ownership is not None:
                ownership.end()
            elif isinstance(error, Error) and error.sqlstate == sqlstate.OBJECT_IN_USE:
                error.detail = str(self.obstacle)
            raise
        self.host, self._place = host, ownership
        self._note(recipe, host.terms)
        host.server.database.engine.disk.before_exit = self._leave_at_exit
        atexit.register(self._leave_at_exit)
        if ownership is not None:
            ownership.publish(host)
        if self.name.is_folder and host.server.database.replication is not None:
            PROCESS.start("failure", self._replace_at_failure, host)

    def _replace_at_failure(self, host: Host) -> None:
        if not await_failure(host, self._has_left):
            return
        with self._lock:
            if self.host is host:
                place, self.host, self._place = self._place, None, None
                _give_up(host, place)
                atexit.unregister(self._leave_at_exit)
                self._take_over()

    def _note(self, recipe: Recipe, terms: Message) -> None:
        self.terms, self._recipe, self._admitted = terms, recipe.following(terms), []

    def _watch(self, attachment: Attachment) -> None:
        is_readable(attachment.link, None)
        with self._lock:
            if self._place is attachment:
                self._take_over()

    def _take_over(self) -> None:
        try:
            self.reach_owner()
        except Error as error:
            if not self._is_over:
                log.error("cannot take over the database %s: %s", self.name.dbname, error)

    def reach_owner(self) -> None:
        """Replace an owner that has gone. Raises like `Use`, or 08001 if the database has ended with its owner."""
        with self._lock:
            place = self._place
            if self.host is not None or (isinstance(place, Attachment) and not is_readable(place.link, 0)):
                return
            if isinstance(place, Attachment) and (place.listeners is None or receive(place.link)[0] is not None):
                self._leave()
            if self._is_over:
                raise owner_has_left(self.name.dbname, sqlstate.CANNOT_CONNECT)
            assert self._recipe is not None and not isinstance(place, Ownership)
            self._place = None
            if place is not None:
                place.link.close()
            self._enter(self._recipe, {}, place and place.listeners)

    def remove(self, use: Use) -> None:
        """See `Use.release`."""
        with self._lock:
            if use in self._uses:
                self._uses.remove(use)
                if not self._uses:
                    self._leave()

    def _leave_at_exit(self) -> None:
        """A database without clients and peers stays open for later exit handlers.

        One in memory serves until the end, because `multiprocessing` may still wait for its clients.
        """
        with self._lock:  # Wait until `_replace_at_failure` has closed a failed node.
            host, place = self.host, self._place
        if host is None or not host.terms["is_durable"]:
            return
        if isinstance(place, Ownership) and not host.server.is_active:
            place.withdraw()  # No process can attach after the next test.
        if host.server.is_active or (isinstance(place, Ownership) and place.links):
            with self._lock:
                self._uses.clear()
                for session in host.server.database.sessions():  # Their locks must not hold up the clients.
                    if session.client is None:
                        session.end(CLOSE_TIMEOUT_S)
                self._leave()
        elif isinstance(place, Ownership):
            place.remove_unused_sockets()

    def _leave(self) -> None:
        if self._is_over:
            return
        host, place = self.host, self._place
        self.host, self._place, self._is_over = None, None, True
        try:
            self._has_left.set()
            _give_up(host, place)
        finally:
            atexit.unregister(self._leave_at_exit)
            self._shares.pop(self.name, None)

    def after_fork(self) -> None:
        """Forget the parent's database. Its sockets and its lock close themselves."""
        self._lock, self._uses, self.host, self._place = new_reentrant_lock(), set(), None, None
        self._is_over = True
        self._shares.pop(self.name, None)


def _has_successor(ownership: Ownership, recipe: Recipe) -> bool:
    from exdbsql.sharing.successor import start_successor

    try:
        return start_successor(ownership, recipe)
    except BaseException:
        ownership.pass_on()
        raise


def _give_up(host: Host | None, place: Attachment | Ownership | None) -> None:
    if isinstance(place, Attachment):
        _close(place)
    elif host is not None and place is not None:
        place.close(host)
    elif host is not None:
        host.server.close()


def _close(attachment: Attachment) -> None:
    with suppress(OSError):
        attachment.link.shutdown(socket.SHUT_RDWR)  # This wakes the thread that watches it.
    attachment.link.close()
    if attachment.listeners is not None:
        attachment.listeners.close()
