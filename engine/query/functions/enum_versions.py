"""Converts values between two versions of an enum type. A running routine or a temporary table can outlive ALTER TYPE.

Labels are never removed or reordered. Versions that differ only by RENAME VALUE therefore agree in their positions.
All others are matched by label, because another type may have taken the name.
"""

from functools import partial
from typing import Any

from exdbsql.engine.query.functions.conversions import shape_of
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.search_path import note_names
from exdbsql.schema.types.nested_types import is_user_defined, with_element, with_parts
from exdbsql.schema.types.sql_types import SqlType, record_of

_Spellings = list[tuple[str, ...]]


def _present_type(dictionary: Dictionary, kind: SqlType) -> SqlType:
    """A type with the dictionary's versions of the enum types in it."""
    if not any(one.is_enum for one in kind.scalar_types):
        return kind
    if kind.element is not None:
        return with_element(kind, partial(_present_type, dictionary))
    if kind.is_enum:
        note_names(kind.name)
        is_related = any(map(set(kind.labels or ()).issubset, _spellings(dictionary, kind.name)))
        return dictionary.types[kind.name] if is_related else kind
    if is_user_defined(kind):
        return with_parts(kind, partial(_present_type, dictionary))
    return record_of((name, _present_type(dictionary, one)) for name, one in kind.attributes or ())


def _spellings(dictionary: Dictionary, name: str) -> _Spellings:
    return dictionary.oid_of.spellings(dictionary.types.get(name))


def in_present_version(dictionary: Dictionary, value: Expr) -> Expr:
    """A value as one of its `_present_type`."""
    return in_version(dictionary, value, _present_type(dictionary, value.known_type))


def are_versions(one: SqlType | None, other: SqlType | None) -> bool:
    """Whether two types are different versions of an enum type, or arrays of them."""
    return bool(one and other and (one.element or one).is_enum and one.name == other.name and one != other)


def in_version(dictionary: Dictionary, value: Expr, target: SqlType) -> Expr:
    """A value as one of another version of its type. A label that this version lacks raises 22P02."""
    if value.type == target:
        return value
    spellings = {one.name: _spellings(dictionary, one.name) for one in target.scalar_types if one.is_enum}
    converted = partial(_converted, spellings, value.known_type, target)
    return Call(target, value.nullable, "cast", "in_version({0})", (value,), names=(("in_version", converted),))


def _converted(spellings: dict[str, _Spellings], old: SqlType, new: SqlType, value: Any) -> Any:
    if value is None or old == new:
        return value
    if old.element and new.element:
        return map_array(value, partial(_converted, spellings, old.element, new.element))
    if old.labels is not None and new.labels is not None:
        is_renamed = old.labels in spellings[new.name] and new.labels in spellings[new.name]
        has_position = is_renamed and value.position < len(new.labels)
        return new.parse(new.labels[value.position] if has_position else value.label)
    if not old.attributes:
        return value
    return shape_of(new)(*map(partial(_converted, spellings), shape_of(old).types, shape_of(new).types, value))
