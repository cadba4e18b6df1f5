"""Records row layouts (:mod:`exdbsql.schema.model.entries.layouts`), and converts rows of any earlier layout.

A layout follows the row mapping that each DDL entry carries. `mapping_between` therefore equals the composition of the
mappings that a node would have applied one by one. A mapping with computed values starts a new chain of layouts.

Only LOCAL and DISTRIBUTED tables are recorded, because no other rows outlast a change of their definition.
"""

from collections.abc import Iterable
from itertools import count
from typing import Final

from exdbsql.engine.txn.altering.resolved_ddl import ResolvedDdl
from exdbsql.engine.txn.altering.row_mapping import RowMapping, Source
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.layouts import (
    Layout,
    Layouts,
    StoredColumn,
    first_layout,
    labels_of,
    new_column,
    revision_of,
)
from exdbsql.schema.model.objects.table import REPLICATED, Column, Table, TableKind
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.site_privileges import SitePrivileges

MAX_DROPPED: Final = 4096
"""How many dropped tables are remembered. A returning node treats an older one as a table of another cluster."""


def mapping_between(old: Table, earlier: Layout, new: Table, layout: Layout) -> RowMapping | None:
    """The conversion of rows of `old` in the layout `earlier`, or None if `layout` does not descend from it."""
    if not layout.descends_from(earlier):
        return None
    positions = {stored.id: at for at, stored in enumerate(earlier.columns)}

    def source(column: Column, stored: StoredColumn) -> Source:
        at = positions.get(stored.id)
        if at is None:
            return Source(constant=stored.missing_value)
        if stored.scale != earlier.columns[at].scale:
            return Source(at, labels={}, scale=stored.scale)
        former_ids = earlier.columns[at].label_ids
        if column.type == old.columns[at].type and stored.label_ids == former_ids:
            return Source(at)
        former = dict(zip(former_ids, labels_of(old.columns[at]), strict=True))
        current = zip(stored.label_ids, labels_of(column), strict=True)
        return Source(at, labels={former[one]: label for one, label in current if one in former})

    return RowMapping(tuple(map(source, new.columns, layout.columns)))


def layouts_after(before: Dictionary, made: Dictionary, resolved: ResolvedDdl, touched: Iterable[int]) -> Layouts:
    """The layouts of `made`, which `resolved` has made from `before` by changing the tables `touched`."""
    since, tables, dropped, _ = before.layouts
    for table_id in touched:
        old, new = before.table_by_id(table_id), made.table_by_id(table_id)
        if new is not None and new.kind is not REPLICATED:
            tables = tables.set(table_id, layout_after(before, old, new, resolved))
        elif old is not None and old.kind is not REPLICATED:
            tables = tables.without([table_id])
            if table_id not in resolved.replaced:
                dropped += (before.layouts.of(old).revisions[0],)
    return Layouts(before.version if since is None else since, tables, dropped[-MAX_DROPPED:])


def hub_tables_after(before: Dictionary, made: Dictionary, touched: Iterable[int]) -> frozenset[int]:
    """`Layouts.hub_tables` of `made`. The rights on a partitioned table cover its partitions."""
    if not made.access.admissions:
        return frozenset()
    ids = before.layouts.hub_tables if before.access.admissions else {one.id for one in before.tables.values()}
    created = (one for one in touched if before.table_by_id(one) is None)
    rights = SitePrivileges(made.access)
    return frozenset(
        table.id
        for table in filter(None, map(made.table_by_id, (*ids, *created)))
        if table.kind is TableKind.DISTRIBUTED
        and not any(rights.may_write(one.name) for one in (table, *ancestors_of(made, table)))
    )


def layout_after(before: Dictionary, old: Table | None, new: Table, resolved: ResolvedDdl) -> Layout:
    """The layout of one table after `resolved`. Its origin can compute it without knowing the entry's position."""
    if old is None:
        return first_layout(new, (resolved.position, resolved.delta.ids.start))
    layout = before.layouts.of(old)
    change = next((one for one in resolved.tables if one.table_id == old.id), None)
    if change is None:
        return layout
    mapping = change.mapping or RowMapping.unchanged(old)
    if change.is_emptied or mapping.has_computed:
        return first_layout(new, layout.revisions[-1])
    return _mapped(layout, old, new, mapping)


def _mapped(layout: Layout, old: Table, new: Table, mapping: RowMapping) -> Layout:
    ids = count(layout.next_column_id)
    columns = tuple(
        new_column(next(ids), column, source.constant)
        if source.position is None
        else _carried(layout.columns[source.position], old.columns[source.position], column, source)
        for source, column in zip(mapping.sources, new.columns, strict=True)
    )
    if mapping.sources == RowMapping.unchanged(old).sources and old.column_types == new.column_types:
        return layout
    return Layout(columns, next(ids), (*layout.revisions, revision_of(new, columns, layout.revisions[-1])))


def _carried(stored: StoredColumn, old: Column, new: Column, source: Source) -> StoredColumn:
    """The identity of a column whose values stay, apart from the conversion of `source`."""
    names = source.labels or {}
    known = {names.get(label, label): one for label, one in zip(labels_of(old), stored.label_ids, strict=True)}
    unused = count(max(stored.label_ids, default=-1) + 1)
    label_ids = tuple(known[label] if label in known else next(unused) for label in labels_of(new))
    scale = stored.scale if source.scale is None else source.scale
    return StoredColumn(stored.id, label_ids, source.converted(stored.missing_value, new.type), scale)
