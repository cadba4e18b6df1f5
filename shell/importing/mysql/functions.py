"""The functions and operators whose results differ between MySQL and the target. `RULES` has a rule for each."""

import re
from collections.abc import Callable
from datetime import date, datetime
from decimal import Decimal
from functools import reduce
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.mysql.folding import FAILURES, FOLDED
from exdbsql.shell.importing.mysql.operands import (
    EXACT_TEXT,
    as_moment,
    as_number,
    as_text,
    by_code_point,
    decimal,
    has_type,
    is_exact,
    is_float,
    is_integer,
    is_text,
    scale,
    sorts_distinct_values,
)
from exdbsql.shell.importing.translation.expressions import Node, UntranslatableError
from exdbsql.shell.importing.translation.templates import build, enclosed, typed

_DOUBLE: Final = "double precision"
_DIVISION_PLACES: Final = 4  # div_precision_increment
_JSON_VALUES: Final = (exp.DataType.Type.JSONB, exp.DataType.Type.BOOLEAN, *exp.DataType.NUMERIC_TYPES)
_DATE_UNITS: Final = ("DAY", "WEEK", "MONTH", "YEAR")
_FORMATS: Final = {
    "%Y": "YYYY",
    "%y": "YY",
    "%m": "MM",
    "%c": "FMMM",
    "%d": "DD",
    "%e": "FMDD",
    "%H": "HH24",
    "%h": "HH12",
    "%i": "MI",
    "%s": "SS",
    "%S": "SS",
    "%f": "US",
    "%T": "HH24:MI:SS",
    "%p": "AM",
    "%M": "FMMonth",
    "%b": "Mon",
    "%W": "FMDay",
    "%a": "Dy",
}
CLOCKS: Final = ("now", "sysdate", "current_timestamp", "localtime", "localtimestamp")
_SHIFTS: Final = {"date_add": "+", "adddate": "+", "date_sub": "-", "subdate": "-"}
# By function: the translation, its type, and the conversion of each argument.
TEMPLATES: Final[dict[str, tuple[str, str, list[Callable[[Node], Node]]]]] = {
    **{
        unit: (f"CAST(EXTRACT({unit} FROM a) AS int)", "int", [as_moment])
        for unit in ("year", "quarter", "month", "hour", "minute")
    },
    **dict.fromkeys(["day", "dayofmonth"], ("CAST(EXTRACT(day FROM a) AS int)", "int", [as_moment])),
    **dict.fromkeys(["length", "octet_length"], ("octet_length(a)", "int", [as_text])),
    **dict.fromkeys(["lower", "lcase"], ("lower(a)", "text", [as_text])),
    **dict.fromkeys(["upper", "ucase"], ("upper(a)", "text", [as_text])),
    **{name: (f"{name}(a)", "text", [as_text]) for name in ("ltrim", "rtrim", "reverse", "md5")},
    **{
        name: (f"{name}(a, CAST(greatest(b, 0 * b) AS int))", "text", [as_text, as_number])
        for name in ("left", "right", "repeat")
    },
    **dict.fromkeys(["pow", "power"], (f"power(CAST(a AS {_DOUBLE}), b)", _DOUBLE, [as_number] * 2)),
    "sqrt": (f"CASE WHEN a >= 0 THEN sqrt(CAST(a AS {_DOUBLE})) END", _DOUBLE, [as_number]),
    "char_length": ("length(a)", "int", [as_text]),
    "replace": ("replace(a, b, c)", "text", [by_code_point, as_text, as_text]),
    "date": ("CAST(a AS date)", "date", [as_moment]),
    "dayofweek": ("CAST(EXTRACT(dow FROM a) AS int) + 1", "int", [as_moment]),
    "to_days": ("CAST(a AS date) - CAST('0001-01-01' AS date) + 366", "int", [as_moment]),
    "datediff": ("CAST(a AS date) - CAST(b AS date)", "int", [as_moment] * 2),
    **dict.fromkeys(["curdate", "current_date"], ("CURRENT_DATE", "date", [])),
    **dict.fromkeys(["curtime", "current_time"], ("CAST(date_trunc('second', now()) AS time)", "time", [])),
    "utc_timestamp": ("date_trunc('second', now()) AT TIME ZONE 'UTC'", "timestamp", []),
    "utc_date": ("CAST(now() AT TIME ZONE 'UTC' AS date)", "date", []),
    "unix_timestamp": ("CAST(floor(EXTRACT(epoch FROM now())) AS bigint)", "bigint", []),
    "from_unixtime": ("CASE WHEN a >= 0 THEN CAST(to_timestamp(a) AS timestamp) END", "timestamp", [as_number]),
    "timestamp": ("CAST(a AS timestamp)", "timestamp", [as_moment]),
    "last_day": ("CAST(date_trunc('month', a) + INTERVAL '1 month -1 day' AS date)", "date", [as_moment]),
    **{
        name: (
            f"CASE WHEN b >= 0 AND c <> '' THEN {name}(a, CAST(b AS int), c) END",
            "text",
            [as_text, as_number, as_text],
        )
        for name in ("lpad", "rpad")
    },
    "rand": ("random()", _DOUBLE, []),
    "unhex": ("decode(repeat('0', length(a) % 2) || a, 'hex')", "bytea", [as_text]),
    "from_base64": ("decode(a, 'base64')", "bytea", [as_text]),
    "uuid": ("gen_random_uuid()", "uuid", []),
}
# sqlglot must leave these calls as they are written.
CALLS: Final = frozenset(
    {
        *TEMPLATES,
        *FOLDED,
        *CLOCKS,
        *_SHIFTS,
        "date_format",
        "concat",
        "concat_ws",
        "json_extract",
        "json_object",
        "json_array",
    }
)


