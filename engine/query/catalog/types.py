"""Builds the catalog relations that describe types, and names types by OID."""

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from typing import Any, Final

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.definitions import column_expression
from exdbsql.engine.query.catalog.directory import Trait
from exdbsql.engine.query.catalog.schema_objects import collation_oid, collation_rows
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, row
from exdbsql.schema.catalogs.declarations import SystemRelation, system_row_types
from exdbsql.schema.extensions.manifests import Manifest
from exdbsql.schema.lexer.identifiers import array_type_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.entries.oids import FIRST_USER_OID
from exdbsql.schema.model.names.routine_lookup import difference_function
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.objects.table import Column
from exdbsql.schema.types.collations import is_collation
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.registry import TYPES, TypeDefinition
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.standard_domains import STANDARD_DOMAIN_NAMES, STANDARD_DOMAIN_OIDS
from exdbsql.schema.types.type_names import unreserved_folder
from exdbsql.schema.types.value_size import memory_size

_IO_COLUMNS: Final = {"typinput": "in", "typoutput": "out", "typreceive": "recv", "typsend": "send"}
_TYPE_KINDS: Final = {"P": "p", "X": "p", "E": "e", "C": "c", "R": "r"}


def _with_array(t: TypeDefinition, **more: Any) -> list[dict[str, Any]]:
    category, align, storage = tuple(t.layout)
    is_multirange = t.subtype is not None and TYPES.by_name[t.subtype].subtype is not None
    base = row(
        oid=t.oid, typname=t.short_name, typnamespace=11, typowner=oids.OWNER, typlen=t.length,
        typbyval=t.length in (1, 2, 4, 8), typtype="m" if is_multirange else _TYPE_KINDS.get(category, "b"), typcategory=category,
        typispreferred=t.is_preferred, typisdefined=True, typdelim=t.delimiter, typelem=t.element_oid, typarray=t.array_oid,
        typalign=align, typstorage=storage, typtypmod=-1, typcollation=t.collation_oid,
        **{column: t.io_function(suffix) for column, suffix in _IO_COLUMNS.items()},
    ) | more  # fmt: skip
    differences = row(
        oid=t.array_oid, typname=array_type_name(t.short_name), typlen=-1, typbyval=False, typtype="b", typcategory="A",
        typispreferred=False, typrelid=0, typsubscript="array_subscript_handler", typelem=t.oid, typarray=0,
        typalign="d" if align == "d" else "i", typstorage="x", typacl=None,
        **{column: f"array_{suffix}" for column, suffix in _IO_COLUMNS.items()},
    )  # fmt: skip
    return [base, base | differences] if t.array_oid else [base]


def _row_types(source: CatalogSource) -> Iterator[dict[str, Any]]:
    for name in (*source.tables, *source.views):
        t = TypeDefinition(
            name, bare_name(name), *source.oid_of.row_types(name), -1, "Cdx", memory_size, io_prefix="record_"
        )
        owner = roles.owner_id(source.access, ObjectKey("view" if name in source.views else "table", name))
        yield from _with_array(
            t, typnamespace=source.namespace(name), typowner=owner, typrelid=source.oid_of.relation(name)
        )


def type_rows(source: CatalogSource) -> list[dict[str, Any]]:
    """The rows of pg_type."""
    found = []
    for t, folder in source.registered_types.items():
        found += _with_array(t, typnamespace=source.namespace_oid(source.folders[folder]))
    for name in source.types:
        key = ObjectKey("type", name)
        t = TypeDefinition(
            name, bare_name(name), *source.oid_of.user_types(name), 4, "Eip", memory_size, io_prefix="enum_"
        )
        if isinstance(made := source.types[name], RangeType):
            t = replace(made.definition, name=name, short_name=t.short_name, oid=t.oid, array_oid=t.array_oid)
        if name in source.composites:
            t = replace(t, length=-1, layout="Cdx", io_prefix="record_")
        found += _with_array(
            t, typrelid=source.oid_of.relation(name) if name in source.composites else 0, typnamespace=source.namespace(name), typowner=roles.owner_id(source.access, key),
            typacl=roles.acl_items(source.access, key),
        )  # fmt: skip
    found += _row_types(source)
    by_oid = {one["oid"]: one for one in found}
    for domain in source.domains.values():
        base = by_oid.get(source.oid_of.type(domain.base)) or type_row(source, source.oid_of.type(domain.base))
        default = column_expression(Column("value", domain.base, default=domain.default))
        by_oid[source.oid_of.type(domain)].update(
            {key: base[key] for key in ("typlen", "typbyval", "typcategory", "typalign", "typstorage", "typcollation")},
            typtype="d", typinput="domain_in", typreceive="domain_recv", typoutput=base["typoutput"],
            typsend=base["typsend"], typbasetype=source.oid_of.type(domain.declared_base),
            typtypmod=-1 if domain.parent else oids.type_modifier(domain.base),
            typnotnull=domain.not_null, typdefaultbin=default,
            typdefault=default and source.expression_sql(default, None),
        )  # fmt: skip
        for oid in source.oid_of.user_types(domain.name):
            by_oid[oid]["typcollation"] = (
                collation_oid(source, domain.collation) if domain.collation else base["typcollation"]
            )
    return found


def type_row(source: CatalogSource, oid: int) -> dict[str, Any]:
    """One row of pg_type."""
    return _source_of(source, oid).once(_rows_by_oid)[oid]


