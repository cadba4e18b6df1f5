"""The function ``unaccent``. It is stable, as in PostgreSQL, so an index needs an immutable wrapper."""

from typing import Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.unaccent.mapping import replacements
from exdbsql.schema.types.sql_types import TEXT, SqlType


def _unaccent(*args: str) -> str:
    text = args[-1]
    return text if text.isascii() else text.translate(replacements())


MODULE: Final = Module(
    [
        Function.by("unaccent", args, TEXT, _unaccent, volatility="stable", is_quick=True)
        for args in ((TEXT,), (SqlType("regdictionary"), TEXT))
    ]
)
