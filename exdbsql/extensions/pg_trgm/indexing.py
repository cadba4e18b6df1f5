"""The operator classes of pg_trgm. A search names only trigrams that every matching text has."""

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
_FOLDS_OTHERWISE: Final = re.compile(r"[isIS\x80-\U0010ffff]")
"""Characters that a regular expression may equate with one of another lower case, such as the long s."""


def _with_parts(outline: str) -> Search:
    """The texts that result from replacing each `_ANY`. A word next to one may continue, so it gets no spaces there."""
    outline, found = lower_case(outline), set()
    for word in (_ASCII_WORD if outline.isascii() else word_pattern()).finditer(outline):
        before = "" if outline.endswith(_ANY, 0, word.start()) else "  "
        after = "" if outline.startswith(_ANY, word.end()) else " "
        found.update(windows(before + word[0] + after))
    return all_of(map(Term, found))


def _like(pattern: str) -> Search:
    return _with_parts(_LIKE_SPECIAL.sub(lambda special: special[1] or _ANY, pattern))


def _outline(pattern: str) -> str:
    """The literal characters of a regular expression without alternatives, up to its first group or unusual item."""
    known, at = [_ANY], 0
    while "|" not in pattern and (item := _REGEX_ITEM.match(pattern, at)):
        known.append(_ANY if item[3] else item[1] or item[2] or (" " if item[0] in "^$" else _ANY))
        at = item.end()
    if at < len(pattern):
        known.pop()  # A quantifier may follow after a comment.
    return "".join(known) + _ANY


def _similar(text: str, threshold: float) -> Search:
    """No measure exceeds the share of the operand's trigrams that a text has."""
    terms = tuple(map(Term, trigrams(text)))
    return AtLeast(max(ceil(threshold * len(terms) * (1 - _ROUNDING)), int(threshold > 0)), terms)


_THRESHOLDS: Final = {"%": THRESHOLD, "%>": WORD_THRESHOLD, "%>>": STRICT_THRESHOLD}
_SEARCHES: Final[dict[str, Callable[..., Search]]] = {
    "=": _with_parts,
    "~~": _like,
    "~~*": _like,
    "~": lambda pattern: _with_parts(_outline(pattern)),
    "~*": lambda pattern: _with_parts(_FOLDS_OTHERWISE.sub(_ANY, _outline(pattern))),
    "%": _similar,
    "%>": _similar,
    "%>>": _similar,
}
OPERATOR_CLASSES: Final = tuple(
    OperatorClass(
        f"{method}_trgm_ops",
        method,
        "text",
        terms=trigrams,
        searches=_SEARCHES,
        settings=_THRESHOLDS,
        commutators={"<%": "%>", "<<%": "%>>"},
    )
    for method in ("gin", "gist")
)
