"""Reads an untyped literal or parameter as a value of a type such as regclass."""

from dataclasses import replace
from typing import Final

from exdbsql.engine.query.functions.conversions import NAME_CONVERSION, convert
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.object_names import read_oid

_NO_OBJECT: Final = -1


def read_names(text: Expr, target: SqlType, *, is_compared: bool) -> Expr:
    """`text` as a `target`. In a comparison, as in ``conrelid::regclass = 't'``, an unknown name equals no value."""
    value = convert(text, target)
    if not (is_compared and target.is_oid_alias and isinstance(value, Call) and value.name == NAME_CONVERSION):
        return value
    return replace(value, template=f"compared_oid({target.name!r}, {{0}})", names=(("compared_oid", _compared_oid),))


def _compared_oid(kind: str, name: str) -> int:
    try:
        return read_oid(kind, name)
    except ProgrammingError:
        return _NO_OBJECT
