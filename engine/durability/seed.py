"""Seed data: the rows and sequence positions that a new database starts with."""

from collections.abc import Collection, Mapping
from typing import Self

from exdbsql.engine.database import Database
from exdbsql.engine.durability.image import ALL
from exdbsql.engine.txn.certifying.write_set import rows_by_key
from exdbsql.engine.txn.commits import Changes
from exdbsql.schema.errors import Error
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.codec import pack, unpack_tuples


@lazy_dataclass(frozen=True)
class Seed:
    """The contents of a database by name, so that they fit any database with the same definitions.

    Attributes:
        tables: the packed keys and rows of each table that has rows.
        sequences: the next value of each sequence that was used or set.
        refusal: the error of a start-up schema that cannot create a database.
        reads_clock: the definitions may depend on the time at which the start-up schema ran.
    """

    tables: Mapping[str, bytes]
    sequences: Mapping[str, int]
    refusal: Error | None = None
    reads_clock: bool = False

    @classmethod
    def of(cls, database: Database) -> Self | None:
        """The contents of an idle database, or None if it has none."""
        tables = {
            name: pack([list(rows), list(rows.values())])
            for name, store in database.tables.items()
            if (rows := store.rows_at())
        }
        upcoming = database.sequences.upcoming
        sequences = {
            name: upcoming[one.id] for name, one in database.dictionary.sequences.items() if one.id in upcoming
        }
        return cls(tables, sequences) if tables or sequences else None

    def changes(self, database: Database, kinds: Collection[TableKind]) -> Changes:
        """The rows for the tables of these kinds. Raises OperationalError (53200) if they exceed the memory limit."""
        changes: Changes = [
            (store, rows_by_key(*unpack_tuples(packed)))
            for name, packed in self.tables.items()
            if (store := database.tables[name]).kind in kinds
        ]
        if database.memory.limit is not None:
            database.memory.check_growth(
                changes, database.memory.limit + 1
            )  # no bound is known, so every row is measured
        return changes

    def sequences_by_id(self, database: Database) -> dict[int, int]:
        """The next values, by the ids that the sequences have in `database`."""
        return {database.dictionary.sequences[name].id: upcoming for name, upcoming in self.sequences.items()}

    def load_rows(self, database: Database, kinds: Collection[TableKind]) -> None:
        """Fill the tables of these kinds in a new database."""
        with database.commit_lock:
            database.publish(self.changes(database, kinds), database.applied_position)
            database.pruner.prune_locked()
        database.row_ids.follow(database.tables.values())

    def load(self, database: Database) -> None:
        """Fill all tables and set the sequences of a new database that is in no cluster. Raises the `refusal`."""
        if self.refusal is not None:
            raise self.refusal
        self.load_rows(database, ALL)
        database.sequences.replace(self.sequences_by_id(database))
