"""Conversions for json and jsonb.

A json value is validated text, stored and fetched unchanged as `str`. As in PostgreSQL, it has no equality or order. A
jsonb value is a :class:`exdbsql.schema.values.jsonb.Jsonb`.

Both types read a `str` as JSON text, and a dict or list as a document. A top-level scalar is ambiguous and must be
passed as ``Jsonb(value)``.
"""

from typing import Any

from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.conversion import Conversions, mismatch
from exdbsql.schema.values.json_text import check_syntax
from exdbsql.schema.values.jsonb import Jsonb

_HINT = "Wrap the value: Jsonb(value)."


def json_conversions() -> Conversions:
    """Behaviour of json."""

    def coerce(value: Any) -> str | None:
        if value is None:
            return None
        return parse(value) if isinstance(value, str) else str(_document("json", value))

    def parse(text: str) -> str:
        check_syntax(text)
        return str.__str__(text)

    return Conversions(None, None, coerce, parse, str)


def jsonb_conversions() -> Conversions:
    """Behaviour of jsonb."""

    def coerce(value: Any) -> Jsonb | None:
        if type(value) is Jsonb or value is None:
            return value
        return Jsonb.parse(value) if isinstance(value, str) else _document("jsonb", value)

    return Conversions(Jsonb, "type({v}) is Jsonb", coerce, Jsonb.parse, str)


def _document(name: str, value: Any) -> Jsonb:
    if isinstance(value, (dict, list, tuple, Jsonb)) and not isinstance(value, Array):
        return Jsonb(value)
    problem: ProgrammingError = mismatch(name, value)
    if isinstance(value, (bool, int, float)):
        problem.hint = _HINT
    raise problem
