"""The error for a failed operation on a file."""

from pathlib import Path

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.faults import file_sqlstate


def io_error(path: Path, problem: OSError, hint: str | None = None, *, is_read: bool = False) -> OperationalError:
    """Convert a file system error to SQLSTATE 53100 (disk full), 53000 (no descriptor), XX001 (unreadable) or 58030."""
    state = file_sqlstate(problem, is_read=is_read)
    return OperationalError(f"{path}: {problem.strerror or problem}", sqlstate=state, hint=hint)
