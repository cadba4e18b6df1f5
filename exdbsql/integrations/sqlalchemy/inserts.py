"""Keeps the plans of bulk inserts few and small."""

from collections.abc import Sequence
from itertools import takewhile
from typing import Any, Final

from sqlalchemy import types
from sqlalchemy.dialects.postgresql.base import PGCompiler

from exdbsql.schema.lexer.statements import first_word
from exdbsql.schema.lexer.tokens import TokenKind, scan

_CONVERTED_BY_ASSIGNMENT: Final = (types.Integer, types.Date, types.Time, types.DateTime)


class StatementCompiler(PGCompiler):
    """Omits the cast of a parameter that is assigned to a column. One plan then serves values of all classes."""

    def visit_bindparam(self, bindparam: Any, *arguments: Any, **options: Any) -> Any:
        options["assigned"] = bindparam._is_crud and isinstance(bindparam.type, _CONVERTED_BY_ASSIGNMENT)
        return super().visit_bindparam(bindparam, *arguments, **options)

    def bindparam_string(self, name: str, *arguments: Any, assigned: bool = False, **options: Any) -> str:
        if assigned:
            options["bindparam_type"] = None
        return super().bindparam_string(name, *arguments, **options)


def as_executemany(sql: str, parameters: Sequence[Any]) -> tuple[str, list[Sequence[Any]]] | None:
    """The equivalent arguments of `executemany` for an INSERT that ends with rows of bare placeholders."""
    if first_word(sql) != "INSERT" or not sql.endswith(f"${len(parameters)})"):
        return None
    tokens = scan(sql)
    values = next((token for token in tokens if token.is_word("values")), None)
    first_row = takewhile(lambda token: not token.is_symbol(")"), tokens)
    width = sum(token.kind is TokenKind.PARAMETER for token in first_row)
    if values is None or not 0 < width < len(parameters):
        return None
    head, starts = sql[: values.end], range(0, len(parameters), width)
    rows = [", ".join([f"${start + column + 1}" for column in range(width)]) for start in starts]
    if sql != f"{head} ({'), ('.join(rows)})":
        return None
    return f"{head} ({rows[0]})", [parameters[start : start + width] for start in starts]
