"""Writing checkpoints beside commits.

A checkpoint is of a snapshot, like that of any reader, so nobody waits for it. No thread of ours writes it. Those that commit do, each a
little in proportion to what has come to the log since, and nobody a whole one; so a log is at most some times as large as the
database, and a start takes in proportion to its size.
"""

import logging
from collections.abc import Callable, Generator
from typing import Final

from exdbsql.engine.log.wal import CheckpointFile, WriteAheadLog
from exdbsql.schema.base.locks import new_lock
from exdbsql.schema.errors import Error

log = logging.getLogger("exdbsql.engine")

SMALL_LOG: Final = 32 << 20
"""A log of fewer bytes needs no checkpoint: a start reads it in a second or two."""

SHARE: Final = 4
"""So many bytes of a checkpoint are written for each that a commit has added to the log."""

Content = tuple[CheckpointFile, bytes, Generator[bytes, None, None]]
"""The file of a checkpoint, its first record, and the others, made one after the other."""


class Checkpoints:
    """The checkpoints of one log; any thread may call.

    Attributes:
        is_under_way: one has been begun and is not whole.
    """

    def __init__(self, log: WriteAheadLog) -> None:
        self.is_under_way = False
        self._log = log
        self._rest: tuple[CheckpointFile, Generator[bytes, None, None]] | None = None
        self._writing = new_lock()
        self._written_for = 0
        self._put_off = 0

    @property
    def is_due(self) -> bool:
        """Whether the log has grown past the size of the last one, and none is under way."""
        grown = self._log.size - self._put_off
        return not self.is_under_way and grown > max(SMALL_LOG, self._log.checkpoint_size)

    def begin(self, make: Callable[[], Content]) -> None:
        """Begin one; a former one that is not whole is given up.

        `make` begins a segment of the log and takes the snapshot. What keeps it from that is no concern of who has committed: the log has
        everything, and goes on growing.
        """
        with self._writing:
            self._abandon()
            try:
                self._start(make)
            except Error as error:
                self._give_up(error)
            except BaseException:  # an interrupt: perhaps it lacks its head
                self._abandon()
                raise

    def advance(self) -> None:
        """Write some of the one that is under way, if nobody else does."""
        if not self._writing.acquire(blocking=False):
            return
        try:
            due = (self._log.end - self._written_for) * SHARE
            self._written_for = self._log.end
            self._write(due)
        except Error as error:
            self._give_up(error)
        except BaseException:  # an interrupt: what it hit is not known
            self._abandon()
            raise
        finally:
            self._writing.release()

    def write_whole(self, make: Callable[[], Content]) -> None:
        """Write one from its beginning to its end, now.

        Raises:
            OperationalError: 53100, 58030; the former one still counts, with the log behind it.
        """
        with self._writing:
            self._abandon()
            try:
                self._start(make)
                while self._rest is not None:
                    self._write(1 << 40)
            finally:
                self._abandon()

    def abandon(self) -> None:
        """Give up the one that is under way."""
        with self._writing:
            self._abandon()

    def _start(self, make: Callable[[], Content]) -> None:
        file, head, records = make()
        self._rest, self.is_under_way = (file, records), True
        # What has made it due is nothing that the next commit alone has to answer for.
        self._written_for = self._log.end
        file.write(head)

    def _write(self, size: int) -> None:
        """At least one record, and about `size` bytes."""
        if self._rest is None:
            return
        file, records = self._rest
        for record in records:
            file.write(record)
            size -= len(record)
            if size <= 0:
                return
        file.finish()
        self._rest, self.is_under_way, self._put_off = None, False, 0

    def _give_up(self, error: Error) -> None:
        self._abandon()
        self._put_off = self._log.size
        log.warning("no checkpoint could be written, so the log keeps growing: %s", error)

    def _abandon(self) -> None:
        rest, self._rest = self._rest, None
        self.is_under_way = False
        if rest is not None:
            file, records = rest
            file.abandon()
            records.close()


Checkpoints.go_on = Checkpoints.advance
