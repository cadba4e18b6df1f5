"""Converts single entries of a dictionary (:mod:`exdbsql.schema.model.entries.parts`) to and from plain lists.

Malformed data raises the errors of :mod:`exdbsql.schema.model.entries.wire`.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from exdbsql.schema.model.entries import wire
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.objects.access import (
    Acl,
    DefaultsKey,
    ObjectKey,
    grants_from_wire,
    grants_to_wire,
    role_from_wire,
    role_to_wire,
)
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.objects.extensions import Extension
from exdbsql.schema.model.objects.plain_data import fields_to_wire, from_wire, to_wire
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import CommentKey, Sequence
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.types.sql_types import SqlType

_KEYS: Final[dict[str, Callable[..., Any]]] = {
    "comments": CommentKey,
    "objects": ObjectKey,
    "admissions": int,
    "defaults": DefaultsKey,
    "view_options": lambda view, option: (view, option),
    **{name: part.key for name, part in OPTIONAL_PARTS.items() if part.key is not str},
}
_PLAIN_KINDS: Final[dict[str, type]] = {
    "schemas": bool,
    "comments": str,
    "routines": tuple[Routine, ...],
    "triggers": tuple[Trigger, ...],
    "extensions": Extension,
    "admissions": Admission,
    "view_options": bool,
    **{name: part.kind for name, part in OPTIONAL_PARTS.items()},
}
"""The parts whose stored form follows from the type of their values."""
_TO_WIRE: Final[dict[str, Callable[[Any], Any]]] = {
    "databases": lambda settings: sorted(map(list, settings.items())),
    "types": wire.type_to_wire,
    "tables": wire.table_to_wire,
    "indexes": wire.index_to_wire,
    "sequences": fields_to_wire,
    "views": wire.view_to_wire,
    "roles": role_to_wire,
    "objects": lambda acl: [acl.owner, grants_to_wire(acl.grants)],
    "defaults": grants_to_wire,
    **dict.fromkeys(_PLAIN_KINDS, to_wire),
}
_FROM_WIRE: Final[dict[str, Callable[[Any], Any]]] = {
    "databases": dict,
    "types": wire.type_from_wire,
    "indexes": wire.index_from_wire,
    "sequences": partial(from_wire, Sequence),
    "views": wire.view_from_wire,
    "roles": role_from_wire,
    "objects": lambda packed: Acl(packed[0], grants_from_wire(packed[1])),
    "defaults": grants_from_wire,
    **{name: partial(from_wire, kind) for name, kind in _PLAIN_KINDS.items()},
}


def key_to_wire(part: str, key: Any) -> list[str]:
    """A key as a list of names."""
    if part == "admissions":
        return [str(key)]
    if part == "comments":
        return [key.kind, key.name, key.part]
    return list(key) if part in _KEYS else [key]


def key_from_wire(part: str, packed: Any) -> Any:
    """The inverse of `key_to_wire`."""
    if part not in _TO_WIRE:
        raise KeyError(part)
    return _KEYS.get(part, str)(*map(str, packed))


def value_to_wire(part: str, value: Any) -> Any:
    """A value as plain data. None stands for an absent entry."""
    return None if value is None else _TO_WIRE[part](value)


def value_from_wire(part: str, packed: Any, types: Mapping[str, SqlType]) -> Any:
    """The inverse of `value_to_wire`. `types` has the types of a table's columns."""
    if packed is None:
        return None
    return wire.table_from_wire(packed, types) if part == "tables" else _FROM_WIRE[part](packed)


def part_to_wire(part: str, entries: Mapping[Any, Any]) -> list[Any]:
    """All entries of an optional part, in the order of their keys."""
    return [[key_to_wire(part, key), value_to_wire(part, entries[key])] for key in sorted(entries)]


def part_from_wire(part: str, packed: Any) -> dict[Any, Any]:
    """The inverse of `part_to_wire`."""
    return {key_from_wire(part, key): _FROM_WIRE[part](value) for key, value in packed}
