"""Executes COPY to or from a file, the only form that `execute` supports.

An embedded application may use its own files. A remote client would access the server's files, so the server's
configuration must allow that.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import BinaryIO

from exdbsql.commands.copy.copy_in import PIECE, CopyIn, CopyingSession
from exdbsql.commands.copy.copy_out import CopyOut
from exdbsql.commands.copy.replaced_file import replacing
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.common.result import Answer
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import OperationalError, ProgrammingError
from exdbsql.schema.files.faults import file_sqlstate
from exdbsql.schema.files.local_paths import refuse_url


def run_copy(session: CopyingSession, copy: Copy) -> Answer:
    """Carry out a COPY with a file.

    Raises:
        ProgrammingError: the client's own stream is meant, which `execute` has not (42601); files are not allowed (42501).
        OperationalError: the file cannot be read or written (58P01, 42501, 58030).
        Error: as of the rows.
    """
    if copy.file is None:
        stream = "STDIN" if copy.is_from else "STDOUT"
        raise ProgrammingError(
            f"COPY ... {stream} needs a stream",
            sqlstate=states.SYNTAX_ERROR,
            hint="with cursor.copy(sql) as copy: ...",
        )
    session.require_superuser(
        "COPY to or from a file", "pg_read_server_files" if copy.is_from else "pg_write_server_files"
    )
    if not session.may_use_files:
        raise ProgrammingError(
            "permission denied to COPY to or from a file",
            sqlstate=states.INSUFFICIENT_PRIVILEGE,
            detail="The path refers to a file on the server.",
            hint="Use COPY ... FROM STDIN or TO STDOUT (\\copy in the shell) for client files. To allow server "
            "files, set server_files = true under [sql] in the node's configuration.",
        )
    refuse_url("COPY", copy.file, states.UNDEFINED_FILE if copy.is_from else states.INVALID_NAME)
    return _from_file(session, copy, copy.file) if copy.is_from else _to_file(session, copy, copy.file)


def _from_file(session: CopyingSession, copy: Copy, name: str) -> Answer:
    copying = CopyIn(session, copy)
    with _opened(lambda: Path(name).open("rb"), name, "read") as file:
        while data := file.read(PIECE):
            copying.write(data)
    return copying.finish()


def _to_file(session: CopyingSession, copy: Copy, name: str) -> Answer:
    copying = CopyOut(session, copy)
    with _opened(lambda: replacing(Path(name)), name, "write") as file:
        session.run_cancellable(file.writelines, iter(copying.read, b""))
    return copying.finish()


_OPENED_FOR = {"read": "reading", "write": "writing"}
_STATES = {
    errno.ENOENT: states.UNDEFINED_FILE,
    errno.ENOTDIR: states.UNDEFINED_FILE,
    errno.EACCES: states.INSUFFICIENT_PRIVILEGE,
    errno.EPERM: states.INSUFFICIENT_PRIVILEGE,
    errno.EISDIR: states.WRONG_OBJECT_TYPE,
}


@contextmanager
def _opened(opened: Callable[[], AbstractContextManager[BinaryIO]], name: str, purpose: str) -> Iterator[BinaryIO]:
    failed = f'could not open file "{name}" for {_OPENED_FOR[purpose]}'
    try:
        with opened() as file:
            failed = f'could not {purpose} file "{name}"'
            yield file
    except OSError as error:
        sqlstate = _STATES.get(error.errno or 0) or file_sqlstate(error)
        raise OperationalError(f"{failed}: {error.strerror}", sqlstate=sqlstate) from error
