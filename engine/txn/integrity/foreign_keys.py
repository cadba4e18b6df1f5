"""The foreign key graph, and lookups of referenced and referencing rows.

DDL replaces the `ForeignKeyGraph`, and keeps the references between untouched tables. Statement checks are in
:mod:`exdbsql.engine.txn.writes.references`, and commit checks in
:mod:`exdbsql.engine.txn.integrity.foreign_key_checks`.

Both tables of a foreign key must be of the same kind. A node that deletes a replicated row cannot know whether a LOCAL
row on another node references it.

`ReferencedTree` extends a foreign key that references a partitioned table to its leaves. The referenced columns
include the partition keys of all levels, so a value determines its leaf. The references to single leaves are made on
first use, because both tables may have many partitions.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import field, replace
from operator import attrgetter, itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import value_reader
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.indexing.index_inputs import excludes_only_nulls
from exdbsql.engine.mvcc.tables.computed_index import ComputedIndex
from exdbsql.engine.mvcc.tables.index import Index
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import bounds_of
from exdbsql.engine.txn.integrity.constraints import altered_table_conflict
from exdbsql.engine.txn.integrity.reference_casts import Cast, column_cast, key_cast
from exdbsql.engine.txn.reading.reads import NEWEST_READS, Reads
from exdbsql.engine.txn.reading.table_scan import reads_disk
from exdbsql.schema.errors import (
    ConflictError,
    DataError,
    IntegrityError,
    InternalError,
    NotSupportedError,
    ProgrammingError,
)
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import ForeignKey, Table, TableKind
from exdbsql.schema.model.partitioning.partition_tree import subtree_of
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION, INVALID_FOREIGN_KEY
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.threads.preemption import give_way, yielding
from exdbsql.schema.types.text_types import value_in_message

Value = Any
"""Values of the columns of a foreign key: bare for one column, a tuple for more."""

Waivers = Mapping[tuple[str, str], Collection[Value]]
"""By `Reference.name`, the values that a commit does not check (:mod:`exdbsql.engine.txn.waivers`)."""

NO_WAIVERS: Final[Waivers] = {}

_ROWS_PER_RANGE: Final = 30
"""A table scan reads about this many rows in the time of one index range."""

_CHILD_NAME: Final = attrgetter("child_name")


class ReferencedTree:
    """A referenced partitioned table. DDL on any of its partitions replaces it, and the references to it.

    Attributes:
        partitions: the stores at any depth, by name.
        tables, indexes: their definitions and indexes, which the stores may not have installed yet.
    """

    def __init__(
        self,
        dictionary: Dictionary,
        root: Table,
        store_of: Callable[[Table], StoredTable],
        indexes: Mapping[StoredTable, Mapping[str, Index]],
    ) -> None:
        self.dictionary, self.root = dictionary, root
        self.tables = {store_of(table): table for table in subtree_of(dictionary, root)[1:]}
        self.partitions = {table.name: store for store, table in self.tables.items()}
        self.indexes = {store: indexes.get(store, store.indexes) for store in self.tables}

    def leaf_for(self, reference: Reference, value: Any) -> StoredTable | None:
        """The leaf for a value of a foreign key, or None."""
        values = (value,) if reference.width == 1 else value
        table, given = self.root, dict(zip(reference.key.parent_columns, values, strict=True))
        if not reference.has_equal_types:
            try:
                given = {name: table.column(name).type.unconstrained.coerce(one) for name, one in given.items()}
            except DataError:  # out of range
                return None
        while table.partition_key is not None:
            bounds = bounds_of(self.dictionary, table.name)
            if (name := bounds.route(bounds.key_of(tuple(map(given.get, table.column_names))))) is None:
                return None
            table = self.dictionary.tables[name]
        return self.partitions[table.name]

    def is_changed_by(self, old: StoredTable | None, new: Table | None) -> bool:
        """Whether DDL that replaces a store by a definition adds, alters or removes a partition."""
        parent = new.partition_of.parent if new is not None and new.partition_of is not None else None
        return old in self.tables or parent == self.root.name or parent in self.partitions

    def lost_in(self, newer: ReferencedTree) -> dict[StoredTable, Table]:
        """The partitions that a later state of the table lacks."""
        kept = {table.id for table in newer.tables.values()}
        return {store: table for store, table in self.tables.items() if table.id not in kept}


class WithLeaves(Mapping[StoredTable, "tuple[Reference, ...]"]):
    """`ForeignKeyGraph.incoming`, in which a leaf also has the references to its ancestors."""

    def __init__(
        self, declared: Mapping[StoredTable, tuple[Reference, ...]], trees: Mapping[StoredTable, ReferencedTree]
    ) -> None:
        self.declared = declared
        self._trees = sorted(trees.items(), key=lambda item: item[1].root.id)  # the same order on every node
        self._of_leaves: dict[StoredTable, tuple[Reference, ...]] = {}

    def __getitem__(self, store: StoredTable) -> tuple[Reference, ...]:
        if (found := self._of_leaves.get(store)) is None:
            roots = [
                root for root, tree in self._trees if store in tree.tables and tree.tables[store].partition_key is None
            ]
            if not roots:
                return self.declared[store]
            inherited = (one.to_leaf(store) for root in roots for one in self.declared[root])
            found = self._of_leaves[store] = (*self.declared.get(store, ()), *inherited)
        return found

    def __iter__(self) -> Iterator[StoredTable]:
        partitions = (store for _, tree in self._trees for store in tree.tables)
        return iter(dict.fromkeys((*self.declared, *filter(self.__contains__, partitions))))

    def __len__(self) -> int:
        return sum(1 for _ in self)


@lazy_dataclass(frozen=True)
class Lookup:
    """An index over the columns of a foreign key, which may have them in another order."""

    index: Index
    reorder: Callable[[Value], Any] | None

    def value(self, value: Value) -> Any:
        """The value of the index that belongs to a value of the foreign key."""
        return value if self.reorder is None else self.reorder(value)


@lazy_dataclass(frozen=True, eq=False)
class Reference:
    """One foreign key.

    Attributes:
        key: its definition.
        child, parent: the referencing and the referenced table.
        child_name: orders the references to a table, identically on every node.
        child_value, parent_value: read the value from a row of the one and of the other, in the parent's form.
        parents: the unique index that finds the referenced row.
        children: an index that finds the referencing rows, or None.
        by_prefix: an index that begins with the referencing columns, or None.
        by_part: the indexes that begin with only one of several referencing columns, each with its place in the key.
        cast: converts a value to the parent's form, if the child stores another. Only `by_part` then has indexes.
        padded: the places in the key where `cast` changes trailing spaces.
        tree: the partitions, if the key references a partitioned table. `parent` is then that table or one leaf.
        whole: for a reference to such a leaf, the one to the table.
    """

    key: ForeignKey
    child: StoredTable
    parent: StoredTable
    child_name: str
    child_positions: tuple[int, ...]
    parent_positions: tuple[int, ...]
    child_value: Callable[[Row], Value]
    parent_value: Callable[[Row], Value]
    parents: Lookup
    children: Lookup | None
    by_prefix: Lookup | None
    by_part: tuple[tuple[Index, int], ...]
    has_equal_types: bool
    cast: Cast | None
    padded: tuple[int, ...]
    uses_casts: Callable[[], bool]
    tree: ReferencedTree | None = None
    whole: Reference | None = None
    _to_leaves: dict[StoredTable, Reference] = field(default_factory=dict)

    @property
    def name(self) -> tuple[str, str]:
        """The names of the referencing table and of the constraint."""
        return self.child_name, self.key.name

    @property
    def width(self) -> int:
        """How many columns it has."""
        return len(self.child_positions)

    @property
    def is_to_key(self) -> bool:
        """Whether its value is the key of the referenced row."""
        return self.parents.index.is_primary and self.parents.reorder is None and self.tree is None

    @property
    def parent_stores(self) -> tuple[StoredTable, ...]:
        """The referenced table and its partitions."""
        return (self.parent,) if self.tree is None else (self.parent, *self.tree.tables)

    def to_leaf(self, store: StoredTable) -> Reference:
        """The reference to one leaf of `tree`."""
        if (found := self._to_leaves.get(store)) is None:
            assert self.tree is not None
            positions, value, lookup = _parent_side(self.key, self.tree.tables[store], store, self.tree.indexes)
            found = self._to_leaves[store] = replace(
                self,
                parent=store,
                parent_positions=positions,
                parent_value=value,
                parents=lookup,
                whole=self.whole or self,
            )
        return found

    def for_value(self, value: Value) -> Reference:
        """The reference to the store that would have a value. If no leaf would, that is the empty partitioned table."""
        if self.tree is None or self.is_null(value):
            return self
        store = self.tree.leaf_for(self, value)
        return self.whole or self if store is None else self.to_leaf(store)

    def by_leaf(self, values: Iterable[Value]) -> Iterable[tuple[Reference, Iterable[Value]]]:
        """Group values by `for_value`."""
        if self.tree is None:
            return ((self, values),)
        groups: dict[Reference, list[Value]] = {}
        for value in yielding(values):
            groups.setdefault(self.for_value(value), []).append(value)
        return groups.items()

    def normalized(self, value: Value) -> Value:
        """The `child_value` of the rows that may depend on a parent's value.

        Below feature level 4, a char(n) referenced the text that has its padding. Such a row still depends on that
        text, until the parent has the text without padding.
        """
        return value if self.cast is None else self.cast(value)

    def is_null(self, value: Value) -> bool:
        """Whether the value contains NULL and so references no row. `check_match` handles MATCH FULL."""
        return value is None if len(self.child_positions) == 1 else None in value

    def check_match(self, value: Value) -> None:
        """MATCH FULL: all columns are NULL or none; IntegrityError 23503 otherwise."""
        if (
            self.key.match_full
            and self.width > 1
            and any(v is None for v in value)
            and not all(v is None for v in value)
        ):
            raise self._child_violation("MATCH FULL does not allow mixing of null and nonnull key values.")

    # What a transaction sees; ConflictError where another one has made the table anew, without the rows of this snapshot and buffer

    def parent_key_seen(self, reads: Reads, value: Value) -> Key | None:
        """The key of the referenced row that the transaction sees, or None."""
        one = self if self.tree is None else self.for_value(value)
        _check_version(one.parent, reads)
        index, reorder = one.parents.index, one.parents.reorder
        wanted = value if reorder is None else reorder(value)
        if index.is_primary:
            return None if reads.get(one.parent, wanted) is None else wanted
        return next((key for key, _ in reads.seek_items(index, wanted)), None)

    def children_seen(self, reads: Reads, values: Mapping[Value, object]) -> Iterable[tuple[Value, Key, Row]]:
        """(value, key, row) of the referencing rows that the transaction sees. They may be read on demand."""
        _check_version(self.child, reads)
        lookup, read = self.children, self.child_value
        if lookup is None:
            return self._search_children(reads, values)
        if reads_disk(reads, self.child):
            return (
                (one, *item)
                for one in values
                if give_way()
                for item in reads.seek_items(lookup.index, lookup.value(one))
            )
        items = reads.seek_many_items(
            lookup.index, values if lookup.reorder is None else [*map(lookup.reorder, values)]
        )
        given = dict(zip(values, values, strict=True)) if items else {}  # 1.0 references 1.00
        return [(given[read(row)], key, row) for key, row in items]

    def _search_children(self, reads: Reads, values: Mapping[Value, object]) -> Iterable[tuple[Value, Key, Row]]:
        if self.cast is not None:
            return self._cast_children(reads, values)
        lookup = self.by_prefix
        if lookup is None or (len(values) - 1) * _ROWS_PER_RANGE > self.child.count():
            read = self.child_value
            return ((v, key, row) for key, row in self._candidates(reads, values) if (v := read(row)) in values)
        prefixes = ((value, (value,) if self.width == 1 else lookup.value(value)) for value in values if give_way())
        return (
            (value, *item) for value, prefix in prefixes for item in reads.range_items(lookup.index, prefix, prefix)
        )

    def _cast_children(self, reads: Reads, values: Mapping[Value, object]) -> Iterable[tuple[Value, Key, Row]]:
        stored = itemgetter(*self.child_positions)
        for key, row in self._candidates(reads, values):
            if (value := self.child_value(row)) in values:
                yield value, key, row
            elif stored(row) in values and self.parent_key_seen(reads, value) is None:  # See `normalized`.
                yield stored(row), key, row

    def _candidates(self, reads: Reads, values: Collection[Value]) -> Iterable[tuple[Key, Row]]:
        """Items that include the referencing rows: those that match in the most selective column, or else all."""
        if not self.by_part or len(values) * _ROWS_PER_RANGE > self.child.count():
            return yielding(reads.items(self.child))
        index, at = max(self.by_part, key=lambda one: self.child.distinct(one[0], 1) or 0)
        found: dict[Key, Row] = {}
        for part in dict.fromkeys(one if self.width == 1 else one[at] for one in values if not self.is_null(one)):
            # "!" follows the space, so this range has the text with any padding.
            low, high = (part.rstrip(" "), part.rstrip(" ") + "!") if at in self.padded else (part, part)
            bounds = (low, high) if index.width == 1 else ((low,), (high,))
            found.update(reads.range_items(index, *bounds))
        return found.items()

    # The newest rows

    def parent_keys(self, value: Value) -> list[Key]:
        """Keys that the newest referenced row with the value has, or would have."""
        one = self if self.tree is None else self.for_value(value)
        return one.parent.lookup(one.parents.index, (one.parents.value(value),))

    def newest_children(self, values: Mapping[Value, object]) -> Iterable[tuple[Value, Key]]:
        """(value, key) of the newest referencing rows."""
        if self.children is None:
            return [(value, key) for value, key, _ in self._search_children(NEWEST_READS, values)]
        index, lookup = self.children.index, self.children
        return [(value, key) for value in values for key in self.child.lookup(index, (lookup.value(value),))]

    # Errors

    def _text(self, columns: Iterable[str], value: Value) -> str:
        parts = (value,) if self.width == 1 else value
        return f"({', '.join(columns)})=({', '.join(map(value_in_message, parts))})"

    def missing_parent(self, value: Value) -> IntegrityError:
        """Return the error for a reference to a missing row."""
        key, parent = self._text(self.key.columns, value), (self.whole or self).parent
        return self._child_violation(f'Key {key} is not present in table "{parent.name}".')

    def _child_violation(self, detail: str) -> IntegrityError:
        return IntegrityError(
            f'insert or update on table "{self.child.name}" violates foreign key constraint "{self.key.name}"',
            sqlstate=FOREIGN_KEY_VIOLATION,
            detail=detail,
            table=self.child.name,
            constraint=self.key.name,
        )

    def remaining_child(self, value: Value) -> IntegrityError:
        """Return the error for removing a referenced row."""
        columns = [self.parent.definition.columns[at].name for at in self.parent_positions]
        return IntegrityError(
            f'update or delete on table "{self.parent.name}" violates foreign key constraint "{self.key.name}" '
            f'on table "{self.child.name}"',
            sqlstate=FOREIGN_KEY_VIOLATION,
            detail=f'Key {self._text(columns, value)} is still referenced from table "{self.child.name}".',
            table=self.child.name,
            constraint=self.key.name,
        )

    def new_child(self, value: Value) -> ConflictError:
        """Return the conflict for a concurrently added row that references a removed one."""
        named = self._text(self.key.columns, value)
        return ConflictError(
            f'another transaction added a row with {named} to table "{self.child.name}", which references a row that this transaction removed',
            hint="Run the transaction again.",
            table=self.child.name,
            key=named,
        )


def _check_version(store: StoredTable, reads: Reads) -> None:
    """Raise ConflictError if DDL has added this version after the snapshot or the writes, as `check_tables` does."""
    if store.since > reads.snapshot or reads.has_written_earlier_version(store):
        raise altered_table_conflict(store.name)


@lazy_dataclass(frozen=True)
class ForeignKeyGraph:
    """The foreign keys between the tables of a catalog.

    Attributes:
        outgoing: by referencing table.
        incoming: by referenced table.
        trees: the referenced partitioned tables.
        uses_casts: tells whether :mod:`.reference_casts` applies. An activation also reaches open transactions.
    """

    outgoing: Mapping[StoredTable, tuple[Reference, ...]] = field(default_factory=dict)
    incoming: Mapping[StoredTable, tuple[Reference, ...]] = field(default_factory=dict)
    trees: Mapping[StoredTable, ReferencedTree] = field(default_factory=dict)
    uses_casts: Callable[[], bool] = lambda: True

    def __bool__(self) -> bool:
        return bool(self.outgoing)


NO_LINKS: Final = ForeignKeyGraph()


def relinked(
    links: ForeignKeyGraph,
    dictionary: Dictionary,
    replaced: Iterable[tuple[StoredTable | None, Table | None]],
    store_of: Callable[[Table], StoredTable],
    indexes: Mapping[StoredTable, Mapping[str, Index]] | None = None,
) -> ForeignKeyGraph:
    """The graph after DDL. Only the references from and to the changed tables are made again.

    Args:
        links: the graph before.
        dictionary: the definitions afterwards.
        replaced: the former store and the new definition of each changed table. None where it is created or dropped.
        store_of: finds the store that a table has afterwards.
        indexes: those that tables will have, where they do not have them yet.

    Raises:
        ProgrammingError: 42830, a foreign key connects tables of different kinds.
    """
    known = indexes or {}
    before = links
    if isinstance(links.incoming, WithLeaves):
        links = replace(links, incoming=links.incoming.declared)
    stale, children = _affected(links, dictionary, replaced, store_of, known)
    if not stale and not children:
        return before
    trees: dict[StoredTable, ReferencedTree] = {}
    outgoing: dict[StoredTable, tuple[Reference, ...]] = dict.fromkeys(stale, ())
    incoming: dict[StoredTable, tuple[Reference, ...]] = {}
    for store in stale:
        for old in links.outgoing[store]:
            listed = incoming.get(old.parent) or links.incoming[old.parent]
            at = listed.index(old, bisect_left(listed, old.child_name, key=_CHILD_NAME))
            incoming[old.parent] = listed[:at] + listed[at + 1 :]
    for table in children.values():
        child = store_of(table)
        for key in table.foreign_keys:
            parent_table = dictionary.tables[key.parent]
            parent = store_of(parent_table)
            if parent_table.partition_key is not None and parent not in trees:
                trees[parent] = ReferencedTree(dictionary, parent_table, store_of, known)
            made = _reference(key, table, child, parent_table, parent, known, trees.get(parent), links.uses_casts)
            outgoing[child] = (*outgoing.get(child, ()), made)
            listed = incoming[parent] if parent in incoming else links.incoming.get(parent, ())
            at = bisect_right(listed, table.name, key=_CHILD_NAME)
            incoming[parent] = listed[:at] + (made,) + listed[at:]  # unpacking would copy twice
    declared = _edited(links.incoming, incoming)
    trees = {root: tree for root, tree in {**links.trees, **trees}.items() if root in declared}
    with_leaves = WithLeaves(declared, trees) if trees else declared
    return ForeignKeyGraph(_edited(links.outgoing, outgoing), with_leaves, trees, links.uses_casts)


def _edited(
    before: Mapping[StoredTable, tuple[Reference, ...]], changed: dict[StoredTable, tuple[Reference, ...]]
) -> Mapping[StoredTable, tuple[Reference, ...]]:
    persistent = before if isinstance(before, PersistentMap) else PersistentMap(before)
    emptied = [store for store, references in changed.items() if not references]
    return persistent.edited([item for item in changed.items() if item[1]], emptied)


def _affected(
    links: ForeignKeyGraph,
    dictionary: Dictionary,
    replaced: Iterable[tuple[StoredTable | None, Table | None]],
    store_of: Callable[[Table], StoredTable],
    indexes: Mapping[StoredTable, Mapping[str, Index]],
) -> tuple[set[StoredTable], dict[int, Table]]:
    """The stores whose references are outdated, and the tables that need new ones, by id."""
    stale: set[StoredTable] = set()
    children: dict[int, Table] = {}
    outdated: list[Reference] = []
    roots: dict[StoredTable, None] = {}
    for old, table in replaced:
        roots |= {root: None for root, tree in links.trees.items() if old is root or tree.is_changed_by(old, table)}
        if table is not None and table.foreign_keys:
            children[table.id] = table
        if old is None:
            continue
        if old in links.outgoing:
            stale.add(old)
        is_kept = table is not None and store_of(table) is old
        usable = (old.primary, *indexes.get(old, old.indexes).values()) if is_kept else ()
        outdated += [one for one in links.incoming.get(old, ()) if one.parents.index not in usable]
    for reference in (*outdated, *(one for root in roots for one in links.incoming[root])):
        stale.add(reference.child)
        if (child := dictionary.table_by_id(reference.child.definition.id)) is not None:
            children[child.id] = child
    return stale, children


def _reference(
    key: ForeignKey,
    child_table: Table,
    child: StoredTable,
    parent_table: Table,
    parent: StoredTable,
    indexes: Mapping[StoredTable, Mapping[str, Index]],
    tree: ReferencedTree | None,
    uses_casts: Callable[[], bool],
) -> Reference:
    if tree is not None and parent_table.kind is TableKind.DISTRIBUTED:
        raise NotSupportedError("a foreign key that references a partitioned DISTRIBUTED table is not supported")
    if child_table.kind is not parent_table.kind:
        raise ProgrammingError(
            f'foreign key constraint "{key.name}" of {child_table.kind.value} table "{child_table.name}" cannot refer to '
            f'{parent_table.kind.value} table "{parent_table.name}"',
            sqlstate=INVALID_FOREIGN_KEY,
            hint="Both tables must be of the same kind, so that their rows are on the same nodes.",
        )
    child_positions = child_table.column_positions(key.columns)
    parent_positions, parent_value, parents = _parent_side(key, parent_table, parent, indexes)
    usable = _indexed_columns(
        child_table, key, filter(None, (child.primary, *indexes.get(child, child.indexes).values()))
    )
    leading = [(one, child_positions.index(columns[0])) for one, columns in usable if columns[0] in child_positions]
    pairs = zip(child_positions, parent_positions, strict=True)
    types = [(child_table.columns[own].type, parent_table.columns[other].type) for own, other in pairs]
    stored, cast = value_reader(child_positions, _may_be_nan(child_table, child_positions)), key_cast(types, uses_casts)
    padded = tuple(at for at, pair in enumerate(types) if pair[0].is_text and column_cast(*pair))
    if cast is not None:
        usable, leading = [], [(one, at) for one, at in leading if at in padded or not column_cast(*types[at])]
    return Reference(
        key,
        child,
        parent,
        child_table.name,
        child_positions,
        parent_positions,
        stored if cast is None else lambda row: cast(stored(row)),
        parent_value,
        parents,
        _lookup(usable, child_positions),
        _lookup(
            [(one, columns[: len(key.columns)]) for one, columns in usable if one.width > len(key.columns)],
            child_positions,
        ),
        tuple(leading) if len(key.columns) > 1 or padded else (),
        all(own == other for own, other in types),
        cast,
        padded,
        uses_casts,
        tree,
    )


def _parent_side(
    key: ForeignKey, table: Table, store: StoredTable, indexes: Mapping[StoredTable, Mapping[str, Index]]
) -> tuple[tuple[int, ...], Callable[[Row], Value], Lookup]:
    """The positions of the referenced columns, their reader and their unique index."""
    positions = table.column_positions(key.parent_columns)
    keys = filter(None, (store.primary, *indexes.get(store, store.indexes).values()))
    lookup = _lookup([(one, one.positions) for one in keys if one.finds_all and one.unique], positions)
    if lookup is None:
        raise InternalError(f"no unique index of table {store.name} serves foreign key {key.name}")
    return positions, value_reader(positions, _may_be_nan(table, positions)), lookup


def _may_be_nan(table: Table, positions: Iterable[int]) -> bool:
    types = [table.columns[at].type for at in positions]
    return any(t.is_float or t.name == "numeric" for t in types)


def _indexed_columns(table: Table, key: ForeignKey, indexes: Iterable[Index]) -> list[tuple[Index, tuple[int, ...]]]:
    """The indexes on plain columns that have all referencing rows. A row with NULL in the key references nothing."""
    found = []
    for index in indexes:
        if index.finds_all:
            found.append((index, index.positions))
        elif (
            type(index) is ComputedIndex
            and not index.is_functional
            and all(one.expression is None for one in index.definition)
        ):
            has_scalars = not any(table.column(name).type.is_record for name in key.columns)  # IS NULL tests fields.
            if has_scalars and index.where is not None and excludes_only_nulls(index.where, key.columns):
                found.append((index, table.column_positions(index.columns)))
    return found


def _lookup(indexes: Iterable[tuple[Index, tuple[int, ...]]], positions: tuple[int, ...]) -> Lookup | None:
    """The first index that is listed with exactly these columns, in any order."""
    for index, columns in indexes:
        if sorted(columns) == sorted(positions):
            return Lookup(index, None if columns == positions else itemgetter(*map(positions.index, columns)))
    return None
