"""The groups of columns that many views share: qualified names and the descriptors of data types."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

from exdbsql.engine.query.catalog.source import CatalogSource, row
from exdbsql.engine.query.catalog.types import type_row
from exdbsql.schema.types.collations import is_collation
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType

NamedRows = Iterator[dict[str, Any]]
BITS: Final = {"smallint": 16, "integer": 32, "bigint": 64, "real": 24, "double precision": 53}


def yes(value: object) -> str:
    """The standard's spelling of a truth value."""
    return "YES" if value else "NO"


def named(prefix: str, values: Iterable[object]) -> dict[str, Any]:
    """The three columns of a qualified name."""
    return dict(zip((f"{prefix}_catalog", f"{prefix}_schema", f"{prefix}_name"), values, strict=True))


def name_in(values: dict[str, Any], prefix: str) -> tuple[Any, ...]:
    """The inverse of `named`."""
    return tuple(values.get(f"{prefix}_{part}") for part in ("catalog", "schema", "name"))


def schema_names(source: CatalogSource) -> dict[int, str]:
    """The names of all schemas, by OID."""
    return {oid: name for name, oid in source.namespaces.items()}


def type_identity(source: CatalogSource, oid: int, prefix: str = "udt") -> dict[str, Any]:
    """``data_type`` and the qualified name of a type. ``element_oid`` serves the view ``element_types``."""
    t = type_row(source, oid)
    schema = source.whole.once(schema_names)[t["typnamespace"]]
    element = t["typelem"] if t["typlen"] == -1 else 0
    built_in = TYPES.by_oid(oid) if schema == "pg_catalog" else None
    kind = "ARRAY" if element else built_in.name if built_in else "USER-DEFINED"
    return row(data_type=kind, element_oid=element, **named(prefix, (source.database, schema, t["typname"])))


def type_descriptor(source: CatalogSource, t: SqlType, collation: str | None, prefix: str = "udt") -> dict[str, Any]:
    """`type_identity`, with the length, precision and collation."""
    found = type_identity(source, source.oid_of.type(t), prefix)
    name = found["data_type"]
    if collation and collation != "default":
        found |= named(
            "collation",
            (source.database, "pg_catalog", collation) if is_collation(collation) else source.full_name(collation),
        )
    if name in BITS:
        found |= row(numeric_precision=BITS[name], numeric_precision_radix=2, numeric_scale=0 if t.is_integer else None)
    elif name == "numeric":
        found |= row(numeric_precision=t.precision, numeric_precision_radix=10, numeric_scale=t.scale)
    elif name in ("text", "character", "character varying"):
        found |= row(character_maximum_length=t.length, character_octet_length=4 * t.length if t.length else 2**30)
    elif name in ("bit", "bit varying"):
        found |= row(character_maximum_length=t.length)
    elif t.definition is not None and t.definition.layout[0] in "DT":
        digits = 0 if name == "date" else 6 if t.precision is None else t.precision
        found |= row(datetime_precision=digits, interval_type=t.fields and t.fields.upper())
    return found
