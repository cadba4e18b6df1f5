"""``ts_headline`` (PostgreSQL's manual, section 12.3.4).

A *cover* is a shortest run of tokens from a given one that satisfies the query. The headline is the best cover, widened
to the requested number of words, or the best fragments of all covers.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import accumulate
from typing import Any, Final

from exdbsql.extensions.text_search.configurations import UNINDEXED, Configuration
from exdbsql.extensions.text_search.documents import is_too_long
from exdbsql.extensions.text_search.matching import Program
from exdbsql.extensions.text_search.parser import Token, tokens
from exdbsql.extensions.text_search.tsquery import TsQuery
from exdbsql.extensions.text_search.tsvector import MAX_POSITION
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError, invalid_argument
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.types.sql_types import INTEGER
from exdbsql.schema.values.conversion import shortened

_COMPOUNDS: Final = frozenset((Token.URL, Token.NUMHWORD, Token.ASCIIHWORD, Token.HWORD))
"""Their parts follow them, and only those are shown."""
_NOT_WORDS: Final = _COMPOUNDS | {Token.BLANK, Token.TAG}
_BAD_ENDS: Final = _COMPOUNDS | UNINDEXED | {Token.SFLOAT, Token.VERSION, Token.FLOAT, Token.INT, Token.UINT}
_OPTION: Final = re.compile(
    r"""[\s,]*+(?:\Z|(?:"((?>[^"]|"")*+)"|([^"][^\s=]*+))\s*+=\s*+"""
    r"""(?:E?'((?>[^']|'')*+)'|"((?>[^"]|"")*+)"|(?!E')([^'"][^\s,]*+)))""",
    re.ASCII,
)
_DEFAULTS: Final = {
    "maxwords": 35, "minwords": 15, "shortword": 3, "maxfragments": 0, "highlightall": False,
    "startsel": "<b>", "stopsel": "</b>", "fragmentdelimiter": " ... ",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class _Options:
    max_words: int
    min_words: int
    short_word: int
    max_fragments: int
    highlight_all: bool
    start: str
    stop: str
    delimiter: str


def _pairs(text: str) -> Iterator[tuple[str, str]]:
    check_parsing(text)
    at = 0
    while at < len(text):
        if preempted:
            give_way()
        if (found := _OPTION.match(text, at)) is None:
            message = f'invalid parameter list format: "{shortened(text)}"'
            raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR)
        at = found.end()
        if found.lastindex:
            value = re.sub(r"(['\\])\1", r"\1", found[3]) if found[3] else (found[4] or "").replace('""', '"')
            yield found[2] or found[1], found[5] or value


@text_cache(32)
def _options(text: str) -> _Options:
    values: dict[str, Any] = dict(_DEFAULTS)
    for name, value in list(_pairs(text)):
        if (default := _DEFAULTS.get(key := name.lower())) is None:
            raise invalid_argument(f'unrecognized headline parameter: "{shortened(name)}"')
        if isinstance(default, bool):
            values[key] = value.lower() in ("1", "on", "true", "t", "y", "yes")
        else:
            values[key] = INTEGER.parse(value) if isinstance(default, int) else value
    options = _Options(*values.values())
    for is_wrong, message in (
        (options.min_words >= options.max_words, "MinWords should be less than MaxWords"),
        (options.min_words <= 0, "MinWords should be positive"),
        (options.short_word < 0, "ShortWord should be >= 0"),
        (options.max_fragments < 0, "MaxFragments should be >= 0"),
    ):
        if is_wrong and not options.highlight_all:
            raise invalid_argument(message)
    return options


class _Document:
    """The tokens of a text. A token that matches several operands is followed by a blank copy for each further one.

    Attributes:
        hits: by token, the operand that it matches and its position.
    """

    def __init__(self, configuration: Configuration, text: str, query: TsQuery, options: _Options) -> None:
        self.options, self.program = options, Program(query.nodes)
        self.tokens: list[tuple[Token, str]] = []
        self.hits: dict[int, tuple[int, int]] = {}
        self.copies: set[int] = set()
        operands, position = list(reversed(query.operands().items())), 0
        matching: dict[tuple[Token, str], list[int]] = {}
        for token in yielding(tokens(text)):
            if is_too_long(token[1]):
                continue
            if (dictionary := configuration.dictionaries.get(token[0])) and dictionary.lexize(token[1]) is not None:
                position = min(position + 1, MAX_POSITION)
                if token not in matching:
                    words = f"\0{dictionary.lexize(token[1])}\0"
                    matching[token] = [index for index, operand in operands if operand.pattern in words]
                for n, index in enumerate(matching[token]):
                    if n:
                        self.tokens.append(token)
                        self.copies.add(len(self.tokens))
                    self.hits[len(self.tokens)] = index, position
            self.tokens.append(token)
        self.is_word = [kind not in _NOT_WORDS for kind, _ in yielding(self.tokens)]
        self._interesting_before = [0, *accumulate(map(self.is_interesting, range(len(self.tokens))))]

    def is_interesting(self, i: int) -> bool:
        return i in self.hits and i not in self.copies

    def interest(self, first: int, last: int) -> int:
        return self._interesting_before[last + 1] - self._interesting_before[first]

    def is_bad_end(self, i: int) -> bool:
        kind, text = self.tokens[i]
        return (
            kind in _BAD_ENDS or len(text.encode(errors="replace")) <= self.options.short_word
        ) and not self.is_interesting(i)

    def covers(self) -> Iterator[tuple[int, int]]:
        limit = max(self.options.max_words * 10, 100) * max(self.options.max_fragments, 1)
        hits = list(self.hits)
        seen: dict[int, list[int]] = {}
        for n, first in enumerate(yielding(hits)):
            seen.clear()
            for last in hits[n : n + limit]:
                if last - first >= limit:
                    break
                index, position = self.hits[last]
                seen.setdefault(index, []).append(position)
                if self.program.run(lambda index: seen.get(index, ())):
                    yield first, last
                    break

    def advance(self, first: int, end: int, words: int) -> tuple[int, int]:
        """The index after the given number of words from `first`, at most `end`, and the number of words before it."""
        count = 0
        while first < end and count < words:
            first, count = first + 1, count + self.is_word[first]
        return first, count

    def opening(self) -> range:
        """The headline of a text without a cover."""
        return range(self.advance(0, len(self.tokens), self.options.min_words)[0])

    def show(self, shown: set[int]) -> str:
        options, parts, is_open = self.options, list[str](), False
        for i, (kind, text) in enumerate(yielding(self.tokens)):
            if i in self.copies:
                continue
            if i in shown:
                parts.append(options.delimiter if parts and not is_open else "")
                if kind is Token.TAG and not options.highlight_all:
                    parts.append(" ")
                elif kind not in _COMPOUNDS:
                    parts.append(f"{options.start}{text}{options.stop}" if i in self.hits else text)
            is_open = i in shown
        return "".join(parts)


def _excerpt(document: _Document, first: int, last: int) -> tuple[int, int, int]:
    """Fit a cover to the limits. Returns its new ends and the number of its matches."""
    least, most, is_word = document.options.min_words, document.options.max_words, document.is_word
    after, count = document.advance(first, last + 1, most)
    begin, end = first, after - 1
    if count >= most:
        interest, i = document.interest(first, end), min(after, last)
        while count > least and document.is_bad_end(i):
            count, end, i = count - is_word[i], i - 1, i - 1
        return begin, end, interest
    while (count < least or document.is_bad_end(end)) and count < most and end + 1 < len(is_word):
        end += 1
        count += is_word[end]
    if count < least:
        while (count < least or document.is_bad_end(begin)) and count < most and begin:
            begin -= 1
            count += is_word[begin]
    return begin, end, document.interest(begin, end)


def _best_excerpt(document: _Document) -> range:
    best, best_score = document.opening(), (False, -1, False)
    for first, last in document.covers():
        begin, end, interest = _excerpt(document, first, last)
        if (score := (end >= last, interest, not document.is_bad_end(end))) > best_score:
            best, best_score = range(begin, end + 1), score
    return best


def _fragments(document: _Document) -> Iterator[tuple[int, int, int, int]]:
    """Cut the covers into pieces. Yields the number of matches and of words, and the ends of each."""
    for begin, last in yielding(document.covers()):
        while begin <= last:
            if preempted:
                give_way()
            while begin < last and not document.is_interesting(begin):
                begin += 1
            after, count = document.advance(begin, last + 1, document.options.max_words)
            end = min(after, last)
            while after < last and end >= begin and not document.is_interesting(end):
                count, end = count - document.is_word[end], end - 1
            yield document.interest(begin, after - 1), count, begin, max(begin, end)
            begin = max(begin, end) + 1


def _widened(document: _Document, first: int, last: int, count: int, shown: set[int]) -> range:
    """Add words at both sides of a fragment, up to the fragments that are shown already."""
    most, is_word, begin, end = document.options.max_words, document.is_word, first, last
    half = count + (most - count) // 2
    while begin and count < half and begin - 1 not in shown:
        begin -= 1
        count += is_word[begin]
    while begin < first and document.is_bad_end(begin):
        count, begin = count - is_word[begin], begin + 1
    while end + 1 < len(is_word) and count < most and end + 1 not in shown:
        end += 1
        count += is_word[end]
    while end > last and document.is_bad_end(end):
        end -= 1
    return range(begin, end + 1)


def _best_fragments(document: _Document) -> set[int]:
    chosen: list[range] = []
    shown: set[int] = set()
    for _, count, first, last in yielding(sorted(_fragments(document), key=lambda one: (-one[0], one[1]))):
        if len(chosen) < document.options.max_fragments and not any(first < r.stop and last >= r.start for r in chosen):
            chosen.append(_widened(document, first, last, count, shown))
            shown.update(i for i in chosen[-1] if i not in document.copies)
    return shown if chosen else set(document.opening())


def headline(configuration: Configuration, text: str, query: TsQuery, options: str = "") -> str:
    """An excerpt of a text with the matches marked."""
    document = _Document(configuration, text, query, _options(options))
    if document.options.max_fragments:
        return document.show(_best_fragments(document))
    return document.show(
        set(range(len(document.tokens)) if document.options.highlight_all else _best_excerpt(document))
    )
