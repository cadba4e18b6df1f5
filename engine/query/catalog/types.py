"""Builds the catalog relations that describe types, and names types by OID."""

from typing import Any, Final

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.definitions import column_expression
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView, row
from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.model.access import ObjectKey
from exdbsql.schema.model.table import PATTERN_CLASSES, Column
from exdbsql.schema.types.sql_types import SqlType

_PROPERTIES: Final = {
    "bool": (1, "Bcp"), "char": (1, "Zcp"), "name": (64, "Scp"), "int2": (2, "Nsp"), "numeric": (-1, "Nim"),
    "date": (4, "Dip"), "interval": (16, "Tdp"), "uuid": (16, "Ucp"),
    **dict.fromkeys(("int4", "float4", "oid", "regclass", "regtype", "regproc"), (4, "Nip")),
    **dict.fromkeys(("int8", "float8"), (8, "Ndp")),
    **dict.fromkeys(("text", "bpchar", "varchar"), (-1, "Six")),
    **dict.fromkeys(("time", "timestamp", "timestamptz"), (8, "Ddp")),
    **dict.fromkeys(("inet", "cidr"), (-1, "Iim")),
    **dict.fromkeys(("int2vector", "oidvector"), (-1, "Aip")),
}  # fmt: skip
"""The length, then the letters for category, alignment and storage."""
_VECTOR_ELEMENTS: Final = {"int2vector": 21, "oidvector": 26}
_OPERATOR_CLASSES: Final = {
    name: 10000 + oid
    for oid, name, _ in (*oids.TYPES.values(), (2277, "array", 0), (3500, "enum", 0))
    if name not in ("json", "varchar")
}


def _with_array(oid: int, name: str, array: int, properties: tuple[int, str], **more: Any) -> list[dict[str, Any]]:
    length, letters = properties
    category, align, storage = tuple(letters)
    base = row(
        oid=oid, typname=name, typnamespace=11, typowner=oids.OWNER, typlen=length, typbyval=0 < length <= 8,
        typtype="b", typcategory=category, typisdefined=True, typdelim=",", typarray=array, typinput=f"{name}in",
        typalign=align, typstorage=storage, typtypmod=-1, typcollation=100 * (category == "S"),
    ) | more  # fmt: skip
    differences = row(
        oid=array, typname=f"_{name}", typlen=-1, typbyval=False, typtype="b", typcategory="A", typelem=oid, typarray=0,
        typinput="array_in", typalign="d" if align == "d" else "i", typstorage="x", typacl=None,
    )  # fmt: skip
    return [base, base | differences]


def type_rows(source: CatalogSource) -> list[dict[str, Any]]:
    """The rows of pg_type."""
    found = []
    for oid, name, array in oids.ALL_TYPES.values():
        found += _with_array(
            oid, name, array, _PROPERTIES.get(name, (-1, "Uix")), typelem=_VECTOR_ELEMENTS.get(name, 0)
        )
    for name in source.types:
        key = ObjectKey("type", name)
        oid, array = oids.user_type_oids(name)
        owned = row(
            typnamespace=source.namespace(name), typowner=roles.owner_id(source.access, key),
            typacl=roles.acl_items(source.access, key),
        )  # fmt: skip
        found += _with_array(oid, bare_name(name), array, (4, "Eip"), typtype="e", typinput="enum_in", **owned)
    by_oid = {one["oid"]: one for one in found}
    for domain in source.domains.values():
        base = by_oid[oids.type_oid(domain.base)]
        default = column_expression(Column("value", domain.base, default=domain.default))
        by_oid[oids.type_oid(domain)].update(
            {key: base[key] for key in ("typlen", "typbyval", "typcategory", "typalign", "typstorage", "typcollation")},
            typtype="d", typinput="domain_in", typbasetype=base["oid"], typtypmod=oids.type_modifier(domain.base),
            typnotnull=domain.not_null, typdefaultbin=default,
            typdefault=default and source.expression_sql(default, None),
        )  # fmt: skip
    return found


def type_names(source: CatalogSource) -> dict[int, str]:
    """The SQL names of all types, by OID."""
    named = [(name, oid, array) for name, (oid, _, array) in oids.ALL_TYPES.items()]
    named += [(source.names.shown(name), *oids.user_type_oids(name)) for name in source.types]
    return {oid: name for name, oid, _ in named} | {array: f"{name}[]" for name, _, array in named}


def format_type(names: dict[int, str], oid: int | None, modifier: int | None) -> str | None:
    """``format_type``, given the result of `type_names`."""
    if oid is None:
        return None
    name = names.get(oid, "???" if oid else "-")
    shown = base = name.removesuffix("[]")
    if modifier is None or base not in oids.TYPES:
        return name
    if modifier < 0:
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


def operator_class(t: SqlType, declared: str | None = None) -> int:
    """The OID of the declared operator class, or of the type's default."""
    if declared is not None and t.is_text:
        return oids.oid_of("opclass", declared)
    name = "array" if t.is_array else "enum" if t.is_enum else oids.TYPES[t.name][1]
    return _OPERATOR_CLASSES.get(name, _OPERATOR_CLASSES["text"])


def _operator_classes(source: CatalogSource) -> Rows:
    for name, oid in _OPERATOR_CLASSES.items():
        yield oid, oids.BTREE, f"{name}_ops", 11, oids.OWNER, 0, oid - 10000, True, 0
    for name in PATTERN_CLASSES:
        input_type = _OPERATOR_CLASSES.get(name.partition("_")[0], _OPERATOR_CLASSES["text"]) - 10000
        yield oids.oid_of("opclass", name), oids.BTREE, name, 11, oids.OWNER, 0, input_type, False, 0


def _labels(source: CatalogSource) -> Rows:
    for name, t in source.types.items():
        for place, label in enumerate(t.labels or (), 1):
            yield oids.oid_of("label", f"{name}.{label}"), oids.oid_of("type", name), float(place), label


def _collations(source: CatalogSource) -> Rows:
    yield 100, "default", 11, oids.OWNER, "d", True, -1, None, None, None, None
    used = {column.collation for table in source.tables.values() for column in table.columns if column.collation}
    for name in sorted(used - {"default"} | {"C", "POSIX"}):
        is_icu = name.endswith("-x-icu")
        locales = (None, None, name.removesuffix("-x-icu")) if is_icu else (name, name, None)
        yield oids.collation_oid(name), name, 11, oids.OWNER, "i" if is_icu else "c", True, -1, *locales, None


RELATIONS: Final = {
    "pg_type": SystemView(
        "oid:o typname:n typnamespace:o typowner:o typlen:s typbyval:b typtype:c typcategory:c typispreferred:b "
        "typisdefined:b typdelim:c typrelid:o typsubscript typelem:o typarray:o typinput typoutput typreceive typsend "
        "typmodin typmodout typanalyze typalign:c typstorage:c typnotnull:b typbasetype:o typtypmod:i typndims:i "
        "typcollation:o typdefaultbin typdefault typacl:T",
        type_rows,
    ),
    "pg_enum": SystemView("oid:o enumtypid:o enumsortorder:f enumlabel:n", _labels),
    "pg_opclass": SystemView(
        "oid:o opcmethod:o opcname:n opcnamespace:o opcowner:o opcfamily:o opcintype:o opcdefault:b opckeytype:o",
        _operator_classes,
    ),
    "pg_collation": SystemView(
        "oid:o collname:n collnamespace:o collowner:o collprovider:c collisdeterministic:b collencoding:i collcollate "
        "collctype colliculocale collversion",
        _collations,
    ),
}
