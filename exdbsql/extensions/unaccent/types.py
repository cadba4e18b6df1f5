"""The type regdictionary. Its only value is the dictionary ``unaccent``."""

import re
from dataclasses import dataclass
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.values.conversion import Conversions, mismatch, shortened
from exdbsql.schema.values.typed_value import TypedValue

_NAME: Final = re.compile(r'\s*+(?:(?:\w++|"[^"]++")\.)?(?:(?i:unaccent)|"unaccent")\s*+')
_OID: Final = 15020


@dataclass(frozen=True, order=True)
class Dictionary(TypedValue):
    """The dictionary ``unaccent``."""

    @property
    def type_name(self) -> str:
        """``regdictionary``."""
        return "regdictionary"

    def __str__(self) -> str:
        return "unaccent"


def _coerce(value: Any) -> Dictionary | None:
    if value is None or isinstance(value, Dictionary):
        return value
    if not isinstance(value, str):
        raise mismatch("regdictionary", value)
    if value != str(_OID) and not _NAME.fullmatch(value):
        message = f'text search dictionary "{shortened(value)}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT, hint="The only dictionary is unaccent.")
    return Dictionary()


def _decode(data: bytes) -> Dictionary:
    if data != _OID.to_bytes(4):
        raise ValueError("unknown text search dictionary")
    return Dictionary()


_CONVERSIONS: Final = Conversions(None, None, _coerce, _coerce, str)
TYPES: Final = (
    TypeDefinition(
        "regdictionary", "regdictionary", 3769, 3770, 4, "Nip", lambda _: _CONVERSIONS, ("regdictionary",),
        binary=BinaryForm(lambda _: _OID.to_bytes(4), _decode),
    ),
)  # fmt: skip
