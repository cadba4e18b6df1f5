"""Parses and formats array literals such as ``{1,2,NULL}`` (PostgreSQL's manual, sections 8.15.2 and 8.15.6).

Commas separate the elements. Double quotes and backslashes make characters literal. An unquoted element is trimmed, and
an unquoted NULL in any letter case is NULL. The bounds (``[0:2]={1,2,3}``) are printed unless all start at 1.
"""

import re
from collections.abc import Callable, Iterable
from operator import itemgetter
from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, subscript_error
from exdbsql.schema.memory.long_texts import split_lazily, substituted
from exdbsql.schema.memory.size_limits import SMALL, checked_join
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.array import MAX_DIMENSIONS, Array, too_many_dimensions
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.versioning.overrides import overridable

_BLANKS: Final = " \t\n\r\v\f"
_TOKEN = re.compile(
    r"""
      [\ \t\n\r\v\f]*
      (?: (?P<mark> [{},] )
        | "(?P<quoted> (?>[^"\\]++|\\.)*+ )"
        | (?P<plain> (?>[^{},"\\]++|\\.)++ )
      )
    """,
    re.VERBOSE | re.DOTALL,
)
_BARE_WORDS = re.compile(r'\{[^{},"\\\s]++(?>,[^{},"\\\s]++)*+\}')
_FLAT_ELEMENT = re.compile(r'"((?>[^"\\]++|\\.)*+)"|([^{},"\\\s]++)', re.DOTALL)
_ELEMENT: Final = r'(?:"(?>[^"\\]++|\\.)*+"|[^{},"\\\s]++)'
_FLAT = re.compile(rf"\{{{_ELEMENT}(?>,{_ELEMENT})*+\}}", re.DOTALL)
"""One dimension without blanks, as drivers write it."""
_BOUNDS = re.compile(r"\s*((?:\[\s*(?:[+-]?\d{1,99}\s*:)?\s*[+-]?\d{1,99}\s*\]\s*)++)=", re.ASCII)
_BOUND = re.compile(r"\[\s*(?:([+-]?\d+)\s*:)?\s*([+-]?\d+)\s*\]")
_NULL = re.compile("[nN][uU][lL][lL]")
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_escaped_character: Final = itemgetter(1)
_MUST_QUOTE = re.compile(r'[{},"\\ \t\n\r\v\f]|\Anull\Z|\A\Z', re.IGNORECASE)


def parse_array(text: str, parse_element: Callable[[str], Any], delimiter: str = ",") -> Array:
    """The array that `text` means. Raises DataError 22P02 for what is none, and what `parse_element` raises."""
    if delimiter != ",":
        return parse_array(_swapped(text, delimiter), lambda one: parse_element(_swapped(one, delimiter)))
    if _BARE_WORDS.fullmatch(text) and not _NULL.search(text):
        return Array.of_elements(tuple(map(parse_element, split_lazily(text[1:-1], ","))))
    if _FLAT.fullmatch(text):
        elements = [
            None if len(bare) == 4 and _NULL.match(bare) else parse_element(bare or _unescaped(quoted))
            for quoted, bare in _flat_elements(text)
        ]
        return Array.of_elements(tuple(elements))
    body, spans = split_bounds(text)
    reader = _Reader(body, text, parse_element)
    made = reader.whole()
    if spans and made.dimensions != tuple(span.stop - span.start for span in spans):
        raise _malformed(text, "Specified array dimensions do not match array contents.")
    return made.with_bounds(*(span.start for span in spans)) if spans else made


def _flat_elements(text: str) -> Iterable[tuple[str, ...]]:
    if len(text) <= SMALL:
        return _FLAT_ELEMENT.findall(text)
    return yielding(found.groups("") for found in _FLAT_ELEMENT.finditer(text))


def _swapped(text: str, delimiter: str) -> str:
    """Exchange commas and another delimiter, so that one syntax serves both."""
    return text.translate(str.maketrans(f",{delimiter}", f"{delimiter},"))


def _unescaped(text: str) -> str:
    return substituted(_ESCAPED, _escaped_character, text) if "\\" in text else text


