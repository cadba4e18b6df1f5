"""Splits a JSON file into objects. The file has one object a line, an array of objects, or a sequence of them.
An object can also wrap the arrays.

Values stay JSON text, so numbers keep their digits and nested values are never rebuilt.
"""

import re
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from json import JSONDecodeError, JSONDecoder
from typing import Final, NamedTuple

import msgspec

from exdbsql.schema.files.encodings import with_line_feeds
from exdbsql.shell.importing.files.text_file import BLOCK_SIZE, TextFile, bad_file, find_invalid

Record = dict[str, msgspec.Raw]
KeyPath = tuple[str, ...]

_decode_record: Final = msgspec.json.Decoder(Record).decode
# This decoder is slower, but it finds the end of a value and keeps repeated keys.
_PAIRS: Final = JSONDecoder(parse_int=str, parse_float=str, object_pairs_hook=list)
_ESCAPED_COMMA: Final = re.compile(r"\\u002[cC]")
_OPEN_STRING: Final = re.compile(r'"(?>[^"\\]++|\\.?)*+')
# The alternatives without a group pass over whole pairs and other escapes.
_LONE_SURROGATE: Final = re.compile(r"\\ud[89ab]\w\w\\ud[c-f]\w\w|(\\ud[89a-f]\w\w)|\\.", re.IGNORECASE)
_STRING_OR_CONSTANT: Final = re.compile(r'"(?>[^"\\]++|\\.)*+"|(NaN|-?Infinity)')
_MAX_WRAPPERS: Final = 4
_TOKEN: Final = re.compile(r"\S")
_WHOLE_LINE: Final = re.compile(r"\s*\{[^\r\n]*\}[ \t]*\n\s*\{")
# An error this near the end of the buffer can be a token that the next block completes, such as a surrogate pair.
_LONGEST_TOKEN: Final = 16


class Batch(NamedTuple):
    """Objects, with the text of each and the line on which it starts."""

    records: list[Record]
    texts: list[str]
    lines: Sequence[int]


def find_members(file: TextFile) -> list[tuple[KeyPath, bool]]:
    """If the file is one object, lists its members, and tells for each whether it is an array of objects."""
    document = _Document(file)
    if document.peek() != "{":
        return []
    members = [(path, {text[0] for _, text in items} == {"{"}) for path, items in document.members()]
    return [] if document.peek() else members


def quote_constants(text: str, template: str = '"{}"') -> str:
    """Rewrites NaN and the infinities, which Python writes although JSON lacks them."""
    return _STRING_OR_CONSTANT.sub(lambda found: template.format(found[1]) if found[1] else found[0], text)


def read_batches(file: TextFile, array: KeyPath) -> Iterator[Batch]:
    """Raises DataError for invalid JSON, and for a row that is not an object."""
    has_lines = _WHOLE_LINE.match(next(file.blocks(whole_lines=False), ""))
    for texts, lines in _lines(file) if has_lines else _Document(file).batches(array):
        try:
            records = list(map(_decode_record, texts))
        except msgspec.DecodeError, UnicodeError, RecursionError:
            filled = {at: text for at, text in enumerate(texts) if text.strip()}
            records = [_record(file, text, lines[at]) for at, text in filled.items()]
            texts, lines = list(filled.values()), [lines[at] for at in filled]
        if records:
            yield Batch(records, texts, lines)


def check_unique_keys(file: TextFile, batch: Batch) -> None:
    """Raises DataError if a row repeats a key, because its record has only the last value."""
    # Each lost member takes a comma with it. Encoding adds a comma only where a key had an escaped one.
    source = ",".join(batch.texts)
    if source.count(",") == msgspec.json.encode(batch.records).count(b",") and not _ESCAPED_COMMA.search(source):
        return
    for text, line in zip(batch.texts, batch.lines, strict=True):
        for name, count in Counter(name for name, _ in _PAIRS.decode(text)).items():
            if count > 1:
                place = f'{file.path}, line {line}, column "{name}"'
                raise bad_file(place, f"the object has this key {count} times", "Give each value its own key.")


