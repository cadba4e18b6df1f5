"""Finds the text with which all matches of a pattern begin. Indexes order text by code point."""

from __future__ import annotations

import re
from collections.abc import Callable
from itertools import accumulate
from typing import Final

from exdbsql.engine.query.runtime.regular_expressions import regexp_like
from exdbsql.schema.memory.long_texts import substituted

_LAST: Final = 0x10FFFF
_SURROGATES: Final = range(0xD800, 0xE000)
_LONGEST_EXPRESSION: Final = 1000
_WHOLE_GROUP: Final = re.compile(r"\((?:\?:)?(.*)\)\$?", re.DOTALL)
_SIMPLE_ATOM: Final = re.compile(r"\\[^c]|\[\^?[^][\\^]+\]")
_LITERALS: Final = re.compile(r"(?:(?:[^][\\.^$|?*+(){}]|\\[ -/:-@\[-`{-~])(?![?*{]))*")
_MAY_HAVE_CASE: Final = re.compile(r"[A-Za-z]|[^ -~]")
_ESCAPED: Final = re.compile(r"\\(.)", re.DOTALL)
_LIKE_LITERALS: Final = re.compile(r"(?:[^%_\\]+|\\.)*+", re.DOTALL)


def literal_start(pattern: str) -> str:
    """The text that every match of a LIKE pattern begins with."""
    found = _LIKE_LITERALS.match(pattern)
    start = found[0] if found else ""
    return substituted(_ESCAPED, r"\1", start) if "\\" in start else start


def caseless_start(pattern: str) -> str:
    """Like `literal_start`, for ILIKE. It ends before the first character that may be a letter."""
    return _MAY_HAVE_CASE.split(literal_start(pattern), 1)[0]


def next_start(start: str) -> str | None:
    """The least text that is above all texts with a beginning; None where there is none."""
    cut = start.rstrip(chr(_LAST))
    if not cut:
        return None
    code = ord(cut[-1]) + 1
    return cut[:-1] + chr(_SURROGATES.stop if code in _SURROGATES else code)


def regex_start(pattern: str) -> str:
    """Like `literal_start`, for a regular expression. It is empty in any case of doubt."""
    regexp_like("", pattern)  # An invalid pattern is an error even if its range is empty.
    body = pattern[1:]
    if not pattern.startswith("^") or len(body) > _LONGEST_EXPRESSION or not _is_one_branch(body):
        return ""
    if (group := _WHOLE_GROUP.fullmatch(body)) and _is_one_branch(group[1]):
        body = group[1]
    literals = _LITERALS.match(body)
    return _ESCAPED.sub(r"\1", literals[0]) if literals else ""


def matches_only(pattern: str, text: str) -> bool:
    """Whether a regular expression certainly matches no other text."""
    return any(pattern == form.format(re.escape(text)) for form in ("^{}$", "^({})$", "^(?:{})$"))


def _is_one_branch(pattern: str) -> bool:
    """Whether a pattern certainly has no ``|`` and no ``)`` outside its groups, and no comments or options."""
    rest = _SIMPLE_ATOM.sub(".", pattern).replace("(?:", "(")
    if "[" in rest or "\\" in rest or "(?" in rest:
        return not set(pattern) & set("|()")
    depths = accumulate((char == "(") - (char == ")") for char in rest)
    return all(depth >= (char == "|") for char, depth in zip(rest, depths, strict=True))


PREFIX_FUNCTIONS: Final[dict[str, Callable[[str], str]]] = {
    "LIKE": literal_start,
    "ILIKE": caseless_start,
    "~": regex_start,
    "^@": str,
}
"""By pattern operator."""
