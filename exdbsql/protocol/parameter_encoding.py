"""Classifies statements and encodes their parameters for the client protocol."""

import re
from collections.abc import Sequence
from typing import Any, Final

from exdbsql.protocol.messages import COMMITTING, NAMED
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import InternalError, ProgrammingError
from exdbsql.schema.types import codec

_SPACE: Final = r"(?:\s|--[^\r\n]*[\r\n]|/\*.*?\*/)"
_COMMIT: Final = re.compile(rf"{_SPACE}*(?:commit|end)\b", re.IGNORECASE | re.DOTALL)
_CHANGE: Final = re.compile(
    rf"{_SPACE}*(?:(?:insert\s+into|update|delete\s+from|merge\s+into)\s+([^\s(]+)|(with\s+[^\s(]+))",
    re.IGNORECASE | re.DOTALL,
)


def may_commit(operation: str, arguments: Sequence[Any], alone: bool) -> bool:
    """Whether a request may commit, so that a lost reply leaves its outcome unknown. `alone` means autocommit."""
    if operation == "execute":
        return alone or (arguments[0][:1] not in "SUIDsuid" and _COMMIT.match(arguments[0]) is not None)
    return operation == "commit" or (alone and operation.removesuffix(NAMED) in COMMITTING)


def changed_by(sql: str) -> str | None:
    """Return a cache key for the table that a statement changes, or None for other statements."""
    found = _CHANGE.match(sql)
    return None if found is None else found[found.lastindex or 0].lower()


def packed(rows: Sequence[Any]) -> bytes:
    """Rows of parameters as one piece.

    Raises:
        ProgrammingError: a value that is none of SQL's.
    """
    try:
        return codec.pack_rows(rows)
    except InternalError as error:
        raise no_sql_value(error) from error


def no_sql_value(error: InternalError) -> ProgrammingError:
    """The error of a parameter that the codec does not take."""
    return ProgrammingError(
        f"a parameter is not a SQL value: {error.message.rpartition(': ')[2]}", sqlstate=states.DATATYPE_MISMATCH
    )
