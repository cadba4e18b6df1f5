"""Reads a JSON file twice: first for its keys and types, then for its rows. A missing key is NULL."""

import re
from collections.abc import Collection, Iterator, Sequence
from itertools import chain, repeat
from typing import Final

import msgspec

from exdbsql.shell.importing.copy_text import NULL, escape
from exdbsql.shell.importing.files.conversion import Columns, Convert, is_integer, without_zero_fraction
from exdbsql.shell.importing.files.fields import array_element, join_columns, to_fields
from exdbsql.shell.importing.files.inference import Profile
from exdbsql.shell.importing.files.json_records import Record, check_unique_keys, read_batches
from exdbsql.shell.importing.files.reader import EmptyFile
from exdbsql.shell.importing.files.spellings import INTEGER, SPELLINGS
from exdbsql.shell.importing.files.text_file import TextFile, bad_file
from exdbsql.shell.importing.steps import Chunk, Omission, Options

_MAX_COLUMNS: Final = 1600
# The SQL type for each kind of value, and the characters that such a value starts with.
_KINDS: Final = {"text": '"', "numeric": "-0123456789", "boolean": "tf", "jsonb": "{["}
_encode_lines: Final = msgspec.json.Encoder().encode_lines
_decode_strings: Final = msgspec.json.Decoder(str | None).decode_lines
_decode_array: Final = msgspec.json.Decoder(list[msgspec.Raw]).decode


class _Key:
    """The evidence about one key. Its methods take JSON values that each follow a line feed."""

    def __init__(self, null: str | None) -> None:
        self._null = None if null is None else re.compile(f'\n"{"".join(map(_character_pattern, null))}"')
        self.strings = Profile(SPELLINGS)
        self.first_rows: dict[str, int] = {}  # by kind
        self._is_integer = True

    def values(self, records: Sequence[Record], name: str) -> str:
        text = "\n" + _encode_lines(map(dict.get, records, repeat(name))).decode()[:-1]
        return text if self._null is None else self._null.sub("\nnull", text)

    def add(self, values: str, rows_before: int) -> None:
        # The search finds a value that is neither null nor of a known kind.
        while new := re.search(f"\n[^n{re.escape(''.join(map(_KINDS.__getitem__, self.first_rows)))}]", values):
            kind = next(kind for kind, starts in _KINDS.items() if new[0][1] in starts)
            self.first_rows[kind] = rows_before + values.count("\n", 0, new.end())
        if "numeric" in self.first_rows and self._is_integer:
            self._is_integer = not INTEGER.misfits.search(values.replace("\nnull", "") + "\n")
        if self.has_only_strings and not self.strings.is_settled:
            self.strings.add(self.fields(values, "text"), rows_before)

    @property
    def has_only_strings(self) -> bool:
        return self.first_rows.keys() <= {"text"}

    @property
    def sql_type(self) -> str:
        if self.has_only_strings:
            # JSON has its own numbers, booleans and null, so a string that resembles one stays text.
            spelled = self.strings.sql_type
            return "text" if self.strings.has_empty_strings or spelled in ("bigint", *_KINDS) else spelled
        kind, *others = self.first_rows
        return "jsonb" if others else "bigint" if kind == "numeric" and self._is_integer else kind

    def fields(self, values: str, sql_type: str) -> list[str]:
        if sql_type.endswith("]"):
            return [_field(value, as_array=True) for value in values.split("\n")[1:]]
        if _is_json(sql_type) or "text" not in self.first_rows:
            values = values.replace("\\", "\\\\").replace("\t", " ")
            return values.replace("\nnull", "\n" + NULL).split("\n")[1:]
        if not self.has_only_strings:
            return [_field(value) for value in values.split("\n")[1:]]
        return to_fields(_decode_strings(values))


