"""Splits a dump into statements and rows, as the mysql client and server would.

The dump is read as bytes, because it can hold binary strings and change its character set. Memory holds one block, or
one row if that is longer.
"""

import codecs
import re
from collections.abc import Callable, Iterator
from functools import lru_cache, reduce
from textwrap import shorten
from typing import Final

BLOCK_BYTES: Final = 256 * 1024
_LOOKAHEAD_BYTES: Final = 1024

_STRING: Final = rb"""(?:'[^'\\]*+(?>(?:\\.|'')[^'\\]*+)*+'|"[^"\\]*+(?>(?:\\.|"")[^"\\]*+)*+")"""
_NAME: Final = rb"(?>`[^`]*+`)++"
_COMMENT: Final = rb"(?:--(?!\S)|\#)[^\r\n]*+|/\*(?:M?!999999|(?!M?!)).*?\*/"
_NUMBER: Final = rb"[-+]?+(?:\d++\.?+\d*+|\.\d++)(?>[eE][-+]?\d++)?+"
_WORDS: Final = rb"NULL|TRUE|FALSE|DEFAULT"
_VALUE: Final = rb"\s*+(?>_binary\s*+)?+((?>[nN](?=')|_\w++\s*+)?+(?:%b|%b|(?i:%b|%b)))\s*+" % (
    _STRING,
    _NUMBER,
    _WORDS,
    rb"0x[0-9a-f]*+|x'[0-9a-f]*+'|b'[01]*+'|0b[01]++",
)
_CONSTANT: Final = re.compile(_VALUE, re.DOTALL)
_GROUP: Final = reduce(  # with up to ten levels of parentheses
    lambda inner, _: rb"""\((?>%b|%b|%b|[^'"()])*+\)""" % (_STRING, _COMMENT, inner), range(10), rb"(?!)"
)
_ANY_ROW: Final = re.compile(rb"%b(?>\s|%b)*+(?:,|(?=\S))" % (_GROUP, _COMMENT), re.DOTALL)
_ITEM: Final = re.compile(rb"""[(,]((?>%b|%b|[^'"(),])*+)""" % (_STRING, _GROUP), re.DOTALL)
_STRING_OR_COMMENT: Final = re.compile(rb"(%b)|%b|/\*M?!(?:\d{5,6})?|\*/" % (_STRING, _COMMENT), re.DOTALL)
_BLANK: Final = re.compile(rb"(?>\s++|%b|%b)*+" % (_COMMENT, codecs.BOM_UTF8), re.DOTALL)
_DELIMITER: Final = re.compile(rb"(?i)delimiter[ \t]+(\S+)")
_SOURCE: Final = re.compile(rb"(?i)(?:source[ \t]|\\\.)[^\n;]*")  # It needs no delimiter.
_INSERT: Final = re.compile(rb"""(?i)(?:INSERT|REPLACE)\b(?:%b|[\w\s.,()])*?\bVALUES?(?=\s*\()""" % _NAME)
_INSERT_SET: Final = re.compile(rb"(?is)((?:INSERT|REPLACE)\b(?:%b|[\w\s.])*?)\bSET\b(.*)" % _NAME)
_ASSIGNMENT: Final = re.compile(rb"(?s)\s*(%b|[^\s:=]+)\s*:?=(.*)" % _NAME)


class DumpError(Exception):
    """The dump cannot be read. The catcher adds the file and line."""


def not_importable(statement: str) -> DumpError:
    """Returns the error for a statement whose rows only MySQL can compute."""
    return DumpError(f"{shorten(statement, 80)} cannot be imported; run the script in MySQL and dump the result")


