"""The fixed object identifiers (OIDs) of ``pg_catalog``. `Dictionary.oid_of` gives those of user-defined objects."""

from __future__ import annotations

from typing import Final

from exdbsql.schema.catalogs import declarations
from exdbsql.schema.model.entries.oids import derived_oid
from exdbsql.schema.types.registry import TypeDefinition
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.interval_fields import FIELDS

CATALOGS: Final = declarations.CATALOGS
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
TABLESPACE: Final = 1663


def key_trigger_oids(constraint: int) -> list[int]:
    """The OIDs of a foreign key's internal triggers: the actions of the parent, then the checks of the child."""
    return [
        derived_oid("key trigger", f"{constraint}.{one}") for one in ("a.DELETE", "a.UPDATE", "c.INSERT", "c.UPDATE")
    ]


def extension_oid(name: str) -> int:
    """The OID of an extension, given its own name."""
    return derived_oid("extension", name)


def method_oid(name: str) -> int:
    """The OID of an index method."""
    return METHODS.get(name) or derived_oid("method", name)


def collation_oid(name: str) -> int:
    """The OID of a collation."""
    return {"default": 100, "C": 950, "POSIX": 951}.get(name) or derived_oid("collation", name)


def operator_class_oid(t: TypeDefinition) -> int:
    """The OID of a type's default B-tree operator class, and of its family."""
    return 10000 + t.oid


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