def _call(node: Node) -> Node:
    name, arguments = node.name.lower(), node.expressions
    if name in TEMPLATES and len(arguments) == len(TEMPLATES[name][2]):
        template, type_name, conversions = TEMPLATES[name]
        return build(
            template, type_name, *(convert(each) for convert, each in zip(conversions, arguments, strict=True))
        )
    match name, arguments:
        case _ if name in CLOCKS:
            return _now(node)
        case _, [moment, interval] if name in _SHIFTS:
            days = exp.Interval(this=interval.copy(), unit=exp.var("DAY"))
            return _shift(as_moment(moment), _SHIFTS[name], interval if interval.key == "interval" else days)
        case "unix_timestamp", [moment]:
            return build(
                "CAST(floor(EXTRACT(epoch FROM CAST(a AS timestamptz))) AS bigint)", "bigint", as_moment(moment)
            )
        case "uuid_to_bin", [value] if has_type(value, exp.DataType.Type.UUID):
            return build("decode(replace(CAST(a AS text), '-', ''), 'hex')", "bytea", value)
        case _ if name in FOLDED:
            return _folded(name, arguments)
        case "json_object" | "json_array", _:
            values = [each if has_type(each, *_JSON_VALUES) else as_text(each) for each in arguments]
            return typed(exp.Anonymous(this=name.replace("json", "jsonb_build"), expressions=values), "jsonb")
        case "concat", [_, *_]:
            parts = [enclosed(as_text(each)) for each in arguments]
            return typed(enclosed(reduce(lambda left, right: exp.DPipe(this=left, expression=right), parts)), "text")
        case "concat_ws", _:
            return typed(exp.Anonymous(this=name, expressions=[as_text(each) for each in arguments]), "text")
        case "date_format", [moment, pattern] if pattern.is_string:
            picture = exp.Literal.string("".join(map(_format_part, re.findall(r"%.?|[^%]+", pattern.name))))
            return typed(exp.Anonymous(this="to_char", expressions=[as_moment(moment), picture]), "text")
    raise UntranslatableError(f"the function {name} is not translated")


def _folded(name: str, arguments: list[Node]) -> Node:
    if any(isinstance(each, exp.Null) for each in arguments):
        return exp.Null()
    try:
        value = FOLDED[name](*map(_constant, arguments))
    except FAILURES:
        raise UntranslatableError(f"the function {name} is translated only for valid constants") from None
    if isinstance(value, bytes):
        return _bytes(value)
    kind = {str: "text", int: "bigint", date: "date", datetime: "timestamp"}[type(value)]
    return build(f"CAST(a AS {kind})", kind, exp.Literal.string(str(value)))


def _constant(node: Node) -> object:
    """Returns the value of a translated constant, or raises TypeError."""
    if "bytes" in node.meta:
        return node.meta["bytes"]
    if isinstance(node, exp.Paren) or (isinstance(node, exp.Cast) and is_float(node)):
        return _constant(node.this)
    if isinstance(node, exp.Neg) and isinstance(number := _constant(node.this), int | Decimal):
        return -number
    if not isinstance(node, exp.Literal):
        raise TypeError
    return node.name if node.is_string else int(node.name) if node.name.isdecimal() else Decimal(node.name)


def _bytes(value: bytes) -> Node:
    node = build("CAST(a AS bytea)", "bytea", exp.Literal.string(f"\\x{value.hex()}"))
    node.meta["bytes"] = value
    return node


