"""A durable standalone database: the engine, its write-ahead log and its checkpoints.

Recovery loads the newest checkpoint and replays the log after it. Each later change is logged before it is visible
(:mod:`exdbsql.engine.log.redo`), and `settle` waits until it is on disk. Log growth triggers a checkpoint
(:mod:`exdbsql.engine.durability.checkpoints`).
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Self

from exdbsql.engine.database import Database
from exdbsql.engine.ddl.index_problems import review_tables
from exdbsql.engine.durability.checkpoints import Checkpoints, Content
from exdbsql.engine.durability.image import ALL, load
from exdbsql.engine.durability.progress import LOADING, REPLAYING, RecoveryProgress
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.durability.schema_check import is_of_earlier_release, original_text, schema_mismatch
from exdbsql.engine.durability.seed import Seed
from exdbsql.engine.durability.table_files import capture, close_disk, open_disk
from exdbsql.engine.log.io_errors import io_error
from exdbsql.engine.log.redo import Redo, read
from exdbsql.engine.log.wal import WriteAheadLog
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.schema.errors import Error
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.types.codec import pack, unpack


def recover(engine: Database, log: WriteAheadLog, checkpoints: Checkpoints | None = None) -> str:
    """Load the checkpoint and the later records into an empty engine. Return the stored start-up schema."""
    checkpoint_bytes, log_bytes = log.recovery_bytes()
    progress = RecoveryProgress(log.folder, checkpoint_bytes, log_bytes)
    schema = load_checkpoint(engine, log, progress.follow(LOADING, log.checkpoint(), checkpoint_bytes))
    if checkpoints is not None:
        checkpoints.follow()
    Replay(engine).play_all(map(read, progress.follow(REPLAYING, log.records(), log_bytes)))
    with engine.commit_lock:
        engine.row_ids.follow(engine.tables.values())
        review_tables(engine)
    progress.finish()
    return schema


def load_checkpoint(engine: Database, log: WriteAheadLog, chunks: Iterator[bytes]) -> str:
    """Load the chunks of the log's checkpoint into an empty engine. Return the stored start-up schema."""
    (schema,) = unpack(next(chunks, b"\x91\xa0"))
    open_disk(engine, log, loads_first=True)
    load(engine, chunks)
    engine.disk.drop_unclaimed()
    return str(schema)


