"""The handle and the sessions of a shared database."""

from __future__ import annotations

from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, cast
from weakref import WeakSet

from exdbsql.common.forking import close_in_children, hint_after_fork
from exdbsql.common.shared_socket import postgresql_url
from exdbsql.dbapi.connection import Connection
from exdbsql.dbapi.database import Database
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.threads.locks import new_reentrant_lock
from exdbsql.sharing.share import CLOSE_TIMEOUT_S, Recipe, Share, Use

if TYPE_CHECKING:
    from exdbsql.database.database import Database as OwnedDatabase
    from exdbsql.engine.query.dictionary import Dictionary
    from exdbsql.session.session import Session
    from exdbsql.sharing.attached_session import AttachedSession


def open_session(recipe: Recipe, database: str | None = None) -> Session | AttachedSession:
    """A session that keeps the database open until it is closed."""
    use = Use(recipe)
    try:
        session = _session_in(use.share, database)
    except BaseException:
        use.release()
        raise
    session.on_close, session.open_sibling = use.release, partial(open_session, recipe)
    return session


def _session_in(share: Share, database: str | None) -> Session | AttachedSession:
    share.reach_owner()
    if (host := share.host) is not None:
        return host.server.database.log_in(database)
    from exdbsql.sharing.attached_session import AttachedSession

    return AttachedSession(share, database)


class SharedDatabase(Database):
    """A database that other processes of this account can open too. A forked child can go on using this handle.

    Attributes:
        terms: what its first owner has told about it.
    """

    def __init__(self, recipe: Recipe) -> None:
        self._recipe, self._lock, self._is_closed = recipe, new_reentrant_lock(), False
        self._sessions: WeakSet[Session | AttachedSession] = WeakSet()
        self._use: Use | None = Use(recipe)
        self.terms = self._use.share.terms
        self.name = self.terms["name"]
        close_in_children(self)

    @property
    def _share(self) -> Share:
        with self._lock:
            if self._is_closed:
                raise InterfaceError(f"the database {self.name} is closed", sqlstate="08003", hint=hint_after_fork())
            if self._use is None:
                self._use = Use(self._recipe.following(self.terms))
            return self._use.share

    @property
    def node_id(self) -> int | None:
        """The node's ID in its cluster, or None."""
        terms = self.terms if self._use is None else self._use.share.terms  # The first owner's ID can be provisional.
        return cast("int | None", terms["node_id"])

    @property
    def url(self) -> str:
        """A URL for PostgreSQL's clients. Its socket exists while any process has the database open.

        Raises:
            OperationalError: this system or its directory for sockets does not allow one.
        """
        share = self._share
        if share.obstacle is not None:
            raise share.obstacle
        return postgresql_url(share.name, self.name)

    @property
    def is_here(self) -> bool:
        """Whether this process owns the database, and so runs its statements."""
        return self.owned_database is not None

    @property
    def owned_database(self) -> OwnedDatabase | None:
        """The underlying database in the process that owns it; otherwise None."""
        host = None if self._use is None else self._use.share.host
        return None if host is None else host.server.database

    @property
    def dictionary(self) -> Dictionary:
        """The current dictionary. An attached process asks for it, with the errors of `connect`."""
        if (host := self._share.host) is not None:
            return host.server.database.dictionary
        with closing(cast("AttachedSession", _session_in(self._share, None))) as session:
            return cast("Dictionary", session.dictionary())

    def connect(self, database: str | None = None, *, plain_values: bool = False) -> Connection:
        """Open a connection for use by one thread at a time. `database` is one that CREATE DATABASE made.

        In an attached process, it is like one over the network. It cannot call `listen` or register Python functions.

        Raises:
            InterfaceError: this handle is closed.
            OperationalError: 08001, a database in memory has ended with its owner, or no owner answers.
        """
        self._sessions.add(session := _session_in(self._share, database))
        return Connection(session, plain_values=plain_values)

    def close(self) -> None:
        """Close this handle and its connections. Repeated calls have no effect.

        If the process owns the database and has no other use for it, this first lets the transactions of other processes
        finish. One of those then takes a durable database over.
        """
        if (owned := self.owned_database) is not None:
            owned.refuse_close_in_callback()
        with self._lock:
            use, self._use, self._is_closed = self._use, None, True
        for session in list(self._sessions):
            session.end(CLOSE_TIMEOUT_S)
        if use is not None:
            use.release()

    def after_fork(self) -> None:
        """Leave the parent's use and sessions to it. The child's first call attaches."""
        self._lock, self._use, self._sessions = new_reentrant_lock(), None, WeakSet()
        close_in_children(self)
