"""Resolves the polymorphic types of a routine's call (PostgreSQL's manual, section 38.2.5)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from exdbsql.engine.query.functions.conversions import can_convert_implicitly, common_type, first_string_type
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.types.pseudo_types import POLYMORPHIC, is_polymorphic
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import TEXT, SqlType, array_of


class Polymorphism(NamedTuple):
    """The element types of the two families. `element` is None if no argument has a type that says it.

    Attributes:
        range: the type for which ``anyrange`` stands, if an argument says it.
        compatible_range: the same for ``anycompatiblerange``.
    """

    element: SqlType | None
    compatible: SqlType
    range: SqlType | None = None
    compatible_range: SqlType | None = None

    def actual(self, declared: SqlType) -> SqlType:
        """The type that a declared type stands for."""
        if not is_polymorphic(declared):
            return declared
        element = self.compatible if _is_compatible(declared) else self.element
        own = self.compatible_range if _is_compatible(declared) else self.range
        if element is None or (_is_range(declared) and own is None):
            message = "could not determine polymorphic type because input has type unknown"
            raise ProgrammingError(message, sqlstate=sqlstate.DATATYPE_MISMATCH)
        if _is_range(declared) and own is not None:
            return _over(own) if _is_multirange(declared) else own
        if not _is_array(declared):
            return element
        if element.is_array:
            message = f"could not find array type for data type {element}"
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
        return array_of(element)


def polymorphism(declared: Sequence[SqlType], given: Sequence[SqlType | None]) -> Polymorphism | None:
    """What the types of the arguments make of the declared ones, or None if they do not agree."""
    same: list[SqlType] = []
    compatible: list[SqlType] = []
    ranges: dict[bool, SqlType] = {}
    for kind, t in zip(declared, given, strict=True):
        if t is not None and is_polymorphic(kind):
            element = t.element if _is_array(kind) else t.subtype if _is_range(kind) else t
            if element is None:
                return None
            if _is_range(kind):
                own = t.range if isinstance(t, RangeType) else SqlType(t.name.replace("multirange", "range"))
                if _is_multirange(kind) == (own == t) or ranges.setdefault(_is_compatible(kind), own) != own:
                    return None
            (compatible if _is_compatible(kind) else same).append(element.unconstrained)
    try:
        common = first_string_type(compatible) or common_type(compatible) or TEXT
    except TypeError:
        return None
    first = same[0] if same else None
    agree = all(t.name == same[0].name for t in same) and all(can_convert_implicitly(t, common) for t in compatible)
    if POLYMORPHIC["anyenum"] in declared and not (first and first.is_enum):
        return None
    if POLYMORPHIC["anynonarray"] in declared and first and first.is_array:
        return None
    if POLYMORPHIC["anycompatiblenonarray"] in declared and common.is_array:
        return None
    if True in ranges and ranges[True].subtype != common.unconstrained:
        return None
    return Polymorphism(first, common, ranges.get(False), ranges.get(True)) if agree else None


def element_of(variadic: SqlType) -> SqlType:
    """The declared type of each value of a VARIADIC argument."""
    return variadic.element or POLYMORPHIC["anycompatible" if _is_compatible(variadic) else "anyelement"]


def _is_compatible(kind: SqlType) -> bool:
    return kind.name.startswith("anycompatible")


def _is_range(kind: SqlType) -> bool:
    return kind.name.endswith("range")


def _is_multirange(kind: SqlType) -> bool:
    return kind.name.endswith("multirange")


def _over(kind: SqlType) -> SqlType:
    """The multirange type of a range type."""
    return kind.partner if isinstance(kind, RangeType) else SqlType(kind.name.replace("range", "multirange"))


def _is_array(kind: SqlType) -> bool:
    return kind.name in ("anyarray", "anycompatiblearray")
