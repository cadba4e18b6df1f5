"""Turns the failures of RocksDB into SQL errors."""

from typing import TypeGuard

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files.faults import DAMAGE, classify, file_sqlstate


class DiskError(OperationalError):
    """A fault of this node's table files. It says nothing about a transaction, so it is never a verdict."""

    def again(self) -> DiskError:
        """Return a copy to raise, because a stored error would collect tracebacks."""
        return DiskError(self.message, sqlstate=self.sqlstate, hint=self.hint)


def is_damage(problem: BaseException) -> TypeGuard[DiskError]:
    """Whether an exception reports a damaged, unreadable or missing table file."""
    return isinstance(problem, DiskError) and classify(problem) in DAMAGE


def disk_error(problem: Exception, subject: str = "") -> Exception:
    """Return the error to raise. The binding raises a plain `Exception` with RocksDB's status, which names the file."""
    if type(problem) is not Exception and not isinstance(problem, OSError):
        return problem
    text, state = str(problem), file_sqlstate(problem)
    if state == sqlstate.DISK_FULL:
        return DiskError(f"could not write table files: {text}", sqlstate=sqlstate.DISK_FULL, hint="Free disk space.")
    if state == sqlstate.DATA_CORRUPTED or isinstance(problem, FileNotFoundError):
        return damaged(text, subject)
    return DiskError(f"could not access table files: {text}", sqlstate=state)


def damaged(what: str, subject: str = "") -> DiskError:
    """Return the error for a damaged or missing file, which `what` names. `subject` is what was being read."""
    hint = (
        "A cluster node repairs itself from the other nodes. Without a sound node, restore a backup, or save the "
        'readable rows with "exdbsql salvage".'
    )
    context = subject and f"could not read {subject}: "
    return DiskError(f"{context}a table file is damaged: {what}", sqlstate=sqlstate.DATA_CORRUPTED, hint=hint)