def _record(file: TextFile, text: str, line: int) -> Record:
    if (at := find_invalid(text)) is not None:
        raise file.invalid(f"{file.path}, line {line}, character {at + 1}", text[at])
    try:
        if "NaN" not in text and "Infinity" not in text:
            return _decode_record(text)
        # The text has no line feeds, so they can mark the constants while the object is split.
        marked = _decode_record(quote_constants(text, '[\n"{}"]'))
        return {name: msgspec.Raw(re.sub(rb'\[\n"(.*?)"\]', rb"\1", bytes(raw))) for name, raw in marked.items()}
    except msgspec.ValidationError:
        raise bad_file(f"{file.path}, line {line}", 'a row must be a JSON object, such as {"id": 1}') from None
    except (msgspec.DecodeError, RecursionError) as error:
        problem = str(error).removeprefix("JSON is malformed: ")
        if lone := next(filter(None, _LONE_SURROGATE.findall(text)), None):
            problem = f"{lone} is only half of a surrogate pair"
        raise bad_file(f"{file.path}, line {line}", f"invalid JSON: {problem}") from None


def _lines(file: TextFile) -> Iterator[tuple[list[str], Sequence[int]]]:
    line = 1
    for block in file.blocks():
        texts = with_line_feeds(block).split("\n")[:-1]
        yield texts, range(line, line := line + len(texts))


class _Document:
    """Finds the values of a file in which line ends have no meaning."""

    def __init__(self, file: TextFile) -> None:
        self._path, self._blocks = file.path, file.blocks(whole_lines=False)
        self._text, self._at, self._line = "", 0, 1

    def batches(self, array: KeyPath) -> Iterator[tuple[list[str], Sequence[int]]]:
        texts, lines, size = [], [], 0
        wrapped = (item for path, items in self.members() if path == array for item in items)
        for line, text in wrapped if array else self._values():
            texts.append(text.replace("\n", " "))
            lines.append(line)
            if (size := size + len(text)) > BLOCK_SIZE:
                yield texts, lines
                texts, lines, size = [], [], 0
        yield texts, lines

    def members(self, path: KeyPath = ()) -> Iterator[tuple[KeyPath, Iterator[tuple[int, str]]]]:
        """Yields the members of the next object and of the objects in it. An array comes with its items."""
        for _ in self._elements("{}"):
            line, key = self._value()
            if not (key.startswith('"') and self._accept(":")):
                raise bad_file(f"{self._path}, line {line}", 'invalid JSON: expected a key and ":"')
            inner = (*path, _PAIRS.decode(key))
            if self.peek() == "{" and len(inner) < _MAX_WRAPPERS:
                yield from self.members(inner)
            elif self.peek() == "[":
                items = (self._value() for _ in self._elements("[]"))
                yield inner, items
                deque(items, 0)
            else:
                self._value()
                yield inner, iter(())

    def _values(self) -> Iterator[tuple[int, str]]:
        while sign := self.peek():
            yield from (self._value() for _ in self._elements("[]")) if sign == "[" else [self._value()]

    def _elements(self, brackets: str) -> Iterator[None]:
        """Stops before each element of an array or an object, which the caller then reads."""
        self._accept(brackets[0])
        if not self._accept(brackets[1]):
            yield
            while self._accept(","):
                yield
            if not self._accept(brackets[1]):
                raise bad_file(f"{self._path}, line {self._line}", f'invalid JSON: expected "," or "{brackets[1]}"')

    def _value(self) -> tuple[int, str]:
        self.peek()
        while True:
            try:
                end = _PAIRS.raw_decode(self._text, self._at)[1]
                if end + _LONGEST_TOKEN <= len(self._text) or not self._extend():  # a number can continue
                    return self._line, self._take(end)
            except RecursionError:
                raise bad_file(f"{self._path}, line {self._line}", "the value is nested too deeply") from None
            except JSONDecodeError as error:
                is_cut = error.pos + _LONGEST_TOKEN > len(self._text) or _OPEN_STRING.fullmatch(self._text, error.pos)
                if not (is_cut and self._extend()):
                    self._take(error.pos)
                    raise bad_file(f"{self._path}, line {self._line}", f"invalid JSON: {error.msg}") from None

    def _accept(self, sign: str) -> bool:
        return self.peek() == sign and bool(self._take(self._at + 1))

    def peek(self) -> str:
        while not (found := _TOKEN.search(self._text, self._at)):
            if not self._extend():
                return ""
        self._take(found.start())
        return found[0]

    def _take(self, end: int) -> str:
        text, self._at = self._text[self._at : end], end
        self._line += text.count("\n")
        return text

    def _extend(self) -> bool:
        """Doubles the unread text, so that a long value is parsed only a few times."""
        rest = self._text[self._at :]
        if more := "".join(next(self._blocks, "") for _ in range(len(rest) // BLOCK_SIZE + 1)):
            self._text, self._at = rest + more, 0
        return bool(more)
