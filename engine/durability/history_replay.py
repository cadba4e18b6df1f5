"""Applies commits of the history (:mod:`exdbsql.engine.history`) to a database that nobody else uses."""

from collections.abc import Collection, MutableMapping
from typing import Any, Final

from exdbsql.engine.database import Database
from exdbsql.engine.disk.binding import HAS_ROCKSDB
from exdbsql.engine.distributed.installation import assign_dots
from exdbsql.engine.durability.image import ALL
from exdbsql.engine.durability.replay import Replay
from exdbsql.engine.history.reader import definitions_after
from exdbsql.engine.history.records import Commit
from exdbsql.engine.log.redo import SPILLED
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.places import new_table
from exdbsql.engine.mvcc.spill.spilled_writes import SpilledWrites
from exdbsql.schema.model.objects.system_tables import SYSTEM_TABLES
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.types.codec import unpack_tuples

SPILLED_BYTES: Final = 4 << 20
"""The writes of a larger commit wait on disk."""


class Player:
    """Turns commits into redo records.

    Attributes:
        kinds: those of the tables whose rows are applied. The caller may change them between commits.
    """

    def __init__(self, database: Database, kinds: Collection[TableKind] = ALL) -> None:
        self.kinds = kinds
        self._database, self._replay = database, Replay(database)

    def play(self, commit: Commit) -> None:
        """Apply the next commit. Its rows may stay invisible until `finish`."""
        database, replay = self._database, self._replay
        has_dots = commit.dots and TableKind.DISTRIBUTED in self.kinds
        dots, merges = unpack_tuples(commit.dots) if has_dots else ((), ())
        # The history has every move of a sequence, but not the last value, which DDL needs to repeat a move exactly.
        positions = (database.sequences.upcoming if commit.ddl else {}) | dict(commit.sequences)
        if commit.inner_parts:
            changes = [part[:3] for part in commit.parts() if database.tables_by_id[part.table_id].kind in self.kinds]
            replay.gather("rows", 0, changes, dots, merges)
        elif commit.ddl:
            self.finish()
            was_in_cluster, database.in_cluster = database.in_cluster, commit.is_entry  # It selects rules of the DDL.
            replay.gather("resolved", 0, commit.ddl, self._large_changes(commit), dots)
            database.in_cluster = was_in_cluster
        else:
            replay.gather("rows", 0, self._large_changes(commit), dots, merges)
            for part in commit.parts() if merges else ():
                if part.dots:
                    with database.commit_lock:
                        assign_dots(database.tables_by_id[part.table_id], part.keys, part.dots)
        for sequence_id, upcoming in positions.items():
            if database.dictionary.sequence_by_id(sequence_id) is not None:
                database.sequences.set(sequence_id, upcoming)

    def finish(self) -> None:
        """Publish the remaining rows."""
        self._replay.publish_gathered()

    def _large_changes(self, commit: Commit) -> list[Any]:
        """A table gets all its writes at once, because a part of them may violate a unique index."""
        definitions = definitions_after(self._database.dictionary, commit)
        spills = HAS_ROCKSDB and commit.end - commit.start > SPILLED_BYTES
        writes: dict[int, MutableMapping[Key, Row | None]] = {}
        for table_id, *_ in commit.tables:
            table = definitions.table_by_id(table_id) or SYSTEM_TABLES[table_id]
            if table.kind in self.kinds:
                writes[table_id] = (
                    SpilledWrites(self._database.disk, new_table(table, 0, sized=False)) if spills else {}
                )
        for part in commit.parts() if writes else ():
            if part.table_id in writes:
                writes[part.table_id].update(dict(zip(part.keys, part.rows, strict=True)))
        return [(table_id, SPILLED, one) for table_id, one in writes.items()]
