"""Keeps the plans of bulk inserts few and small."""

import re
from collections.abc import Sequence
from typing import Any, Final

from sqlalchemy import types
from sqlalchemy.dialects.postgresql.base import PGCompiler

_CONVERTED_BY_ASSIGNMENT: Final = (types.Integer, types.Date, types.Time, types.DateTime)
_FIRST_ROW: Final = re.compile(r"(INSERT INTO .+?\) VALUES )(\(\$1(?:, \$\d+)*\)), ")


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
    found = _FIRST_ROW.match(sql)
    if found is None:
        return None
    width = found[2].count("$")
    starts = range(0, len(parameters), width)
    rows = (", ".join([f"${start + column + 1}" for column in range(width)]) for start in starts)
    if sql != f"{found[1]}({'), ('.join(rows)})":
        return None
    return found[1] + found[2], [parameters[start : start + width] for start in starts]
