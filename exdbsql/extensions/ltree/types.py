"""The types of ltree."""

from collections.abc import Callable
from typing import Any, Final

from exdbsql.extensions.ltree import lquery, ltxtquery
from exdbsql.extensions.ltree.value import Ltree
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.types.text_types import text_conversions
from exdbsql.schema.types.value_size import (
    slots_size,
)
from exdbsql.schema.values.conversion import Conversions
from exdbsql.schema.values.typed_value import TypedValue

_as_text: Final = text_conversions().coerce


def _definition(name: str, oid: int, read: Callable[[str], Any]) -> TypeDefinition:
    def coerce(value: Any) -> Any:
        return (
            value
            if value is None or (isinstance(value, TypedValue) and value.type_name == name)
            else read(_as_text(value))
        )

    return TypeDefinition(
        name, name, oid, oid + 1, -1, "Uix", slots_size("key" if name == "ltree" else "text"),
        lambda _: Conversions(None, None, coerce, coerce, str), (name,),
        io_prefix=f"{name}_", binary=BinaryForm.versioned_text(read), has_order=name == "ltree",
    )  # fmt: skip


TYPES: Final = (
    _definition("ltree", 15060, Ltree.parse),
    _definition("lquery", 15062, lquery.canonical),
    _definition("ltxtquery", 15064, ltxtquery.canonical),
)
