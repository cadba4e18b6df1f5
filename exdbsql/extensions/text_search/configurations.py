"""The built-in dictionaries and configurations, which are the values of regdictionary and regconfig.

Another folder adds a dictionary of its own name with the attribute `DICTIONARY` of a module ``dictionary``.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache, partial
from importlib.resources import files
from typing import Any, ClassVar, Final, Self

from exdbsql.extensions.text_search.characters import lower
from exdbsql.extensions.text_search.parser import Token
from exdbsql.extensions.text_search.stemmers import LANGUAGES, stemmer
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError, ProgrammingError, invalid_argument
from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.lexer.identifiers import fold
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.typed_value import TypedValue

_MAX_STEMMED_BYTES: Final = 1000
_FIRST_SNOWBALL_OID: Final = 13151
_NAME: Final = re.compile(r'\s*+(?:("[^"]++"|[^\s."]++)\s*+\.\s*+)?("[^"]++"|[^\s."]++)\s*+')

UNINDEXED: Final = frozenset((Token.BLANK, Token.TAG, Token.PROTOCOL, Token.ENTITY))
_ASCII_WORDS: Final = (Token.ASCIIWORD, Token.ASCIIHWORD, Token.HWORD_ASCIIPART)
_OTHER_WORDS: Final = (Token.WORD, Token.HWORD, Token.HWORD_PART)


def _identifier(written: str) -> str:
    return written[1:-1] if written[0] == '"' else fold(written)


@dataclass(frozen=True, order=True)
class SearchObject(TypedValue):
    """An object that a value refers to. Values compare by OID."""

    oid: int
    name: str = field(compare=False)

    KIND: ClassVar[str]

    @classmethod
    def candidates(cls) -> Iterator[Self]:
        """All objects of the class."""
        raise NotImplementedError  # abstract: each subclass defines it

    @classmethod
    def find(cls, reference: str | int) -> Self:
        """The object with an OID or a name, which may be qualified. Raises ProgrammingError 42704 or 42602."""
        if isinstance(reference, int) or re.fullmatch(r"[0-9]{1,10}", reference):
            found = next((one for one in cls.candidates() if one.oid == int(reference)), None)
        elif parts := _NAME.fullmatch(reference):
            name, is_system = _identifier(parts[2]), _identifier(parts[1] or "pg_catalog") == "pg_catalog"
            found = next((one for one in cls.candidates() if one.name == name), None)
            found = found if is_system or found not in (*DICTIONARIES, *CONFIGURATIONS) else None
        else:
            raise ProgrammingError("invalid name syntax", sqlstate="42602")
        if found is None:
            message = f'text search {cls.KIND} "{shortened(str(reference))}" does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
        return found

    def sort_key(self) -> int:
        return self.oid

    def __str__(self) -> str:
        return self.name

    def __reduce__(self) -> tuple[Any, ...]:
        return self.find, (self.oid,)


@dataclass(frozen=True, eq=False)
class Dictionary(SearchObject):
    """Normalizes words. `lexize` returns the lexeme, "" for a stop word, or None for an unknown word."""

    lexize: Callable[[str], str | None]
    language: str | None = None

    KIND = "dictionary"
    type_name = "regdictionary"

    @classmethod
    def candidates(cls) -> Iterator[Any]:
        yield from DICTIONARIES
        yield from filter(None, (manifest.load("dictionary", "DICTIONARY") for manifest in manifests()))


@dataclass(frozen=True, eq=False)
class Configuration(SearchObject):
    """Assigns a dictionary to each token type that is indexed."""

    dictionaries: dict[Token, Dictionary]

    KIND = "configuration"
    type_name = "regconfig"

    @classmethod
    def candidates(cls) -> Iterator[Any]:
        return iter(CONFIGURATIONS)


@cache
def stop_words(language: str) -> frozenset[str]:
    """The stop words of a language. Some languages have none."""
    path = files(__package__) / "stop_words" / f"{language}.txt"
    return frozenset(path.read_text("utf-8").split() if language in _WITH_STOP_WORDS else ())


_WITH_STOP_WORDS: Final = (
    "danish", "dutch", "english", "finnish", "french", "german", "hungarian", "italian", "nepali", "norwegian",
    "portuguese", "russian", "spanish", "swedish", "turkish",
)  # fmt: skip


@text_cache(2**15)
def _stem(language: str, word: str) -> str:
    lowered = lower(word)
    if len(word.encode(errors="replace")) > _MAX_STEMMED_BYTES:
        return lowered
    return "" if lowered in stop_words(language) else stemmer(language)(lowered) or lowered


def _configuration(oid: int, name: str, own: Dictionary) -> Configuration:
    for_ascii = _STEMMING["english"] if name in ("hindi", "russian") else own
    by_type = {kind: _SIMPLE for kind in Token if kind not in UNINDEXED}
    return Configuration(oid, name, by_type | dict.fromkeys(_ASCII_WORDS, for_ascii) | dict.fromkeys(_OTHER_WORDS, own))


_SIMPLE: Final = Dictionary(3765, "simple", lower)
_STEMMING: Final = {
    language: Dictionary(_FIRST_SNOWBALL_OID + 2 * i, f"{language}_stem", partial(_stem, language), language)
    for i, language in enumerate(LANGUAGES)
}
DICTIONARIES: Final = (_SIMPLE, *_STEMMING.values())
CONFIGURATIONS: Final = (
    _configuration(3748, "simple", _SIMPLE),
    *(_configuration(own.oid + 1, language, own) for language, own in _STEMMING.items()),
)


def qualified_name(name: str) -> str:
    """The value of ``default_text_search_config`` for a name. Raises DataError 22023."""
    try:
        return f"pg_catalog.{Configuration.find(name)}"
    except DatabaseError:
        message = f'invalid value for parameter "default_text_search_config": "{shortened(name)}"'
        raise invalid_argument(message) from None
