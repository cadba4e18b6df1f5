"""The types ``name`` and ``oid``, and their relatives in the system catalogs (PostgreSQL's manual, section 8.19)."""

from struct import Struct
from typing import Any, Final

from exdbsql.schema.lexer.identifiers import truncate_name
from exdbsql.schema.types.number_types import integer_conversions
from exdbsql.schema.types.registry import BinaryForm, Modifiers, TypeDefinition
from exdbsql.schema.types.text_types import fitted_conversions
from exdbsql.schema.types.value_size import INTEGER_BYTES, memory_size, text_size
from exdbsql.schema.values.conversion import Conversions, out_of_range
from exdbsql.schema.values.object_names import oid_text, read_oid
from exdbsql.schema.values.single_bytes import char_to_integer, integer_to_char, text_to_char

NAME_BYTES: Final = 63
OID_RANGE: Final = (0, 2**32 - 1)
_UINT32: Final = Struct("!I")
_INT8: Final = Struct("b")
_OID_FORM: Final = BinaryForm(_UINT32.pack, lambda data: _UINT32.unpack(data)[0])
OID_ALIASES: Final = {
    "regproc": (24, 1008),
    "regprocedure": (2202, 2207),
    "regoper": (2203, 2208),
    "regoperator": (2204, 2209),
    "regclass": (2205, 2210),
    "regtype": (2206, 2211),
    "regnamespace": (4089, 4090),
    "regrole": (4096, 4097),
    "regcollation": (4191, 4192),
}
"""The types whose values are OIDs that print as names, each with its own OID and that of its array type."""


def _name(t: Modifiers) -> Conversions:
    """A name is silently cut to 63 bytes, at the end of a character."""
    guard = f"type({{v}}) is str and len({{v}}) <= {NAME_BYTES} and {{v}}.isascii()"
    return fitted_conversions(truncate_name, guard)


def _oid(t: Modifiers | None) -> Conversions:
    """An OID is unsigned. A negative 32-bit integer stands for the OID with the same bits."""
    bigint, highest = integer_conversions("bigint"), OID_RANGE[1]

    def coerce(value: Any) -> int | None:
        number: int | None = bigint.coerce(value)
        if number is not None and not -(2**31) <= number <= highest:
            raise out_of_range("oid", value)
        return number and number & highest

    return Conversions(int, f"type({{v}}) is int and 0 <= {{v}} <= {highest}", coerce, coerce, str)


def _alias(name: str) -> TypeDefinition:
    """Its base is text, because programs pass these values to string functions, and the driver returns their names."""
    number = _oid(None)

    def coerce(value: Any) -> Any:
        return read_oid(name, value) if isinstance(value, str) else number.coerce(value)

    made = Conversions(int, number.guard, coerce, lambda text: read_oid(name, text), lambda oid: oid_text(name, oid))
    binary = _OID_FORM._replace(encode=lambda value: _UINT32.pack(read_oid(name, value)))
    return TypeDefinition(
        name, name, *OID_ALIASES[name], 4, "Nip", INTEGER_BYTES, lambda _: made, base="text", binary=binary
    )


def _char(t: Modifiers) -> Conversions:
    return fitted_conversions(text_to_char, "type({v}) is str and len({v}) == 1 and 0 < ord({v}) < 128")


_CHAR_FORM: Final = BinaryForm(
    lambda value: _INT8.pack(char_to_integer(value)), lambda data: integer_to_char(*_INT8.unpack(data))
)
_T: Final = TypeDefinition
TYPES: Final = (
    _T("name", "name", 19, 1003, 64, "Scp", text_size, _name, ("name",), base="text", collation_oid=950,
       element_oid=18),
    _T("oid", "oid", 26, 1028, 4, "Nip", INTEGER_BYTES, _oid, ("oid",), base="bigint", is_preferred=True,
       binary=_OID_FORM),
    _T('"char"', "char", 18, 1002, 1, "Zcp", text_size, _char, base="text", binary=_CHAR_FORM),
    _T("int2vector", "int2vector", 22, 1006, -1, "Aip", memory_size, element_oid=21),
    _T("oidvector", "oidvector", 30, 1013, -1, "Aip", memory_size, element_oid=26),
    *map(_alias, OID_ALIASES),
)  # fmt: skip
