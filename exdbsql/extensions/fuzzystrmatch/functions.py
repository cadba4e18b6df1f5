"""The functions of fuzzystrmatch."""

import re
from itertools import pairwise
from operator import eq
from typing import Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.fuzzystrmatch.metaphones import double_metaphone, metaphone
from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.sql_types import INTEGER, TEXT

_MAX_LENGTH: Final = 255
_SOUNDEX: Final = bytes.maketrans(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ", b"01230120022455012623010202")


def _soundex(text: str) -> str:
    """As in PostgreSQL, every other character separates equal digits, also H and W."""
    word = re.sub(b"^[^A-Z]+", b"", text.encode(errors="replace").upper())
    code = word[:1].decode()
    for letter, (before, digit) in yielding(zip(word[1:], pairwise(word.translate(_SOUNDEX)), strict=True)):
        if len(code) == 4:
            break
        code += chr(digit) * (ord("A") <= letter <= ord("Z") and digit not in (before, ord("0")))
    return code and code.ljust(4, "0")


def _difference(a: str, b: str) -> int:
    return sum(map(eq, _soundex(a).ljust(4), _soundex(b).ljust(4)))


def _levenshtein(source: str, target: str, insertion: int = 1, deletion: int = 1, substitution: int = 1) -> int:
    if not (source and target):
        return len(target) * insertion + len(source) * deletion
    if max(len(source), len(target)) > _MAX_LENGTH:
        raise invalid_argument(f"levenshtein argument exceeds maximum length of {_MAX_LENGTH} characters")
    costs = [at * deletion for at in range(len(source) + 1)]
    for wanted in yielding(target):
        above, costs = costs, [last := costs[0] + insertion]
        for found, (diagonal, upper) in zip(source, pairwise(above), strict=True):
            last = min(upper + insertion, last + deletion, diagonal if found == wanted else diagonal + substitution)
            costs.append(last)
    return costs[-1]


def _at_most(source: str, target: str, *numbers: int) -> int:
    """A distance above the limit, which is the last of the `numbers`, is reported as the limit plus one."""
    *costs, limit = numbers
    found = _levenshtein(source, target, *costs)
    return min(found, limit + 1) if limit >= 0 and source and target else found


def _metaphone(text: str, length: int) -> str:
    if text and max(len(text.encode(errors="replace")), length) > _MAX_LENGTH:
        raise invalid_argument(f"the argument and the result of metaphone are limited to {_MAX_LENGTH} bytes")
    if text and length <= 0:
        raise DataError("output cannot be empty string", sqlstate="2200F")
    return metaphone(text, length)


MODULE: Final = Module(
    [
        *(Function.by(name, (TEXT,), TEXT, _soundex) for name in ("soundex", "text_soundex")),
        Function.by("difference", (TEXT, TEXT), INTEGER, _difference),
        *(
            Function.by(name, (TEXT, TEXT, *[INTEGER] * (costs + limits)), INTEGER, function, checked=True)
            for name, limits, function in (("levenshtein", 0, _levenshtein), ("levenshtein_less_equal", 1, _at_most))
            for costs in (0, 3)
        ),
        Function.by("metaphone", (TEXT, INTEGER), TEXT, _metaphone),
        Function.by("dmetaphone", (TEXT,), TEXT, lambda text: double_metaphone(text)[0]),
        Function.by("dmetaphone_alt", (TEXT,), TEXT, lambda text: double_metaphone(text)[1]),
    ]
)
