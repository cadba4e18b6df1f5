"""The disk of a simulated node as the product has it: a folder with a real write-ahead log, opened anew in each incarnation of the node.

A crash leaves the files as they are; if the power failed, too, what had not been synced is cut off at any byte. What must hold of the next incarnation:

1. It has all own rows that were on the disk: of DISTRIBUTED tables what the version vector covered, of LOCAL ones the keys.
2. What the node had told an origin to be prepared is prepared again, unless it had its verdict.
3. What had ended, and that was on the disk, is not prepared again.
"""

import os
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from random import Random
from typing import NamedTuple

from exdbsim.checks import Violation
from exdbsql.cluster.core.ready import Checkpoint, Save, Saved
from exdbsql.engine.database import Database
from exdbsql.engine.durability.table_files import close_disk
from exdbsql.engine.log import padding
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.model.objects.table import TableKind

EAGERNESS = 0.04
"""How likely a checkpoint is, whenever somebody asks whether one is wanted."""


class Written(NamedTuple):
    """What is surely on the disk, by the numbers of the tables."""

    vectors: Mapping[int, Mapping[int, int]]
    keys: Mapping[int, frozenset[Key]]
    prepared: frozenset[str]


class FolderDisk:
    """Keeps what one node has, over all its lives; the simulator takes it for an ``exdbsim.disk.Disk``.

    Attributes:
        storage: that of the incarnation under way, or of the last one.
        last_index: of the log that is saved.
        promised: operations that an origin was told to be prepared, and that have no verdict here.
        checkpoints: how many were begun.
        number: how many the node had before.
    """

    storage: NodeStorage

    def __init__(self, folder: Path, node_id: int, schema: Dictionary) -> None:
        self.rng = Random(0)
        self.checkpoints = 0
        self.number = 0
        self._folder = folder
        self._node_id = node_id
        self._schema = schema
        self._is_open = False
        self._forget()

    def _forget(self) -> None:
        self.last_index = 0
        self.promised: set[str] = set()
        self._written = Written({}, {}, frozenset())
        self._prepared_last: frozenset[str] = frozenset()

    # ---- lives ----

    def open(self) -> NodeStorage:
        """A new incarnation begins with what is there."""
        self.storage = NodeStorage(self._folder, self._node_id, self._schema)
        self.storage._checkpoints._ticker.stop()  # a seed must determine the run
        self._is_open = True
        return self.storage

    def crash(self) -> None:
        """The process ends without a word, and perhaps the whole machine."""
        if not self._is_open:
            return
        storage, log = self.storage, self.storage._log
        exchange = storage.engine.exchange
        self.promised &= exchange._pending.keys()  # else its rows were given up
        self._prepared_last = frozenset(exchange.kept())
        path, length, unsynced = log._path(log._number, ".wal"), log._length, log.end - log._synced
        power_fails = unsynced > 0 and self.rng.random() < 0.7
        if not power_fails:
            self.note(is_synced=True)
        if not storage._keeps_log:
            self.last_index = 0
        self.let_go()
        if power_fails:
            torn_at = length - self.rng.randrange(1, unsynced + 1)
            if torn_at % 2:
                os.truncate(path, torn_at)
            else:  # one sector of a preallocated segment stays as it was
                with path.open("r+b") as file:
                    file.seek(torn_at)
                    file.write(padding.BYTE * (512 - torn_at % 512))

    def let_go(self) -> None:
        """Close the files as they are."""
        if self._is_open:
            self._is_open = False
            self.storage.after_fork()
            close_disk(self.storage.engine)

    @property
    def is_replaced(self) -> bool:
        """Whether what the node holds is not on its disk at the moment."""
        return self.storage._is_replaced

    # ---- what must hold ----

    def note(self, *, is_synced: bool = False) -> None:
        """What the engine holds is on the disk, if all that was written is synced."""
        engine, log = self.storage.engine, self.storage._log
        if engine.redo is None or (log.end > log._synced and not is_synced):
            return
        tables = engine.tables_by_id.items()
        self._written = Written(
            {i: dict(store.distributed.vector) for i, store in tables if store.distributed is not None},
            {i: frozenset(store.rows_at()) for i, store in tables if store.kind is TableKind.LOCAL},
            frozenset(engine.exchange.kept()),
        )

    def check(self, engine: Database, names_a_change: Callable[[int, Dot], bool]) -> None:
        """A life has begun: see the module. `names_a_change`: whether a dot of a table does; some are used up for nothing."""
        written, whose = self._written, f"node {self._node_id} begins"
        for number, vector in written.vectors.items():
            store = engine.tables_by_id[number]
            assert store.distributed is not None
            there = store.distributed.vector
            for origin, counter in vector.items():
                lost = [(origin, one) for one in range(there.get(origin, 0) + 1, counter + 1)]
                if any(names_a_change(number, dot) for dot in lost):
                    raise Violation(f"{whose} without changes of {store.name} that were on its disk: {lost}")
        for number, keys in written.keys.items():
            if gone := keys - engine.tables_by_id[number].rows_at().keys():
                raise Violation(f"{whose} without rows of a LOCAL table that were on its disk: {gone}")
        prepared = engine.exchange.kept().keys()
        if forgotten := (self.promised | (written.prepared & self._prepared_last)) - prepared:
            raise Violation(f"{whose} without {sorted(forgotten)}, which it had said to be prepared")
        # A crash between the last two records of a large gather leaves it prepared, until the node aborts it.
        gathers = {name for name in prepared if name.startswith(f"{self._node_id}-")}
        if again := prepared - gathers - written.prepared - self._prepared_last:
            raise Violation(f"{whose} with {sorted(again)} prepared, which had ended")
        self.note()

    # ---- LogDisk ----

    def read(self) -> Saved | None:
        """What a start finds."""
        saved = self.storage.read()
        if saved is None:
            self.last_index = 0
        else:
            self.last_index = (0 if saved.snapshot is None else saved.snapshot.log_index) + len(saved.entries)
        return saved

    def save(self, save: Save) -> None:
        """As the cluster asks for it."""
        self.storage.save(save)
        self.last_index = save.first_index + len(save.entries) - 1
        self.note()

    @property
    def wants_checkpoint(self) -> bool:
        storage = self.storage
        if storage.is_alone or storage._is_replaced or storage._checkpoints.is_under_way:
            return storage.wants_checkpoint
        return storage.wants_checkpoint or self.rng.random() < EAGERNESS

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        self.checkpoints += 1
        self.storage.begin_checkpoint(checkpoint)
        self.note()

    def work(self) -> None:
        self.storage.work()
        self.note()

    def end(self, checkpoint: object) -> None:
        """No last checkpoint is written."""

    def erase(self) -> None:
        """The node has left its cluster; or, while it is down, its folder is emptied."""
        if self._is_open:
            self.storage.erase()
            self.last_index = 0
            self.note()
        else:
            shutil.rmtree(self._folder, ignore_errors=True)
            self.number += 1
            self._forget()
