"""A world whose damaged nodes read their saves from a real log, in which a sector fails or the end is lost."""

import errno
import os
from contextlib import ExitStack
from io import FileIO
from itertools import takewhile
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from exdbsim.checks import Violation
from exdbsim.repairs import Repairs
from exdbsql.cluster.core.phases import NORMAL
from exdbsql.cluster.replica.disk import replay
from exdbsql.engine.log import wal
from exdbsql.engine.log.records import read_records
from exdbsql.schema.files import bad_sectors
from exdbsql.schema.files.bad_sectors import SECTOR_BYTES


def failing_reads(bad_byte):
    """Fail each read of a segment that includes this byte."""

    class Device(FileIO):
        def readinto(self, buffer):
            if Path(self.name).suffix == ".wal" and 0 <= bad_byte - self.tell() < len(buffer):
                raise OSError(errno.EIO, os.strerror(errno.EIO))
            return super().readinto(buffer)

    class File(bad_sectors._AroundBadSectors, Device):
        pass

    return patch.multiple(bad_sectors, _AroundBadSectors=File, CONFIRMATION_S=0)


class LogFiles:
    """The saves of a simulated disk in a `WriteAheadLog`. Each record holds the number of a save."""

    def __init__(self, folder, disk, rng):
        self.state, self.saves, self.rng, self.written = disk._state, disk._records, rng, 0
        self.log = wal.WriteAheadLog(folder)
        self.log.begin_first_segment()
        self.log.begin_segment().finish()
        self.write()
        self.acknowledged, self.saves_before, self.recoveries = disk.last_index, self.written, 0
        self.bad_byte = -1
        self.damage(*self.log.stored_files()[-1][::2])

    def damage(self, path, size):
        self.bad_byte = self.rng.choice((size - 1, self.rng.randrange(SECTOR_BYTES, size)))
        path.with_name("lock").unlink()  # A power cut can lose the synced length.

    def write(self):
        for number in range(self.written, len(self.saves)):
            self.log.append(b"%*d" % (self.rng.randrange(SECTOR_BYTES // 2, 2 * SECTOR_BYTES), number))
            self.log.sync()
        self.written = len(self.saves)

    def close(self):
        self.log.close_files()

    def read(self):
        """Recover after a crash. As in `NodeRecovery`, the saves after a gap are unusable."""
        self.write()
        self.close()
        self.log = wal.WriteAheadLog(self.log.folder)
        self.log.on_gap = lambda path, sentence: None
        is_readable = self.written > self.saves_before and self.rng.random() < 0.5
        self.recoveries += is_readable
        with failing_reads(-1 if is_readable else self.bad_byte):
            records = [*self.log.checkpoint(), *self.log.records()]
        usable = [int(record) for record in takewhile(wal.GAP.__ne__, records)]
        if max(usable, default=0) >= self.saves_before:
            raise Violation("a save that followed the damage is replayed")
        later = {int(record) for record in records if record != wal.GAP}
        if not later.issuperset(range(self.saves_before, self.written)):
            raise Violation("a record was appended to the bad sector")
        saved = replay(self.state, [self.saves[number] for number in usable])
        return saved and saved._replace(has_lost_saves=wal.GAP in records)


class ShortenedLogFiles(LogFiles):
    """The log loses its end after a crash, often just its last record. All sectors are readable."""

    def damage(self, path, size):
        ends = [end for _, end in read_records(path, wal.FORMAT, lambda path: path.open("rb"))]
        os.truncate(path, self.rng.choice((ends[-2], self.rng.choice(ends[:-1]), self.rng.randrange(size))))


class Sectors(Repairs):
    """Each damaged log has a bad sector, often its last one."""

    files = LogFiles

    def run(self):
        self.logs = []
        with ExitStack() as self.cleanup, patch.object(wal, "_sync_file", bool):
            super().run()

    def damage(self, node, period):
        super().damage(node, period)
        if self.mischief.may_forget(node):
            self.damage_log(node)

    def damage_log(self, node):
        disk = node.disk
        if "read" in vars(disk) or len(disk._records) <= 2:
            return
        files = self.files(Path(self.cleanup.enter_context(TemporaryDirectory())), disk, self.rng)
        self.cleanup.callback(files.close)
        if (saved := files.read()) and (saved.entries or saved.snapshot):
            self.say(f"{node.id} cannot read byte {files.bad_byte} of its log")
            self.logs.append(files)
            self.crash(node)
            disk.read = files.read
            self.start(node)
            if node.replica.core.phase == NORMAL and node.replica.core.log.last_index < files.acknowledged:
                raise Violation(f"node {node.id} votes without the entries that it has acknowledged")

    def turn(self, node):
        """Restart between the first save behind the damage and the repair, which is a short time."""
        saves = len(node.disk._records)
        super().turn(node)
        if self.faults and "read" in vars(node.disk) and len(node.disk._records) > saves and self.rng.random() < 0.5:
            self.at(0, lambda: (self.crash(node), self.start(node)))


class ShortenedLogs(Sectors):
    """Each damaged log has lost synced saves at its end."""

    files = ShortenedLogFiles
