"""The type hstore."""

from collections.abc import Mapping
from typing import Any, Final

from exdbsql.extensions.hstore.value import Hstore, required_key
from exdbsql.schema.types.registry import BinaryForm, Subscripts, TypeDefinition
from exdbsql.schema.types.text_types import text_conversions
from exdbsql.schema.types.value_size import (
    slots_size,
)
from exdbsql.schema.values.conversion import Conversions, mismatch

_as_text: Final = text_conversions().coerce


def _coerce(value: Any) -> Hstore | None:
    if value is None or isinstance(value, Hstore):
        return value
    if isinstance(value, str):
        return Hstore.parse(_as_text(value))
    if not isinstance(value, Mapping):
        raise mismatch("hstore", value)
    return Hstore.of((required_key(_as_text(key)), _as_text(text)) for key, text in value.items())


def _assigned(old: Hstore | None, key: str | None, text: str | None) -> Hstore:
    return Hstore.of([(required_key(key), text), *(() if old is None else old.pairs.items())])


_CONVERSIONS: Final = Conversions(None, None, _coerce, _coerce, str)
TYPES: Final = (
    TypeDefinition(
        "hstore", "hstore", 15010, 15011, -1, "Uix", slots_size("pairs"), lambda _: _CONVERSIONS, ("hstore",),
        io_prefix="hstore_", binary=BinaryForm(Hstore.to_bytes, Hstore.from_bytes, has_text=True), accepts=(dict,),
        subscripts=Subscripts(lambda value, key: value.pairs.get(key), _assigned),
    ),
)  # fmt: skip
