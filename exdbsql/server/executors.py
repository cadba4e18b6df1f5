"""Decides where a statement runs, for any wire protocol."""

import re
from typing import Final, Literal

from exdbsql.common.result import Parameters
from exdbsql.session.session import Session

Executor = Literal["loop", "pool", "thread"]
"""Where a request runs: in a fiber of the event loop, in the bounded pool, or in a thread outside that bound."""

_TRANSACTION_CONTROL: Final = re.compile(r"\s*(?:begin|start|savepoint|release|rollback|commit|end)\b", re.IGNORECASE)
_MAX_CONTROL_LENGTH: Final = 200


def statement_executor(session: Session, sql: str, parameters: Parameters) -> Executor:
    """Choose the event loop for short statements and for the control of small transactions."""
    if session.is_short(sql, parameters):
        return "loop"
    control = _TRANSACTION_CONTROL.match(sql) if len(sql) <= _MAX_CONTROL_LENGTH else None
    return "pool" if control is None else commit_executor(session)


def commit_executor(session: Session) -> Executor:
    """Choose the event loop for a small commit that does not flush the disk itself."""
    return "loop" if session.commits_soon else "pool"
