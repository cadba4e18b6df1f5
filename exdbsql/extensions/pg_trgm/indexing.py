"""The operator classes of pg_trgm. A search names only trigrams that every matching text has.

The classes also take other string types, whose values they read with `str`.
"""

import re
from collections.abc import Callable, Hashable
from math import ceil, floor
from typing import Any, Final

from exdbsql.engine.mvcc.indexing.operator_classes import AtLeast, OperatorClass, Search, Term, all_of, any_of
from exdbsql.engine.query.runtime.letter_case import lower_case
from exdbsql.extensions.pg_trgm import STRICT_THRESHOLD, THRESHOLD, WORD_THRESHOLD
from exdbsql.extensions.pg_trgm.trigrams import trigrams, windows
from exdbsql.schema.values.word_characters import word_pattern

_ANY: Final = "\0"
"""Stands for unknown characters. No text contains it."""

_ROUNDING: Final = 1e-6
_LONGEST: Final = 32
"""The number of a text's trigrams is a term if it does not exceed this."""
_LENGTHS: Final = tuple(map(Term, range(_LONGEST + 1)))
_LENGTH_STEPS: Final = 4
_LIKE_SPECIAL: Final = re.compile(r"\\(.)|[%_\\]", re.DOTALL)
_ASCII_WORD: Final = re.compile("[a-z0-9]+")
_REGEX_ITEM: Final = re.compile(
    r"(?:([^\\.^$*+?()\[\]{}])|\\([ -/:-@\[-`{-~])|\\[dDsSwWmMyY]|[.^$]|\[\^?[^\\\[\]^][^\\\[\]]*\])"
    r"((?:[*+?]|\{[0-9,]+\})*)"
)
_NOT_ASCII: Final = re.compile(r"[^\0-\x7f]")
_LONG_S, _DOTLESS_I = "\u017f", "\u0131"


def _terms(value: object) -> set[Hashable]:
    """The trigrams and their number. A regular expression that ignores case equates two more letters with s and i."""
    text = str(value)
    terms: set[Any] = trigrams(text)
    if len(terms) <= _LONGEST:
        terms.add(len(terms))
    if _LONG_S in text or _DOTLESS_I in text:
        terms |= trigrams(text.replace(_LONG_S, "s").replace(_DOTLESS_I, "i"))
    return terms


def _with_parts(outline: str) -> Search:
    """The texts that result from replacing each `_ANY`. A word next to one may continue, so it gets no spaces there."""
    outline, found = lower_case(outline), set()
    for word in (_ASCII_WORD if outline.isascii() else word_pattern()).finditer(outline):
        start, end = word.span()
        before = "" if outline[start - 1 : start] == _ANY else "  "
        after = "" if outline[end : end + 1] == _ANY else " "
        found.update(windows(before + word[0] + after))
    return all_of(map(Term, found))


def _like(pattern: object) -> Search:
    text = str(pattern)
    if "\\" in text:
        return _with_parts(_LIKE_SPECIAL.sub(lambda special: special[1] or _ANY, text))
    return _with_parts(text.replace("%", _ANY).replace("_", _ANY))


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


def _word_similar(text: str, threshold: float) -> AtLeast:
    """No measure exceeds the share of the operand's trigrams that a text has."""
    terms = tuple(map(Term, trigrams(text)))
    return AtLeast(max(ceil(threshold * len(terms) * (1 - _ROUNDING)), int(threshold > 0)), terms)


def _similar(text: str, threshold: float) -> Search:
    """A longer text must share more trigrams.

    Each step therefore demands one more hit, and grants it to the texts that are short enough to match without it.
    """
    search = _word_similar(text, threshold)
    size, grants = len(search.parts), []
    for shared in range(search.count, search.count + _LENGTH_STEPS) if threshold > 0 else ():
        longest = shared / threshold * (1 + _ROUNDING) + shared - size
        if shared >= size or longest > _LONGEST:
            break
        grants.append(any_of(_LENGTHS[search.count : floor(longest) + 1]))
    return AtLeast(search.count + len(grants), (*search.parts, *grants))


_THRESHOLDS: Final = {"%": THRESHOLD, "%>": WORD_THRESHOLD, "%>>": STRICT_THRESHOLD}
_SEARCHES: Final[dict[str, Callable[..., Search]]] = {
    "=": lambda value: _with_parts(str(value)),
    "~~": _like,
    "~~*": _like,
    "~": _regex,
    "~*": _regex,
    "%": _similar,
    "%>": _word_similar,
    "%>>": _word_similar,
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
