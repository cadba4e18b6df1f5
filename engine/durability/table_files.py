"""Connects the files of tables on disk to checkpoints.

A checkpoint has a copy of the disk from exactly its position, and its image refers to the key spaces in that copy.
Recovery opens the copy and replays the log, so its time does not depend on the size of these tables.
"""

from collections.abc import Collection, Generator
from contextlib import ExitStack, suppress
from pathlib import Path
from secrets import token_hex
from tempfile import gettempdir

from exdbsql.engine.database import Database
from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.disk.binding import HAS_ROCKSDB
from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.errors import DiskError
from exdbsql.engine.disk.saved_files import Inventory, sync_copy
from exdbsql.engine.durability.image import image
from exdbsql.engine.log.wal import WORKING_TABLES, CheckpointFile, LogReader, WriteAheadLog
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.types.codec import pack, unpack_tuples


def open_disk(
    database: Database, log: WriteAheadLog, dictionary: Dictionary | None = None, *, loads_first: bool = False
) -> None:
    """Give an empty database the files of the checkpoint whose first record has been read, and then its definitions.

    A checkpoint can have files that no table uses any more. With `loads_first`, the caller promises to load the whole
    checkpoint before it writes. Without RocksDB, the error then waits until a table claims its files.
    """
    disk, is_reader = database.disk, isinstance(log, LogReader)
    disk.folder = Path(gettempdir(), f"exdbsql-{token_hex(8)}") if is_reader else log.folder / WORKING_TABLES
    if HAS_ROCKSDB or not loads_first:
        restore_saved(disk, log)
    if dictionary is not None:
        adopt(database, dictionary)


def restore_saved(disk: Disk, log: WriteAheadLog) -> None:
    """Open an unused disk with the table files of that checkpoint, if it has any."""
    if log.table_files is not None:
        folder, inventory = log.table_files
        disk.restore(folder, Inventory(*unpack_tuples(inventory)), is_reader=isinstance(log, LogReader))


def close_disk(database: Database) -> None:
    """End the history and the moves of tables, and remove the working folder."""
    database.history.close()
    database.placement.close()
    database.disk.close()


def obsolete_bytes(disk: Disk, log: WriteAheadLog) -> int:
    """Return the size of the table files that the next checkpoint would free."""
    files = log.table_files
    return 0 if files is None or not HAS_ROCKSDB else disk.obsolete_bytes(Inventory(*unpack_tuples(files[1])))


def capture(
    database: Database,
    log: WriteAheadLog,
    kinds: Collection[TableKind],
    saved: Collection[int] | None,
    *,
    by_column: bool = False,
) -> tuple[CheckpointFile, Generator[bytes]]:
    """Begin a checkpoint under the commit lock. Return its file and its `image`, which explains the arguments."""
    database.await_saved_drops(database.unsaved_drops)
    if saved is not None and database.disk.is_open:
        with suppress(DiskError):  # `save` reports it.
            database.disk.rocks.memtables.begin_flush()  # Its syncs overlap those of the log.
    with ExitStack() as undo:
        file = log.begin_segment()
        undo.callback(file.abandon)
        records = image(database, kinds, by_column=by_column, saved=saved)
        undo.callback(records.close)
        if saved is not None and database.disk.has_spaces:
            file.add_table_files(lambda folder: pack(list(database.disk.save(folder))), sync_copy)
        undo.pop_all()
    return file, records
