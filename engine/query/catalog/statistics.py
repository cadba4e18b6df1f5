"""Builds the statistics views that list tables, indexes and sequences. A counter that is not measured is NULL."""

from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.catalog import sizes
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS, bare_name
from exdbsql.schema.model.objects.access import ObjectKey

_FIGURES: Final[dict[str, Callable[[StoredTable], object]]] = {
    "n_tup_ins": lambda store: store.counts.inserted,
    "n_tup_upd": lambda store: store.counts.updated,
    "n_tup_del": lambda store: store.counts.deleted,
    "n_live_tup": lambda store: store.count(),
    "n_dead_tup": lambda store: store.version_count(),
    "n_ins_since_vacuum": lambda store: store.counts.inserted - store.counts.vacuum.rows,
    "n_mod_since_analyze": lambda store: store.counts.changed - store.counts.analyze.rows,
    "vacuum_count": lambda store: store.counts.vacuum.runs,
    "analyze_count": lambda store: store.counts.analyze.runs,
    "last_vacuum": lambda store: (time_s := store.counts.vacuum.time_s) and datetime.fromtimestamp(time_s, UTC),
    "last_analyze": lambda store: (time_s := store.counts.analyze.time_s) and datetime.fromtimestamp(time_s, UTC),
}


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
    """The tables with their committed rows. The figures need SELECT or ``pg_read_all_stats``."""
    reads_all = source.access.has_role(source.role, "pg_read_all_stats")
    for name, table in source.tables.items():
        found, key = _named(source, name), ObjectKey("table", name)
        if source.schema(name) not in SYSTEM_SCHEMAS and (
            reads_all or source.access.allows(source.role, key, "SELECT")
        ):
            found |= {column: partial(_figure, name, column) for column in _FIGURES}
            found |= row(autovacuum_count=0, autoanalyze_count=0, conflicts=partial(_conflicts, table.id))
        yield found


def _figure(table: str, column: str, transaction: Any) -> object:
    store = sizes.committed_store(transaction, table)
    return _FIGURES[column](store) if store is not None else None if column.startswith("last_") else 0


def _conflicts(table_id: int, transaction: Any) -> int | None:
    settings = transaction.given_values.settings
    count: int | None = settings and settings.activity and settings.activity.views.conflicts_of(table_id)
    return count
