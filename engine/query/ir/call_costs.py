"""Classifies operators and functions by the time that they take."""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import walk

QUICK_CALLS: Final = frozenset(
    (
        *("+", "-", "*", "/", "%", "||", "&", "|", "->", "->>", "cast", "greatest", "least", "nullif"),
        *("abs", "ceil", "floor", "mod", "sign", "date_trunc", "date_part", "extract"),
        *("lower", "upper", "length", "char_length", "concat", "left", "right", "substr", "md5"),
        *("current_setting", "current_user"),
    )
)
"""Operators and functions, by their SQL names, that take microseconds whatever they are given."""
LINEAR_CALLS: Final = QUICK_CALLS | {
    *("LIKE", "ILIKE", "like_escape", "== ANY", "!= ALL", "@>", "<@", "&&", "#>", "#>>", "?", "?|", "?&", "subscript"),
    *("timezone", "age", "make_interval", "round", "trunc", "sqrt", "btrim", "ltrim", "rtrim", "substring", "strpos"),
    *("starts_with", "split_part", "cardinality", "array_length", "jsonb_typeof", "jsonb_array_length"),
}
"""Those whose time grows only with the size of their operands."""


def is_costly(expressions: tuple[Expr, ...]) -> bool:
    """Whether expressions without subqueries may take much longer than copying their operands."""
    return any(isinstance(part, Call) and _is_costly_call(part) for part in walk(expressions))


def _is_costly_call(call: Call) -> bool:
    parses_text = call.type is not None and call.type.name == "tsvector"  # It is quick only for short operands.
    return call.routine is not None or parses_text or not (call.is_quick or call.name in LINEAR_CALLS)
