"""Gives translated expressions the meaning that they have in SQLite.

A function passes only if it has a rule here, because many functions of the same name differ between the dialects.

`_rewrite_time` translates SQLite's date and time functions, which work in UTC and return text. Modifiers are not
translated.
"""

import re
from collections.abc import Callable, Mapping
from string import ascii_lowercase, ascii_uppercase
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.sqlite import queries
from exdbsql.shell.importing.sqlite.comparisons import case, choice, comparison
from exdbsql.shell.importing.sqlite.operands import (
    condition,
    floating,
    kind,
    number,
    plain_text,
    refusal,
    require_comparable,
    spelling,
    text,
)
from exdbsql.shell.importing.sqlite.spellings import OPAQUE, kind_of_type
from exdbsql.shell.importing.translation.expressions import Node
from exdbsql.shell.importing.translation.templates import build, typed

# These pass their operands on without comparing them, or have a rule that checks them.
_ANY_SPELLING: Final = (exp.Alias, exp.Paren, exp.Count, exp.Is, exp.Anonymous, exp.TsOrDsToTimestamp)
_STRUCTURE: Final = (exp.Query, exp.From, exp.Join, exp.CTE, exp.Exists, exp.Column)
_SAME_MEANING: Final = (exp.Exists, exp.TsOrDsToTimestamp)
_OTHER_MEANING: Final = (exp.Func, exp.Binary)

_FORMATS: Final = {"date": "%Y-%m-%d", "time": "%H:%M:%S", "datetime": "%Y-%m-%d %H:%M:%S", "unixepoch": "%s"}
_KEYWORDS: Final = {"currentdate": "date", "currenttime": "time", "currenttimestamp": "datetime"}
_FIELDS: Final = {"%Y": "YYYY", "%m": "MM", "%d": "DD", "%H": "HH24", "%M": "MI", "%S": "SS", "%f": "SS.MS"}
_PATTERNS: Final = {**_FIELDS, "T": '"T"', "Z": '"Z"', **{sign: sign for sign in " -:/."}}


def rewrite(node: Node) -> Node:
    """Returns the node or its replacement. Raises `UntranslatableError` if the target could answer differently."""
    if (time := _rewrite_time(node)) is not None:
        return time
    if not isinstance(node, _ANY_SPELLING + _STRUCTURE):
        for operand in node.iter_expressions():
            require_comparable(operand)
    for classes, rule in _RULES.items():
        if isinstance(node, classes):
            return rule(node)
    if isinstance(node, _OTHER_MEANING) and not isinstance(node, _SAME_MEANING):
        raise refusal(node)
    return node


def _convert(node: Node, conversion: Callable[[Node], Node], *keys: str) -> Node:
    for key in keys or ("this", "expression"):
        if (operand := node.args.get(key)) is not None:
            node.set(key, list(map(conversion, operand)) if isinstance(operand, list) else conversion(operand))
    return node


def _transparent(node: Node) -> Node:
    node.type = node.this.type
    return node


def _join(node: Node) -> Node:
    if node.method == "NATURAL":  # Older versions of sqlglot do not resolve its columns.
        raise refusal(node)
    if node.kind != "CROSS" and not (node.args.get("on") or node.args.get("using")):
        node.set("on", exp.true())
    elif node.kind == "CROSS" and (node.args.get("on") or node.args.get("using")):
        node.set("kind", None)
    return _convert(node, condition, "on")


def _is(node: Node) -> Node:
    if isinstance(node.expression, exp.Null):
        return node
    if isinstance(node.expression, exp.Boolean):
        return _convert(node, condition, "this")
    operator = exp.NullSafeNEQ if node.args.get("negate") else exp.NullSafeEQ
    return rewrite(operator(this=node.this, expression=node.expression))


def _arithmetic(node: Node) -> Node:
    if isinstance(node.parent, exp.DPipe):  # SQLite applies || first, but sqlglot can parse it the other way.
        raise refusal(node.parent)
    _convert(node, number)
    kinds = {kind(node.this), kind(node.expression)}
    result = "double precision" if "real" in kinds else "numeric" if "decimal" in kinds else "bigint"
    # SQLite stores a whole decimal as an integer, so the kind of its division depends on the row.
    if (isinstance(node, exp.Div) and result == "numeric") or (isinstance(node, exp.Mod) and result != "bigint"):
        raise refusal(node)
    if result != "bigint":
        _convert(node, floating, "this")  # SQLite has no exact fractions: 0.1 * 3 is not 0.3.
    if isinstance(node, exp.Div | exp.Mod):
        sign = "/" if isinstance(node, exp.Div) else "%"
        return build(f"a {sign} NULLIF(b, 0)", result, a=node.this, b=node.expression)
    return typed(node, result)


