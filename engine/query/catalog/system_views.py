"""Builds the views of ``pg_catalog`` that list relations."""

from functools import partial
from typing import Any

from exdbsql.engine.query.catalog.definitions import index_sql
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.schema.changes.entries import security_of
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.table import Sequence


def _owned(source: CatalogSource, kind: str, name: str) -> tuple[str, str, str]:
    return source.schema(name), bare_name(name), source.access.acl(ObjectKey(kind, name)).owner


def pg_tables(source: CatalogSource) -> Rows:
    """The rows of ``pg_tables``."""
    for name, table in source.tables.items():
        if table.query is None:
            flags = bool(source.table_indexes[name]), False, name in source.triggered_relations
            yield *_owned(source, "table", name), None, *flags, security_of(source.dictionary, name).is_enabled


def pg_matviews(source: CatalogSource) -> Rows:
    """The rows of ``pg_matviews``."""
    for name, table in source.tables.items():
        if table.query is not None:
            flags = bool(source.table_indexes[name]), table.is_populated
            yield *_owned(source, "table", name), None, *flags, source.query_sql(name)


def pg_views(source: CatalogSource) -> Rows:
    """The rows of ``pg_views``."""
    for name in source.views:
        yield *_owned(source, "view", name), source.query_sql(name) or None


def pg_indexes(source: CatalogSource) -> Rows:
    """The rows of ``pg_indexes``."""
    for name, index in source.indexes.items():
        yield source.schema(name), bare_name(index.table), bare_name(name), None, index_sql(source, index)


def _last_value(source: CatalogSource, sequence: Sequence, transaction: Any) -> int | None:
    user, key = transaction.given_values.current_user, ObjectKey("sequence", sequence.name)
    value, is_called = transaction.sequences.position(sequence)
    is_allowed = sequence.id < 0 or any(source.access.allows(user, key, one) for one in ("SELECT", "USAGE"))
    return value if is_called and is_allowed else None


def pg_sequences(source: CatalogSource) -> Rows:
    """The rows of ``pg_sequences``."""
    for name, s in source.sequences.items():
        options = s.start, s.minimum, s.maximum, s.increment, s.cycle, s.cache
        yield *_owned(source, "sequence", name), s.type.name, *options, partial(_last_value, source, s)
