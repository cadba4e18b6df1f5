"""Prints a dictionary as a DDL script in dependency order.

The order is databases, schemas, extensions, types, sequences, tables with their indexes, sequence owners, views, triggers and
comments. A table follows the tables that it references. Foreign keys that close a cycle are added at the end.

Nodes and data directories of all releases compare the digest of this script, so its order cannot change.

A routine comes as early as its types allow, and before the objects that call it. A body in standard form that names
other objects could close a cycle. Such a routine is first created with an empty body, and replaced at the end.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from exdbsql.schema.lexer.identifiers import quote_name, quote_names, quote_text
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, sibling_name, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import routine_constant_term, structural_terms, textual_terms
from exdbsql.schema.model.entries.lookups import Term
from exdbsql.schema.model.entries.oids import RESERVED_DATABASES
from exdbsql.schema.model.names.named_routines import named_objects
from exdbsql.schema.model.objects.event_triggers import event_trigger_sql
from exdbsql.schema.model.objects.extensions import create_extension_sql
from exdbsql.schema.model.objects.publications import IDENTITY_KINDS
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.schema_objects import object_sql
from exdbsql.schema.model.objects.table import ForeignKey, Table, TableKind, View
from exdbsql.schema.model.objects.text_search import search_sql
from exdbsql.schema.model.partitioning.partition_members import row_triggers
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.printing.printer import (
    add_foreign_key_sql,
    attachment_sql,
    comment_sql,
    create_sequence_sql,
    create_table_sql,
    create_type_sql,
    create_view_sql,
    row_security_sql,
    sequence_owner_sql,
)
from exdbsql.schema.model.printing.routine_printer import (
    create_routine_sql,
    routine_comment_sql,
    trigger_sql,
    unenforced_references_sql,
)
from exdbsql.schema.model.published import members_of
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.model.text.references import references_in
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.nested_types import user_types
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.versioning.overrides import former_rules, has_current_rules


class Item(NamedTuple):
    """The statements that create an entry. With an empty `part`, they only need all earlier items.

    An item of a routine creates only the `overloads`.
    """

    sql: str
    part: str = ""
    name: str = ""
    overloads: tuple[Routine, ...] = ()


def _with_routines_sql(dictionary: Dictionary, items: list[Item]) -> list[Item]:
    """The statements of the items and of the routines, in an order in which a session accepts them."""
    if not dictionary.routines:
        return items
    routines = sorted(
        (one for group in dictionary.routines.values() for one in group if not one.is_constructor),
        key=lambda one: one.key.name,
    )
    indexed = _indexed_routines(dictionary) if has_current_rules() else ()
    early = [one if one.name in indexed else _without_cycle(dictionary, one) for one in routines]
    everything = [Item(f"{create_routine_sql(one)};", "routines", one.name, (one,)) for one in early] + items
    places: dict[tuple[bool, str], list[int]] = {}
    for at, item in enumerate(everything):
        places.setdefault((item.part == "routines", item.name), []).append(at)
        if item.part == "types" and isinstance(made := dictionary.types[item.name], RangeType):
            for member in (
                (False, made.partner_name),
                (True, sibling_name(made.name, made.partner_name)),
                (True, made.name),
            ):
                places.setdefault(member, []).append(at)

    def needed(terms: list[Term]) -> set[int]:
        return {at for term in terms if len(term) > 1 for at in places.get((term[0] == "routine", term[1]), ())}

    needs = [needed(_terms(one)) - {at} for at, one in enumerate(early)]
    for at, item in enumerate(items, len(early)):
        indexes = [("indexes", one.name) for one in dictionary.indexes_of(item.name)]
        terms = [term for entry in ((item.part, item.name), *indexes) for term in dictionary.terms_of(*entry)]
        needs.append({one for one in needed(terms) if one < at} if item.part else set(range(len(early), at)))
    script = [everything[at] for at in in_order(needs, len(early))]
    pairs = zip(routines, early, strict=True)
    script += [Item(f"{create_routine_sql(one, or_replace=True)};") for one, first in pairs if one is not first]
    return script + [Item(f"{sql};") for one in routines for sql in routine_comment_sql(one)]


def _terms(routine: Routine) -> list[Term]:
    found = (term for of in (structural_terms, textual_terms) for term in of("routines", routine.name, (routine,)))
    return [term for term in found if term[0] != "schema"]


def _indexed_routines(dictionary: Dictionary) -> set[str]:
    """The routines that indexes may call. They read no tables, and their bodies cannot be replaced later."""
    called = [name for name in dictionary.routines if any(dictionary.references.keys(("routine", name), "indexes"))]
    return {*called, *named_objects(dictionary, (one for name in called for one in dictionary.routines[name]))[0]}


def _without_cycle(dictionary: Dictionary, routine: Routine) -> Routine:
    if routine.body_form == "string":
        return routine
    terms = textual_terms("routines", routine.name, (replace(routine, arguments=()),))
    # Releases had no terms for these constants, and the digest must not change.
    ignored = {routine_constant_term(one.parts[-1]) for one in references_in(routine.body) if one.kind == "routine"}
    is_dependent = any(word != "routine" or name in dictionary.routines for word, name in set(terms) - ignored)
    return replace(routine, body="", body_form="string") if is_dependent else routine


def in_order(needs: list[set[int]], routines: int) -> Iterator[int]:
    """Each position after those that it needs. A call needs all overloads, so one that is no routine breaks a cycle."""
    waiting = dict(enumerate(needs))
    while waiting:
        before = len(waiting)
        for at, needed in list(waiting.items()):
            if not any(one in waiting for one in needed):
                del waiting[at]
                yield at
        if len(waiting) == before:
            del waiting[first := next((at for at in waiting if at >= routines), min(waiting))]
            yield first


def triggers_sql(dictionary: Dictionary) -> list[str]:
    """The statements for all triggers and policies, and for the tables whose foreign keys are disabled."""
    found = [sql for _, table in sorted(dictionary.tables.items()) for sql in unenforced_references_sql(table)]
    of_copies: list[str] = []
    for name, group in sorted(dictionary.triggers.items()):
        table = dictionary.tables.get(name)
        copied = row_triggers(dictionary, table.partition_of.parent) if table and table.partition_of else {}
        for trigger in group:
            create, *changes = trigger_sql(trigger, only=table is not None and table.partition_key is not None)
            if trigger.name in copied:
                of_copies += changes
            else:
                found += [create, *changes]
    found += of_copies
    found += [sql for entry in sorted(dictionary.policies.items()) for sql in row_security_sql(*entry)]
    return [f"{sql};" for sql in found]


def canonical_sql(dictionary: Dictionary, *, explicit: Collection[str] = ()) -> str:
    """The script that nodes compare. It omits ``strict_conflicts = false`` unless ``explicit`` names it."""
    with former_rules():  # The text omits the default names of all versions that compare its digest.
        return "\n\n".join(dictionary_sql(dictionary, explicit=explicit))


def dictionary_sql(
    dictionary: Dictionary,
    *,
    with_triggers: bool = True,
    reordered: Callable[[list[Item]], list[Item]] = list,
    explicit: Collection[str] = (),
) -> list[str]:
    """The statements of the script; one text may hold several that belong together.

    `explicit` has the parameters that each DISTRIBUTED table states even with their usual values.
    """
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
    shared = shared_constraint_names(dictionary)
    for table in ordered:
        stated = {*shared, *explicit} if explicit and table.kind is TableKind.DISTRIBUTED else shared
        sql = create_table_sql(table, dictionary.indexes_of(table.name), identities.values(), stated)
        absent.remove(table.name)
        items += [Item(sql, "tables", table.name), *_types_sql(types, absent)]
    items += [Item(f"{add_foreign_key_sql(dictionary.tables[name], key, shared)};") for name, key in later]
    items += [Item(f"{sequence_owner_sql(made)};") for made in free if made.owned_by is not None]
    materialized = {name: View(name, t.query) for name, t in dictionary.tables.items() if t.query is not None}
    for view in _views_in_order({**dictionary.views, **materialized}):
        if view.name in materialized:
            sql = create_table_sql(dictionary.tables[view.name], dictionary.indexes_of(view.name))
            items.append(Item(sql, "tables", view.name))
        else:
            items.append(Item(f"{create_view_sql(view)};", "views", view.name))
    script = _namespaces_sql(dictionary) + list(map(object_sql, sorted(dictionary.collations.values())))
    script += map(search_sql, sorted(dictionary.search_dictionaries.values()))
    script += map(search_sql, sorted(dictionary.search_configurations.values()))
    script += [item.sql for item in reordered(_with_routines_sql(dictionary, items))]
    script += list(map(object_sql, sorted(dictionary.statistics.values())))
    script += [sql for table in deepest_first(dictionary, ordered) for sql in attachment_sql(table)]
    script += triggers_sql(dictionary) if with_triggers else ()
    script += publications_sql(dictionary) if with_triggers and dictionary.publications else ()
    comments = sorted(dictionary.comments.items(), key=lambda item: (item[0].kind, item[0].name, item[0].part))
    script += [f"{comment_sql(key, text)};" for key, text in comments]
    return script + [
        sql for one in sorted(dictionary.event_triggers.values()) if with_triggers for sql in event_trigger_sql(one)
    ]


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
    created = sorted(set(dictionary.databases).difference(RESERVED_DATABASES))
    locales = {name: f" TEMPLATE template0 LOCALE '{ctype}'" for name, ctype in dictionary.database_ctypes.items()}
    script = [f"CREATE DATABASE {quote_name(name)}{locales.get(name, '')};" for name in created if name]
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


def identity_sql(dictionary: Dictionary, table: str) -> Iterator[str]:
    """The statement for a table whose replica identity is not the default."""
    if table in dictionary.replica_identities:
        kind, index = dictionary.replica_identities[table]
        words = IDENTITY_KINDS["n" if kind == "i" and not index else kind].upper()
        name = f" {quote_name(bare_name(index))}" if index else ""
        yield f"ALTER TABLE {quote_name(table)} REPLICA IDENTITY {words}{name};"


def publications_sql(dictionary: Dictionary, spelled: Callable[[str], str] = str) -> Iterator[str]:
    """The statements for all replica identities and publications. `spelled` gets the names that have no schema."""
    for table in sorted(dictionary.replica_identities):
        yield from identity_sql(dictionary, table)
    for key, one in sorted(dictionary.publications.items()):
        name = f"PUBLICATION {quote_name(spelled(stored_schema(split_name(key)[0], bare_name(key))))}"
        options = f"publish = '{', '.join(one.actions)}'" + ", publish_via_partition_root = true" * one.via_root
        yield f"CREATE {name}{' FOR ALL TABLES' * one.all_tables} WITH ({options});"
        for _, table, columns, where in members_of(dictionary, "published_tables", key).values():
            clauses = f" ({quote_names(columns)})" * bool(columns) + f" WHERE ({where})" * bool(where)
            yield f"ALTER {name} ADD TABLE {quote_name(table)}{clauses};"
        for schema in members_of(dictionary, "published_schemas", key):
            yield f"ALTER {name} ADD TABLES IN SCHEMA {quote_name(spelled(schema))};"
        if one.comment:
            yield f"COMMENT ON {name} IS {quote_text(one.comment)};"


def shared_constraint_names(dictionary: Dictionary) -> set[str]:
    """The names that constraints of several tables have. A script spells them, or the later one would get a number."""
    names = (name for table in dictionary.tables.values() for name in table.constraint_names if name)
    return {name for name in names if has_current_rules() and len(dictionary.tables_with_constraint(name)) > 1}
