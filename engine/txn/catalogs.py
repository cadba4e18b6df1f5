"""The catalogs that a transaction sees: its uncommitted DDL and the temporary tables of its session."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from exdbsql.engine.mvcc.catalog import Catalog, Definitions, definitions_in_force, table_of
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.txn.foreign_keys import NO_LINKS, ForeignKeyGraph
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.schema.changes.temporary_objects import merged_dictionary
from exdbsql.schema.model.ddl_statements import (
    DdlStatement,
)
from exdbsql.schema.model.dictionary import Dictionary

_FIRST_ID: Final = -(2**62)
NO_DEFINITIONS: Final = Dictionary(next_table_id=_FIRST_ID)


@dataclass(frozen=True, slots=True)
class Step:
    """One statement, and the text that replicates it."""

    statement: DdlStatement
    text: str


@dataclass(frozen=True, slots=True, eq=False)
class PrivateCatalog:
    """The immutable :class:`~exdbsql.engine.mvcc.catalog.Catalog` of a transaction that has executed DDL.

    Attributes:
        base: the dictionary before the first statement.
        dictionary: the dictionary after the last statement.
        tables: the tables by name. Unchanged ones are shared with the database.
        steps: the statements, in order.
        copied: maps private tables to their originals.
        reshaped: the originals whose name or columns have changed, and whether more than added columns.
        links: the foreign keys between the tables.
        own_sequences: the ids of created or restarted sequences, which are private.
        sequence_values: the positions of those sequences.
    """

    base: Dictionary
    dictionary: Dictionary
    tables: Mapping[str, TableStore]
    steps: tuple[Step, ...] = ()
    copied: Mapping[TableStore, TableStore] = field(default_factory=dict)
    reshaped: Mapping[TableStore, bool] = field(default_factory=dict)
    links: ForeignKeyGraph = NO_LINKS
    own_sequences: frozenset[int] = frozenset()
    sequence_values: SequenceValues = field(default_factory=SequenceValues)

    @property
    def moved_sequences(self) -> dict[int, int]:
        """The next value of each private sequence, by id."""
        ids = {sequence.id for sequence in self.dictionary.sequences.values()} & self.own_sequences
        return {one: upcoming for one, upcoming in self.sequence_values.upcoming.items() if one in ids}

    def table(self, name: str) -> TableStore:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return table_of(self.tables, name)

    @property
    def in_force(self) -> "PrivateCatalog":
        """This value, which never changes."""
        return self


class CatalogWithForeignKeys(Catalog, Protocol):
    """A catalog that knows its foreign keys."""

    @property
    def links(self) -> ForeignKeyGraph:
        """The foreign keys between the tables."""
        ...


def no_temporary_tables() -> PrivateCatalog:
    """Return the empty temporary catalog of a new session."""
    return PrivateCatalog(NO_DEFINITIONS, NO_DEFINITIONS, {})


class SessionCatalog:
    """A live view that combines permanent and temporary definitions.

    Args:
        below: the database, or a transaction's own definitions.
        temporary: the temporary tables.
    """

    def __init__(self, below: CatalogWithForeignKeys, temporary: PrivateCatalog) -> None:
        self._below = below
        self._temporary = temporary
        self._seen: tuple[Catalog | None, Definitions] = None, Definitions(NO_DEFINITIONS, {})

    @property
    def in_force(self) -> Definitions | None:
        """Both together as one value; None while DDL replaces what is below."""
        below = self._below.in_force
        if below is None:
            return None
        seen, both = self._seen
        if below is not seen:
            tables = {**below.tables, **self._temporary.tables}
            both = Definitions(merged_dictionary(below.dictionary, self._temporary.dictionary), tables)
            self._seen = below, both
        return both

    @property
    def dictionary(self) -> Dictionary:
        """The definitions."""
        return definitions_in_force(self).dictionary

    @property
    def tables(self) -> Mapping[str, TableStore]:
        """The tables by name."""
        return definitions_in_force(self).tables

    @property
    def links(self) -> ForeignKeyGraph:
        """The foreign keys."""
        return both_links(self._below.links, self._temporary.links)

    def table(self, name: str) -> TableStore:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return table_of(self.tables, name)


def both_links(below: ForeignKeyGraph, temporary: ForeignKeyGraph) -> ForeignKeyGraph:
    """The foreign keys of permanent and of temporary tables; none goes from the one to the other."""
    if not temporary:
        return below
    return ForeignKeyGraph({**below.outgoing, **temporary.outgoing}, {**below.incoming, **temporary.incoming})
