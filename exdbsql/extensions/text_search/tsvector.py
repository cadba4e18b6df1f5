"""`TsVector`, the value of a tsvector, with its text and binary forms (PostgreSQL's manual, section 8.11.1).

A vector is two strings, which take a tenth of the memory of nested tuples. A lookup is one substring search.
A *place* is a position with its weight in the two bits above it, as in the binary form. It is stored as one character.
"""

import re
import struct
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import pairwise
from operator import add
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError, value_too_large
from exdbsql.schema.memory.long_texts import split_lazily, substituted
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.typed_value import OrderedByKey

MAX_POSITION: Final = 0x3FFF
MAX_PLACES: Final = 256
MAX_LEXEME_BYTES: Final = 2046
MAX_BYTES: Final = 2**20 - 1
WEIGHT_SHIFT: Final = 14
WEIGHTS: Final = "DCBA"

SPACES: Final = " \t\n\r\v\f\u1680\u2000-\u2006\u2008-\u200a\u2028\u2029\u205f\u3000"
"""The white space of the text forms, as the content of a character class."""
QUOTED: Final = r"'(?>[^'\\]|''|\\.)++'"

_ENTRY: Final = re.compile(
    rf"({QUOTED}|(?:[^{SPACES}'\\]|\\.)(?>[^{SPACES}:\\]|\\.)*+)(?::([^{SPACES}]*))?[{SPACES}]*", re.DOTALL
)
_BLANKS: Final = re.compile(f"[{SPACES}]*")
_PLACE: Final = re.compile(r"0*([1-9][0-9]*+)[0-9dD]*+(?:([a-cA-C*])[0-9]*)?")
_NOT_TEXT: Final = re.compile(r"[\0\ud800-\udfff]")
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
_ESCAPE_OR_QUOTE: Final = re.compile(r"[\\'](.)", re.DOTALL)


def syntax_error(type_name: str, text: str) -> ProgrammingError:
    """The error for a malformed tsvector or tsquery."""
    return ProgrammingError(f'syntax error in {type_name}: "{shortened(text)}"', sqlstate=sqlstate.SYNTAX_ERROR)


def checked_lexeme(lexeme: str) -> str:
    """Return the lexeme. Raises DataError if it is too long or is not valid text."""
    if _NOT_TEXT.search(lexeme):
        raise DataError("a lexeme cannot contain U+0000 or a surrogate", sqlstate=sqlstate.CHARACTER_NOT_IN_REPERTOIRE)
    if (size := len(lexeme.encode())) > MAX_LEXEME_BYTES:
        raise value_too_large(f"word is too long ({size} bytes, max {MAX_LEXEME_BYTES} bytes)")
    return lexeme


def quoted(lexeme: str) -> str:
    """A lexeme as the text forms show it."""
    return "'" + lexeme.replace("\\", "\\\\").replace("'", "''") + "'"


def unquoted(word: str) -> str:
    """The lexeme that a word of a text form stands for."""
    return substituted(_ESCAPE_OR_QUOTE, r"\1", word[1:-1]) if word[0] == "'" else substituted(_ESCAPE, r"\1", word)


def ordered_places(places: Iterable[int]) -> str:
    """The stored form of any places. A repeated position keeps its highest weight."""
    by_position = {place & MAX_POSITION: place for place in sorted(places)}
    return "".join([chr(by_position[position]) for position in sorted(by_position)[:MAX_PLACES]])


@lru_cache(4096)
def _encoded_places(places: str) -> bytes:
    """What follows a lexeme in the binary form."""
    return struct.pack(f"!xH{len(places)}H", len(places), *map(ord, places))


@lru_cache(4096)
def _decoded_places(data: bytes) -> str:
    places = struct.unpack(f"!{len(data) // 2}H", data)
    if len(places) > MAX_PLACES or any(a & MAX_POSITION >= b & MAX_POSITION for a, b in pairwise((0, *places))):
        raise ValueError(f"a lexeme has at most {MAX_PLACES} positions, which ascend from 1")
    return "".join(map(chr, places))


