"""The operators, functions and casts of MAC addresses."""

from collections.abc import Callable
from operator import and_, or_
from typing import Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.macaddr.types import FILLER, MacAddress, widened
from exdbsql.schema.errors import beyond_range
from exdbsql.schema.types.sql_types import SqlType

SHORT: Final = SqlType("macaddr")
LONG: Final = SqlType("macaddr8")


def _by_octet(operation: Callable[..., int]) -> Callable[..., MacAddress]:
    return lambda *values: MacAddress(bytes(map(operation, *(one.octets for one in values))))


def _manufacturer(value: MacAddress) -> MacAddress:
    return MacAddress(value.octets[:3].ljust(len(value.octets), b"\0"))


def _narrowed(value: MacAddress) -> MacAddress:
    if value.octets[3:5] != FILLER:
        hint = "The fourth and fifth byte must be FF and FE."
        raise beyond_range("macaddr8 data out of range to convert to macaddr", hint=hint)
    return MacAddress(value.octets[:3] + value.octets[5:])


MODULE: Final = Module(
    functions=[
        *(Function.by("trunc", (t,), t, _manufacturer) for t in (SHORT, LONG)),
        Function.by("macaddr8_set7bit", (LONG,), LONG, lambda a: MacAddress(bytes([a.octets[0] | 2]) + a.octets[1:])),
    ],
    operators=[
        Function.by(symbol, (t,) * count, t, _by_octet(operation))
        for symbol, count, operation in (("&", 2, and_), ("|", 2, or_), ("~", 1, (255).__xor__))
        for t in (SHORT, LONG)
    ],
    casts=[
        Cast.by(SHORT, LONG, CastContext.IMPLICIT, "to_macaddr8", lambda value: widened(value.octets)),
        Cast.by(LONG, SHORT, CastContext.IMPLICIT, "to_macaddr", _narrowed),
    ],
)
