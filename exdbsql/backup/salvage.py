"""Saves the data of a database whose files are damaged, or whose log has a record that cannot be applied.

A failed record may leave a part of its changes behind. One trial recovery therefore finds the record, and a second one
stops before it. Neither changes the directory.

A standalone database is read around its damage. After a loss, records are expected to fail, and the replay skips them.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from exdbsql.backup.files import as_path, file_errors
from exdbsql.backup.information import BackupInfo, PathName, Progress
from exdbsql.backup.mending import MendedEngine
from exdbsql.backup.readable_files import ReadableFiles
from exdbsql.backup.source import BackupSource
from exdbsql.backup.trial_recovery import SMALL, node_id_of, replay_node
from exdbsql.backup.writer import write_backup
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.image import load
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.durability.table_files import close_disk
from exdbsql.engine.log.redo import read
from exdbsql.engine.log.wal import NODE_FORMAT, LogReader
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.schema.errors import ClusterError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.faults import DAMAGE, classify
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import DATA_CORRUPTED, UNDEFINED_FILE


class Salvaged(NamedTuple):
    """The backup, the reason why the replay ended early or None, and the number of log records that it lacks.

    `losses` has one sentence for each damage and each of its effects.
    """

    backup: BackupInfo
    failure: str | None
    omitted: int
    losses: list[str]


class _Stopped(BaseException):
    """Ends a replay between two records. An `Exception` would count as the failure of a record."""


class _ReaderUpToDamage(LogReader):
    """Ends the log of a node at its first loss, because the entries behind it depend on the lost ones."""

    loss = ""

    def records(self) -> Iterator[bytes]:
        try:
            yield from super().records()
        except OperationalError as error:
            if error.sqlstate != DATA_CORRUPTED:
                raise
            self.loss = f"{error.message}; the backup lacks all later commits"


class _Cursor:
    """Follows a replay, and stops it once `limit` records are applied. `done` is None before the first record."""

    def __init__(self, limit: int | None = None) -> None:
        self._limit = limit
        self.done: int | None = None
        self.total = 0

    def before_record(self, done: int, total: int) -> None:
        self.done, self.total = done, total
        if done == self._limit:
            raise _Stopped


def salvage(path: PathName, file: PathName, progress: Progress | None = None, *, replace: bool = False) -> Salvaged:
    """Write a backup of a data directory or a node's state directory, up to the first record that fails.

    Raises:
        OperationalError: there is no database (58P01), the definitions or a node's checkpoint are damaged (XX001), or a
            file is unreadable (58030).
    """
    with file_errors(path := as_path(path)):
        folder, cursor, failure = _data_directory(path), _Cursor(), None
        while True:
            with _opened(reader := _ReaderUpToDamage(folder), cursor) as (engine, schema, error):
                if error is None:
                    engine.name = path.resolve().name
                    omitted = 0 if failure is None or cursor.done is None else cursor.total - cursor.done
                    losses = [reader.loss] if reader.loss else []
                    if isinstance(engine, MendedEngine) and (losses := engine.losses):
                        engine.mend()
                    members = _members(reader, losses) if reader.format_version == NODE_FORMAT else []
                    info = back_up(engine, schema, members, file, progress, replace=replace)
                    return Salvaged(info, failure, omitted, losses)
            # A full or failing disk says nothing about the record.
            if failure is not None or cursor.done is None or classify(error) not in (None, *DAMAGE):
                raise error
            cursor, failure = _Cursor(cursor.done), error.message


def back_up(
    engine: Engine,
    schema: Dictionary | str,
    members: Iterable[int],
    file: PathName,
    progress: Progress | None = None,
    *,
    replace: bool = False,
) -> BackupInfo:
    """Write a backup of an engine without asking its cluster. It may lack rows, so it counts as another database."""
    source = BackupSource(engine, None, members=members)
    source.schema = schema
    return write_backup(partial(source.step, None), file, progress, replace=replace)


def _members(reader: LogReader, losses: list[str]) -> list[int]:
    """The members of a node's cluster. If they are unknown, `losses` gets a sentence."""
    file = MembershipFile(reader.folder.resolve().parent, node_id_of(reader))
    with suppress(ClusterError):
        if marker := file.read() or file.read_left():
            return [one.node_id for one in marker.members]
    losses.append(f"{file.path} is missing or damaged, so the backup does not name the members whose rows it lacks")
    return []


def _data_directory(path: Path) -> Path:
    found = [
        one for one in (path, *sorted(strict_paths.glob(path, "node-*"))) if any(strict_paths.glob(one, "*.checkpoint"))
    ]
    if len(found) != 1:
        raise OperationalError(
            f"directory {path} contains {'several databases' if found else 'no database'}",
            sqlstate=UNDEFINED_FILE,
            hint=f"Choose one of {', '.join(map(str, found))}." if found else None,
        )
    return found[0]


def _replay(engine: MendedEngine, files: ReadableFiles, checkpoint: Path, cursor: _Cursor) -> None:
    """Only a loss before a record excuses its failure. The incomplete last write of a crash does not."""
    is_readable = [record is not None for record in ReadableFiles(checkpoint, []).log()]
    total = sum(is_readable)
    if engine.losses or not all(is_readable[:total]):
        engine.play_after_loss(files.log())
    else:
        Replay(engine).play_all(map(read, filter(None, files.log())), partial(cursor.before_record, total=total))


@contextmanager
def _opened(reader: LogReader, cursor: _Cursor) -> Iterator[tuple[Engine, str, OperationalError | None]]:
    """Recover a directory. Yield the engine, its start-up schema and the error that has ended the replay."""
    storage, schema, error = None, "", None
    if reader.format_version == NODE_FORMAT:
        storage = NodeStorage(reader.folder, node_id_of(reader), new_dictionary(), reader=reader, settings=SMALL)
    engine = MendedEngine() if storage is None else storage.engine
    try:
        try:
            with suppress(_Stopped):
                if isinstance(engine, MendedEngine):
                    files = ReadableFiles(reader.checkpoint_path, engine.losses)
                    load(engine, files.image(engine))
                    schema = files.schema
                    _replay(engine, files, reader.checkpoint_path, cursor)
                elif storage is not None:
                    schema = storage.schema
                    storage.replay_whole_log(cursor.before_record)
                    replay_node(storage, node_id_of(reader))
        except OperationalError as problem:
            error = problem
        yield engine, schema, error
    finally:
        close_disk(engine)