@overridable
def split_bounds(text: str) -> tuple[str, list[range]]:
    """Return the text after a prefix such as ``[0:2]=``, and the subscripts of each dimension in that prefix."""
    found = _BOUNDS.match(text)
    if found is None:
        return text, []
    if (dimensions := found[1].count("[")) > MAX_DIMENSIONS:
        raise too_many_dimensions(dimensions)
    spans = [range(int(low or 1), int(high) + 1) for low, high in _BOUND.findall(found[1])]
    if not all(spans):
        raise subscript_error("upper bound cannot be less than lower bound")
    return text[found.end() :], spans


def _malformed(text: str, detail: str) -> DataError:
    message = f'malformed array literal: "{shortened(text)}"'
    return DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION, detail=detail)


class _Reader:
    """Reads one literal from left to right."""

    def __init__(self, body: str, text: str, parse_element: Callable[[str], Any]) -> None:
        self._body = body
        self._text = text
        self._parse_element = parse_element
        self._next = 0

    def whole(self) -> Array:
        """The array, with nothing behind it."""
        if not self._body.lstrip(_BLANKS).startswith("{"):
            raise _malformed(self._text, 'Array value must start with "{" or dimension information.')
        self._take()
        made = self._inner(1)
        if self._body[self._next :].strip(_BLANKS):
            raise _malformed(self._text, "Junk after closing right brace.")
        return made

    def _take(self) -> re.Match[str]:
        found = _TOKEN.match(self._body, self._next)
        if found is None or (found["plain"] is not None and not found["plain"].strip(_BLANKS)):
            raise _malformed(self._text, "Unexpected end of input or array element.")
        self._next = found.end()
        return found

    def _inner(self, depth: int) -> Array:
        """What follows an opening brace, up to and with the closing one."""
        if depth > MAX_DIMENSIONS:
            raise too_many_dimensions(depth)
        elements: list[Any] = []
        token = self._take()
        if token["mark"] == "}" and depth == 1:
            return Array()
        while True:
            if preempted:
                give_way()
            elements.append(self._element(token, depth))
            separator = self._take()["mark"]
            if separator == "}":
                break
            if separator != ",":
                raise _malformed(self._text, f'Unexpected "{separator}".' if separator else "Unexpected array element.")
            token = self._take()
        if len({isinstance(element, Array) for element in elements}) > 1:
            raise _malformed(self._text, "Unexpected array element.")
        if len({element.dimensions for element in elements if isinstance(element, Array)}) > 1:
            raise _malformed(self._text, "Multidimensional arrays must have sub-arrays with matching dimensions.")
        return Array.of_elements(tuple(elements))

    def _element(self, token: re.Match[str], depth: int) -> Any:
        if token["mark"] == "{":
            return self._inner(depth + 1)
        if mark := token["mark"]:
            raise _malformed(self._text, f'Unexpected "{mark}".')
        if token["quoted"] is not None:
            return self._parse_element(_unescaped(token["quoted"]))
        plain = _trimmed(token["plain"])
        return None if _NULL.fullmatch(plain) else self._parse_element(_unescaped(plain))


def _trimmed(plain: str) -> str:
    """`plain` without the blanks at its end, of which a backslash keeps the one behind it."""
    cut = plain.rstrip(_BLANKS)
    backslashes = len(cut) - len(cut.rstrip("\\"))
    return cut + plain[len(cut)] if backslashes % 2 else cut


def format_array(array: Array, format_element: Callable[[Any], str], delimiter: str = ",") -> str:
    """PostgreSQL's text of an array."""
    if delimiter != ",":
        return _swapped(format_array(array, lambda one: _swapped(format_element(one), delimiter)), delimiter)
    text = _braced(array, format_element)
    return f"{format_bounds(array)}={text}" if array.explicit_bounds else text


def format_bounds(array: Array) -> str:
    """The bounds of all dimensions, such as ``[0:1][1:3]``."""
    return "".join(f"[{span.start}:{span.stop - 1}]" for span in array.subscripts)


def _braced(array: Array, format_element: Callable[[Any], str]) -> str:
    return "{" + checked_join(",", (_format(element, format_element) for element in yielding(array.elements))) + "}"


def _format(element: Any, format_element: Callable[[Any], str]) -> str:
    if element is None:
        return "NULL"
    if type(element) is Array:
        return _braced(element, format_element)
    text = format_element(element)
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"' if _MUST_QUOTE.search(text) else text