def _sum(node: Node) -> Node:
    operand = node.this.expressions[0] if isinstance(node.this, exp.Distinct) else node.this
    result = "real" if isinstance(node, exp.Avg) else kind(number(operand))
    operand.replace(number(operand).copy() if result == "integer" else floating(operand))
    return _whole_sum(typed(node, {"integer": "bigint", "decimal": "numeric"}.get(result, "double precision")))


def _whole_sum(node: Node) -> Node:
    """The target's sum of integers is numeric, which would divide differently. FILTER and OVER precede the cast."""
    if kind(node) != "integer" or not node.find(exp.Sum):
        return node
    continued = isinstance(node.parent, exp.Window | exp.Filter) and node.arg_key == "this"
    return node if continued else build("CAST(a AS bigint)", "bigint", a=node)


def _extreme(node: Node) -> Node:
    if node.expressions:
        raise refusal(node)
    return _transparent(_convert(node, number) if kind(node.this) == "boolean" else node)


def _ascii_case(operand: Node, *, upper: bool = False) -> Node:
    old, new = (ascii_lowercase, ascii_uppercase) if upper else (ascii_uppercase, ascii_lowercase)
    if operand.is_string:
        return typed(exp.Literal.string(operand.name.translate(str.maketrans(old, new))), "text")
    return build(f"translate(CAST(a AS text), '{old}', '{new}')", "text", a=text(operand))


def _like(node: Node) -> Node:
    """LIKE ignores the case of ASCII letters, and has no escape character by default."""
    _convert(node, _ascii_case)
    if isinstance(node.parent, exp.Escape) or (node.expression.is_string and "\\" not in node.expression.name):
        return node
    return exp.Escape(this=node, expression=exp.Literal.string(""))


def _escape(node: Node) -> Node:
    if not node.expression.is_string or node.expression.name.isalpha():
        raise refusal(node)
    return typed(node, "boolean")


def _glob(node: Node) -> Node:
    parts = re.findall(r"\[\^?[\w .-]+\]|.", node.expression.name, re.DOTALL)
    if not node.expression.is_string or "[" in parts:
        raise refusal(node)
    pattern = "".join({"*": ".*", "?": "."}.get(part, part if part[1:] else re.escape(part)) for part in parts)
    return build("CAST(a AS text) ~ b", "boolean", a=text(node.this), b=exp.Literal.string(f"^{pattern}$"))


def _cast(node: Node) -> Node:
    match kind_of_type(node.to.sql("postgres")):
        case "text":
            return text(node.this)
        case "real":
            return floating(node.this)
        case "integer":
            value = number(node.this)
            return build(f"CAST({'a' if kind(value) == 'integer' else 'trunc(a)'} AS bigint)", "bigint", a=value)
    raise refusal(node)


def _round(node: Node) -> Node:
    digits = node.args.get("decimals") or exp.Literal.number(0)
    template = "CAST(round(CAST(a AS numeric), CAST(greatest(b, 0) AS int)) AS double precision)"
    return build(template, "double precision", a=number(node.this), b=digits)


def _substring(node: Node) -> Node:
    """Negative positions count from the end in SQLite."""
    if not all(isinstance(node.args.get(key), exp.Literal | None) for key in ("start", "length")):
        raise refusal(node)
    return _on_text(node, "text", "this")


def _on_text(node: Node, result: str, *keys: str) -> Node:
    """Functions ignore COLLATE NOCASE, so citext becomes text."""
    return typed(_convert(node, plain_text, *keys), result)


def _group_concat(node: Node) -> Node:
    if isinstance(node.this, exp.Distinct | exp.Order):
        raise refusal(node)
    return _on_text(node, "text", "this")


def _hexadecimal(node: Node) -> Node:
    return build("CAST(a AS bytea)", "bytea", a=exp.Literal.string("\\x" + node.name))


def _collate(node: Node) -> Node:
    if isinstance(node.parent, exp.Ordered) and node.expression.name.upper() == "NOCASE":
        return _ascii_case(node.this)
    raise refusal(node)


def _limit(node: Node) -> Node:
    return exp.Limit(expression=exp.Null()) if isinstance(node.expression, exp.Neg) else node


def _other_function(node: Node) -> Node:
    if node.name.lower() == "json_valid" and [kind(each) for each in node.expressions] == ["json"]:
        return build("a IS NOT NULL OR NULL", "boolean", a=node.expressions[0])
    raise refusal(node)


