"""The function ``unaccent``. It is stable, as in PostgreSQL, so an index needs an immutable wrapper."""

from typing import Any, Final

from exdbsql.engine.query.functions.registry import Module, Signature
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.unaccent.mapping import replacements
from exdbsql.schema.types.sql_types import TEXT, SqlType


def _unaccent(text: str) -> str:
    return text if text.isascii() else text.translate(replacements())


def _by_dictionary(dictionary: Any, text: str) -> str:
    return _unaccent(text) if dictionary.name == "unaccent" else dictionary.lexize(text) or text


MODULE: Final = Module(
    [
        Function.by("unaccent", (TEXT,), TEXT, _unaccent, volatility="stable", is_quick=True),
        Function.by("unaccent", (SqlType("regdictionary"), TEXT), TEXT, _by_dictionary, volatility="stable"),
    ],
    declared=lambda: [  # pg_ts_template names them.
        Signature("unaccent_init", ("internal",), "internal"),
        Signature("unaccent_lexize", ("internal",) * 4, "internal"),
    ],
)