class TsVector(OrderedByKey):
    """Sorted, distinct lexemes with their places.

    Attributes:
        words: the lexemes, with U+0000 before, between and after them.
        places: the places of each lexeme in ascending position, with U+0000 between the lexemes.
    """

    __slots__ = ("places", "words")
    type_name = "tsvector"

    def __init__(self, words: str, places: str) -> None:
        self.words = words
        self.places = places

    @classmethod
    def of(cls, entries: Mapping[str, str]) -> TsVector:
        """Build a vector from the stored places of each lexeme. Raises DataError 54000 if it is too large."""
        lexemes = sorted(entries)
        made = cls("\0".join(["", *lexemes, ""]), "\0".join([entries[lexeme] for lexeme in yielding(lexemes)]))
        if len(made.words) + len(made.places) > MAX_BYTES // 4 and (size := made._data_bytes()) > MAX_BYTES:
            raise value_too_large(f"string is too long for tsvector ({size} bytes, max {MAX_BYTES} bytes)")
        return made

    @classmethod
    def parse(cls, text: str) -> TsVector:
        """Read the text form. Raises 42601 or 54000."""
        entries: dict[str, list[int]] = {}
        at = skip_blanks(text, 0)
        while at < len(text):
            if preempted:
                give_way()
            if (entry := _ENTRY.match(text, at)) is None:
                raise syntax_error("tsvector", text)
            places = entries.setdefault(checked_lexeme(unquoted(entry[1])), [])
            for written in () if entry[2] is None else split_lazily(entry[2], ","):
                if (place := _PLACE.fullmatch(written)) is None:
                    raise syntax_error("tsvector", text)
                weight = WEIGHTS.index((place[2] or "D").upper().replace("*", "A"))
                places.append(weight << WEIGHT_SHIFT | min(int(place[1][:6]), MAX_POSITION))
            at = entry.end()
        return cls.of({lexeme: ordered_places(places) for lexeme, places in entries.items()})

    @classmethod
    def from_bytes(cls, data: bytes, encoding: str = "utf-8") -> TsVector:
        """Read the binary form. Raises ValueError or `struct.error` if it is malformed."""
        entries: dict[str, str] = {}
        at = 4
        try:
            for _ in range(count := struct.unpack_from("!I", data)[0]):
                end = data.index(0, at)
                after = end + 3 + (data[end + 1] << 9 | data[end + 2] << 1)
                entries[data[at:end].decode(encoding)] = _decoded_places(data[end + 3 : after])
                at = after
        except IndexError:
            raise ValueError("truncated tsvector") from None
        if at != len(data) or len(entries) != count:
            raise ValueError("malformed tsvector")
        for lexeme in yielding(entries if at > MAX_LEXEME_BYTES // 3 else ()):
            checked_lexeme(lexeme)
        return cls.of(entries)

    def to_bytes(self, encoding: str = "utf-8") -> bytes:
        """The binary form."""
        lexemes = self.words.encode(encoding).split(b"\0")[1:-1]
        return len(lexemes).to_bytes(4) + b"".join(map(add, lexemes, map(_encoded_places, self.places.split("\0"))))

    def byte_size(self) -> int:
        return len(self.words) + len(self.places)

    def lexemes(self) -> list[str]:
        """The lexemes in order."""
        return self.words.split("\0")[1:-1]

    def count(self) -> int:
        """The number of lexemes."""
        return self.words.count("\0") - 1

    def entries(self) -> Iterator[tuple[str, str]]:
        """Each lexeme with its places."""
        return zip(self.lexemes(), self.places.split("\0"), strict=False)

    def find(self, pattern: str) -> dict[int, str]:
        """The places of the lexemes that match an operand's `pattern`, by the number of the lexeme."""
        words = self.words
        if (at := words.find(pattern)) < 0:
            return {}
        first = words.count("\0", 0, at)
        end = first + (1 if pattern[-1] == "\0" else words.count(pattern, at))
        return dict(enumerate(self.places.split("\0", end)[first:end], first))

    def _data_bytes(self) -> int:
        """The size of the lexemes and places in PostgreSQL's storage, which decides the limit and the order."""
        size = 0
        for lexeme, places in self.entries():
            size += len(lexeme.encode())
            if places:
                size += size % 2 + 2 + 2 * len(places)
        return size

    def sort_key(self) -> tuple[Any, ...]:
        entries = [
            (not places, lexeme, -len(places), [(-(p & MAX_POSITION), -p) for p in map(ord, places)])
            for lexeme, places in self.entries()
        ]
        return 4 * len(entries) + self._data_bytes(), len(entries), entries

    def __eq__(self, other: object) -> bool:
        return isinstance(other, TsVector) and self.words == other.words and self.places == other.places

    def __hash__(self) -> int:
        return hash((self.words, self.places))

    def __str__(self) -> str:
        return " ".join(
            [
                f"{quoted(lexeme)}:{','.join(map(_place_text, places))}" if places else quoted(lexeme)
                for lexeme, places in yielding(self.entries())
            ]
        )

    def __repr__(self) -> str:
        return f"TsVector.parse({str(self)!r})"


def skip_blanks(text: str, at: int) -> int:
    """The index of the first character from `at` that is not white space."""
    blanks = _BLANKS.match(text, at)
    return blanks.end() if blanks else at


def _place_text(character: str) -> str:
    place = ord(character)
    return str(place) if place <= MAX_POSITION else f"{place & MAX_POSITION}{WEIGHTS[place >> WEIGHT_SHIFT]}"
