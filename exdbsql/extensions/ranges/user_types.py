"""The classes and definitions that the range types of users share (:mod:`exdbsql.schema.types.range_types`)."""

from dataclasses import replace
from typing import Any, Final

from exdbsql.common.binary_values import binary_codec
from exdbsql.extensions.ranges.types import definitions_of
from exdbsql.extensions.ranges.values import Cut, Multirange, Range
from exdbsql.schema.types.range_types import SUBTYPES
from exdbsql.schema.types.registry import TYPES, BinaryForm, TypeDefinition
from exdbsql.schema.types.sql_types import SqlType

_classes: Final[dict[str, type[Range]]] = {}


class _UserRange(Range):
    """Without a canonical function, a range keeps its bounds, also over a discrete subtype."""

    __slots__ = ()

    @classmethod
    def _after(cls, value: Any) -> Cut:
        return 1, value, 1

    def byte_size(self) -> int:
        return 32 + sum(len(one) for one in (self.lower, self.upper) if isinstance(one, str | bytes))

    def __reduce__(self) -> tuple[Any, ...]:
        return _restored, (self.name, self.start, self.end)


class _UserMultirange(Multirange):
    __slots__ = ()
    range = _UserRange

    def __reduce__(self) -> tuple[Any, ...]:
        return _restored, (self.name, self.parts)


def _restored(name: str, *arguments: Any) -> Any:
    return TYPES.by_name[name].accepts[0](*arguments)


def range_class(bound: str) -> type[Range]:
    """The class of the ranges over one of `SUBTYPES`. Threads that ask at once all get the same one."""
    if bound not in _classes:
        subtype = SqlType(TYPES.by_short_name[bound].name)
        kind = type("Range", (_UserRange,), {"__slots__": (), "name": f"{bound}:range", "subtype": subtype})
        type("Multirange", (_UserMultirange,), {"__slots__": (), "name": f"{bound}:multirange", "range": kind})
        _classes.setdefault(bound, kind)
    return _classes[bound]


def _bound_form(subtype: SqlType, encoding: str) -> BinaryForm:
    return BinaryForm(*binary_codec(subtype, encoding))


def shared_definitions(bound: str) -> list[TypeDefinition]:
    """Those of the ranges and of the multiranges over a type. There are none if it is not among `SUBTYPES`."""
    if bound not in SUBTYPES:
        return []
    kind = range_class(bound)
    pairs = zip(definitions_of(kind, _bound_form), (kind, kind.multirange), strict=True)
    return [replace(definition, accepts=(value_class,)) for definition, value_class in pairs]
