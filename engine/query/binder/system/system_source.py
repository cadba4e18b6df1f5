"""A `CatalogSource` whose objects are the system relations themselves.

They form a dictionary of their own, so the functions that list a user's tables list them too. That dictionary never
changes. Its rows are therefore built once per process, and not after each DDL.
"""

from functools import cache, lru_cache

from exdbsql.engine.query.binder.system.catalog_source import BoundSource
from exdbsql.schema.base.persistent_map import PersistentMap
from exdbsql.schema.base.stored_names import split_name, stored_name
from exdbsql.schema.catalogs.declarations import relations_in, system_relations
from exdbsql.schema.model.access import PUBLIC, SUPERUSER, Access, Acl, Grant, ObjectKey, initial_acl
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.row_types import system_columns
from exdbsql.schema.model.search_path import Names, SearchPath
from exdbsql.schema.model.table import Column, Table, TableKind, View
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.standard_domains import STANDARD_DOMAINS


class _SystemSource(BoundSource):
    """A system view has declared columns and no query."""

    def view_columns(self, name: str) -> tuple[Column, ...]:
        _, schema, own = split_name(name)
        return system_columns(relations_in(schema)[own])

    def query_sql(self, name: str) -> str:
        return ""


@cache
def _dictionary() -> Dictionary:
    tables, views, lists = {}, {}, {}
    readable = Acl(SUPERUSER, initial_acl("table", SUPERUSER).grants | {Grant(PUBLIC, "SELECT", SUPERUSER)})
    for one in system_relations().values():
        name = stored_name("", one.schema, one.name)
        if one.kind == "table":
            tables[name] = Table(one.oid, name, TableKind.LOCAL, system_columns(one))
        else:
            views[name] = View(name, "SELECT")
        if not one.is_restricted:
            lists[ObjectKey(one.kind, name)] = readable
    access = Access(objects=PersistentMap(lists))
    types: dict[str, SqlType] = {one.name: one for one in STANDARD_DOMAINS.values()}
    return Dictionary(
        types=PersistentMap(types), tables=PersistentMap(tables), views=PersistentMap(views), access=access
    )


@lru_cache(maxsize=8)
def system_source(database: str, is_owner: bool) -> BoundSource:
    """The system relations, as their owner or another role sees them in a database of this name."""
    path = SearchPath(user=SUPERUSER if is_owner else PUBLIC, default_database=database)
    return _SystemSource(Names(_dictionary(), path))
