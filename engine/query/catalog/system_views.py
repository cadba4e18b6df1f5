"""Finds system relations by name, and builds the views of ``pg_catalog``."""

from functools import partial
from typing import Any, Final

from exdbsql.engine.query.catalog import (
    dependencies,
    extensions,
    index_methods,
    information_schema,
    relations,
    roles,
    routines,
    statistics,
    triggers,
    types,
)
from exdbsql.engine.query.catalog.definitions import index_sql
from exdbsql.engine.query.catalog.empty_relations import LAYOUTS
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView
from exdbsql.schema.base.manifests import listing
from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.model.access import ObjectKey
from exdbsql.schema.model.table import Sequence


def find_system_view(schema: str | None, name: str) -> SystemView | None:
    """The system relation of that name. The default schema is ``pg_catalog``."""
    if schema is None or schema == "pg_catalog":
        supplied = (one.load("catalog", "RELATIONS")[name] for one in listing("relations", name))
        return next(supplied, None) or PG_CATALOG.get(name)
    return information_schema.RELATIONS.get(name) if schema == "information_schema" else None


def _owned(source: CatalogSource, kind: str, name: str) -> tuple[str, str, str]:
    return source.schema(name), bare_name(name), source.access.acl(ObjectKey(kind, name)).owner


def _tables(source: CatalogSource) -> Rows:
    for name, table in source.tables.items():
        if table.query is None:
            flags = bool(source.table_indexes[name]), False, name in source.triggered_relations, False
            yield *_owned(source, "table", name), None, *flags


def _materialized_views(source: CatalogSource) -> Rows:
    for name, table in source.tables.items():
        if table.query is not None:
            flags = bool(source.table_indexes[name]), table.is_populated
            yield *_owned(source, "table", name), None, *flags, source.query_sql(name)


def _views(source: CatalogSource) -> Rows:
    for name in source.views:
        yield *_owned(source, "view", name), source.query_sql(name)


def _indexes(source: CatalogSource) -> Rows:
    for name, index in source.indexes.items():
        yield source.schema(name), bare_name(index.table), bare_name(name), None, index_sql(source, index)


def _last_value(source: CatalogSource, sequence: Sequence, transaction: Any) -> int | None:
    user, key = transaction.given_values.current_user, ObjectKey("sequence", sequence.name)
    value, is_called = transaction.sequences.position(sequence)
    is_allowed = sequence.id < 0 or any(source.access.allows(user, key, one) for one in ("SELECT", "USAGE"))
    return value if is_called and is_allowed else None


def _sequences(source: CatalogSource) -> Rows:
    for name, s in source.sequences.items():
        options = s.start, s.minimum, s.maximum, s.increment, s.cycle, s.cache
        yield *_owned(source, "sequence", name), s.type.name, *options, partial(_last_value, source, s)


PG_CATALOG: Final = {
    **{name: SystemView(layout) for name, layout in LAYOUTS.items()},
    **relations.RELATIONS,
    **types.RELATIONS,
    **index_methods.RELATIONS,
    **extensions.RELATIONS,
    **roles.RELATIONS,
    **routines.RELATIONS,
    **triggers.RELATIONS,
    **statistics.RELATIONS,
    **dependencies.RELATIONS,
    "pg_tables": SystemView(
        "schemaname:n tablename:n tableowner:n tablespace:n hasindexes:b hasrules:b hastriggers:b rowsecurity:b",
        _tables,
    ),
    "pg_matviews": SystemView(
        "schemaname:n matviewname:n matviewowner:n tablespace:n hasindexes:b ispopulated:b definition",
        _materialized_views,
    ),
    "pg_views": SystemView("schemaname:n viewname:n viewowner:n definition", _views),
    "pg_indexes": SystemView("schemaname:n tablename:n indexname:n tablespace:n indexdef", _indexes),
    "pg_sequences": SystemView(
        "schemaname:n sequencename:n sequenceowner:n data_type start_value:l min_value:l max_value:l increment_by:l "
        "cycle:b cache_size:l last_value:l",
        _sequences,
    ),
}
