"""The error for a failed operation on a file."""

from pathlib import Path

from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.shortages import file_sqlstate


def io_error(path: Path, problem: OSError, hint: str | None = None) -> OperationalError:
    """Convert a file system error to SQLSTATE 53100 (disk full), 53000 (no file descriptor) or 58030."""
    return OperationalError(f"{path}: {problem.strerror or problem}", sqlstate=file_sqlstate(problem), hint=hint)