class Script:
    """A position in a dump."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read
        self._buffer = b""
        self._position = 0
        self._delimiter = b";"
        self._next_line = 1
        self.line = 1  # where the last statement or row starts

    def statements(self) -> Iterator[bytes]:
        """Yields statements without comments. An INSERT ends at VALUES, and the caller must then exhaust `rows`."""
        while True:
            self._skip_blanks()
            if self._position == len(self._buffer):
                return
            if match := _DELIMITER.match(self._buffer, self._position):
                self._delimiter = match[1]
                self._advance(match.end())
            elif match := _INSERT.match(self._buffer, self._position) or _SOURCE.match(self._buffer, self._position):
                self._advance(match.end())
                yield match[0]
            elif statement := self._statement():
                yield self._with_values(*match.groups()) if (match := _INSERT_SET.match(statement)) else statement

    def rows(self, width: int, evaluate: Callable[[int, bytes], bytes]) -> Iterator[tuple[bytes, ...]]:
        """Yields the constants of each row of an INSERT. `evaluate` gives one for an expression at a position."""
        match_row = _row_pattern(width, self._delimiter[:1]).match
        self._skip_blanks()
        while True:
            match = written = match_row(self._buffer, self._position)
            if match is None or written is None:
                written, items, end = self._next_row()
                if len(items) != width:
                    raise DumpError(f"expected a row of {width} constants, but found {len(items)}")
                items = [item if _CONSTANT.fullmatch(item) else evaluate(at, item) for at, item in enumerate(items)]
                match = match_row(b"(%b%b" % (b",".join(items), end))
                if match is None:
                    raise DumpError("an INSERT may have only rows of constants and expressions")
            self.line = self._next_line
            self._advance(written.end())
            values = match.groups()
            yield values[:-1]
            if values[-1] is None:
                return

    def row_width(self) -> int:
        """Returns the number of values in the next row, which it reads into the buffer."""
        return len(self._next_row()[1])

    def _with_values(self, head: bytes, assignments: bytes) -> bytes:
        """Returns INSERT ... SET as INSERT ... VALUES, and puts its row back into the buffer."""
        code = _STRING_OR_COMMENT.sub(b"", assignments)
        pairs = [_ASSIGNMENT.match(item) for item in _ITEM.findall(b"(" + assignments)]
        if not all(pairs) or re.search(rb"(?i)\bON\s+DUPLICATE\b", code):
            raise DumpError("an INSERT may have only rows of constants and expressions")
        names, values = (b",".join(pair[part] for pair in pairs if pair) for part in (1, 2))
        self._buffer, self._position = b"(%b)%b%b" % (values, self._delimiter, self._buffer[self._position :]), 0
        self._next_line -= values.count(b"\n")
        return b"%b (%b) VALUES" % (head, names)

    def _next_row(self) -> tuple[re.Match[bytes], list[bytes], bytes]:
        """Finds the next row, its values, and the rest with one more byte. Only versioned comments keep their text."""
        self._skip_blanks()
        if self._buffer[self._position : self._position + 1] not in b"(":
            raise DumpError("expected a row in parentheses")
        match = self._peek(_ANY_ROW)
        row, items, at = _STRING_OR_COMMENT.sub(rb"\1 ", self._buffer[match.start() : match.end() + 1]), [], 0
        while item := _ITEM.match(row, at):
            items.append(item[1])
            at = item.end()
        return match, items, row[at:]

    def _statement(self) -> bytes:
        pattern, parts, conditional = _piece_pattern(self._delimiter), list[bytes](), False
        while True:
            match = self._peek(pattern)
            self._advance(match.end())
            if match.lastgroup == "end":
                return b"".join(parts).strip()
            if match.lastgroup == "open" or (conditional and match[0] == b"*/"):
                conditional = match.lastgroup == "open"
            elif match.lastgroup != "comment":
                parts.append(match[0])
                if match[0].upper() == b"VALUES" and parts[0].upper() in {b"INSERT", b"REPLACE"}:
                    return b"".join(parts)
                continue
            if parts:
                parts.append(b" ")

    def _skip_blanks(self) -> None:
        self._advance(self._peek(_BLANK).end())
        self.line = self._next_line

    def _peek(self, pattern: re.Pattern[bytes]) -> re.Match[bytes]:
        """Matches at the position, and reads until the end of the buffer cannot affect the match."""
        while True:
            match = pattern.match(self._buffer, self._position)
            if match and match.end() + _LOOKAHEAD_BYTES < len(self._buffer):
                return match
            block = self._read(max(BLOCK_BYTES, len(self._buffer) - self._position))
            if block:
                self._buffer, self._position = self._buffer[self._position :] + block, 0
            elif match:
                return match
            else:
                raise DumpError("the dump is incomplete: it ends inside a statement")

    def _advance(self, end: int) -> None:
        self._next_line += self._buffer.count(b"\n", self._position, end)
        self._position = end


@lru_cache
def _row_pattern(width: int, end: bytes) -> re.Pattern[bytes]:
    return re.compile(rb"\(%b\)\s*+(?:(,)\s*+|(?=%b))" % (b",".join([_VALUE] * width), re.escape(end)), re.DOTALL)


@lru_cache
def _piece_pattern(delimiter: bytes) -> re.Pattern[bytes]:
    pieces = rb"""(?P<end>%b)|(?P<comment>%b\s*)|(?P<open>/\*M?!\d*\s*)|%b|%b|\w++|\*/(?!\*)|(?!/\*)[^'"`]"""
    return re.compile(pieces % (re.escape(delimiter), _COMMENT, _STRING, _NAME), re.DOTALL)
