"""Chooses the database of a session, and checks the statements on databases that depend on open sessions."""

from collections.abc import Callable
from time import monotonic, sleep
from typing import Final

from exdbsql.commands.context import CommandSession
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError, invalid_option
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase, CreateDatabase, DropDatabase, command_tag
from exdbsql.session.owner import SessionOwner

CLOSE_WAIT_S = 5.0
"""How long a statement waits for other sessions to end. A client's close does not wait for the server."""
_MAINTENANCE: Final = ("postgres", "template1")
"""Other names of the default database. Tools connect to them to create a database."""


def chosen_database(owner: SessionOwner, name: str | None) -> str:
    """The dictionary's name for the database that a client asks for. Raises OperationalError 3D000."""
    if name is not None and name in owner.engine.dictionary.databases:
        return name
    require_default_database(owner.name, name)
    return ""


def require_default_database(default: str, name: str | None) -> None:
    """Raise 3D000 unless `name` stands for the default database."""
    if name not in (None, default, *_MAINTENANCE):
        hint = f'The default database is "{default}", and pg_database lists the others.'
        raise OperationalError(f'database "{name}" does not exist', sqlstate=states.INVALID_CATALOG_NAME, hint=hint)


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
    if isinstance(statement, CreateDatabase) or statement.name not in session.dictionary.databases:
        return False
    if statement.name == session.names.path.database:
        verb = "drop" if isinstance(statement, DropDatabase) else "rename"
        raise OperationalError(f"cannot {verb} the currently open database", sqlstate=states.OBJECT_IN_USE)
    session.permanent_dictionary.with_ddl(statement)  # checks the privileges before any session is ended
    session.database.require_quorum()
    return True


def require_unused(name: str, sessions_in: Callable[[str], object]) -> None:
    """Wait for the sessions in a database to end. Raises OperationalError 55006 after `CLOSE_WAIT_S`."""
    deadline = monotonic() + CLOSE_WAIT_S
    while sessions_in(name):
        if monotonic() >= deadline:
            raise OperationalError(f'database "{name}" is being accessed by other users', sqlstate=states.OBJECT_IN_USE)
        sleep(0.01)
