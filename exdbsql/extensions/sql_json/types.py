"""The type jsonpath. A value is the canonical text of a path."""

from typing import Any, Final

from exdbsql.schema.types.jsonpath_text import canonical_path
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.types.value_size import (
    slots_size,
)
from exdbsql.schema.values.conversion import Conversions, mismatch, unreadable
from exdbsql.schema.values.json_text import check_text
from exdbsql.schema.values.typed_value import CanonicalText

NAME: Final = "jsonpath"


def _coerce(value: Any) -> CanonicalText | None:
    if value is None or (isinstance(value, CanonicalText) and value.name == NAME):
        return value
    if not isinstance(value, str):
        raise mismatch(NAME, value)
    if not value.strip():
        raise unreadable(NAME, value)
    return CanonicalText(NAME, check_text(canonical_path(value)))


TYPES: Final = (
    TypeDefinition(
        NAME, NAME, 4072, 4073, -1, "Uix", slots_size("text"), lambda _: Conversions(None, None, _coerce, _coerce, str),
        (NAME,), io_prefix="jsonpath_", binary=BinaryForm.versioned_text(_coerce), has_order=False,
    ),
)  # fmt: skip
