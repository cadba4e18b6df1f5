"""Finds the types to which PostgreSQL converts operands, so that a printed definition can show those casts.

The binder omits a conversion that Python does not need, such as that of varchar to text, so its plan cannot tell. In
each result, None means that the operand stays as it is.
"""

from collections.abc import Sequence
from typing import Final

from exdbsql.engine.query.functions.conversions import common_type
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import resolve
from exdbsql.engine.query.semantics import extension_operators
from exdbsql.schema.extensions.manifests import extensions
from exdbsql.schema.types.sql_types import (
    BPCHAR,
    CIDR,
    DATE,
    DOUBLE,
    INET,
    INTEGER,
    NAME,
    NUMERIC,
    OID,
    TEXT,
    TIMESTAMP,
    TIMESTAMPTZ,
    VARCHAR,
    SqlType,
)

Types = Sequence[SqlType | None]

_COMPARISONS: Final = ("=", "<>", "<", "<=", ">", ">=")
_PATTERNS: Final = ("~~", "~~*", "~", "~*", "!~~", "!~~*", "!~", "!~*")
_WITHOUT_OPERATORS: Final = {VARCHAR: TEXT, CIDR: INET}
_TAKE_BPCHAR: Final = ("length", "char_length", "character_length", "octet_length")


def of_operator(op: str, left: SqlType | None, right: SqlType | None) -> Types:
    """The operand types of a binary operator. An untyped literal has the type None."""
    if registered := extension_operators.overload(
        op.lstrip("!") if op in _PATTERNS else op, (left, right), extensions()
    ):
        return registered.args
    a, b = left or right or TEXT, right or left or TEXT
    if op in _PATTERNS and a.is_text:
        return a if left in (BPCHAR, NAME) else TEXT, TEXT
    if a.is_numeric and b.is_numeric:
        return _of_numbers(op, a, b)
    if op in _COMPARISONS:
        return _of_comparison(a, b)
    if op == "||" and not (a.is_array or b.is_array or (a == b and not a.is_text and (a.is_json or a.name == "bytea"))):
        return [TEXT if t is None or t.is_text else t for t in (left, right)]
    if op in "+-" and DATE in (a, b) and (a == b or a.is_integer or b.is_integer):
        return [INTEGER if (t is None and op == "+") or (t and t.is_integer) else DATE for t in (left, right)]
    candidates = REGISTRY.operators_for(op, (left, right), extensions())
    found = resolve(candidates, (a, b)) or resolve(candidates, (left, right))
    return (None, None) if found is None else found.args


def _of_numbers(op: str, a: SqlType, b: SqlType) -> Types:
    if op == "^":
        return [NUMERIC if NUMERIC in (a, b) and not (a.is_float or b.is_float) else DOUBLE] * 2
    if a.is_float or b.is_float:
        return [t if t.is_float else DOUBLE for t in (a, b)]
    if NUMERIC in (a, b) or OID in (a, b) or op in ("%", "&", "|", "#"):
        return [common_type((a, b))] * 2
    return a, b


def _of_comparison(a: SqlType, b: SqlType) -> Types:
    if {a, b} == {BPCHAR, VARCHAR}:
        return BPCHAR, BPCHAR
    a, b = (_WITHOUT_OPERATORS.get(t, t) for t in (a, b))
    if {a, b} == {NAME, TEXT} or {a, b} <= {DATE, TIMESTAMP, TIMESTAMPTZ}:
        return a, b
    try:
        return [common_type((a, b))] * 2
    except TypeError:  # Rows of different types can be compared.
        return None, None


def of_function(name: str, types: Types) -> Types:
    """The argument types of a function."""
    if name in _TAKE_BPCHAR and list(types) == [BPCHAR]:
        return types
    found = resolve(REGISTRY.functions_for(name, types, extensions()), types)
    if found is not None:
        return found.args
    return [TEXT, *[None] * (len(types) - 1)] if name == "concat_ws" else [None] * len(types)
