"""`Hstore`, and its text and binary forms."""

import re
from collections.abc import Iterable
from itertools import accumulate
from struct import Struct
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.memory.long_texts import substituted
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.json_text import ordered
from exdbsql.schema.values.typed_value import OrderedByKey

Pair = tuple[str, str | None]

_LENGTH: Final = Struct("!i")
_BLANKS: Final = r" \t\n\r\f"
_GAP: Final = f"[{_BLANKS}]*+"
_QUOTED: Final = r'"(?>[^"\\]++|\\.)*+"'
_KEY: Final = rf'{_QUOTED}|(?!")(?>[^{_BLANKS}=\\]++|\\.)++'
_VALUE: Final = rf'{_QUOTED}|(?:[^{_BLANKS}"\\]|\\.)(?>[^{_BLANKS},\\]++|\\.)*+'
_PAIR: Final = re.compile(rf"{_GAP}({_KEY}){_GAP}=>{_GAP}({_VALUE}){_GAP}(?:,|\Z)", re.DOTALL)
_END: Final = re.compile(rf"{_GAP}\Z")
_ESCAPED: Final = re.compile(r"\\(.)", re.DOTALL)


class Hstore(OrderedByKey):
    """Text values or NULLs by text keys.

    Attributes:
        pairs: in PostgreSQL's order, which is by the length and then the bytes of the keys. It must not be changed.
    """

    __slots__ = ("pairs",)
    type_name = "hstore"

    def __init__(self, pairs: dict[str, str | None]) -> None:
        self.pairs = pairs

    @classmethod
    def of(cls, pairs: Iterable[Pair]) -> Hstore:
        """The value of pairs in any order. The first pair of a key counts."""
        return cls(ordered(reversed(list(pairs))))

    @classmethod
    def parse(cls, text: str) -> Hstore:
        """Read ``key => value, ...``. Raises ProgrammingError 42601."""
        pairs: list[Pair] = []
        at = 0
        while found := _PAIR.match(text, at):
            if preempted:
                give_way()
            value = _unquoted(found[2])
            is_null = len(value) == 4 and value.upper() == "NULL" and found[2][0] != '"'
            pairs.append((_unquoted(found[1]), None if is_null else value))
            at = found.end()
        if not _END.match(text, at):
            message = f'syntax error in hstore, near "{shortened(text[at:].lstrip())}"'
            raise ProgrammingError(message, sqlstate=sqlstate.SYNTAX_ERROR, hint="Write key => value, key => value.")
        return cls.of(pairs)

    @classmethod
    def from_bytes(cls, data: bytes, encoding: str | None = None) -> Hstore:
        """Read the binary format. Raises ValueError, struct.error or DataError."""
        (count,), at = _LENGTH.unpack_from(data), 4
        texts: list[str | None] = []
        for _ in yielding(range(2 * count)):
            (size,), at = _LENGTH.unpack_from(data, at), at + 4
            texts.append(None if size < 0 else data[at : at + size].decode(*_codec(encoding)))
            at += max(size, 0)
        if count < 0 or at != len(data):
            raise ValueError("invalid hstore")
        return cls.of(zip(map(required_key, texts[::2]), texts[1::2], strict=True))

    def to_bytes(self, encoding: str | None = None) -> bytes:
        """The binary format."""
        parts = [_LENGTH.pack(len(self.pairs))]
        for text in yielding(self.flat()):
            data = (text or "").encode(*_codec(encoding))
            parts += _LENGTH.pack(-1 if text is None else len(data)), data
        return b"".join(parts)

    def flat(self) -> list[str | None]:
        """The keys and values in turn."""
        return [text for pair in yielding(self.pairs.items()) for text in pair]

    def byte_size(self) -> int:
        """The approximate size."""
        return sum(8 + len(key) + len(value or "") for key, value in self.pairs.items())

    def to_python(self) -> dict[str, str | None]:
        """A copy of the pairs."""
        return dict(self.pairs)

    to_json = to_python

    def sort_key(self) -> tuple[Any, ...]:
        """PostgreSQL compares the bytes of all texts, then their number, and then where each ends."""
        texts = self.flat()
        parts = [(text or "").encode(*_codec(None)) for text in yielding(texts)]
        ends = zip(accumulate(map(len, parts)), texts, strict=True)
        return b"".join(parts), len(parts), [(end, text is None) for end, text in ends]

    def __str__(self) -> str:
        return ", ".join(f"{_quoted(key)}=>{_quoted(value)}" for key, value in yielding(self.pairs.items()))

    def __repr__(self) -> str:
        return f"Hstore({self.pairs!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Hstore) and self.pairs == other.pairs

    def __hash__(self) -> int:
        return hash(tuple(self.pairs.items()))


def required_key(key: str | None) -> str:
    """`key`; DataError 22004 if it is NULL."""
    if key is None:
        raise DataError("null value not allowed for hstore key", sqlstate="22004")
    return key


def _unquoted(word: str) -> str:
    word = word[1:-1] if word[0] == '"' else word
    return substituted(_ESCAPED, r"\1", word) if "\\" in word else word


def _quoted(text: str | None) -> str:
    return "NULL" if text is None else '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _codec(encoding: str | None) -> tuple[str, str]:
    """A client's encoding is strict. The stored form keeps lone surrogates, as that of text does."""
    return ("utf-8", "surrogatepass") if encoding is None else (encoding, "strict")
