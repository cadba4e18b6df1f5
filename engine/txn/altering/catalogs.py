"""The catalogs that a transaction sees: its uncommitted DDL and the temporary tables of its session."""

from collections import ChainMap
from collections.abc import Iterator, Mapping
from dataclasses import field, replace
from typing import Final, Protocol

from exdbsql.engine.mvcc.tables.catalog import Catalog, Definitions, definitions_in_force, table_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.altered_table import AlteredTable
from exdbsql.engine.txn.integrity.foreign_keys import NO_LINKS, ForeignKeyGraph, Reference
from exdbsql.engine.txn.sequences import SequenceValues
from exdbsql.schema.changes.temporary_dependents import PermanentDefinitions, with_followed_texts
from exdbsql.schema.changes.temporary_objects import merged_dictionary
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.structures.persistent_map import PersistentMap

_FIRST_ID: Final = -(2**62)


@lazy_dataclass(frozen=True, eq=False)
class PrivateCatalog:
    """The immutable :class:`~exdbsql.engine.mvcc.tables.catalog.Catalog` of a transaction that has executed DDL.

    `tables` and `links` fill an altered table before they hand it out. The other attributes do not.

    Attributes:
        base: the dictionary before the first statement.
        dictionary: the dictionary after the last statement.
        shared: the tables of `base`, by id.
        own: the created and altered tables, by id.
        altered: how the altered tables derive from committed ones, by id.
        steps: the statements, in order.
        rewrites: `SpilledWrites.changes` by table, after the last statement up to which only DDL had written rows.
        reshaped: the originals whose name or columns have changed, and whether more than added columns.
        graph: the foreign keys between the tables.
        own_sequences: the ids of created or restarted sequences, which are private.
        restarted: the value at which RESTART has left a sequence, by id.
        sequence_values: the positions of the private sequences.
        merged_from: if the DDL of others was merged in, the first id of its own tables and sequences. The commit
            must then rebase it (:mod:`exdbsql.engine.ddl.rebase`).
        permanent: for temporary objects, the definitions that their texts refer to.
    """

    base: Dictionary
    dictionary: Dictionary
    shared: PersistentMap[int, StoredTable] = field(default_factory=PersistentMap)
    own: Mapping[int, StoredTable] = field(default_factory=dict)
    altered: Mapping[int, AlteredTable] = field(default_factory=dict)
    steps: tuple[DdlStatement, ...] = ()
    rewrites: Mapping[StoredTable, int] = field(default_factory=dict)
    reshaped: Mapping[StoredTable, bool] = field(default_factory=dict)
    graph: ForeignKeyGraph = NO_LINKS
    own_sequences: frozenset[int] = frozenset()
    restarted: Mapping[int, int] = field(default_factory=dict)
    sequence_values: SequenceValues = field(default_factory=SequenceValues)
    merged_from: int | None = None
    permanent: PermanentDefinitions | None = None
    _followed: list[tuple[Dictionary, PrivateCatalog]] = field(default_factory=list, init=False)

    def over(self, below: Catalog) -> PrivateCatalog:
        """These temporary objects, with texts that refer to the current definitions. The last result is cached."""
        seen, own = below.dictionary, self.dictionary
        if self._followed and self._followed[0][0] is seen:
            return self._followed[0][1]
        now = PermanentDefinitions(seen, below.base if isinstance(below, PrivateCatalog) else seen)
        if self.permanent is not None:
            own = with_followed_texts(own, self.permanent, now)
        made = replace(self, base=own, dictionary=own, permanent=now)
        self._followed[:] = [(seen, made)]
        return made

    @property
    def tables(self) -> Mapping[str, StoredTable]:
        """The tables by name. Unchanged ones are shared with the database."""
        return _PrivateTables(self)

    @property
    def links(self) -> ForeignKeyGraph:
        """The foreign keys between the tables."""
        if not (self.altered and self.graph):
            return self.graph
        return ForeignKeyGraph(_PrivateLinks(self, self.graph.outgoing), _PrivateLinks(self, self.graph.incoming))

    @property
    def origins(self) -> list[StoredTable]:
        """The committed tables that it has altered."""
        return [altered.origin for altered in self.altered.values()]

    @property
    def truncated(self) -> list[StoredTable]:
        """Those of `origins` that TRUNCATE has replaced."""
        return [altered.origin for altered in self.altered.values() if altered.is_truncated]

    @property
    def moved_sequences(self) -> dict[int, int]:
        """The next value of each private sequence, by id."""
        return {
            one: upcoming
            for one, upcoming in self.sequence_values.upcoming.items()
            if one in self.own_sequences and self.dictionary.sequence_by_id(one) is not None
        }

    def table(self, name: str) -> StoredTable:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return table_of(self.tables, name)

    def store_of(self, table: Table) -> StoredTable:
        """The store of one of its tables."""
        return self.own.get(table.id) or self.shared[table.id]

    def filled(self, table_id: int) -> StoredTable:
        """The store of one of its tables, ready for statements."""
        altered = self.altered.get(table_id)
        return (self.own.get(table_id) or self.shared[table_id]) if altered is None else altered.filled()

    def has_store(self, store: StoredTable) -> bool:
        """Whether this is one of its tables."""
        table = self.dictionary.table_by_id(store.definition.id)
        return table is not None and self.store_of(table) is store

    def origin_of(self, store: StoredTable) -> StoredTable:
        """The committed table from which a private one derives, or else `store`."""
        altered = None if store.is_committed else self.altered.get(store.definition.id)
        return store if altered is None else altered.origin

    @property
    def in_force(self) -> PrivateCatalog:
        """This value, which never changes."""
        return self


