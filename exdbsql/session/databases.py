"""Chooses the database of a session, and checks the statements on databases that depend on open sessions."""

from collections.abc import Callable
from time import monotonic, sleep
from typing import Any

from exdbsql.commands.context import CommandSession
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, NotSupportedError, OperationalError, invalid_option
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase, CreateDatabase, DropDatabase, command_tag
from exdbsql.session.owner import SessionOwner

CLOSE_WAIT_S = 5.0
"""How long a statement waits for other sessions to end. A client's close does not wait for the server."""


def chosen_database(owner: SessionOwner, name: str | None) -> str:
    """The dictionary's name for the database that a client asks for. Raises OperationalError 3D000."""
    dictionary = owner.engine.dictionary
    if name is not None and dictionary.has_database(name):
        return name
    if name is None or name == owner.name or name in owner.other_names or name in dictionary.aliases:
        return ""
    raise unknown_database(owner.name, name)


def may_become_alias(owner: SessionOwner, name: str | None) -> bool:
    """Whether a node has yet to learn if a name stands for the default database of its cluster."""
    engine = owner.engine
    is_unknown = owner.is_joining and not engine.features.has_level_6()
    return name == "postgres" and is_unknown and name not in engine.dictionary.aliases


def unknown_database(default: str, name: str) -> OperationalError:
    """The error 3D000 of a login."""
    hint = f'The default database is "{default}", and pg_database lists the others.'
    return OperationalError(f'database "{name}" does not exist', sqlstate=states.INVALID_CATALOG_NAME, hint=hint)


def check_database_statement(session: CommandSession, statement: CreateDatabase | AlterDatabase | DropDatabase) -> bool:
    """Raise unless the session can run the statement now. Return whether it needs a database without sessions."""
    if isinstance(statement, AlterDatabase):
        if statement.name == session.names.path.database and ("allow_connections", False) in (statement.flags or ()):
            raise invalid_option("cannot disallow connections for current database")
        if statement.new_name is None:
            return False
    elif not session.block.autocommitting:
        raise OperationalError(
            f"{command_tag(statement)} cannot run inside a transaction block",
            sqlstate=states.ACTIVE_SQL_TRANSACTION,
            hint="Use a connection in autocommit mode.",
        )
    if isinstance(statement, CreateDatabase) and statement.ignored:
        hint = 'Omit the option. Give a column or a query another order with a clause such as COLLATE "en-x-icu".'
        if any(one.startswith("ENCODING") for one in statement.ignored):
            hint = "Write ENCODING 'UTF8', and omit any locale. Store bytes that are not text in bytea columns."
        raise NotSupportedError(
            f"a database with {', '.join(statement.ignored)} is not supported",
            detail="Every database uses UTF8 and sorts text by code point.",
            hint=hint,
        )
    if isinstance(statement, CreateDatabase) or not session.dictionary.has_database(statement.name):
        return False
    if statement.name == session.names.path.database:
        verb = "drop" if isinstance(statement, DropDatabase) else "rename"
        raise OperationalError(f"cannot {verb} the currently open database", sqlstate=states.OBJECT_IN_USE)
    session.permanent_dictionary.with_ddl(statement)  # checks the privileges before any session is ended
    session.database.require_quorum()
    return True


def require_unused(name: str, users: Callable[[], list[str]]) -> None:
    """Wait until `users` describes no session in a database. Raises OperationalError 55006 after `CLOSE_WAIT_S`."""
    deadline = monotonic() + CLOSE_WAIT_S
    while found := users():
        if monotonic() >= deadline:
            raise OperationalError(
                f'database "{name}" is being accessed by other users',
                sqlstate=states.OBJECT_IN_USE,
                detail=" ".join(found),
                hint="End these sessions first. DROP DATABASE ... WITH (FORCE) does that.",
            )
        sleep(0.02)


class VoterSessions:
    """The sessions that the other voters have in a database.

    A voter that is offline or silent does not count, so that a failed node prevents no DDL. Its sessions, those of
    sites and those that begin after the question end when their node applies the statement.
    """

    def __init__(self, owner: SessionOwner, name: str, check: Callable[[], None]) -> None:
        self._replication, self._name, self._check = owner.replication, name, check

    def _ask(self, node_ids: list[int], request: str, *arguments: object) -> dict[int, Any]:
        assert self._replication is not None
        return self._replication.peer_sessions.ask(node_ids, request, arguments, self._check) if node_ids else {}

    def _pids(self) -> dict[int, list[int] | Error]:
        """The sessions of each voter, or the reason why they are unknown."""
        if self._replication is None or self._replication.is_detached:
            return {}
        voters = self._replication.peer_sessions.answering_voters()
        return {
            node: rows if isinstance(rows, Error) else [row["pid"] for row in rows if row["datname"] == self._name]
            for node, rows in self._ask(voters, "activity", ()).items()
        }

    def described(self) -> list[str]:
        """A sentence for each session, and for each voter that has failed to answer."""
        found = []
        for node, pids in self._pids().items():
            if isinstance(pids, Error):
                found.append(f"The sessions of node {node} are unknown: {pids.message}.")
            else:
                found += [f"Session {pid} on node {node} uses the database." for pid in pids]
        return found

    def terminate(self, role: str, require_signal: Callable[..., None]) -> None:
        """End the sessions in the name of `role`, unless `require_signal` raises an error for one of them."""
        permitted = []
        for node, pids in self._pids().items():
            for pid in () if isinstance(pids, Error) else pids:
                if isinstance(login := self._ask([node], "login", pid)[node], tuple):
                    require_signal(login[0], "end a session", is_superuser=login[1])
                    permitted.append((node, pid))
        for node, pid in permitted:
            self._ask([node], "terminate", pid, role)