def _extract(node: Node) -> Node:
    return _call(exp.Anonymous(this=node.name, expressions=[node.expression]))


def _format_part(part: str) -> str:
    if not part.startswith("%"):
        return '"' + re.sub(r'["\\]', r"\\\g<0>", part) + '"'
    if part not in _FORMATS:
        raise UntranslatableError(f"the date format {part} is not translated")
    return _FORMATS[part] + '""'  # The empty text separates fields such as YY and YYYY.


def _now(node: Node) -> Node:
    """MySQL truncates the clock, while a column of the target would round it into the future."""
    return build("now()" if node.find(exp.Literal) else "date_trunc('second', now())", "timestamptz")


def _literal(node: Node) -> Node:
    if node.is_string or (node.name.isdecimal() and int(node.name) < 2**63):
        return node if node.type else typed(node, "text" if node.is_string else "bigint")  # as inside a cast
    if "e" in node.name.lower():
        return build(f"CAST(a AS {_DOUBLE})", _DOUBLE, node)
    return typed(node, decimal(len(node.name.partition(".")[2])))


def _introducer(node: Node) -> Node:
    if node.name.lower() == "_binary":
        raise UntranslatableError("binary strings are not translated")
    return node.expression


def _arithmetic(node: Node) -> Node:
    operator = {"add": "+", "sub": "-", "mul": "*", "mod": "%"}[node.key]
    if isinstance(node.expression, exp.Interval):
        return _shift(as_moment(node.this), operator, node.expression)
    left, right = as_number(node.this), as_number(node.expression)
    tail = "% NULLIF(b, 0)" if operator == "%" else f"{operator} b"
    if is_float(left) or is_float(right):
        return build(f"a {tail}", _DOUBLE, left, right)
    if is_integer(left) and is_integer(right):
        return build(f"CAST(a AS bigint) {tail}", "bigint", left, right)
    places = scale(left), scale(right)
    return build(f"a {tail}", decimal(sum(places) if operator == "*" else max(places)), left, right)


def _shift(moment: Node, operator: str, interval: Node) -> Node:
    unit = interval.text("unit").upper()
    if unit not in {*_DATE_UNITS, "HOUR", "MINUTE", "SECOND"}:
        raise UntranslatableError(f"the interval unit {unit} is not translated")
    if not (is_integer(interval.this) or re.fullmatch(r"-?\d+", interval.name)):
        raise UntranslatableError("an interval is not a whole number")
    type_name = "date" if unit in _DATE_UNITS and has_type(moment, exp.DataType.Type.DATE) else "timestamp"
    template = f"CAST(a {operator} b * INTERVAL '1 {unit}' AS {type_name})"
    return build(template, type_name, moment, as_number(interval.this))


def _divide(node: Node) -> Node:
    left, right = as_number(node.this), as_number(node.expression)
    if node.key == "intdiv":
        return build("CAST(trunc(CAST(a AS numeric) / NULLIF(b, 0)) AS bigint)", "bigint", left, right)
    if is_float(left) or is_float(right):
        return build("a / NULLIF(b, 0)", _DOUBLE, left, right)
    template = "CAST(a AS numeric(95, 30)) / NULLIF(b, 0)"  # Without a scale, a quotient may have only 16 digits.
    return _quotient(build(template, decimal(scale(left) + _DIVISION_PLACES), left, right))


def _quotient(node: Node) -> Node:
    """Marks a number that has more digits than its type. MySQL calculates with them, and rounds the final result."""
    node.meta["unrounded"] = True
    return node


def has_quotient(node: Node) -> bool:
    """Whether a translated part of the node is a quotient of exact numbers."""
    return any(each.meta.get("unrounded") for each in node.walk())


def rounded(node: Node) -> Node:
    """Rounds a final result that derives from a quotient."""
    if has_type(node, exp.DataType.Type.DECIMAL) and has_quotient(node):
        return build(f"CAST(a AS {decimal(scale(node))})", decimal(scale(node)), node)
    return node


def _numeric(node: Node) -> Node:
    """Translates a function of one number."""
    if isinstance(node.this, exp.Distinct):
        operand = as_number(node.this.expressions[0])
        node.this.set("expressions", [operand])
    else:
        operand = as_number(node.this)
        node.set("this", operand)
    if is_float(operand):
        return typed(node, _DOUBLE)
    if node.key == "avg":
        return _quotient(typed(node, decimal(scale(operand) + _DIVISION_PLACES)))
    if node.key in {"floor", "ceil"}:
        return operand if is_integer(operand) else typed(node, decimal(0))
    return typed(node, "bigint" if is_integer(operand) else decimal(scale(operand)))


