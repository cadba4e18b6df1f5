"""The types ``name`` and ``oid``, and their relatives in the system catalogs (PostgreSQL's manual, section 8.19)."""

from struct import Struct
from typing import Any, Final

from exdbsql.schema.base.identifiers import truncate_name
from exdbsql.schema.types.number_types import integer_conversions
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.types.text_types import text_conversions, value_to_text
from exdbsql.schema.values.conversion import Conversions, out_of_range

NAME_BYTES: Final = 63
OID_RANGE: Final = (0, 2**32 - 1)
_UINT32: Final = Struct("!I")


def _name(t: Modifiers) -> Conversions:
    """A name is silently cut to 63 bytes, at the end of a character."""

    def coerce(value: Any) -> str | None:
        return None if value is None else truncate_name(value_to_text(value))

    guard = f"type({{v}}) is str and len({{v}}) <= {NAME_BYTES} and {{v}}.isascii()"
    return Conversions(str, guard, coerce, truncate_name, str)


def _oid(t: Modifiers) -> Conversions:
    """An OID is unsigned. A negative 32-bit integer stands for the OID with the same bits."""
    bigint, highest = integer_conversions("bigint"), OID_RANGE[1]

    def coerce(value: Any) -> int | None:
        number: int | None = bigint.coerce(value)
        if number is not None and not -(2**31) <= number <= highest:
            raise out_of_range("oid", value)
        return number and number & highest

    return Conversions(int, f"type({{v}}) is int and 0 <= {{v}} <= {highest}", coerce, coerce, str)


_T: Final = TypeDefinition
TYPES: Final = (
    _T("name", "name", 19, 1003, 64, "Scp", _name, ("name",), base="text", collation_oid=950, element_oid=18),
    _T("oid", "oid", 26, 1028, 4, "Nip", _oid, ("oid",), base="bigint", is_preferred=True,
       binary=BinaryForm(_UINT32.pack, lambda data: _UINT32.unpack(data)[0])),
    # The value of a regproc is the name of a built-in function.
    _T("regproc", "regproc", 24, 1008, 4, "Nip", lambda _: text_conversions(), base="text"),
    _T('"char"', "char", 18, 1002, 1, "Zcp"),
    _T("int2vector", "int2vector", 22, 1006, -1, "Aip", element_oid=21),
    _T("oidvector", "oidvector", 30, 1013, -1, "Aip", element_oid=26),
    _T("regprocedure", "regprocedure", 2202, 2207, 4, "Nip"),
    _T("regclass", "regclass", 2205, 2210, 4, "Nip"),
    _T("regtype", "regtype", 2206, 2211, 4, "Nip"),
    _T("regnamespace", "regnamespace", 4089, 4090, 4, "Nip"),
    _T("regrole", "regrole", 4096, 4097, 4, "Nip"),
)  # fmt: skip