class _PrivateTables(Mapping[str, StoredTable]):
    def __init__(self, catalog: PrivateCatalog) -> None:
        self._catalog = catalog
        self._tables = catalog.dictionary.tables

    def __getitem__(self, name: str) -> StoredTable:
        return self._catalog.filled(self._tables[name].id)

    def __contains__(self, name: object) -> bool:
        return name in self._tables

    def __iter__(self) -> Iterator[str]:
        return iter(self._tables)

    def __len__(self) -> int:
        return len(self._tables)


class _PrivateLinks(Mapping[StoredTable, tuple[Reference, ...]]):
    def __init__(self, catalog: PrivateCatalog, references: Mapping[StoredTable, tuple[Reference, ...]]) -> None:
        self._altered = catalog.altered
        self._references = references

    def __getitem__(self, store: StoredTable) -> tuple[Reference, ...]:
        references = self._references[store]
        for reference in references:
            for end in (reference.child, *reference.parent_stores):
                if end.definition.id in self._altered:
                    self._altered[end.definition.id].filled()
        return references

    def __contains__(self, store: object) -> bool:
        return store in self._references

    def __iter__(self) -> Iterator[StoredTable]:
        return iter(self._references)

    def __len__(self) -> int:
        return len(self._references)


class CatalogWithForeignKeys(Catalog, Protocol):
    """A catalog that knows its foreign keys."""

    @property
    def links(self) -> ForeignKeyGraph:
        """The foreign keys between the tables."""


def no_temporary_tables(permanent: Dictionary) -> PrivateCatalog:
    """Return the empty temporary catalog of a new session."""
    empty = permanent.new(next_table_id=_FIRST_ID)
    return PrivateCatalog(empty, empty)


class SessionCatalog:
    """A live view that combines permanent and temporary definitions.

    Args:
        below: the database, or a transaction's own definitions.
        temporary: the temporary tables.
    """

    def __init__(self, below: CatalogWithForeignKeys, temporary: PrivateCatalog) -> None:
        self._below = below
        self._temporary = temporary
        self._seen: tuple[Catalog | None, Definitions] = None, Definitions(temporary.dictionary, {})

    @property
    def in_force(self) -> Definitions | None:
        """Both together as one value; None while DDL replaces what is below."""
        below = self._below.in_force
        if below is None:
            return None
        seen, both = self._seen
        if below is not seen:
            self._seen = below, (both := self._combined(below))
        return both

    def _combined(self, below: Catalog) -> Definitions:
        tables = _over(self._temporary.tables, below.tables)
        return Definitions(merged_dictionary(below.dictionary, self._temporary.over(below).dictionary), tables)

    @property
    def dictionary(self) -> Dictionary:
        """The definitions."""
        seen, both = self._seen  # PL/pgSQL asks at each use of a whole row.
        return (both if seen is not None and seen is self._below.in_force else definitions_in_force(self)).dictionary

    @property
    def tables(self) -> Mapping[str, StoredTable]:
        """The tables by name."""
        return definitions_in_force(self).tables

    @property
    def links(self) -> ForeignKeyGraph:
        """The foreign keys."""
        return both_links(self._below.links, self._temporary.links)

    def table(self, name: str) -> StoredTable:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return table_of(self.tables, name)


def both_links(below: ForeignKeyGraph, temporary: ForeignKeyGraph) -> ForeignKeyGraph:
    """The foreign keys of permanent and of temporary tables; none goes from the one to the other."""
    if not temporary:
        return below
    return ForeignKeyGraph(_over(temporary.outgoing, below.outgoing), _over(temporary.incoming, below.incoming))


def _over[K, V](upper: Mapping[K, V], lower: Mapping[K, V]) -> Mapping[K, V]:
    return ChainMap(upper, lower)  # type: ignore[arg-type]  # it is never changed
