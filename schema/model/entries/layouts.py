"""Row layouts: the permanent IDs by which a row of an earlier definition of its table can be read.

A column keeps its ID through renames, and no later column gets it. The same holds for the labels of an enum column.
The ID of a field of a composite value is its position, because only a rewrite of all rows removes a stored field.

Layouts are no definitions. Digests, deltas and clients do not see them. Every node derives them from the DDL that it
applies (:mod:`exdbsql.engine.ddl.layouts`), and snapshots and checkpoints carry them.

A layout records the value that an added column has in older rows. A chain of digests proves that one layout descends
from another. An exchange requires equal layouts.
"""

import hashlib
import json
from typing import Any, Final, NamedTuple

from exdbsql.schema.model.entries.wire import table_to_wire
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.structures.persistent_map import EMPTY_MAP, PersistentMap


class StoredColumn(NamedTuple):
    """The identity of a column.

    Attributes:
        label_ids: for an enum type or an array of one, the ID of each label, in the order of the type.
        missing_value: the value in rows that are older than the column, as PostgreSQL's ``attmissingval``.
        scale: if the column has changed from an integer type to numeric, the scale that its values got.
    """

    id: int
    label_ids: tuple[int, ...] = ()
    missing_value: Any = None
    scale: int | None = None


class Layout(NamedTuple):
    """The form of a table's rows.

    Attributes:
        revisions: a digest of each layout since the table was created or rewritten, ending with this one. IDs are
            comparable only along this chain, because another cluster gives the same IDs to other columns.
    """

    columns: tuple[StoredColumn, ...]
    next_column_id: int
    revisions: tuple[str, ...]

    def descends_from(self, earlier: Layout) -> bool:
        """Whether this is `earlier` or a later layout of the same rows."""
        return self.revisions[: len(earlier.revisions)] == earlier.revisions


class Layouts(NamedTuple):
    """The layouts of a dictionary's tables.

    Attributes:
        since: the dictionary version from which all DDL is recorded, or None if none is.
        tables: by table ID. A table that is absent has not changed since that version.
        dropped: the first revisions of the most recently dropped tables. It omits those that were replaced as empty.
        hub_tables: the IDs of the DISTRIBUTED tables that no confined site has ever had the right to write. It is kept
            from the first admission on.
    """

    since: int | None = None
    tables: PersistentMap[int, Layout] = EMPTY_MAP
    dropped: tuple[str, ...] = ()
    hub_tables: frozenset[int] = frozenset()

    def of(self, table: Table) -> Layout:
        """The layout of one of the dictionary's tables."""
        return self.tables.get(table.id) or first_layout(table, table.id)


NO_LAYOUTS: Final = Layouts()


def labels_of(column: Column) -> tuple[str, ...]:
    """The labels of a column of an enum type or an array of one. Other columns have none."""
    return (column.type.element or column.type).labels or ()


def new_column(column_id: int, column: Column, missing_value: Any = None) -> StoredColumn:
    """The identity of a new column."""
    return StoredColumn(column_id, tuple(range(len(labels_of(column)))), missing_value)


def first_layout(table: Table, origin: object) -> Layout:
    """A layout without predecessors. `origin` is plain data that distinguishes tables with equal definitions."""
    columns = tuple(new_column(at, column) for at, column in enumerate(table.columns))
    return Layout(columns, len(columns), (revision_of(table, columns, origin),))


def revision_of(table: Table, columns: tuple[StoredColumn, ...], origin: object) -> str:
    """The digest of a layout. It is stored, so it must not change. It omits the table's ID, which a commit assigns."""
    ids = [(column.id, column.label_ids) for column in columns]
    facts = origin, table_to_wire(table)[1:], list(map(labels_of, table.columns)), ids
    return hashlib.blake2b(json.dumps(facts).encode(), digest_size=8).hexdigest()


def layouts_to_wire(layouts: Layouts) -> list[Any]:
    """Encode the layouts for the codec."""
    tables = [
        [table_id, [list(one[:-1] if one.scale is None else one) for one in columns], next_id, list(revisions)]
        for table_id, (columns, next_id, revisions) in sorted(layouts.tables.items())
    ]
    return [layouts.since, tables, list(layouts.dropped), *sorted(layouts.hub_tables)]


def layouts_from_wire(packed: Any) -> Layouts:
    """The inverse of `layouts_to_wire`. Malformed data raises TypeError or ValueError."""
    since, tables, dropped, *hub_tables = packed
    by_id = {int(table_id): _layout_from_wire(*parts) for table_id, *parts in tables}
    return Layouts(int(since), PersistentMap(by_id), tuple(map(str, dropped)), frozenset(map(int, hub_tables)))


def _layout_from_wire(columns: Any, next_id: Any, revisions: Any) -> Layout:
    stored = tuple(StoredColumn(int(one), tuple(map(int, labels)), *rest) for one, labels, *rest in columns)
    return Layout(stored, int(next_id), tuple(map(str, revisions)))
