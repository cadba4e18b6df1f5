"""Converts routines and triggers to and from plain data. A field that has its default value is omitted."""

from dataclasses import fields, is_dataclass
from typing import Any

from exdbsql.schema.model.routines import Aggregation, Argument, Operation, Routine
from exdbsql.schema.model.triggers import Trigger


def definitions_to_wire(value: Any) -> Any:
    """A tuple of routines or triggers as lists and dicts."""
    if isinstance(value, tuple):
        return list(map(definitions_to_wire, value))
    if not is_dataclass(value):
        return value
    found = ((field, getattr(value, field.name)) for field in fields(value))
    return {field.name: definitions_to_wire(one) for field, one in found if one != field.default}


def _fields(packed: Any) -> dict[str, Any]:
    return {name: _tuples(value) for name, value in dict(packed).items()}


def _tuples(value: Any) -> Any:
    return tuple(map(_tuples, value)) if isinstance(value, (list, tuple)) else value


def routines_from_wire(packed: Any) -> tuple[Routine, ...]:
    """The inverse of `definitions_to_wire` for routines."""
    found = list(map(_fields, packed))
    for one in found:
        one["arguments"] = tuple(Argument(**argument) for argument in one.get("arguments", ()))
        one["aggregation"] = Aggregation(**one["aggregation"]) if "aggregation" in one else None
        one["operation"] = Operation(**one["operation"]) if "operation" in one else None
    return tuple(Routine(**one) for one in found)


def triggers_from_wire(packed: Any) -> tuple[Trigger, ...]:
    """The inverse of `definitions_to_wire` for triggers."""
    return tuple(Trigger(**_fields(one)) for one in packed)
