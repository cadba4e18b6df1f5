"""Prepares statements on roles, owners and privileges for execution as DDL.

The client's text may contain a password. It is not cached, logged or attached to an error.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Final

from exdbsql.commands.context import CommandSession
from exdbsql.commands.syntax.control import AccessText
from exdbsql.engine.ddl.temporary import for_temporary, split_by_sort
from exdbsql.schema.changes.privilege_changes import change_access
from exdbsql.schema.credentials.passwords import redact
from exdbsql.schema.ddl.access import AccessParser
from exdbsql.schema.ddl.resolution import ResolvingReader
from exdbsql.schema.errors import Error, ProgrammingError
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.statements.access_actions import (
    GrantPrivileges,
    SetOwner,
)
from exdbsql.schema.model.statements.ddl_statements import AccessChange
from exdbsql.schema.notices import Notice
from exdbsql.schema.sqlstate import INVALID_CATALOG_NAME, SYNTAX_ERROR
from exdbsql.schema.values.input_clock import at_time

STARTUP_DATABASE: Final = "schema"
"""The name of the database in which a start-up schema runs. The script may call it by any name."""


def hide_passwords(error: Error) -> None:
    """Remove passwords from an error."""
    text, at = error.statement, error.position
    if text is not None:
        error.statement = redact(text)
        if error.sqlstate == SYNTAX_ERROR and at is not None and error.statement[at : at + 1] != text[at : at + 1]:
            error.message = "syntax error at or after the password"
            error.args = (error.message,)


@contextmanager
def hiding_passwords() -> Iterator[None]:
    """Remove passwords from an error that the block raises."""
    try:
        yield
    except Error as error:
        hide_passwords(error)
        raise


def parse_access(session: CommandSession, statement: AccessText) -> AccessChange:
    """Parse a statement with the names and roles of a session."""
    text = statement.text
    with hiding_passwords():
        tokens = tokenize(text)
        while tokens[-1].is_symbol(";"):
            tokens.pop()
        reader = ResolvingReader(text, tokens, session.names)
        parser = AccessParser(
            reader, session.settings.current_user, session.settings.session_user, session.names.path.database
        )
        change = at_time(datetime.now(UTC), parser.statement)  # for VALID UNTIL
        reader.expect_end()
    return change


def _is_temporary(session: CommandSession, change: AccessChange) -> bool:
    return not split_by_sort(change) and for_temporary(change, session.permanent_dictionary) is not None


def has_effect(session: CommandSession, change: AccessChange) -> bool:
    """Check a statement and send its notices. One without effect is not logged."""
    action = change.action
    if isinstance(action, (GrantPrivileges, SetOwner)):
        for name in (action.name,) if isinstance(action, SetOwner) else action.names or ():
            is_known = session.dictionary.has_database(name) or session.database.name in (name, STARTUP_DATABASE)
            if action.kind == "database" and not is_known:
                raise ProgrammingError(f'database "{name}" does not exist', sqlstate=INVALID_CATALOG_NAME)
    is_mixed = bool(split_by_sort(change))
    is_temporary = _is_temporary(session, change)
    if session.database.replication is not None and not is_temporary:
        session.database.replication.read_mark()  # a REVOKE must see the GRANT that another node has committed
    before = session.dictionary if is_temporary or is_mixed else session.permanent_dictionary
    after, notices = change_access(before, change)
    report_change(session, notices)
    return after is not before or before.access != session.engine.dictionary.access


def report_change(session: CommandSession, notices: list[str]) -> None:
    """Send the notices of a statement."""
    for notice in dict.fromkeys(notices):
        _notice(session, notice)


def _notice(session: CommandSession, text: str) -> None:
    # Every dump sets client_min_messages to warning.
    session.notice(Notice.of(text).reworded(without_prefixes(text)), "warning")
