"""The functions of ``information_schema`` that decode a type's OID and modifier. ORMs call them directly."""

from typing import Any, Final

from exdbsql.extensions.system_functions.queries import query_value
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.sqlstate import DATATYPE_MISMATCH
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import INTEGER, OID
from exdbsql.schema.values.record import Record

_HEADER: Final = 4
"""PostgreSQL adds this to the modifiers of strings and numerics."""
_INTEGER_BITS: Final = {"smallint": 16, "integer": 32, "bigint": 64}
_BITS: Final = _INTEGER_BITS | {"real": 24, "double precision": 53}
_LOW: Final = 0xFFFF


def _name(oid: int) -> str:
    found = TYPES.by_oid(oid)
    return found.name if found and found.oid == oid else ""


def pg_char_max_length(transaction: Any, oid: int, modifier: int) -> int | None:
    """The declared length of a string or bit string."""
    offset = {"character": _HEADER, "character varying": _HEADER, "bit": 0, "bit varying": 0}.get(_name(oid))
    return None if offset is None or modifier == -1 else modifier - offset


def pg_char_octet_length(transaction: Any, oid: int, modifier: int) -> int | None:
    """The most bytes of a string."""
    if _name(oid) not in ("text", "character", "character varying"):
        return None
    return 2**30 if modifier == -1 else INTEGER.coerce(4 * (modifier - _HEADER))


def pg_numeric_precision(transaction: Any, oid: int, modifier: int) -> int | None:
    """The digits or bits of a number."""
    return (modifier - _HEADER) >> 16 & _LOW if _name(oid) == "numeric" and modifier != -1 else _BITS.get(_name(oid))


def pg_numeric_precision_radix(transaction: Any, oid: int, modifier: int) -> int | None:
    """The base of `pg_numeric_precision`."""
    return 10 if _name(oid) == "numeric" else 2 if _name(oid) in _BITS else None


def pg_numeric_scale(transaction: Any, oid: int, modifier: int) -> int | None:
    """The fractional digits of an exact number."""
    if _name(oid) == "numeric" and modifier != -1:
        return (modifier - _HEADER) & _LOW
    return 0 if _name(oid) in _INTEGER_BITS else None


def pg_datetime_precision(transaction: Any, oid: int, modifier: int) -> int | None:
    """The fractional digits of the seconds."""
    if _name(oid).startswith(("time", "interval")):
        return 6 if modifier < 0 or modifier & _LOW == _LOW else modifier & _LOW
    return 0 if _name(oid) == "date" else None


def pg_interval_type(transaction: Any, oid: int, modifier: int) -> str | None:
    """The fields of an interval."""
    if _name(oid) != "interval":
        return None
    text: str = query_value("SELECT pg_catalog.format_type($1, $2)", [OID, INTEGER], transaction, oid, modifier)
    return text.partition(" ")[2].upper() or None


def _field(row: Any, name: str) -> Any:
    if not isinstance(row, Record) or name not in row.names:
        raise ProgrammingError("the arguments must be rows of pg_attribute and pg_type", sqlstate=DATATYPE_MISMATCH)
    return row[row.names.index(name)]


def pg_truetypid(transaction: Any, column: Any, kind: Any) -> Any:
    """The type of a column, or the base type of its domain."""
    return _field(kind, "typbasetype") if _field(kind, "typtype") == "d" else _field(column, "atttypid")


def pg_truetypmod(transaction: Any, column: Any, kind: Any) -> Any:
    """The modifier for `pg_truetypid`."""
    return _field(kind, "typtypmod") if _field(kind, "typtype") == "d" else _field(column, "atttypmod")
