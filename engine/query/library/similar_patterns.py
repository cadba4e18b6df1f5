"""SIMILAR TO patterns, which are translated to regular expressions (PostgreSQL's manual, section 9.7.2)."""

import re
from typing import Final

from exdbsql.engine.query.library.regex_values import substring_pattern
from exdbsql.engine.query.runtime.letter_case import split_locale
from exdbsql.engine.query.runtime.regular_expressions import regexp_like
from exdbsql.engine.query.runtime.text import check_escape
from exdbsql.schema.errors import DataError
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.threads.preemption import give_way, preempted, yielding

_TRANSLATED: Final = {"%": ".*", "_": ".", "(": "(?:", **{sign: f"\\{sign}" for sign in "\\.^$"}}
_BRACKET_START: Final = re.compile(r"\[\^?\]?")


def similar_to(text: str, pattern: str, escape: str = "\\") -> bool:
    """``text SIMILAR TO pattern ESCAPE escape``."""
    return regexp_like(text, _translated(pattern, escape))


def similar_substring(text: str, pattern: str, escape: str) -> str | None:
    """``substring(text SIMILAR pattern ESCAPE escape)``: the text that the part between the separators matches."""
    return substring_pattern(text, _translated(pattern, escape))


def similar_to_escape(pattern: str, escape: str = "\\") -> str:
    """The regular expression for a SIMILAR TO pattern. PostgreSQL prints SIMILAR TO as a call of this function."""
    openings = ("^(?:", "){1,1}?(", "){1,1}(?:")
    return "".join(map(str.__add__, openings, _parts(pattern, escape))) + ")$"


@text_cache(512)
def _translated(pattern: str, escape: str) -> str:
    locale, pattern = split_locale(pattern)
    return locale + similar_to_escape(pattern, escape)


def _parts(pattern: str, escape: str) -> list[str]:
    """The regular expressions for the parts that escaped double quotes separate."""
    check_escape(escape)
    check_parsing(pattern)
    parts: list[list[str]] = [[]]
    at = depth = 0
    while at < len(pattern):
        if preempted:
            give_way()
        piece = translated = pattern[at]
        if piece == escape:
            piece = pattern[at : at + 2]
            translated = "\\" + piece[1] if piece[1:] else ""
        elif depth:
            depth += (piece == "[") - (piece == "]")
            translated = piece.replace("\\", "\\\\")
        elif bracket := _BRACKET_START.match(pattern, at):
            piece = translated = bracket[0]
            depth = 1
        else:
            translated = _TRANSLATED.get(piece, piece)
        at += len(piece)
        if translated == '\\"' and not depth:
            parts.append([])
        else:
            parts[-1].append(translated)
    if len(parts) > 3:
        raise DataError("a SIMILAR pattern may contain at most two escaped double quotes", sqlstate="2200C")
    return ["".join(part) for part in parts]


def like_escape(pattern: str, escape: str) -> str:
    """The LIKE pattern with a backslash as its escape character. PostgreSQL prints ESCAPE as a call of this function."""
    check_escape(escape)
    out, escaped = [], False
    for c in yielding(pattern):
        out.append(c if escaped else "\\" if c == escape else c * 2 if c == "\\" else c)
        escaped = not escaped and c == escape
    return "".join(out)
