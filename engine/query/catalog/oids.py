"""Assigns the object identifiers (OIDs) of ``pg_catalog``.

Built-in types have PostgreSQL's OIDs. Any other OID is derived from the object's kind and name. It is the same on all
nodes and in all sessions until the object is renamed.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.model import system_catalogs
from exdbsql.schema.model.routines import Routine
from exdbsql.schema.model.row_types import relation_of
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.registry import TYPES, TypeDefinition
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.interval_fields import FIELDS

FIRST_USER_OID: Final = 16384
NAMESPACES: Final = {"pg_catalog": 11, "public": 2200, "information_schema": 13000, "pg_temp": 13001}
CATALOGS: Final = system_catalogs.CATALOGS
OWNER: Final = 10
LANGUAGES: Final = {
    "internal": (12, "built-in functions"),
    "c": (13, "dynamically-loaded C functions"),
    "sql": (14, "SQL-language functions"),
    "plpgsql": (13563, "PL/pgSQL procedural language"),
}
"""The OID and the comment of each language."""
PLPGSQL_EXTENSION: Final = 13559
_BITS: Final = {"year": 2, "month": 1, "day": 3, "hour": 10, "minute": 11, "second": 12}
_ALL_FIELDS: Final = 0x7FFF
_FULL_PRECISION: Final = 0xFFFF
BTREE: Final = 403
METHODS: Final = {"btree": BTREE, "hash": 405, "gist": 783, "gin": 2742, "spgist": 4000, "brin": 3580}
DATABASE: Final = 5
TABLESPACE: Final = 1663


def oid_of(kind: str, name: str) -> int:
    """The number of an object: ``class`` for relations (indexes too), ``constraint`` (table.name), ``type`` for enum types."""
    return FIRST_USER_OID + crc32(f"{kind}.{name}".encode()) % 2**30


def class_oid(name: str) -> int:
    """The OID of a relation, given its stored name."""
    return oid_of("class", name)


def constraint_oid(owner: str, name: str) -> int:
    """The OID of a constraint of a table or domain."""
    return oid_of("constraint", f"{owner}.{bare_name(name)}")


def routine_oid(routine: Routine) -> int:
    """The OID of a user-defined routine."""
    return oid_of("routine", routine.key.name)


def trigger_oid(relation: str, name: str) -> int:
    """The OID of a trigger."""
    return oid_of("trigger", f"{relation}\0{name}")


def key_trigger_oids(constraint: int) -> list[int]:
    """The OIDs of a foreign key's internal triggers: the actions of the parent, then the checks of the child."""
    return [oid_of("key trigger", f"{constraint}.{one}") for one in ("a.DELETE", "a.UPDATE", "c.INSERT", "c.UPDATE")]


def extension_oid(name: str) -> int:
    """The OID of an extension, given its own name."""
    return oid_of("extension", name)


def namespace_oid(name: str) -> int:
    """The OID of a schema, given its own name."""
    return NAMESPACES.get(name) or oid_of("namespace", name)


def method_oid(name: str) -> int:
    """The OID of an index method."""
    return METHODS.get(name) or oid_of("method", name)


def collation_oid(name: str) -> int:
    """The OID of a collation."""
    return {"default": 100, "C": 950, "POSIX": 951}.get(name) or oid_of("collation", name)


def database_oid(name: str) -> int:
    """The OID of a database. The default database has the empty name."""
    return oid_of("database", name) if name else DATABASE


def user_type_oids(name: str) -> tuple[int, int]:
    """The OIDs of a user-defined type and of its array type."""
    return oid_of("type", name), oid_of("type", f"_{name}")


def type_oid(t: SqlType) -> int:
    """The number of a type."""
    element = t.element or t
    if isinstance(element, Composite) and element.source != "type":
        return row_type_oids(relation_of(element.name))[t.is_array]
    if element.definition is None:
        return user_type_oids(element.name)[t.is_array]
    return built_in_type_oid(t.name)


def built_in_type_oid(name: str) -> int:
    """The OID of a registered type or of its array type, given the canonical name."""
    definition = TYPES.by_name[name.removesuffix("[]")]
    return definition.array_oid if name.endswith("[]") else definition.oid


def operator_class_oid(t: TypeDefinition) -> int:
    """The OID of a type's default B-tree operator class, and of its family."""
    return 10000 + t.oid


def row_type_oids(relation: str) -> tuple[int, int]:
    """The OIDs of the row type of a table or view, and of its array type."""
    return oid_of("row type", relation), oid_of("row array type", relation)


def type_modifier(t: SqlType) -> int:
    """The modifier (typmod) that stands for length, or precision and scale; -1 for none."""
    t = t.element or t
    if t.length is not None:
        return t.length + 4 if t.is_text else t.length
    if t.name == "numeric" and t.precision is not None:
        return (t.precision << 16 | (t.scale or 0) & 0x7FF) + 4
    if t.name == "interval" and (t.fields is not None or t.precision is not None):
        bits = _ALL_FIELDS if t.fields is None else _bits(t.fields)
        return bits << 16 | (_FULL_PRECISION if t.precision is None else t.precision)
    return -1 if t.precision is None else t.precision


def interval_type(modifier: int) -> str:
    """The name of the interval type that a modifier stands for."""
    precision = modifier & _FULL_PRECISION
    fields = next((f for f in FIELDS if _bits(f) == modifier >> 16), None)
    return str(SqlType("interval", precision=None if precision == _FULL_PRECISION else precision, fields=fields))


def _bits(fields: str) -> int:
    """The bits of an interval's fields in a modifier (PostgreSQL's datetime.h)."""
    units = list(_BITS)
    first, _, last = fields.partition(" to ")
    return sum(1 << _BITS[unit] for unit in units[units.index(first) : units.index(last or first) + 1])
