"""Recognizes the added foreign keys that the node-local rows of all nodes satisfy without a check.

- The transaction has dropped the same key, as Django does around a change of type. It has held on all nodes meanwhile.
- The transaction has added its columns without a default, as Alembic does.
"""

from exdbsql.engine.txn.altering.catalogs import PrivateCatalog
from exdbsql.schema.model.objects.table import ForeignKey, Table


def proven_keys(catalog: PrivateCatalog, table: Table) -> tuple[ForeignKey, ...]:
    """The foreign keys of `table` that hold for all committed rows. `catalog` precedes the action that made `table`."""
    base, child = catalog.base.table_by_id(table.id), catalog.dictionary.table_by_id(table.id)
    if base is None or child is None:
        return ()
    committed = {
        (key.columns, catalog.base.tables[key.parent].id, key.parent_columns, key.match_full)
        for key in base.foreign_keys
        if key.is_valid
    }
    sources = catalog.altered[table.id].mapping.sources if table.id in catalog.altered else ()
    only_nulls = {child.columns[at].name for at, source in enumerate(sources) if source.is_null}

    def is_proven(key: ForeignKey) -> bool:
        if (parent := catalog.dictionary.tables.get(key.parent)) is None:
            return False
        if only_nulls.issuperset(key.columns):
            return True
        columns = _committed_names(catalog, child, key.columns)
        return (columns, parent.id, _committed_names(catalog, parent, key.parent_columns), key.match_full) in committed

    return tuple(filter(is_proven, table.foreign_keys))


def _committed_names(catalog: PrivateCatalog, table: Table, names: tuple[str, ...]) -> tuple[str, ...] | None:
    """The names that columns have in the committed table, or None if one has other values."""
    if not all(map(table.has_column, names)):
        return None
    if (altered := catalog.altered.get(table.id)) is None:
        return names
    sources = [altered.mapping.sources[at] for at in table.column_positions(names)]
    former = altered.origin.definition.column_names
    found = tuple(former[one.position] for one in sources if one.position is not None and not one.is_computed)
    return found if len(found) == len(names) else None
