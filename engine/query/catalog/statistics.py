"""Builds the statistics views that list tables, indexes and sequences. A counter that is not measured is NULL."""

from functools import partial
from typing import Any

from exdbsql.engine.query.catalog import sizes
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS, bare_name
from exdbsql.schema.model.access import ObjectKey


def _named(source: CatalogSource, name: str) -> dict[str, Any]:
    return row(relid=source.oid_of.relation(name), schemaname=source.schema(name), relname=bare_name(name))


def tables(source: CatalogSource) -> Rows:
    """The tables, without figures."""
    return (_named(source, name) for name in source.tables)


def sequences(source: CatalogSource) -> Rows:
    """The sequences, without figures."""
    return (_named(source, name) for name in source.sequences)


def indexes(source: CatalogSource) -> Rows:
    """The indexes, without figures."""
    for name, index in source.indexes.items():
        yield _named(source, index.table) | row(indexrelid=source.oid_of.relation(name), indexrelname=bare_name(name))


def table_figures(source: CatalogSource) -> Rows:
    """The tables with their committed rows. As in SHOW TABLES, the figures need SELECT."""
    for name, table in source.tables.items():
        found, key = _named(source, name), ObjectKey("table", name)
        if source.schema(name) not in SYSTEM_SCHEMAS and source.access.allows(source.role, key, "SELECT"):
            found |= row(
                n_tup_ins=partial(_changed_rows, name, "inserted"),
                n_tup_upd=partial(_changed_rows, name, "updated"),
                n_tup_del=partial(_changed_rows, name, "deleted"),
                n_live_tup=partial(_live_rows, name),
                n_dead_tup=partial(_old_versions, name),
                conflicts=partial(_conflicts, table.id),
            )
        yield found


def _live_rows(table: str, transaction: Any) -> int:
    store = sizes.committed_store(transaction, table)
    return 0 if store is None else store.count()


def _changed_rows(table: str, kind: str, transaction: Any) -> int:
    store = sizes.committed_store(transaction, table)
    return 0 if store is None else getattr(store.counts, kind)


def _old_versions(table: str, transaction: Any) -> int:
    store = sizes.committed_store(transaction, table)
    return 0 if store is None else store.version_count()


def _conflicts(table_id: int, transaction: Any) -> int | None:
    settings = transaction.given_values.settings
    count: int | None = settings and settings.activity and settings.activity.views.conflicts_of(table_id)
    return count
