"""Translates SQLite's date and time functions, which work in UTC and return text. Modifiers are not translated."""

import re
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.sqlite.operands import kind, refusal, spelling, text
from exdbsql.shell.importing.sqlite.spellings import OPAQUE
from exdbsql.shell.importing.translation.expressions import Node
from exdbsql.shell.importing.translation.templates import build

_FORMATS: Final = {"date": "%Y-%m-%d", "time": "%H:%M:%S", "datetime": "%Y-%m-%d %H:%M:%S", "unixepoch": "%s"}
_KEYWORDS: Final = {"currentdate": "date", "currenttime": "time", "currenttimestamp": "datetime"}
_FIELDS: Final = {"%Y": "YYYY", "%m": "MM", "%d": "DD", "%H": "HH24", "%M": "MI", "%S": "SS", "%f": "SS.MS"}
_PATTERNS: Final = {**_FIELDS, "T": '"T"', "Z": '"Z"', **{sign: sign for sign in " -:/."}}


def rewrite_time(node: Node) -> Node | None:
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
