"""Regular expressions: matching, replacing, splitting (PostgreSQL's manual, section 9.7)."""

from __future__ import annotations

import re
from collections.abc import Callable
from itertools import islice
from typing import Final

from exdbsql.engine.query.runtime.regular_expressions import Match, Matcher, regular_expression
from exdbsql.schema.errors import invalid_argument
from exdbsql.schema.memory.size_limits import SMALL, check_pieces, check_size, checked_join
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.array import Array

_REPLACED: Final = re.compile(r"\\([0-9]|&|\\)")


def regexp_replace(text: str, pattern: str, new: str, flags: str = "") -> str:
    """``regexp_replace``: the first match, or all with flag g."""

    def replaced(found: Match) -> str:
        return _expanded(new, found)

    return _replaced(regular_expression(pattern, flags), text, replaced, 0, None if "g" in flags else 1)


def _replaced(matcher: Matcher, text: str, new: Callable[[Match], str], start: int, limit: int | None) -> str:
    parts: list[str] = []
    end = 0
    for found in yielding(matcher.matches(text, start, limit)):
        parts += (text[end : found.start()], new(found))
        end = found.end()
    return checked_join("", [*parts, text[end:]])


def _expanded(replacement: str, found: Match) -> str:
    """The replacement with its back references filled in."""
    if "\\" not in replacement:
        return replacement
    check_pieces(replacement, "\\")
    parts = enumerate(_REPLACED.split(replacement))
    return checked_join("", (_back(found, part) if at % 2 else part for at, part in parts))


def _back(found: Match, name: str) -> str:
    if name == "\\":
        return name
    if name == "0":  # it is no back reference
        return "\\0"
    number = 0 if name == "&" else int(name)
    return (found.group(number) or "") if number <= (found.re.groups or 0) else ""


def _groups(found: Match) -> Array:
    if len(found.string) * found.re.groups > SMALL:
        check_size(sum(found.end(n) - found.start(n) for n in range(1, found.re.groups + 1)))
    return Array.of_elements(found.groups() or (found.group(),))


def regexp_match(text: str, pattern: str, flags: str = "") -> Array | None:
    """``regexp_match``."""
    if "g" in flags:
        raise invalid_argument(
            'regexp_match() does not support the "global" option', hint="use the regexp_matches function instead"
        )
    found = regular_expression(pattern, flags).search(text)
    return None if found is None else _groups(found)


def regexp_matches(text: str, pattern: str, flags: str = "") -> list[tuple[Array]]:
    """``regexp_matches``."""
    matches = regular_expression(pattern, flags).matches(text, limit=None if "g" in flags else 1)
    return [(_groups(found),) for found in yielding(matches)]


def regexp_split(text: str, pattern: str, flags: str = "") -> list[str]:
    """The parts between the matches; a match of nothing at the ends, or right after a match, divides nothing."""
    parts, end = [], 0
    for found in yielding(regular_expression(pattern, flags).matches(text)):
        if found.end() == found.start() and (found.start() in (0, len(text)) or found.start() == end):
            continue
        parts.append(text[end : found.start()])
        end = found.end()
    return [*parts, text[end:]]


def regexp_split_to_array(text: str, pattern: str, flags: str = "") -> Array:
    """``regexp_split_to_array``."""
    return Array.of_elements(tuple(regexp_split(text, pattern, flags)))


def regexp_split_to_table(text: str, pattern: str, flags: str = "") -> list[tuple[str]]:
    """``regexp_split_to_table``."""
    return [(part,) for part in yielding(regexp_split(text, pattern, flags))]


def regexp_count(text: str, pattern: str, start: int = 1, flags: str = "") -> int:
    """``regexp_count``."""
    _require_at_least("start", start, 1)
    matches = regular_expression(pattern, flags).matches(text, start - 1)
    return 0 if _is_past_end(text, start) else sum(1 for _ in matches)


def _is_past_end(text: str, start: int) -> bool:
    """Whether nothing can match from `start`. `re` would move such a position to the end of the text."""
    return start > len(text) + 1


def regexp_like_flags(text: str, pattern: str, flags: str = "") -> bool:
    """``regexp_like``."""
    return regular_expression(pattern, flags).is_found_in(text)


def regexp_instr(
    text: str, pattern: str, start: int = 1, n: int = 1, behind: int = 0, flags: str = "", group: int = 0
) -> int:
    """``regexp_instr``: where the n-th match (or a group of it) begins, or with `behind` what follows it; 0 for none."""
    if behind not in (0, 1):
        raise invalid_argument(f'invalid value for parameter "endoption": {behind}')
    span = _nth_span(text, pattern, start, n, flags, group)
    return 0 if span is None else span[behind] + 1


def regexp_substr(text: str, pattern: str, start: int = 1, n: int = 1, flags: str = "", group: int = 0) -> str | None:
    """``regexp_substr``: the n-th match, or a group of it."""
    span = _nth_span(text, pattern, start, n, flags, group)
    return None if span is None else text[span[0] : span[1]]


def _nth_span(text: str, pattern: str, start: int, n: int, flags: str, group: int) -> tuple[int, int] | None:
    """The start and end of a group of the n-th match. In a pattern without groups, group 1 is the whole match."""
    _require_at_least("start", start, 1)
    _require_at_least("n", n, 1)
    found = next(islice(regular_expression(pattern, flags).matches(text, start - 1, n), n - 1, None), None)
    _require_at_least("subexpr", group, 0)
    if found is None or _is_past_end(text, start):
        return None
    if group == 1 and not found.re.groups:
        return found.span()
    return None if group > found.re.groups or found.start(group) < 0 else found.span(group)


def _require_at_least(name: str, value: int, least: int) -> None:
    if value < least:
        raise invalid_argument(f'invalid value for parameter "{name}": {value}')


def regexp_replace_from(text: str, pattern: str, new: str, start: int, n: int = 1, flags: str = "") -> str:
    """``regexp_replace`` from a place on: the n-th match, or all where n is 0."""
    _require_at_least("start", start, 1)
    _require_at_least("n", n, 0)
    count = 0

    def replaced(found: Match) -> str:
        nonlocal count
        count += 1
        if n and count != n:
            return found.group()
        return _expanded(new, found)

    matcher = regular_expression(pattern, flags)
    return text if _is_past_end(text, start) else _replaced(matcher, text, replaced, start - 1, n or None)


def substring_pattern(text: str, pattern: str) -> str | None:
    """``substring(text FROM pattern)``: the first group, or all that matches."""
    found = regular_expression(pattern, "").search(text)
    if found is None:
        return None
    return found.group(1) if found.re.groups else found.group()
