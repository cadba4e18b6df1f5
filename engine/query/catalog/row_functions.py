"""Calls the function that a declaration names, and completes its rows."""

from collections.abc import Callable, Iterator
from functools import cache
from operator import attrgetter
from pkgutil import resolve_name
from typing import Any

from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.engine.query.functions.identifier_casts import routine_oid
from exdbsql.schema.catalogs.declarations import SystemColumn, SystemRelation, relations_in
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import BOOLEAN, REGPROC, XID

Tuples = list[tuple[Any, ...]]


@cache
def row_function(path: str) -> Callable[..., Rows]:
    """Import the function of `SystemRelation.rows` or `SystemRelation.live`."""
    module, _, name = (path if path.startswith("exdbsql.") else f"{__package__}.{path}").rpartition(".")
    function: Callable[..., Rows] = resolve_name(f"{module}:{name}")
    return function


def source_rows(relation: SystemRelation, source: CatalogSource) -> Tuples:
    """The rows of a relation that has `rows`. Callable values remain."""
    return _completed(relation, row_function(relation.rows)(source))


def live_rows(relation: SystemRelation, source: CatalogSource, transaction: Any) -> Tuples:
    """The rows of a relation that has `live`."""
    return _completed(relation, row_function(relation.live)(source, transaction))


def session_rows(relation: SystemRelation, settings: Any, *arguments: object) -> Iterator[tuple[Any, ...]]:
    """The rows of a relation that has `session`. The method's values are converted to the types of the columns."""
    if settings is None or settings.activity is None:
        raise NotSupportedError("session information is not available in this context")
    rows = attrgetter(relation.session)(settings)(*arguments)
    return (tuple(one.type.coerce(row.get(one.name)) for one in relation.attributes) for row in rows)


def named_rows(name: str, source: CatalogSource) -> Iterator[dict[str, Any]]:
    """The rows of a relation of pg_catalog, by column name, for a relation that is derived from it."""
    relation = relations_in("pg_catalog")[name]
    return (dict(zip(_omitted_values(relation), row, strict=True)) for row in source_rows(relation, source))


def _completed(relation: SystemRelation, rows: Rows) -> Tuples:
    """A row by name may omit columns, and may have values for other relations. A regproc may be given by name."""
    omitted = _omitted_values(relation)
    made = [tuple((omitted | row).values())[: len(omitted)] if isinstance(row, dict) else row for row in yielding(rows)]
    places = _routine_places(relation)
    return [_with_routine_oids(row, places) for row in yielding(made)] if places else made


@cache
def _routine_places(relation: SystemRelation) -> list[int]:
    return [at for at, column in enumerate(relation.attributes) if column.type == REGPROC]


def _with_routine_oids(row: tuple[Any, ...], places: list[int]) -> tuple[Any, ...]:
    values = list(row)
    for at in places:
        if isinstance(values[at], str):
            values[at] = routine_oid(values[at])
    return tuple(values)


@cache
def _omitted_values(relation: SystemRelation) -> dict[str, Any]:
    return {column.name: _zero(column) if column.not_null else None for column in relation.attributes}


def _zero(column: SystemColumn) -> object:
    return False if column.type == BOOLEAN else 0 if column.type.is_integer or column.type in (REGPROC, XID) else None
