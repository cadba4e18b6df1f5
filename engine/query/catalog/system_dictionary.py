"""The system relations as a dictionary of their own, so that the functions that list a user's tables list them too.

That dictionary never changes. Its catalog rows are therefore built once per process, and not after each DDL.
"""

from functools import cache

from exdbsql.schema.catalogs.declarations import system_relations
from exdbsql.schema.lexer.stored_names import stored_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.access import (
    PUBLIC,
    STATISTICS_VIEWS,
    SUPERUSER,
    Access,
    Acl,
    Grant,
    ObjectKey,
    initial_acl,
)
from exdbsql.schema.model.objects.row_types import system_columns
from exdbsql.schema.model.objects.table import Table, TableKind, View
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.standard_domains import STANDARD_DOMAINS


@cache
def system_dictionary(new: type[Dictionary]) -> Dictionary:
    """The tables, views and domains of both system schemas, with their privileges."""
    tables, views, lists = {}, {}, {}
    initial = initial_acl("table", SUPERUSER).grants
    for one in system_relations().values():
        name = stored_name("", one.schema, one.name)
        if one.kind == "table":
            tables[name] = Table(one.oid, name, TableKind.LOCAL, system_columns(one))
        else:
            views[name] = View(name, "SELECT")
        if not one.is_restricted or name in STATISTICS_VIEWS:
            reader = "pg_read_all_stats" if one.is_restricted else PUBLIC
            lists[ObjectKey(one.kind, name)] = Acl(SUPERUSER, initial | {Grant(reader, "SELECT", SUPERUSER)})
    access = Access(objects=PersistentMap(lists))
    types: dict[str, SqlType] = {one.name: one for one in STANDARD_DOMAINS.values()}
    return new(types=PersistentMap(types), tables=PersistentMap(tables), views=PersistentMap(views), access=access)
