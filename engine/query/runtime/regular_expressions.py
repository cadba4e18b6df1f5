"""Matches regular expressions without letting a pattern block the process.

`re` holds the GIL while it backtracks, which can take exponential time, as with ``(a+)+$b``. It is the faster engine,
so it handles the texts for which `backtracking` proves a small bound. Other texts use `regex`, which releases the GIL
and supports a timeout, but cannot resume a search. It gets a few short attempts. A search that needs more runs once in a
child process (:mod:`.search_process`). A cancellation therefore waits for one short attempt at most.

All attempts and matches of one call share a `Budget` of processor time.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import cached_property
from itertools import islice
from time import thread_time
from typing import TYPE_CHECKING, Final, TypeAlias

from exdbsql.engine.query.runtime.backtracking import Translator, parsed, plain_length, unrolled_size
from exdbsql.engine.query.runtime.longest_match import EndFinder, is_first_the_right_one
from exdbsql.engine.query.runtime.posix_syntax import in_python, without_prefix
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, NotSupportedError, OperationalError
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import checked_join
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.versioning.overrides import overridable

if TYPE_CHECKING:
    import regex

    from exdbsql.engine.query.runtime.search_process import SpanMatch

LONGEST_SEARCH_S: Final = 5.0
"""Processor time that one call of an operator or function may take."""
MATCH_S: Final = 20e-6
"""Further time for each match, so that the limit does not restrict the size of a text with many quick matches."""

_MAX_UNROLLED: Final = 100_000
_FIRST_SLICE_S: Final = 0.05
_LAST_SLICE_S: Final = 0.2
_MAX_ATTEMPTS: Final = 12
_ATTEMPTS_S: Final = 0.09
"""A search moves to a child process after it has lost this much processor time in attempts."""
Match: TypeAlias = "re.Match[str] | regex.Match[str] | SpanMatch"


class Budget:
    """The processor time of one call.

    Attributes:
        ends_at: the value of `thread_time` at which the time is used up.
    """

    __slots__ = ("ends_at",)

    def __init__(self) -> None:
        self.ends_at = thread_time() + LONGEST_SEARCH_S

    def left_s(self) -> float:
        """The remaining time. Raises OperationalError 54001 if there is none. This is also a yield point."""
        if preempted:
            give_way()
        seconds = self.ends_at - thread_time()
        if seconds <= 0:
            raise _too_slow()
        return seconds


class Expression:
    """A pattern that has been compiled."""

    def __init__(self, source: str, flags: int) -> None:
        self._plain = re.compile(source, flags)
        self._source, self._flags = source, flags
        self._plain_length = plain_length(parsed(source, flags), flags)
        self._limited: regex.Pattern[str] | None = None

    @cached_property
    def _ends(self) -> EndFinder | None:
        tree = parsed(self._source, self._flags)
        return None if is_first_the_right_one(tree) else EndFinder(tree, self._flags & ~re.DEBUG)

    def is_found_in(self, text: str) -> bool:
        """Whether there is a match."""
        return self._first(text, 0) is not None

    def search(self, text: str) -> Match | None:
        """The first match."""
        return self._first(text, 0) if self._ends is None else next(self._whole_matches(self._ends, text, 0), None)

    def _first(self, text: str, start: int, budget: Budget | None = None) -> Match | None:
        """The first match that begins at `start` or later; it may end elsewhere than PostgreSQL's."""
        if len(text) <= self._plain_length:
            return self._plain.search(text, start)
        return _one_match(self._for_long_texts(), "search", text, start, len(text), budget or Budget())

    def _whole(self, found: Match, ends: EndFinder, text: str, budget: Budget) -> Match:
        """The match that begins where `found` does, and ends where it has to."""
        start, end = found.start(), ends.end(text, found.start(), budget.left_s)
        if end == found.end():
            return found
        if end - start <= self._plain_length:
            return self._plain.fullmatch(text, start, end) or found
        return _one_match(self._for_long_texts(), "fullmatch", text, start, end, budget) or found

    def fullmatch(self, text: str) -> Match | None:
        """The match of all of the text."""
        if len(text) <= self._plain_length:
            return self._plain.fullmatch(text)
        return _one_match(self._for_long_texts(), "fullmatch", text, 0, len(text), Budget())

    def matches(self, text: str, start: int = 0, limit: int | None = None) -> Iterable[Match]:
        """Up to `limit` successive matches at or after `start`."""
        if self._ends is not None:
            return islice(self._whole_matches(self._ends, text, start), limit)
        if len(text) <= self._plain_length:
            return islice(self._plain.finditer(text, start), limit)
        return _all_matches(self._for_long_texts(), text, start, limit)

    def _whole_matches(self, ends: EndFinder, text: str, start: int) -> Iterator[Match]:
        budget = Budget()
        while start <= len(text) and (found := self._first(text, start, budget)) is not None:
            if preempted:
                give_way()
            found = self._whole(found, ends, text, budget)
            yield found
            start = found.end() if found.end() > found.start() else found.end() + 1
            budget.ends_at += MATCH_S
            budget.left_s()

    def replaced(self, text: str, new: Callable[[Match], str], start: int = 0, limit: int | None = None) -> str:
        """`text` with its first `limit` matches replaced."""
        parts: list[str] = []
        end = 0
        for found in yielding(self.matches(text, start, limit)):
            parts += (text[end : found.start()], new(found))
            end = found.end()
        return checked_join("", [*parts, text[end:]])

    def _for_long_texts(self) -> regex.Pattern[str]:
        if self._limited is None:
            import regex  # The import is slow, and few programs need it.

            tree = parsed(self._source, self._flags)
            if unrolled_size(tree) > most_unrolled(self._source):
                raise DataError("invalid regular expression: regular expression is too complex", sqlstate="2201B")
            translated = Translator(self._flags).text(tree)
            flags = self._flags & (re.IGNORECASE | re.MULTILINE | re.DOTALL)
            self._limited = regex.compile(translated, flags | regex.VERSION0)
            regex.purge()  # its own cache has no bound in bytes
        return self._limited