def _source_of(source: CatalogSource, oid: int) -> CatalogSource:
    """The source of the system relations also has the core types, and outlives DDL."""
    system = source.system()
    if oid in _core_oids():
        return system.exactly(frozenset(), oid)
    return (system if oid in system_row_types() or oid in STANDARD_DOMAIN_NAMES else source).about(oid)


@cache
def _core_oids() -> set[int]:
    return {oid for t in TYPES.of(None) for oid in (t.oid, t.array_oid) if oid}


def _rows_by_oid(source: CatalogSource) -> dict[int, dict[str, Any]]:
    return {one["oid"]: one for one in type_rows(source)}


def _shown(source: CatalogSource, t: TypeDefinition, folder: Manifest | None) -> str:
    return source.names.qualifier(folder, t.name) + t.name if folder and unreserved_folder(t.short_name) else t.name


def type_name(source: CatalogSource, oid: int) -> str | None:
    """The SQL name of a type."""
    if (relation := system_row_types().get(oid)) is not None:
        return source.once(_shown_relation, relation) + "[]" * (oid == relation.oids[2])
    if (domain := STANDARD_DOMAIN_NAMES.get(oid)) is not None:
        return source.names.qualified(domain) + "[]" * (oid == STANDARD_DOMAIN_OIDS[domain][1])
    return _source_of(source, oid).once(_type_names).get(oid)


def _shown_relation(source: CatalogSource, relation: SystemRelation) -> str:
    return source.names.shown(source.names.stored(relation))


def _type_names(source: CatalogSource) -> dict[int, str]:
    named = [(_shown(source, t, folder), t.oid, t.array_oid) for t, folder in source.registered_types.items()]
    named += [(source.names.shown_type(name), *source.oid_of.user_types(name)) for name in source.types]
    named += [
        (source.names.shown_type(name), *source.oid_of.row_types(name)) for name in (*source.tables, *source.views)
    ]
    return {oid: name for name, oid, _ in named} | {array: f"{name}[]" for name, _, array in named if array}


def format_type(source: CatalogSource, oid: int | None, modifier: int | None) -> str | None:
    """A type as DDL writes it."""
    if oid is None:
        return None
    if (name := type_name(source, oid)) is None:
        return "???" if oid else "-"
    shown = base = name.removesuffix("[]")
    definition = TYPES.by_oid(oid) if oid < FIRST_USER_OID else None
    if modifier is None or definition is None:
        return name
    if definition.modifier is not None:
        own = SqlType(definition.name, length=modifier if modifier > 0 else None)
        shown = base.removesuffix(definition.name) + str(own)
    elif modifier < 0:
        shown = "bpchar" if base == "character" else base
    elif modifier > 4 and base.startswith("character"):
        shown = f"{base}({modifier - 4})"
    elif modifier > 4 and base == "numeric":
        shown = f"numeric({modifier - 4 >> 16},{((modifier - 4 & 0x7FF) ^ 1024) - 1024})"
    elif base.startswith("time"):
        shown = base.replace(" ", f"({modifier}) ", 1)
    elif base == "interval":
        shown = oids.interval_type(modifier)
    return shown + name[len(base) :]


def pg_range(source: CatalogSource) -> Rows:
    """The rows of ``pg_range``."""
    containing = {t.subtype: t for t in source.registered_types}
    for t in source.registered_types:
        if t.subtype is not None and t.name in containing:
            bound = TYPES.by_name[t.subtype]
            yield t.oid, bound.oid, containing[t.name].oid, 0, oids.operator_class_oid(bound), "-", "-"
    for made in source.types.values():
        if isinstance(made, RangeType) and not made.is_multirange:
            bound, oid_of = TYPES.by_short_name[made.bound], source.oid_of.type
            collation = oids.collation_oid(made.collation) if made.collation else bound.collation_oid
            ordered = TYPES.by_short_name[{"varchar": "text", "cidr": "inet"}.get(made.bound, made.bound)]
            function = difference_function(source.dictionary, made)
            difference = source.oid_of.routine(function) if function else made.difference or "-"
            yield (
                oid_of(made),
                bound.oid,
                oid_of(made.partner),
                collation,
                oids.operator_class_oid(ordered),
                "-",
                difference,
            )


def pg_enum(source: CatalogSource) -> Rows:
    """The rows of ``pg_enum``."""
    for name, t in source.types.items():
        for place, label in enumerate(t.labels or (), 1):
            yield source.oid_of.member("label", name, label), source.oid_of.user_types(name)[0], float(place), label


def pg_collation(source: CatalogSource) -> Rows:
    """The rows of ``pg_collation``."""
    yield 100, "default", 11, oids.OWNER, "d", True, -1, None, None, None, None
    yield from collation_rows(source)
    users = source.about(Trait.COLLATED)
    used = {column.collation for table in users.tables.values() for column in table.columns}
    used |= {part.collation or part.inert_collation for index in users.indexes.values() for part in index.columns}
    used |= {domain.collation for domain in users.domains.values()}
    for name in sorted({one for one in used if one and is_collation(one)} - {"default"} | {"C", "POSIX"}):
        is_icu = name.endswith("-x-icu")
        locales = (None, None, name.removesuffix("-x-icu")) if is_icu else (name, name, None)
        yield oids.collation_oid(name), name, 11, oids.OWNER, "i" if is_icu else "c", True, -1, *locales, None
