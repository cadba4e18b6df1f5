"""The error for a logged change that this version cannot apply. Such a change is never skipped."""

import logging
from typing import Final

from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.sqlstate import DATA_CORRUPTED

log = logging.getLogger("exdbsql.recovery")

SALVAGE_HINT: Final = (
    "If every start fails like this, 'exdbsql salvage DIR FILE' saves the earlier commits as a backup."
)


def cannot_apply(change: str, cause: Exception) -> OperationalError:
    """Return the error that names `change`. A fault of the machine, such as a full disk, keeps its SQLSTATE and hint."""
    message = f"cannot apply {change}: {describe(cause)}"
    if isinstance(cause, OperationalError) and not cause.code:
        return OperationalError(message, sqlstate=cause.sqlstate, detail=cause.detail, hint=cause.hint or SALVAGE_HINT)
    log.error("%s", message, exc_info=cause)
    return OperationalError(message, sqlstate=DATA_CORRUPTED, hint=SALVAGE_HINT)


def describe(cause: Exception) -> str:
    """Return one line about any exception."""
    return cause.message if isinstance(cause, Error) else f"{type(cause).__name__}: {cause}"