@overridable
def most_unrolled(source: str) -> float:
    """The largest size that an expression may have with its repetitions written out."""
    return _MAX_UNROLLED + 2 * len(source)


def _one_match(
    pattern: regex.Pattern[str], method: str, text: str, start: int, end: int, budget: Budget
) -> Match | None:
    """The result of the pattern's method ``search`` or ``fullmatch``."""
    attempt: Callable[..., Match | None] = getattr(pattern, method)
    try:
        return attempt(text, start, end, timeout=_FIRST_SLICE_S, concurrent=True)
    except TimeoutError:
        pass
    for seconds in _slices(budget):
        with suppress(TimeoutError):
            return attempt(text, start, end, timeout=seconds, concurrent=True)
    return next(iter(_finish(pattern, method, text, start, end, 1, budget)), None)


def _all_matches(pattern: regex.Pattern[str], text: str, start: int, limit: int | None) -> list[Match]:
    """Up to `limit` matches. Each attempt resumes after the last match."""
    every: list[Match] = []
    budget = Budget()
    slices = _slices(budget)
    while True:
        known = len(every)
        left = None if limit is None else limit - known
        seconds = next(slices, None)
        if seconds is None:
            return every + _finish(pattern, "finditer", text, start, len(text), left, budget)
        with suppress(TimeoutError):
            every.extend(islice(pattern.finditer(text, start, timeout=seconds, concurrent=True), left))
            return every
        while len(every) > known and every[-1].end() == every[-1].start():
            every.pop()  # the next attempt would find an empty match again
        if len(every) > known:
            budget.ends_at += MATCH_S * (len(every) - known)
            start, slices = every[-1].end(), _slices(budget)


def _slices(budget: Budget) -> Iterator[float]:
    """The timeouts of the attempts in this process. Other threads use up a part of each."""
    seconds, ends_at = _FIRST_SLICE_S, thread_time() + _ATTEMPTS_S
    for _ in range(_MAX_ATTEMPTS):
        seconds = min(2 * seconds, _LAST_SLICE_S)
        yield min(seconds, budget.left_s())
        if thread_time() >= ends_at:
            return


def _finish(
    pattern: regex.Pattern[str], method: str, text: str, start: int, end: int, limit: int | None, budget: Budget
) -> list[Match]:
    """Give a search all of the remaining time: in a child process, or in this one if the child fails."""
    from exdbsql.engine.query.runtime.search_process import search_in_child  # imports regex

    try:
        found, used_s = search_in_child(pattern, method, text, start, end, limit, budget.left_s())
    except TimeoutError:
        raise _too_slow() from None
    except OSError:
        try:
            result = getattr(pattern, method)(text, start, end, timeout=budget.left_s(), concurrent=True)
            return list(islice(result, limit) if method == "finditer" else filter(None, [result]))
        except TimeoutError:
            raise _too_slow() from None
    budget.ends_at -= used_s
    return [*found]


def _too_slow() -> OperationalError:
    return OperationalError(
        f"the search for a match of a regular expression took longer than {LONGEST_SEARCH_S:g} s of processor time",
        sqlstate=sqlstate.STATEMENT_TOO_COMPLEX,
        hint="a repetition within a repetition, as in (a+)+, multiplies the ways in which a pattern may match",
    )


@text_cache(512)
def compiled(source: str, flags: int) -> Expression:
    """An expression in Python's syntax."""
    try:
        return Expression(source, flags)
    except (re.error, OverflowError, ValueError) as error:
        if "fixed-width" in str(error):
            raise NotSupportedError("a lookbehind whose length varies is not supported") from None
        raise DataError(f"invalid regular expression: {error}", sqlstate="2201B") from None


@overridable
def regular_expression(pattern: str, flags: int) -> Expression:
    """A POSIX advanced regular expression as Python's, where both mean the same."""
    return _translated(pattern, flags)


@text_cache(512)
def _translated(pattern: str, flags: int) -> Expression:
    body, flags, is_literal = without_prefix(pattern, flags)
    return compiled(re.escape(body) if is_literal else in_python(body, flags), flags)


def regexp_like(text: str, pattern: str) -> bool:
    """``text ~ pattern``; the end of a line is a letter like others."""
    return _translated(pattern, re.DOTALL).is_found_in(text)


def regexp_ilike(text: str, pattern: str) -> bool:
    """``text ~* pattern``."""
    return _translated(pattern, re.DOTALL | re.IGNORECASE).is_found_in(text)