_RULES: Final[Mapping[tuple[type, ...], Callable[[Node], Node]]] = {
    (exp.Paren, exp.Alias): _transparent,
    (exp.And, exp.Or, exp.Not, exp.Where, exp.Having): lambda node: _convert(node, condition),
    (exp.Join,): _join,
    (exp.Column,): queries.column,
    (exp.Select,): queries.select,
    (exp.SetOperation,): queries.compound,
    (exp.Subquery,): queries.subquery,
    (exp.Ordered,): queries.ordered,
    (exp.Limit,): _limit,
    (exp.Case, exp.If): case,
    (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.In, exp.Between): comparison,
    (exp.NullSafeEQ, exp.NullSafeNEQ): comparison,
    (exp.Coalesce, exp.Nullif, exp.Lag, exp.Lead, exp.FirstValue, exp.LastValue): choice,
    (exp.Count, exp.RowNumber, exp.Rank, exp.DenseRank, exp.Ntile): lambda node: typed(node, "bigint"),
    (exp.Is,): _is,
    (exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Mod, exp.BitwiseAnd, exp.BitwiseOr): _arithmetic,
    (exp.Abs, exp.Neg): lambda node: _transparent(_convert(node, number)),
    (exp.Sum, exp.Avg): _sum,
    (exp.Window, exp.Filter): lambda node: _whole_sum(_transparent(node)),
    (exp.Min, exp.Max): _extreme,
    (exp.Like,): _like,
    (exp.Escape,): _escape,
    (exp.Glob,): _glob,
    (exp.Lower, exp.Upper): lambda node: _ascii_case(node.this, upper=isinstance(node, exp.Upper)),
    (exp.DPipe, exp.Trim, exp.Replace): lambda node: _on_text(node, "text"),
    (exp.StrPosition,): lambda node: _on_text(node, "bigint", "this", "substr"),
    (exp.Length,): lambda node: typed(node, "bigint") if kind(node.this) == "blob" else _on_text(node, "bigint"),
    (exp.Substring,): _substring,
    (exp.GroupConcat,): _group_concat,
    (exp.Cast,): _cast,
    (exp.Round,): _round,
    (exp.HexString,): _hexadecimal,
    (exp.Collate,): _collate,
    (exp.Anonymous,): _other_function,
}


def _rewrite_time(node: Node) -> Node | None:
    """Returns the translation of a date or time function, or None for another node."""
    if isinstance(node, exp.TimeToStr) and node.args["format"].is_string:
        value = node.this.this if isinstance(node.this, exp.TsOrDsToTimestamp) else node.this
        return _formatted(node, node.args["format"].name, value)
    argument = isinstance(node.parent, exp.TimeToStr | exp.TsOrDsToTimestamp | exp.Date)
    # SQLite has no AT TIME ZONE. Newer versions of sqlglot produce it for 'now'.
    if isinstance(node, exp.AtTimeZone) or (argument and isinstance(node, exp.CurrentTimestamp)):
        return exp.Literal.string("now")
    name = node.name.lower() if isinstance(node, exp.Anonymous) else _KEYWORDS.get(node.key, node.key)
    if name not in _FORMATS:
        return None
    value, *modifiers = list(node.iter_expressions()) or [exp.Literal.string("now")]
    if modifiers:
        raise refusal(node)
    return _formatted(node, _FORMATS[name], value)


def _is_converted(node: Node) -> bool:
    """Tells whether arithmetic, a cast or an assignment to a column converts the text that strftime() returns."""
    if isinstance(node.parent, exp.Paren):
        return _is_converted(node.parent)
    return isinstance(node.parent, exp.Add | exp.Sub | exp.Mul | exp.Div | exp.Mod | exp.Cast | None)


def _formatted(node: Node, form: str, value: Node) -> Node:
    if value.is_string and value.name.lower() == "now":
        value = build("CURRENT_TIMESTAMP", "timestamptz")
    elif "%f" in form:  # SQLite rounds to milliseconds, and the target truncates.
        raise refusal(node)
    if kind(value) not in ("date", "timestamp", "timestamptz") or spelling(value) == OPAQUE:
        raise refusal(node)
    moment = "a AT TIME ZONE 'UTC'" if kind(value) == "timestamptz" else "a"
    if form == "%s":
        seconds = build(f"CAST(floor(extract(epoch FROM {moment})) AS bigint)", "bigint", a=value)
        return text(seconds) if isinstance(node, exp.TimeToStr) and not _is_converted(node) else seconds
    parts = re.findall("%?.", form, re.DOTALL)
    if not _PATTERNS.keys() >= set(parts):
        raise refusal(node)
    return build(f"to_char({moment}, '{''.join(_PATTERNS[part] for part in parts)}')", "text", a=value)
