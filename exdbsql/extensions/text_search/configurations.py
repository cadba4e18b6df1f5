"""The values of regdictionary and regconfig, and the built-in dictionaries and configurations.

The value for a user-defined object has only its OID, from which :mod:`.user_objects` finds the definition.
Another folder adds a dictionary of its own name with the attribute `DICTIONARY` of a module ``dictionary``.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache, partial
from importlib.resources import files
from typing import Any, ClassVar, Final, Self

from exdbsql.extensions.text_search.characters import lower
from exdbsql.extensions.text_search.parser import Token
from exdbsql.extensions.text_search.stemmers import LANGUAGES, stemmer
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DatabaseError, NotSupportedError, ProgrammingError, invalid_argument
from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.files.loads import cached_load
from exdbsql.schema.lexer.identifiers import fold, quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.dictionary import Dictionary as Definitions
from exdbsql.schema.model.entries.oids import FIRST_USER_OID
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.text_search import (
    SEARCH_PARTS,
    UNACCENT,
    SearchConfiguration,
    SearchDictionary,
)
from exdbsql.schema.values import object_names
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.typed_value import TypedValue

_MAX_STEMMED_BYTES: Final = 1000
_FIRST_SNOWBALL_OID: Final = 13151
_NAME: Final = re.compile(r'\s*+(?:((?>"[^"]*+")++|[^\s."]++)\s*+\.\s*+)?((?>"[^"]*+")++|[^\s."]++)\s*+')

UNINDEXED: Final = frozenset((Token.BLANK, Token.TAG, Token.PROTOCOL, Token.ENTITY))
_ASCII_WORDS: Final = (Token.ASCIIWORD, Token.ASCIIHWORD, Token.HWORD_ASCIIPART)
_OTHER_WORDS: Final = (Token.WORD, Token.HWORD, Token.HWORD_PART)


def _identifier(written: str) -> str:
    return written[1:-1].replace('""', '"') if written[0] == '"' else fold(written)


@text_cache(256)
def name_parts(text: str) -> tuple[str, ...]:
    """The schema, if any, and the name in the text of a value. A number has neither. Raises ProgrammingError 42602."""
    if re.fullmatch(r"-?[0-9]{1,19}", text):
        return ()
    if not (parts := _NAME.fullmatch(text)):
        raise ProgrammingError("invalid name syntax", sqlstate="42602")
    return tuple(map(_identifier, filter(None, parts.groups())))


def user_objects(known: Definitions) -> dict[int, SearchConfiguration | SearchDictionary]:
    """The definitions of all databases, by OID."""
    if (found := known.cache.get("text search")) is None:
        named = ((kind, one) for kind, part in SEARCH_PARTS.items() for one in getattr(known, part).values())
        found = known.cache["text search"] = {known.oid_of.named(kind, one.name): one for kind, one in named}
    return found


def _session_names() -> Names | None:
    source: Any = object_names.current.get()
    return source().names if source else None


def _without_definition(*_: object) -> Any:
    hint = "The expression of an index or a table must name it in a constant."
    raise NotSupportedError("a user-defined text search object is not supported here", hint=hint)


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
    def find(cls, reference: str | int, names: Names | None = None) -> Self:
        """The object with an OID or a name, which may be qualified. Raises ProgrammingError 42704 or 42602.

        A user-defined one is looked up in `names`, or else in those of the running session.
        """
        parts = name_parts(str(reference))
        found: Self | None = cls._built_in(parts or int(reference))
        if found is None and (names := names or _session_names()):
            kind, known = f"text search {cls.KIND}", names.dictionary
            stored = names.entry(SEARCH_PARTS[kind], parts) if parts else ""
            if not (parts or names.path.is_stored) and (one := user_objects(known).get(int(reference))):
                stored = one.name
            if stored in getattr(known, SEARCH_PARTS[kind]):
                return cls.stored(known.oid_of.named(kind, stored))
        if found is None:
            message = f'text search {cls.KIND} "{shortened(str(reference))}" does not exist'
            raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
        return found

    @classmethod
    @lru_cache(maxsize=64)
    def _built_in(cls, key: tuple[str, ...] | int) -> Any:
        if isinstance(key, int):
            return next((one for one in cls.candidates() if one.oid == key), None)
        found = next((one for one in cls.candidates() if one.name == key[-1]), None)
        return found if key[:-1] in ((), ("pg_catalog",)) or found not in (*DICTIONARIES, *CONFIGURATIONS) else None

    @classmethod
    def stored(cls, oid: int) -> Self:
        """The value with an OID. That of a user-defined object has no definition, and the object need not exist."""
        return cls(oid, "") if oid >= FIRST_USER_OID else cls.find(oid)

    def sort_key(self) -> int:
        return self.oid

    def __str__(self) -> str:
        if self.name == UNACCENT and (names := _session_names()):
            schema = names.extensions.get(UNACCENT)
            return UNACCENT if schema in (None, *names.searched) else f"{quote_name(schema or '')}.{UNACCENT}"
        if self.name:
            return self.name
        if not ((names := _session_names()) and (one := user_objects(names.dictionary).get(self.oid))):
            return str(self.oid)
        own, part = bare_name(one.name), SEARCH_PARTS[f"text search {self.KIND}"]
        is_visible = names.entry(part, (own,)) == one.name and self._built_in((own,)) is None
        return quote_name(own) if is_visible else names.qualified(one.name)

    def __reduce__(self) -> tuple[Any, ...]:
        return self.stored, (self.oid,)


@dataclass(frozen=True, eq=False)
class Dictionary(SearchObject):
    """Normalizes words. `lexize` returns the lexeme, "" for a stop word, or None for an unknown word.

    Attributes:
        is_filter: whether the next dictionary of a mapping gets its result.
        chain: the dictionaries that it consults, if it stands for a whole mapping.
    """

    lexize: Callable[[str], str | None] = _without_definition
    language: str | None = None
    is_filter: bool = False
    chain: tuple[Dictionary, ...] = ()

    KIND = "dictionary"
    type_name = "regdictionary"

    @classmethod
    def candidates(cls) -> Iterator[Any]:
        yield from DICTIONARIES
        yield from filter(None, (manifest.load("dictionary", "DICTIONARY") for manifest in manifests()))


@dataclass(frozen=True, eq=False)
class Configuration(SearchObject):
    """Assigns a dictionary to each token type that is indexed."""

    by_type: dict[Token, Dictionary] | None = None

    KIND = "configuration"
    type_name = "regconfig"

    @property
    def dictionaries(self) -> dict[Token, Dictionary]:
        """The dictionary of each token type."""
        return _without_definition() if self.by_type is None else self.by_type

    @classmethod
    def candidates(cls) -> Iterator[Any]:
        return iter(CONFIGURATIONS)


@cached_load
def stop_words(language: str) -> frozenset[str]:
    """The stop words of a language. Some languages have none."""
    path = files(__package__) / "stop_words" / f"{language}.txt"
    return frozenset(path.read_text("utf-8").split() if language in _WITH_STOP_WORDS else ())


_WITH_STOP_WORDS: Final = (
    "danish", "dutch", "english", "finnish", "french", "german", "hungarian", "italian", "nepali", "norwegian",
    "portuguese", "russian", "spanish", "swedish", "turkish",
)  # fmt: skip


@text_cache(2**15)
def stem(language: str, stopped: str, word: str) -> str:
    """The stem of a word, or "" if it is a stop word of the language `stopped`."""
    lowered = lower(word)
    if len(word.encode(errors="replace")) > _MAX_STEMMED_BYTES:
        return lowered
    return "" if lowered in stop_words(stopped) else stemmer(language)(lowered) or lowered


def _configuration(oid: int, name: str, own: Dictionary) -> Configuration:
    for_ascii = _STEMMING["english"] if name in ("hindi", "russian") else own
    by_type = {kind: _SIMPLE for kind in Token if kind not in UNINDEXED}
    return Configuration(oid, name, by_type | dict.fromkeys(_ASCII_WORDS, for_ascii) | dict.fromkeys(_OTHER_WORDS, own))


_SIMPLE: Final = Dictionary(3765, "simple", lower)
_STEMMING: Final = {
    language: Dictionary(_FIRST_SNOWBALL_OID + 2 * i, f"{language}_stem", partial(stem, language, language), language)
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
        if (names := _session_names()) is None and name_parts(name)[:-1] not in ((), ("pg_catalog",)):
            return name  # A stored setting is applied before its session has names.
        if (found := Configuration.find(name)).name or names is None:
            return f"pg_catalog.{found}"
        return names.qualified(user_objects(names.dictionary)[found.oid].name)
    except DatabaseError:
        message = f'invalid value for parameter "default_text_search_config": "{shortened(name)}"'
        raise invalid_argument(message) from None
