"""Turns texts into vectors and queries (PostgreSQL's manual, sections 12.3.1 and 12.3.2)."""

from collections.abc import Iterable, Iterator
from functools import cache, partial
from itertools import chain
from typing import Final

from exdbsql.extensions.text_search.configurations import Configuration
from exdbsql.extensions.text_search.parser import Token, tokens
from exdbsql.extensions.text_search.query_syntax import parse_query, parse_web_search, without_stop_words
from exdbsql.extensions.text_search.tsquery import AND, Node, Operand, Operator, TsQuery, followed_by
from exdbsql.extensions.text_search.tsvector import MAX_LEXEME_BYTES, MAX_PLACES, MAX_POSITION, TsVector
from exdbsql.schema.memory.caches import Evictable, text_cache
from exdbsql.schema.memory.long_texts import split_lazily
from exdbsql.schema.threads.preemption import yielding

_MAX_CACHED: Final = 2**17
"""The number of pieces in the vocabularies of all configurations."""
_MAX_PIECE: Final = 40
_NEXT: Final = followed_by(1)
_PLACES: Final = "".join(map(chr, range(1, MAX_POSITION + 1)))


def is_too_long(token: str) -> bool:
    """Whether a token is ignored because of its size."""
    return len(token) > MAX_LEXEME_BYTES // 4 and len(token.encode(errors="replace")) > MAX_LEXEME_BYTES


def _parsed(configuration: Configuration, text: str) -> Iterator[str]:
    for kind, token in yielding(tokens(text)):
        dictionary = None if is_too_long(token) else configuration.dictionaries.get(kind)
        if dictionary and (lexeme := dictionary.lexize(token)) is not None:  # An unknown word takes no position.
            yield "" if is_too_long(lexeme) else lexeme


class _Vocabulary(dict[str, tuple[str, ...]], Evictable):
    """Caches the lexemes of the pieces of text between white space. Only a tag can span several pieces."""

    def __init__(self, configuration: Configuration) -> None:
        Evictable.__init__(self)
        self._configuration = configuration
        words, numbers = map(configuration.dictionaries.get, (Token.ASCIIWORD, Token.UINT))
        self._lexize = words.lexize if words else lambda word: None
        self._keeps_numbers = numbers is not None and numbers.name == "simple"
        _vocabularies.append(self)

    def __missing__(self, piece: str) -> tuple[str, ...]:
        if len(piece) > _MAX_PIECE:
            return tuple(_parsed(self._configuration, f" {piece}"))
        if self._keeps_numbers and piece.isascii() and piece.isdigit():
            return (piece,)
        if sum(map(len, _vocabularies)) >= _MAX_CACHED:
            max(_vocabularies, key=len).clear()
        if piece.isascii() and piece.isalpha():
            found: tuple[str, ...] = () if (lexeme := self._lexize(piece)) is None else (lexeme,)
        elif piece[-1] in ",;!?)" or piece[0] == "(":
            word = piece.lstrip("(").rstrip(",;!?)")
            found = self[word] if word.isalnum() else tuple(_parsed(self._configuration, f" {piece}"))
        else:
            found = tuple(_parsed(self._configuration, f" {piece}"))
        self[piece] = found
        return found

    def evict(self) -> None:
        self.clear()


_vocabularies: Final[list[_Vocabulary]] = []
_vocabulary: Final = cache(_Vocabulary)


def lexemes(configuration: Configuration, text: str) -> list[str]:
    """The lexeme at each position of a text, or "" for a stop word."""
    if "<" in text or "/.." in text or text.startswith((".", "~")):  # White space matters to tags and these paths.
        return list(_parsed(configuration, text))
    return list(chain.from_iterable(map(_vocabulary(configuration).__getitem__, split_lazily(text))))


def _vector(words: list[str]) -> TsVector:
    entries: dict[str, str] = {}
    if len(words) < MAX_PLACES:
        for word, place in zip(words, _PLACES, strict=False):
            entries[word] = entries[word] + place if word in entries else place
    else:
        for position, word in enumerate(yielding(words), 1):
            places, place = entries.get(word, ""), chr(min(position, MAX_POSITION))
            if len(places) < MAX_PLACES - 1 and not places.endswith(place):
                entries[word] = places + place
    entries.pop("", None)
    return TsVector.of(entries)


def to_tsvector(configuration: Configuration, text: str) -> TsVector:
    """The vector of a text."""
    return _vector(lexemes(configuration, text))


def texts_to_tsvector(configuration: Configuration, texts: Iterable[str], *, separate: bool) -> TsVector:
    """The vector of several texts. With `separate`, a position stays free after each, so no phrase spans two."""
    words: list[str] = []
    for text in yielding(texts):
        found = lexemes(configuration, text)
        words += [*found, ""] if separate and any(found) else found
    return _vector(words)


def _joined(configuration: Configuration, operator: Operator, operand: Operand) -> Iterator[Node | None]:
    """The lexemes of an operand, joined by an operator. Stop words at its ends leave no gap."""
    words = lexemes(configuration, operand.lexeme)
    used = [i for i, word in enumerate(yielding(words)) if word]
    if not used:
        yield None
    for i in yielding(range(used[0], used[-1] + 1) if used else ()):
        yield Operand(words[i], operand.weights, operand.is_prefix) if words[i] else None
        if i > used[0]:
            yield operator


@text_cache(256)
def to_tsquery(configuration: Configuration, text: str) -> TsQuery:
    """The query for a text in the syntax of tsquery."""
    return parse_query(text, partial(_joined, configuration, _NEXT))


@text_cache(256)
def plainto_tsquery(configuration: Configuration, text: str) -> TsQuery:
    """The query for all words of a text."""
    nodes: list[Node] = []
    for word in filter(None, yielding(lexemes(configuration, text))):
        nodes += (Operand(word), AND) if nodes else (Operand(word),)
    return TsQuery(nodes)


@text_cache(256)
def phraseto_tsquery(configuration: Configuration, text: str) -> TsQuery:
    """The query for the words of a text in their order."""
    return without_stop_words(_joined(configuration, _NEXT, Operand(text)))


@text_cache(256)
def websearch_to_tsquery(configuration: Configuration, text: str) -> TsQuery:
    """The query for a text in the syntax of search engines."""
    return parse_web_search(text, partial(_joined, configuration, _NEXT))
