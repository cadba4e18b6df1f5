"""How statements relate to the implicit transaction block, which the statements before a Sync form."""

from typing import Final

from exdbsql.commands.syntax.control import Commit, Release, Rollback, RollbackTo, parse_control
from exdbsql.commands.utility import NO_TRANSACTION
from exdbsql.pgwire.statements import Statement
from exdbsql.scheduling.executors import WAITS_FOR_NODES
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.session.session import Session

ENDS_TRANSACTION: Final = frozenset({"COMMIT", "END", "ROLLBACK", "ABORT"})
BEGINS_TRANSACTION: Final = frozenset({"BEGIN", "START"})
NEEDS_EXPLICIT_BLOCK: Final = ENDS_TRANSACTION | {"SAVEPOINT", "RELEASE"}
DIFFERS_IN_BLOCK: Final = frozenset({"SET", "LOCK", "DECLARE"})
_OPENS_NO_BLOCK: Final = ENDS_TRANSACTION | BEGINS_TRANSACTION | WAITS_FOR_NODES | {"DISCARD", "VACUUM", "SAVEPOINT"}


def opens_block(statement: Statement) -> bool:
    """Whether the statement can be the first of an implicit transaction."""
    if statement.word in ("CREATE", "ALTER", "DROP"):
        return first_keywords(statement.text)[-1] not in ("DATABASE", "CLUSTER")
    return statement.word not in _OPENS_NO_BLOCK


def check_outside_block(session: Session, text: str) -> None:
    """Give the error or warning of a transaction control statement that no BEGIN precedes."""
    control = parse_control(text)
    if isinstance(control, Commit | Rollback) and not control.chain:
        session.notice(NO_TRANSACTION)
        return
    names = {
        Commit: "COMMIT AND CHAIN",
        Rollback: "ROLLBACK AND CHAIN",
        RollbackTo: "ROLLBACK TO SAVEPOINT",
        Release: "RELEASE SAVEPOINT",
    }
    raise OperationalError(
        f"{names.get(type(control), 'SAVEPOINT')} can only be used in transaction blocks",
        sqlstate=states.NO_ACTIVE_SQL_TRANSACTION,
    )
