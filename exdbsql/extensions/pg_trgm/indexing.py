"""The operator classes of pg_trgm. A search names only trigrams that every matching text has.

The classes also take other string types, whose values they read with `str`.
"""

import re
from collections.abc import Callable
from math import ceil
from typing import Final

from exdbsql.engine.mvcc.operator_classes import AtLeast, OperatorClass, Search, Term, all_of
from exdbsql.engine.query.runtime.letter_case import lower_case
from exdbsql.extensions.pg_trgm import STRICT_THRESHOLD, THRESHOLD, WORD_THRESHOLD
from exdbsql.extensions.pg_trgm.trigrams import trigrams, windows
from exdbsql.schema.base.word_characters import word_pattern

_ANY: Final = "\0"
"""Stands for unknown characters. No text contains it."""

_ROUNDING: Final = 1e-6
_LIKE_SPECIAL: Final = re.compile(r"\\(.)|[%_\\]", re.DOTALL)
_ASCII_WORD: Final = re.compile("[a-z0-9]+")
_REGEX_ITEM: Final = re.compile(
    r"(?:([^\\.^$*+?()\[\]{}])|\\([ -/:-@\[-`{-~])|\\[dDsSwWmMyY]|[.^$]|\[\^?[^\\\[\]^][^\\\[\]]*\])"
    r"((?:[*+?]|\{[0-9,]+\})*)"
)
_NOT_ASCII: Final = re.compile(r"[^\0-\x7f]")
_LONG_S, _DOTLESS_I = "\u017f", "\u0131"


def _terms(value: object) -> set[str]:
    """The trigrams, also with the ASCII letters that a regular expression equates with two others if it ignores case."""
    text = str(value)
    if _LONG_S in text or _DOTLESS_I in text:
        return trigrams(text) | trigrams(text.replace(_LONG_S, "s").replace(_DOTLESS_I, "i"))
    return trigrams(text)


def _with_parts(outline: str) -> Search:
    """The texts that result from replacing each `_ANY`. A word next to one may continue, so it gets no spaces there."""
    outline, found = lower_case(outline), set()
    for word in (_ASCII_WORD if outline.isascii() else word_pattern()).finditer(outline):
        before = "" if outline.endswith(_ANY, 0, word.start()) else "  "
        after = "" if outline.startswith(_ANY, word.end()) else " "
        found.update(windows(before + word[0] + after))
    return all_of(map(Term, found))


def _like(pattern: object) -> Search:
    return _with_parts(_LIKE_SPECIAL.sub(lambda special: special[1] or _ANY, str(pattern)))


def _outline(pattern: str) -> str:
    """The literal characters of a regular expression without alternatives, up to its first group or unusual item."""
    known, at = [_ANY], 0
    while "|" not in pattern and (item := _REGEX_ITEM.match(pattern, at)):
        known.append(_ANY if item[3] else item[1] or item[2] or (" " if item[0] in "^$" else _ANY))
        at = item.end()
    if at < len(pattern):
        known.pop()  # A quantifier may follow after a comment.
    return "".join(known) + _ANY


def _regex(pattern: object) -> Search:
    """The match may ignore case, which equates some letters beyond ASCII whose lower cases differ."""
    return _with_parts(_NOT_ASCII.sub(_ANY, _outline(str(pattern))))


def _similar(text: str, threshold: float) -> Search:
    """No measure exceeds the share of the operand's trigrams that a text has."""
    terms = tuple(map(Term, trigrams(text)))
    return AtLeast(max(ceil(threshold * len(terms) * (1 - _ROUNDING)), int(threshold > 0)), terms)


_THRESHOLDS: Final = {"%": THRESHOLD, "%>": WORD_THRESHOLD, "%>>": STRICT_THRESHOLD}
_SEARCHES: Final[dict[str, Callable[..., Search]]] = {
    "=": lambda value: _with_parts(str(value)),
    "~~": _like,
    "~~*": _like,
    "~": _regex,
    "~*": _regex,
    "%": _similar,
    "%>": _similar,
    "%>>": _similar,
}
OPERATOR_CLASSES: Final = tuple(
    OperatorClass(
        f"{method}_trgm_ops",
        method,
        "text",
        terms=_terms,
        searches=_SEARCHES,
        settings=_THRESHOLDS,
        commutators={"<%": "%>", "<<%": "%>>"},
    )
    for method in ("gin", "gist")
)
