"""Prints a dictionary as a DDL script in dependency order.

The order is databases, schemas, extensions, types, sequences, tables with their indexes, sequence owners, views, triggers and
comments. A table follows the tables that it references. Foreign keys that close a cycle are added at the end.
:mod:`exdbsql.schema.model.routine_script` places the routines.

Nodes and data directories of all releases compare the digest of this script, so its order cannot change.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.extensions import create_extension_sql
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.schema_objects import object_sql
from exdbsql.schema.model.objects.table import ForeignKey, Table, View
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.printing.printer import (
    add_foreign_key_sql,
    attachment_sql,
    comment_sql,
    create_sequence_sql,
    create_table_sql,
    create_type_sql,
    create_view_sql,
    sequence_owner_sql,
)
from exdbsql.schema.model.publication_printer import publications_sql
from exdbsql.schema.model.routine_script import Item, triggers_sql, with_routines_sql
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.nested_types import user_types
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType


def dictionary_sql(
    dictionary: Dictionary, *, with_triggers: bool = True, reordered: Callable[[list[Item]], list[Item]] = list
) -> list[str]:
    """The statements of the script; one text may hold several that belong together."""
    identities = {
        s.name: s
        for s in dictionary.sequences.values()
        if s.owned_by and dictionary.tables[s.owned_by[0]].column(s.owned_by[1]).identity is not None
    }
    free = [made for name, made in sorted(dictionary.sequences.items()) if name not in identities]
    types = {
        name: t for name, t in sorted(dictionary.types.items()) if not (isinstance(t, RangeType) and t.is_multirange)
    }
    absent = set(dictionary.tables)
    items = _types_sql(types, absent)
    items += [Item(f"{create_sequence_sql(made)};", "sequences", made.name) for made in free]
    ordered, later = tables_in_order({name: t for name, t in dictionary.tables.items() if t.query is None})
    for table in ordered:
        sql = create_table_sql(table, dictionary.indexes_of(table.name), identities.values())
        absent.remove(table.name)
        items += [Item(sql, "tables", table.name), *_types_sql(types, absent)]
    items += [Item(f"{add_foreign_key_sql(dictionary.tables[name], key)};") for name, key in later]
    items += [Item(f"{sequence_owner_sql(made)};") for made in free if made.owned_by is not None]
    materialized = {name: View(name, t.query) for name, t in dictionary.tables.items() if t.query is not None}
    for view in _views_in_order({**dictionary.views, **materialized}):
        if view.name in materialized:
            sql = create_table_sql(dictionary.tables[view.name], dictionary.indexes_of(view.name))
            items.append(Item(sql, "tables", view.name))
        else:
            items.append(Item(f"{create_view_sql(view)};", "views", view.name))
    script = _namespaces_sql(dictionary) + list(map(object_sql, sorted(dictionary.collations.values())))
    script += [item.sql for item in reordered(with_routines_sql(dictionary, items))]
    script += list(map(object_sql, sorted(dictionary.statistics.values())))
    script += [sql for table in deepest_first(dictionary, ordered) for sql in attachment_sql(table)]
    script += triggers_sql(dictionary) if with_triggers else ()
    script += publications_sql(dictionary) if with_triggers and dictionary.publications else ()
    comments = sorted(dictionary.comments.items(), key=lambda item: (item[0].kind, item[0].name, item[0].part))
    return script + [f"{comment_sql(key, text)};" for key, text in comments]


def _types_sql(waiting: dict[str, SqlType], absent: set[str]) -> list[Item]:
    """Take the types that need no row type of an `absent` table. A type follows those that it may name."""
    ready = [made for made in waiting.values() if absent.isdisjoint(_row_types(made))]
    ready.sort(key=lambda made: (len(list(user_types(made))), not made.is_enum))
    return [Item(f"{create_type_sql(waiting.pop(made.name))};", "types", made.name) for made in ready]


def _row_types(declared: SqlType) -> set[str]:
    found = user_types(declared)
    return {relation_of(one.name) for one in found if isinstance(one, Composite) and one.source == "table"}


def _has_types(table: Table, waiting: Mapping[str, Table]) -> bool:
    return not any(name in waiting for column in table.columns for name in _row_types(column.type))


def _namespaces_sql(dictionary: Dictionary) -> list[str]:
    implied = {stored_schema(name, PUBLIC_SCHEMA) for name in dictionary.databases}
    script = [f"CREATE DATABASE {quote_name(name)};" for name in sorted(dictionary.databases) if name]
    script += [f"DROP SCHEMA {quote_name(name)};" for name in sorted(implied - dictionary.schemas)]
    script += [f"CREATE SCHEMA {quote_name(name)};" for name in sorted(dictionary.schemas - implied)]
    return script + [sql for _, one in sorted(dictionary.extensions.items()) for sql in create_extension_sql(one)]


def deepest_first(dictionary: Dictionary, tables: Iterable[Table]) -> list[Table]:
    """The tables in their order, except that partitions precede their parents."""
    return sorted(tables, key=lambda table: -len(ancestors_of(dictionary, table)))


def tables_in_order(tables: Mapping[str, Table]) -> tuple[list[Table], list[tuple[str, ForeignKey]]]:
    """Parents before children, else by name; and the foreign keys that had to be taken out of rings."""
    waiting = dict(sorted(tables.items()))
    ordered: list[Table] = []
    later: list[tuple[str, ForeignKey]] = []
    while waiting:
        ready = (n for n, t in waiting.items() if not _missing_parents(t, waiting) and _has_types(t, waiting))
        name = next((one for one in ready if not _awaits_partitions(waiting[one], waiting)), None)
        if name is None:  # a ring: the first table leaves out what cannot be there yet
            name, table = next(item for item in waiting.items() if _has_types(item[1], waiting))
            missing = _missing_parents(table, waiting)
            later += [(name, key) for key in table.foreign_keys if key.parent in missing]
            waiting[name] = replace(table, foreign_keys=tuple(k for k in table.foreign_keys if k.parent not in missing))
        ordered.append(waiting.pop(name))
    return ordered, later


def _awaits_partitions(table: Table, waiting: Mapping[str, Table]) -> bool:
    """The rows of the partitions must be loaded before those that reference the table."""
    places = (one.partition_of for one in waiting.values())
    return table.partition_key is not None and any(place and place.parent == table.name for place in places)


def _missing_parents(table: Table, waiting: Mapping[str, Table]) -> set[str]:
    return {key.parent for key in table.foreign_keys if key.parent in waiting and key.parent != table.name}


def _views_in_order(views: Mapping[str, View]) -> list[View]:
    """Views after those that they read, else by name."""
    waiting = dict(sorted(views.items()))
    ordered = []
    while waiting:
        name = next(n for n, view in waiting.items() if not read_relations(view.query) & waiting.keys())
        ordered.append(waiting.pop(name))
    return ordered
