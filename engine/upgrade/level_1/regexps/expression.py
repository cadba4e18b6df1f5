"""Matches with `re` where its backtracking has a small bound, and otherwise with `regex`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import islice
from typing import Any, Final

from exdbsql.engine.upgrade.level_1.regexps.backtracking import Translator, parsed, plain_length, unrolled_size
from exdbsql.engine.upgrade.level_1.regexps.longest_match import EndFinder, is_first_the_right_one
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, OperationalError
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.versioning.overrides import overridable

_LONGEST_SEARCH_S: Final = 5.0


class Expression:
    """A compiled pattern in Python's syntax."""

    def __init__(self, source: str, flags: int) -> None:
        self._plain = re.compile(source, flags)
        self._source, self._flags, self._tree = source, flags, parsed(source, flags)
        self._plain_length = plain_length(self._tree, flags)
        self._ends = None if is_first_the_right_one(self._tree) else EndFinder(self._tree, flags)

    def is_found_in(self, text: str) -> bool:
        """Whether there is a match."""
        return self._call("search", text, 0, len(text), len(text)) is not None

    def is_all_of(self, text: str) -> bool:
        """Whether the whole text matches."""
        return self._call("fullmatch", text, 0, len(text), len(text)) is not None

    def search(self, text: str) -> re.Match[str] | None:
        """The first match."""
        return next(iter(self.matches(text, 0, 1)), None)

    def matches(self, text: str, start: int = 0, limit: int | None = None) -> Iterable[re.Match[str]]:
        """Up to `limit` successive matches at or after `start`."""
        if self._ends is not None:
            return islice(self._whole_matches(self._ends, text, start), limit)
        try:
            return list(islice(self._call("finditer", text, start, len(text), len(text)), limit))
        except TimeoutError:
            raise _too_slow() from None

    def _whole_matches(self, ends: EndFinder, text: str, start: int) -> Iterator[re.Match[str]]:
        while start <= len(text) and (found := self._call("search", text, start, len(text), len(text))) is not None:
            start, end = found.start(), ends.end(text, found.start(), give_way)
            if end != found.end():
                found = self._call("fullmatch", text, start, end, end - start) or found
            yield found
            start = found.end() + (found.end() == start)

    def _call(self, method: str, text: str, start: int, end: int, length: int) -> Any:
        if length <= self._plain_length:
            return getattr(self._plain, method)(text, start, end)
        try:
            return getattr(self._limited, method)(text, start, end, timeout=_LONGEST_SEARCH_S, concurrent=True)
        except TimeoutError:
            raise _too_slow() from None

    @cached_property
    def _limited(self) -> Any:
        import regex  # The import is slow, and few programs need it.

        if unrolled_size(self._tree) > most_unrolled(self._source):
            raise DataError("invalid regular expression: regular expression is too complex", sqlstate="2201B")
        flags = self._flags & (re.IGNORECASE | re.MULTILINE | re.DOTALL)
        return regex.compile(Translator(self._flags).text(self._tree), flags | regex.VERSION0)


@overridable
def most_unrolled(source: str) -> float:
    """The largest size that an expression may have with its repetitions written out."""
    return 100_000 + 2 * len(source)


def _too_slow() -> OperationalError:
    message = f"the search for a match of a regular expression took longer than {_LONGEST_SEARCH_S:g} s"
    return OperationalError(message, sqlstate=sqlstate.STATEMENT_TOO_COMPLEX)


@text_cache(512)
def compiled(source: str, flags: int) -> Expression:
    """An expression in Python's syntax."""
    try:
        return Expression(source, flags)
    except (re.error, OverflowError, ValueError) as error:
        raise DataError(f"invalid regular expression: {error}", sqlstate="2201B") from None
