"""The rows of ``pg_ls_waldir`` and its relatives.

A segment is listed under its number with 24 digits, because monitoring tools ignore other names.
"""

from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from exdbsql.backup.files import file_errors
from exdbsql.engine.query.catalog.oids import TABLESPACE
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.files import strict_paths
from exdbsql.session.session import Session, SessionRegistry
from exdbsql.session.system.statistics_views import Rows


class FileListings:
    """The files of one node. The constructor checks the privilege."""

    def __init__(self, session: Session, database: SessionRegistry) -> None:
        session.require_superuser("list the server's files", "pg_monitor")
        self._session, self._database = session, database

    def log_segments(self) -> Rows:
        """``pg_ls_waldir``."""
        if (storage := self._database.storage) is not None:
            with file_errors(storage.folder):
                paths = strict_paths.glob(storage.folder, "*.wal")
            yield from _segments(storage.folder, ((path, "") for path in paths))

    def archive_states(self) -> Rows:
        """``pg_ls_archive_statusdir``: the segments of the history, if the node has an archive."""
        files, is_pending = self._database.engine.history.files, self._database.backups.awaits_archive
        if is_pending is not None and files.folder is not None:
            yield from _segments(
                files.folder, ((one.path, ".ready" if is_pending(one) else ".done") for one in files.own)
            )

    def temporary(self, tablespace: int = TABLESPACE) -> Rows:
        """``pg_ls_tmpdir``."""
        if tablespace != TABLESPACE:
            raise ProgrammingError(
                f"tablespace with OID {tablespace} does not exist", sqlstate=sqlstate.UNDEFINED_OBJECT
            )
        files = self._database.engine.disk.temporary_files.current()
        return (_row(f"tmp{one.number}", one.size_bytes, one.modified_s) for one in files)

    def of_slot(self, name: str) -> Rows:
        """``pg_ls_replslotdir``."""
        if all(one["slot_name"] != name for one in self._database.slots_of(self._session).describe()):
            raise ProgrammingError(f'replication slot "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_OBJECT)
        return iter(())

    def absent(self) -> Rows:
        """Messages go to standard error, and logical decoding reads only the history."""
        return iter(())


def _segments(folder: Path, suffixes: Iterable[tuple[Path, str]]) -> Rows:
    with file_errors(folder):
        for path, suffix in sorted(suffixes):
            with suppress(FileNotFoundError):  # A checkpoint may have deleted it.
                status = path.stat()
                yield _row(path.stem.zfill(24) + suffix, status.st_size, status.st_mtime)


def _row(name: str, size_bytes: int, modified_s: float) -> dict[str, object]:
    return {"name": name, "size": size_bytes, "modification": datetime.fromtimestamp(int(modified_s), UTC)}
