"""The type ``record`` of row values. No column can have it, and it has no input function."""

from typing import Any, Final, NoReturn

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.registry import Modifiers, TypeDefinition
from exdbsql.schema.types.text_types import value_to_text
from exdbsql.schema.types.value_size import memory_size
from exdbsql.schema.values.conversion import Conversions
from exdbsql.schema.values.record import Record


def _refuse_input(value: object) -> NoReturn:
    raise NotSupportedError("input of anonymous composite types is not implemented", hint="Write ROW(...).")


def _coerce(value: Any) -> Record | None:
    if value is None or (isinstance(value, Record) and None not in value.shape.types):
        return value
    _refuse_input(value)


def _conversions(t: Modifiers) -> Conversions:
    return Conversions(None, None, _coerce, _refuse_input, value_to_text)


TYPES: Final = (
    TypeDefinition("record", "record", 2249, 2287, -1, "Pdx", memory_size, _conversions, io_prefix="record_"),
)
