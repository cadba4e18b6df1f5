"""Converts definitions to and from plain data, by the declarations of their fields.

A named tuple is a list of all its fields. A dataclass is a dict without the fields that have their defaults, or the
list of `fields_to_wire`. The names and the order of the fields are therefore part of the stored form.
"""

from collections.abc import Callable, Hashable, Iterable
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, partial
from operator import attrgetter, pos
from types import NoneType, UnionType
from typing import Any, Final, Literal, cast, get_args, get_origin, get_type_hints

from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.type_names import parse_type

_Decoder = Callable[[Any], Any]
_PLAIN: Final = (str, bool, NoneType, int, float)


def to_wire(value: Any) -> Any:
    """A definition, or a tuple of them, as lists and dicts. A type in it must be built in."""
    if isinstance(value, tuple):
        return [one if type(one) in _PLAIN else to_wire(one) for one in value]
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, _PLAIN):
        return value
    if isinstance(value, SqlType):
        return str(value)
    found = ((field, getattr(value, field.name)) for field in fields(value))
    return {field.name: to_wire(one) for field, one in found if one != field.default}


def fields_to_wire(value: Any) -> list[Any]:
    """A dataclass as a list of its two or more positional fields."""
    packed: list[Any] = to_wire(attrgetter(*value.__match_args__)(value))
    return packed


def from_wire[T](kind: type[T], packed: Any) -> T:
    """The inverse of `to_wire` and of `fields_to_wire`. Malformed data raises KeyError, TypeError or ValueError."""
    made: T = decoder(cast(Hashable, kind))(packed)
    return made


@cache
def decoder(kind: Any) -> _Decoder:
    """Return `from_wire` for a type annotation. A union must have two members, one of them None or `str`."""
    origin, arguments = get_origin(kind), get_args(kind)
    if kind is str or origin is Literal:
        return require_text
    if kind is float:
        return pos  # An integer stays one, because digests tell 1 from 1.0.
    if kind is SqlType:
        return lambda packed: parse_type(require_text(packed))
    if origin is UnionType:
        plain = NoneType if NoneType in arguments else str
        (other,) = (decoder(one) for one in arguments if one is not plain)
        return lambda packed: packed if type(packed) is plain else other(packed)
    if origin is tuple and arguments[-1] is Ellipsis:
        item = decoder(arguments[0])
        return lambda packed: tuple(map(item, packed))
    if origin is tuple:
        return partial(_decode_each, tuple(map(decoder, arguments)))
    if is_dataclass(kind) or issubclass(kind, tuple):
        return partial(_decode_fields, kind, {name: decoder(hint) for name, hint in get_type_hints(kind).items()})
    return cast(_Decoder, kind)  # an integer, a truth value or an enum


def _decode_each(decoders: Iterable[_Decoder], packed: Any) -> tuple[Any, ...]:
    return tuple([decode(one) for decode, one in zip(decoders, packed, strict=True)])


def _decode_fields(kind: Any, decoders: dict[str, _Decoder], packed: Any) -> Any:
    if isinstance(packed, dict):
        return kind(**{name: decoders[name](one) for name, one in packed.items()})
    return kind(*_decode_each(decoders.values(), packed))


def require_text(value: Any) -> str:
    """Return a name or an expression. Raises TypeError for any other value."""
    if type(value) is not str:
        raise TypeError(f"a name or an expression is {type(value).__name__}, not text")
    return value