class Storage:
    """The persistent storage of a database, created by `open`. Thread-safe.

    Attributes:
        engine: the database.
        schema: the start-up schema from which it was created, as SQL.
    """

    def __init__(
        self,
        folder: Path,
        memory_limit: int | None = None,
        debug: bool = False,
        settings: StorageSettings | None = None,
    ) -> None:
        """Take possession of the folder. Errors are those of :class:`~exdbsql.engine.log.wal.WriteAheadLog`."""
        self.engine = Database(new_dictionary(), memory_limit=memory_limit, debug=debug, settings=settings)
        self.folder = folder.absolute()
        self._log = WriteAheadLog(folder)
        self.counters = self._log.counters
        self._checkpoints = Checkpoints(self._log, self.engine, lambda: self._content)
        self.request_checkpoint = self._checkpoints.request
        self.schema = ""
        self._is_closing = False

    @classmethod
    def open(
        cls,
        folder: Path,
        schema: Dictionary | None = None,
        memory_limit: int | None = None,
        debug: bool = False,
        seed: Seed | None = None,
        settings: StorageSettings | None = None,
    ) -> Self:
        """Open the database in a folder, or make one there.

        Args:
            folder: where it is kept.
            schema: what the program believes that the definitions are; None: whatever they are.
            memory_limit, debug, settings: as of the engine.
            seed: the contents of a new database; they are part of its first checkpoint.

        Raises:
            ProgrammingError: 42P15, the database was made from another schema, and has others now; names what differs.
            OperationalError: 55006, another process has it open; XX001, its files are damaged; 53100, 58030.
        """
        storage = cls(folder, memory_limit, debug, settings)
        try:
            storage.engine.history.open(folder)
            if storage._log.is_new:
                storage._found(schema or new_dictionary(), seed)
            else:
                storage._restore(schema, seed)
        except BaseException as problem:
            close_disk(storage.engine)
            storage._log.close_files()
            if isinstance(problem, OSError):
                raise io_error(Path(problem.filename or folder), problem) from problem
            raise
        storage._checkpoints.start_thread()
        return storage

    # ---- starting ----

    def _found(self, schema: Dictionary, seed: Seed | None) -> None:
        self.schema = original_text(schema, seed)
        open_disk(self.engine, self._log, schema)
        if seed is not None:
            seed.load(self.engine)
        self._checkpoints.follow()
        self._log.begin_first_segment()
        self._attach()
        self.write_checkpoint()

    def _restore(self, schema: Dictionary | None, seed: Seed | None) -> None:
        self.schema = recover(self.engine, self._log, self._checkpoints)
        if schema is not None:
            self.require_schema(schema, seed)
        self._attach()

    def require_schema(self, given: Dictionary, seed: Seed | None) -> None:
        """Raise the error of `schema_mismatch` for a start-up schema."""
        if mismatch := schema_mismatch(self.schema, self.engine.dictionary, given, seed, self._log.folder):
            raise mismatch

    def _attach(self) -> None:
        """From now on changes are written."""
        engine = self.engine
        engine.redo = Redo(engine, self._log, by_column=True)
        engine.sequences.keep = self._keep_sequence
        engine.history.recovered()

    def _keep_sequence(self, sequence_id: int, upcoming: int) -> None:
        engine = self.engine
        if not self._is_closing:  # or refused inserts would use up the reserve
            engine.disk.reserve.require()
        with engine.commit_lock:
            if engine.redo is not None and engine.sequences.is_promised(sequence_id, upcoming):
                engine.redo.sequence(sequence_id, upcoming)

    @property
    def is_of_earlier_release(self) -> bool:
        """Whether the directory or the backup that it stems from may be from an earlier release."""
        return is_of_earlier_release(self.schema)

    # ---- commits ----

    @property
    def is_failing(self) -> bool:
        """Whether the log cannot be written."""
        return self._log.is_failing

    def is_flushed(self, *, only_sequences: bool = False) -> bool:
        """Whether all commits are on disk, or all allocated sequence values, which recovery must not repeat."""
        redo = self.engine.redo
        return redo is None or self._log.is_synced(redo.sequences_end if only_sequences else redo.written)

    def flush(self) -> None:
        """Wait until all commits are on disk. Raises like `settle`."""
        if self.engine.redo is not None:
            self._log.sync(self.engine.redo.written)

    @property
    def has_checkpoint_work(self) -> bool:
        """Whether `settle` would write a part of a checkpoint."""
        return self._checkpoints.is_under_way or self._checkpoints.is_due

    def settle(self, *, wait: bool = True, own_bytes: int | None = None) -> None:
        """Wait until all commits are on disk, and advance a checkpoint if one is due. The caller holds no lock.

        Args:
            wait: otherwise what is committed survives the process at once, and the machine a moment later.
            own_bytes: the size of the caller's commit in the log. It limits the caller's part of a checkpoint.

        Raises:
            OperationalError: 58030, the disk write fails: see :mod:`exdbsql.engine.log.wal`, rule 3.
        """
        if wait:
            self.flush()
        if self._checkpoints.is_due:
            self._checkpoints.begin(self._content, if_due=True)
        if self._checkpoints.is_under_way:
            self._checkpoints.advance(own_bytes=own_bytes)

    def write_checkpoint(self) -> None:
        """Write a whole checkpoint now.

        Raises:
            OperationalError: 53100, 58030; the database goes on from the former one.
        """
        self._checkpoints.write_whole(self._content)

    def _content(self) -> Content:
        with self.engine.commit_lock:
            file, records = capture(self.engine, self._log, ALL, (), by_column=True)
        return file, pack([self.schema]), records

    # ---- the end ----

    def close(self) -> None:
        """Flush pending data and unlock the directory. Closing twice is allowed."""
        self._is_closing = True
        self._checkpoints.close()
        with contextlib.suppress(Error):  # a log that takes no more
            self.engine.sequences.keep_exactly()
        with self.engine.commit_lock:
            close_disk(self.engine)
            # `redo` stays: a commit that comes too late is refused, and not told that it is on the disk.
            self._log.close()

    def after_fork(self) -> None:
        """Close the parent's files in a forked child."""
        self.engine.redo = None
        self._log.close_files()
