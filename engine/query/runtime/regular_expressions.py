"""Matches regular expressions by PostgreSQL's rules, without letting a pattern block the process.

The automata and :mod:`.regexps.dissection` can do all the work. They take polynomial time and have yield points, but
they run in Python. A backtracking library therefore finds the start of each match, and all of an unambiguous one.

Backtracking can take exponential time, as with ``(a+)+$b``. `re` holds the GIL, so it gets only the texts for which
:mod:`.regexps.backtracking` proves a small bound. `regex` gets the others, with a short timeout. After a timeout the
automata take over, so the result never depends on it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from itertools import islice
from typing import Any, Final, Protocol

from exdbsql.engine.query.runtime.letter_case import C_LOCALE, ICU_LOCALE, split_locale
from exdbsql.engine.query.runtime.regexps import backtracking
from exdbsql.engine.query.runtime.regexps.automata import Subject
from exdbsql.engine.query.runtime.regexps.character_sets import ICU, compiled_wide
from exdbsql.engine.query.runtime.regexps.dissection import Spans, divided, match_at, possible_starts
from exdbsql.engine.query.runtime.regexps.syntax import parse, with_options
from exdbsql.engine.query.runtime.regexps.tree import REFERS
from exdbsql.schema import sqlstate
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.versioning.overrides import overridable

_LEAST_ATTEMPT_S: Final = 0.002
_ATTEMPT_S_PER_CHARACTER: Final = 1e-6
_LONGEST_ATTEMPT_S: Final = 0.2

type Match = re.Match[str] | DissectedMatch


class Matcher(Protocol):
    """What the SQL functions need of an expression."""

    def is_found_in(self, text: str) -> bool:
        """Whether there is a match."""

    def search(self, text: str) -> Match | None:
        """The first match."""

    def matches(self, text: str, start: int = 0, limit: int | None = None) -> Iterable[Match]:
        """Up to `limit` successive matches at or after `start`."""


class DissectedMatch:
    """A match with the methods of `re.Match` that SQL functions use. Its groups are found on first use."""

    __slots__ = ("_spans", "_subject", "re", "string")

    def __init__(self, expression: Expression, subject: Subject, spans: Spans) -> None:
        self.re, self.string, self._spans = expression, subject.text, spans
        self._subject = subject if len(spans) == 1 else None

    def span(self, group: int = 0) -> tuple[int, int]:
        """The start and end of a group. Both are -1 if it did not match."""
        if group and self._subject is not None:
            self._spans = divided(self.re.root, self._subject, *self._spans[0], self._spans) or self._spans
            self._subject = None
        return self._spans.get(group, (-1, -1))

    def start(self, group: int = 0) -> int:
        """The start of a group."""
        return self.span(group)[0]

    def end(self, group: int = 0) -> int:
        """The end of a group."""
        return self.span(group)[1]

    def group(self, group: int = 0) -> Any:
        """The text of a group, or None."""
        start, end = self.span(group)
        return None if start < 0 else self.string[start:end]

    def groups(self) -> tuple[Any, ...]:
        """The texts of all capturing groups."""
        return tuple(map(self.group, range(1, self.re.groups + 1)))


class Expression:
    """A compiled pattern. It is a `Matcher`."""

    def __init__(self, pattern: str, flags: int) -> None:
        check_parsing(pattern)
        parsed = parse(pattern, flags)
        self.root, self.groups, self._constraints = parsed
        self._is_unambiguous = backtracking.is_unambiguous(parsed)
        self._is_start_certain = self._is_unambiguous or not self.root.traits & REFERS
        self._may_backtrack = backtracking.finds_every_start(parsed)
        self._source = backtracking.source(self.root)
        self._ascii_length = backtracking.plain_length(parsed) if self._may_backtrack else -1
        self._plain_length = -1 if self._source.needs_unicode else self._ascii_length
        self._plain = re.compile(self._source.narrow if self._ascii_length >= 0 else "")

    @cached_property
    def _wide(self) -> Any:
        self.root.check_size()
        return compiled_wide(self._source)

    def _library(self, text: str) -> re.Pattern[str] | None:
        """The compiled pattern that certainly searches a text quickly, if any."""
        if len(text) > self._ascii_length:
            return None
        return self._plain if len(text) <= self._plain_length or text.isascii() else self._wide

    def _backtracked(self, text: str, start: int) -> Match | None:
        """The first match by backtracking. Raises TimeoutError if that is slow or unreliable."""
        if (library := self._library(text)) is not None:
            return library.search(text, start)
        if not self._may_backtrack:
            raise TimeoutError
        found: Match | None = self._wide.search(text, start, timeout=_attempt_s(text), concurrent=True)
        return found

    def is_found_in(self, text: str) -> bool:
        """Whether there is a match."""
        if self._is_start_certain:
            if len(text) <= self._plain_length:
                return self._plain.search(text) is not None
            try:
                return self._backtracked(text, 0) is not None
            except TimeoutError:
                return 1 in possible_starts(self.root, Subject(text, self._constraints), 0) and (
                    not self.root.traits & REFERS or self.search(text) is not None
                )
        return self.search(text) is not None

    def search(self, text: str) -> Match | None:
        """The first match."""
        if self._is_unambiguous:
            try:
                return self._backtracked(text, 0)
            except TimeoutError:
                pass
        return next(self._dissected(text, 0), None)

    def matches(self, text: str, start: int = 0, limit: int | None = None) -> Iterable[Match]:
        """Up to `limit` successive matches at or after `start`."""
        if not self._is_unambiguous:
            return islice(self._dissected(text, start), limit)
        if (library := self._library(text)) is not None:
            return islice(library.finditer(text, start), limit)
        return islice(self._attempted(text, start, limit), limit)

    def _attempted(self, text: str, start: int, limit: int | None) -> Iterator[Match]:
        """The matches of an unambiguous expression. The library continues for as long as each attempt finds one."""
        while start <= len(text):
            found: list[re.Match[str]] = []
            is_complete = False
            with suppress(TimeoutError):
                found += islice(self._wide.finditer(text, start, timeout=_attempt_s(text), concurrent=True), limit)
                is_complete = True
            yield from found
            if is_complete:
                return
            if not found:
                break
            give_way()
            start = _next_start(*found[-1].span())
        yield from self._dissected(text, start)

    def _dissected(self, text: str, start: int) -> Iterator[Match]:
        subject = starts = None
        while start <= len(text):
            if preempted:
                give_way()
            if starts is not None:
                start = starts.find(1, start)
            else:
                try:
                    start = -1 if (found := self._backtracked(text, start)) is None else found.start()
                except TimeoutError:
                    subject = subject or Subject(text, self._constraints)
                    starts = possible_starts(self.root, subject, start)
                    continue
            if start < 0:
                return
            subject = subject or Subject(text, self._constraints)
            if spans := match_at(self.root, subject, start):
                yield DissectedMatch(self, subject, spans)
            start = _next_start(*spans[0]) if spans else start + 1


def _attempt_s(text: str) -> float:
    """The timeout of an attempt. It is several times what the automata would need."""
    return min(_LEAST_ATTEMPT_S + _ATTEMPT_S_PER_CHARACTER * len(text), _LONGEST_ATTEMPT_S)


def _next_start(start: int, end: int) -> int:
    return end + (start == end)


@overridable
def regular_expression(pattern: str, flags: str) -> Matcher:
    """A POSIX advanced regular expression with PostgreSQL's flags. The flag ``g`` is left to the caller."""
    return _compiled(pattern, flags)


@text_cache(512)
def _compiled(pattern: str, flags: str) -> Expression:
    options = with_options(re.DOTALL, flags.replace("g", ""), sqlstate.INVALID_PARAMETER_VALUE)
    locale, pattern = split_locale(pattern)
    return Expression(pattern, options | {C_LOCALE: re.ASCII, ICU_LOCALE: ICU}.get(locale, 0))


def regexp_like(text: str, pattern: str) -> bool:
    """``text ~ pattern``."""
    return _compiled(pattern, "").is_found_in(text)


def regexp_ilike(text: str, pattern: str) -> bool:
    """``text ~* pattern``."""
    return _compiled(pattern, "i").is_found_in(text)