class JsonFile:
    """A `Reader`. Strings become dates, times or UUIDs if all fit, but never numbers."""

    def __init__(self, file: TextFile, options: Options) -> None:
        self._file, self._null = file, options.null
        self._keys: dict[str, _Key] = {}
        self.row_count = 0
        for batch in read_batches(file):
            self._examine(batch.records)
        if not self._keys:
            raise EmptyFile(f"{file.path}: the file is empty")
        self.names = list(self._keys)
        self.types = [key.sql_type for key in self._keys.values()]
        self._columns = Columns(self.names, [key.strings for key in self._keys.values()], options, self.locate)

    def notes(self, types: Sequence[str]) -> Iterator[Omission]:
        yield from (Omission(str(self._file.path), note) for note in self._file.notes)
        for (name, key), sql_type in zip(self._keys.items(), types, strict=True):
            if len(key.first_rows) > 1 and sql_type == "jsonb":
                place = f'{self.locate(sorted(key.first_rows.values())[1])}, column "{name}"'
                yield Omission(place, "the column is jsonb, because its values have several types; see --type")
        yield from self._columns.notes(self._string_types(types), never=("bigint", *_KINDS))

    def read(self, types: Sequence[str]) -> Iterator[Chunk]:
        converters = self._columns.converters(self._string_types(types))
        for at, (own, wanted) in enumerate(zip(self.types, types, strict=True)):
            if own == "numeric" and is_integer(wanted):
                converters.append((at, without_zero_fraction))
        return self._chunks(types, converters)

    def locate(self, row: int) -> str:
        for _, _, lines in read_batches(self._file):
            if row <= len(lines):
                return f"{self._file.path}, line {lines[row - 1]}"
            row -= len(lines)
        return str(self._file.path)

    def _string_types(self, types: Sequence[str]) -> list[str]:
        """Blanks the types of the columns in which local spellings cannot occur."""
        pairs = zip(self._keys.values(), types, strict=True)
        return [sql_type if key.has_only_strings and not _is_json(sql_type) else "" for key, sql_type in pairs]

    def _examine(self, records: Sequence[Record]) -> None:
        names: Collection[str] = set().union(*records)
        if any(name not in self._keys for name in names):  # new columns keep the file's order
            names = dict.fromkeys(chain.from_iterable(records))
        for name in names:
            key = self._keys.get(name) or self._keys.setdefault(name, _Key(self._null))
            if len(self._keys) > _MAX_COLUMNS:
                problem = f"the objects have more than {_MAX_COLUMNS} different keys"
                raise bad_file(self._file.path, problem, "Each object becomes a row, and each key a column.")
            key.add(key.values(records, name), self.row_count)
        self.row_count += len(records)

    def _chunks(self, types: Sequence[str], converters: Sequence[tuple[int, Convert]]) -> Iterator[Chunk]:
        done = 0
        for batch in read_batches(self._file):
            self._file.check_unchanged()
            check_unique_keys(self._file, batch)  # in this pass, because it overlaps with the server's work
            pairs = zip(self._keys.items(), types, strict=True)
            columns = [key.fields(key.values(batch.records, name), sql_type) for (name, key), sql_type in pairs]
            self._columns.convert(converters, columns, done)
            yield join_columns(columns)
            done += len(batch.records)


def _character_pattern(character: str) -> str:
    """Matches a character in a JSON string. Python escapes all but ASCII, and PHP also escapes a slash."""
    plain = r"\\?/" if character == "/" else re.escape(msgspec.json.encode(character).decode()[1:-1])
    units = character.encode("utf-16-be").hex(" ", 2).split()
    escaped = "".join(rf"\\u(?i:{unit})" for unit in units)
    return f"(?:{plain}|{escaped})"


def _is_json(sql_type: str) -> bool:
    return sql_type.lower() in ("json", "jsonb")


def _field(value: str, *, as_array: bool = False) -> str:
    if value == "null":
        return NULL
    return escape(_array_item(value) if as_array and value.startswith("[") else _unquoted(value))


def _unquoted(value: str) -> str:
    return msgspec.json.decode(value, type=str) if value.startswith('"') else value


def _array_item(value: str) -> str:
    if value.startswith("["):
        return "{" + ",".join(_array_item(bytes(item).decode()) for item in _decode_array(value)) + "}"
    return array_element(None if value == "null" else _unquoted(value))
