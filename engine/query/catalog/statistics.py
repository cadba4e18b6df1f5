"""Builds the statistics views that list tables, indexes and sequences. Their counters are not measured, and are NULL.

``pg_stat_all_tables`` and ``pg_stat_user_tables`` have measured columns, so a session computes them
(:mod:`exdbsql.engine.query.functions.monitoring_functions`).
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView
from exdbsql.schema.base.stored_names import bare_name

_Objects = Callable[[CatalogSource], Iterable[tuple[Any, ...]]]
_RELATION: Final = "relid:o schemaname:n relname:n"
_INDEX: Final = "relid:o indexrelid:o schemaname:n relname:n indexrelname:n"


def _named(source: CatalogSource, names: Iterable[str]) -> Iterator[tuple[Any, ...]]:
    return ((source.oid_of.relation(name), source.schema(name), bare_name(name)) for name in names)


def _tables(source: CatalogSource) -> Iterator[tuple[Any, ...]]:
    return _named(source, source.tables)


def _sequences(source: CatalogSource) -> Iterator[tuple[Any, ...]]:
    return _named(source, source.sequences)


def _indexes(source: CatalogSource) -> Iterator[tuple[Any, ...]]:
    for name, index in source.indexes.items():
        yield (
            source.oid_of.relation(index.table),
            source.oid_of.relation(name),
            source.schema(name),
            bare_name(index.table),
            bare_name(name),
        )


def _views(pattern: str, key: str, objects: _Objects, counters: str) -> dict[str, SystemView]:
    """The views for all objects, those of users and those of the system. The catalogs are not stored, so they have none."""

    def rows(source: CatalogSource) -> Rows:
        return [(*one, *[None] * len(counters.split())) for one in objects(source)]

    layout = " ".join([key, *(f"{name}:l" for name in counters.split())])
    scopes = {"all": SystemView(layout, rows), "user": SystemView(layout, rows), "sys": SystemView(layout)}
    return {pattern.format(scope): view for scope, view in scopes.items()}


_ACCESSES: Final = "seq_scan seq_tup_read idx_scan idx_tup_fetch n_tup_ins n_tup_upd n_tup_del n_tup_hot_upd"
_BLOCKS: Final = " ".join(f"{part}_blks_read {part}_blks_hit" for part in ("heap", "idx", "toast", "tidx"))
RELATIONS: Final = {
    **_views("pg_stat_xact_{}_tables", _RELATION, _tables, _ACCESSES),
    **_views("pg_stat_{}_indexes", _INDEX, _indexes, "idx_scan idx_tup_read idx_tup_fetch"),
    **_views("pg_statio_{}_tables", _RELATION, _tables, _BLOCKS),
    **_views("pg_statio_{}_indexes", _INDEX, _indexes, "idx_blks_read idx_blks_hit"),
    **_views("pg_statio_{}_sequences", _RELATION, _sequences, "blks_read blks_hit"),
    "pg_stat_sys_tables": SystemView(
        f"{_RELATION} {':l '.join(_ACCESSES.split())}:l n_live_tup:l n_dead_tup:l n_mod_since_analyze:l "
        "n_ins_since_vacuum:l last_vacuum:t last_autovacuum:t last_analyze:t last_autoanalyze:t vacuum_count:l "
        "autovacuum_count:l analyze_count:l autoanalyze_count:l"
    ),
}
