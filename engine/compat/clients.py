"""The dictionary in a form that the clients of all releases read."""

from collections.abc import Callable
from typing import Any

from exdbsql.engine.compat.inventories.gate import value_forms
from exdbsql.engine.compat.inventories.inventory import OF_LEVEL_2, OF_LEVEL_4
from exdbsql.schema.dictionary_wire import visible_parts_to_wire
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import RESERVED_DATABASES
from exdbsql.schema.model.entries.wire import index_to_wire, table_to_wire, type_to_wire
from exdbsql.schema.model.objects.conflict_policy import NO_POLICY
from exdbsql.schema.model.objects.table import IndexDef, Table
from exdbsql.schema.model.table_rules import without_includes
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import persistent
from exdbsql.schema.types.domain_types import SESSION_ZONE, Domain, base_and_domain
from exdbsql.schema.types.nested_types import is_plain_domain
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import CHAR, TEXT, SqlType, array_of
from exdbsql.schema.types.type_names import unreserved_folder


def dictionary_for_client(dictionary: Dictionary) -> dict[str, Any]:
    """The wire form for any client. What a client of level 2 cannot read goes under a key that it ignores."""
    routines = {
        name: tuple(replace(one, qualifiers=()) for one in group) for name, group in dictionary.routines.items()
    }
    late = {name: one for name, one in dictionary.tables.items() if one.has_late_constraints}
    tables = dictionary.tables.updated({name: replace(one, has_late_constraints=False) for name, one in late.items()})
    dictionary = replace(dictionary, routines=persistent(routines), tables=tables)  # A client runs no routine or plan.
    packed, newer = _for_level_1(dictionary), {}
    packed |= {key: _without_zones(part) for key, part in packed.items() if key.endswith(("types", "tables"))}
    definitions = *dictionary.types.values(), *dictionary.tables.values(), *dictionary.indexes.values()
    forms = set(value_forms(OF_LEVEL_2, definitions))
    if forms:
        newer = {key: packed.pop(key) for key in list(packed) if key.startswith("declared_")}
    if any(any(OF_LEVEL_2.unknown_fields(view)) for view in dictionary.views.values()):
        newer["views"], packed["views"] = packed["views"], [view[:3] for view in packed["views"]]
    for part in ("routines", "triggers"):
        is_newer = [any(value_forms(OF_LEVEL_2, group)) for _, group in sorted(getattr(dictionary, part).items())]
        if any(is_newer):
            newer[part] = packed[part]
            packed[part] = [group for group, hides in zip(newer[part], is_newer, strict=True) if not hides]
    key = "newer"  # Level 3 reads this key, and level 4 also "newest".
    if forms and any(value_forms(OF_LEVEL_4, definitions)):
        key = "latest"
    elif forms & {"Column.is_virtual", "UniqueKey.include", "type point", "type box"}:
        key = "newest"
    return {**packed, key: newer} if newer else packed


def _without_zones(packed: Any) -> Any:
    """Tables or types without the marks of their checks, at any depth. A client evaluates no check."""
    match packed:
        case [str(), str(), bool(), mark] if mark == SESSION_ZONE:
            return packed[:-1]
        case list():
            return list(map(_without_zones, packed))
    return packed


def _for_level_1(dictionary: Dictionary) -> dict[str, Any]:
    """The oldest clients get simpler types, tables and indexes. Later ones prefer those under the keys "declared_"."""
    indexes = {name: one.with_padding(is_ignored=False) for name, one in sorted(dictionary.indexes.items())}
    hidden: dict[str, Any] = dict.fromkeys(("common_settings", "database_flags", "database_ctypes"), persistent({}))
    packed = visible_parts_to_wire(replace(dictionary, indexes=persistent(indexes), **hidden))
    if (databases := sorted(set(dictionary.databases).difference(RESERVED_DATABASES))) != [""]:
        packed["databases"] = {name: {} for name in databases}
    types = [one for _, one in sorted(dictionary.types.items())]
    tables = [replace(one, enforces_references=True) for _, one in sorted(dictionary.tables.items())]
    forms: list[tuple[str, Callable[[Any], Any], list[Any], list[Any]]] = [
        ("types", type_to_wire, types, [one for one in types if not _is_text(one)]),
        ("tables", table_to_wire, tables, list(map(_simple_table, tables))),
        ("indexes", index_to_wire, list(indexes.values()), list(map(_simple_index, indexes.values()))),
    ]
    for part, to_wire, declared, simple in forms:
        if simple != declared:
            packed[f"declared_{part}"] = packed[part]
        packed[part] = list(map(to_wire, simple))
    return packed


def _is_text(t: SqlType) -> bool:
    """Whether released clients lack a type, so that they get its values as text or as those of its base."""
    if isinstance(t, Domain) and not is_plain_domain(t):
        return True
    base = base_and_domain(t)[0]
    inner = base.element or base
    return (
        inner.is_composite
        or isinstance(inner, RangeType)
        or inner.is_oid_alias
        or inner == CHAR
        or (not inner.is_enum and bool(listing("types", inner.name) or unreserved_folder(inner.name)))
    )


def _simple_table(table: Table) -> Table:
    """The table with the column types and options that released clients see."""
    columns = tuple(
        replace(one, type=array_of(TEXT) if one.type.is_array else TEXT, domain=None)
        if _is_text(one.type)
        else replace(one, domain=None)
        if one.domain and not is_plain_domain(one.domain)
        else one
        for one in table.columns
    )
    return replace(
        without_includes(table),
        columns=tuple(replace(one, is_virtual=False) for one in columns),
        storage="auto",
        on_conflict=NO_POLICY,
        strict_conflicts=False,
        on_error="abort",
        counters=(),
        partition_key=None,
        partition_of=None,
    )


def _simple_index(index: IndexDef) -> IndexDef:
    """The index without its method, its collations and its EXCLUDE operators."""
    simple = index.as_btree().without_inert_collations()
    columns = tuple(replace(one, collation=None, key_rule=None) for one in simple.columns)
    return replace(simple, columns=columns, exclusion=None)