def _round(node: Node) -> Node:
    operand, digits = as_number(node.this), node.args.get("decimals") or exp.Literal.number(0)
    if not digits.is_int:
        raise UntranslatableError("round has a variable number of digits")
    places = int(digits.to_py())
    if is_float(operand):
        return build(f"round(a * 1e{places}) / 1e{places}", _DOUBLE, operand)
    if is_integer(operand) and places >= 0:
        return operand
    return typed(exp.Anonymous(this="round", expressions=[operand, digits]), decimal(max(places, 0)))


def _substring(node: Node) -> Node:
    """A negative start counts from the end. A start outside the text, or a negative length, gives empty text."""
    text = as_text(node.this)
    start = "CASE WHEN b > 0 THEN b WHEN -b <= length(a) THEN length(a) + b + 1 WHEN b < 0 THEN length(a) + 1 END"
    bounds = [
        each
        if each.is_int and each.to_py() > 0
        else build(template, "int", text, build("CAST(a AS int)", "int", as_number(each)))
        for key, template in (("start", start), ("length", "greatest(b, 0 * b)"))
        if (each := node.args.get(key))
    ]
    return typed(exp.Anonymous(this="substr", expressions=[text, *bounds]), "text")


def _trim(node: Node) -> Node:
    if node.expression and not (node.expression.is_string and len(node.expression.name) == 1):
        raise UntranslatableError("trim is translated only for a single character")
    node.set("this", as_text(node.this))
    return typed(node, "text")


def _cast(node: Node) -> Node:
    name = node.to.this.name
    if is_text(node) and not node.to.expressions:
        return typed(as_text(node.this), "text")
    if name in {"DATE", "DATETIME", "TIMESTAMP", "TIMESTAMPTZ"} and not node.to.expressions:
        kind = "date" if name == "DATE" else "timestamp"
        return build(f"CAST(a AS {kind})", kind, as_moment(node.this))
    if name == "JSON" and node.this.is_string:
        return build("CAST(a AS jsonb)", "jsonb", node.this)
    if name in {"BIGINT", "DECIMAL", "DOUBLE"}:
        node.set("this", as_number(node.this))
        return node
    raise UntranslatableError(f"the cast to {node.to.sql('mysql')} is not translated")


def _group_concat(node: Node) -> Node:
    holder = node.this if isinstance(node.this, exp.Order) else node
    if isinstance(holder.this, exp.Distinct):
        holder.this.set("expressions", [as_text(each) for each in holder.this.expressions])
    else:
        holder.set("this", as_text(holder.this))
    exact = any(map(is_exact, holder.this.expressions if isinstance(holder.this, exp.Distinct) else [holder.this]))
    if holder is not node and isinstance(holder.this, exp.Distinct) and not sorts_distinct_values(holder):
        # The target sorts DISTINCT values only by themselves, so a subquery removes the duplicates after the sort.
        holder.set("this", holder.this.expressions[0])
        node = build(
            "array_to_string(NULLIF(ARRAY(SELECT v FROM unnest(a) WITH ORDINALITY AS u(v, n)"
            " WHERE v IS NOT NULL GROUP BY v ORDER BY min(n)), '{}'), b)",
            "text",
            exp.Anonymous(this="array_agg", expressions=[holder]),
            node.args.get("separator") or exp.Literal.string(","),
            **{name: exp.column(name) for name in "vn"},
        )
    return typed(node, EXACT_TEXT if exact else "text")


RULES: Final[dict[str, Callable[[Node], Node]]] = {
    **dict.fromkeys(["add", "sub", "mul", "mod"], _arithmetic),
    **dict.fromkeys(["div", "intdiv"], _divide),
    **dict.fromkeys(["sum", "avg", "abs", "neg", "floor", "ceil"], _numeric),
    "anonymous": _call,
    "cast": _cast,
    **dict.fromkeys(["currenttimestamp", "localtime", "localtimestamp"], _now),
    "currenttime": lambda _: _call(exp.Anonymous(this="curtime")),
    "extract": _extract,
    "groupconcat": _group_concat,
    "introducer": _introducer,
    "literal": _literal,
    "national": lambda node: typed(exp.Literal.string(node.name), "text"),
    "concat": lambda node: _call(exp.Anonymous(this="concat", expressions=node.expressions)),  # adjacent strings
    "round": _round,
    "substring": _substring,
    "trim": _trim,
}
