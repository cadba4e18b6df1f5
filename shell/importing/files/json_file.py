"""Reads a JSON file twice: first for its keys and types, then for its rows. A missing key is NULL."""

import json
import re
from collections.abc import Collection, Iterator, Sequence
from itertools import chain, repeat
from typing import Final

import msgspec

from exdbsql.shell.importing.copy_text import NULL, escape
from exdbsql.shell.importing.files.conversion import Columns, Convert, is_integer, without_zero_fraction
from exdbsql.shell.importing.files.fields import array_element, join_columns, to_fields
from exdbsql.shell.importing.files.inference import Profile
from exdbsql.shell.importing.files.json_records import (
    KeyPath,
    Record,
    check_unique_keys,
    find_members,
    quote_constants,
    read_batches,
)
from exdbsql.shell.importing.files.reader import EmptyFile, chosen_parts
from exdbsql.shell.importing.files.spellings import INTEGER, SPELLINGS
from exdbsql.shell.importing.files.text_file import TextFile, bad_file
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Chunk, Omission, Options

_MAX_COLUMNS: Final = 1600
_MAX_ARRAYS: Final = 50  # with more, the keys are data and not the names of tables
# The SQL type for each kind of value, and the characters that such a value starts with.
_KINDS: Final = {"text": '"', "numeric": "-0123456789I", "boolean": "tf", "jsonb": "{["}
_encode_lines: Final = msgspec.json.Encoder().encode_lines
_decode_strings: Final = msgspec.json.Decoder(str | None).decode_lines
_decode_array: Final = msgspec.json.Decoder(list[msgspec.Raw]).decode


def read_arrays(file: TextFile, options: Options, notes: list[Omission]) -> dict[str, JsonFile]:
    """The outermost arrays of objects in a wrapping object, by their keys, or else the whole file."""
    has_rows = options.format == "jsonl" or {".jsonl", ".ndjson"} & set(file.path.suffixes)
    members = [] if has_rows and options.sheet is None else find_members(file)
    arrays = {".".join(path): path for path, is_table in members if is_table}
    paths = [arrays[name] for name in chosen_parts(file.path, list(arrays), options.sheet)]
    depth = min(map(len, paths), default=0)
    paths = [path for path in paths if len(path) == depth]
    tables = {"_".join(path): path for path in paths}
    repeats_name = len(tables) < len(paths) or len(dict(members)) < len(members)
    if repeats_name or not 0 < len(paths) <= _MAX_ARRAYS:
        return {"": JsonFile(file, options, ())}
    others = dict.fromkeys(".".join(path[:depth]) for path, _ in members if path not in paths)
    if others and options.sheet is None:
        listed = ", ".join(f'"{name}"' for name in list(others)[:10]) + " and more" * (len(others) > 10)
        reason = f"skipped {listed} beside the rows; see --sheet, or set --format jsonl to read the object as one row"
        notes.append(Omission(str(file.path), reason, Finding.SKIPPED_PART))
    return {name: JsonFile(file, options, path) for name, path in tables.items()}


class _Key:
    """The evidence about one key. Its methods take JSON values that each follow a line feed."""

    def __init__(self, null: str | None) -> None:
        self._null = None if null is None else re.compile(f'\n"{"".join(map(_character_pattern, null))}"')
        self._nan_is_null = null == "NaN"
        self.has_constants = self.repeats_keys = False
        self.strings = Profile(SPELLINGS)
        self.first_rows: dict[str, int] = {}  # by kind
        self._is_integer = True

    def values(self, records: Sequence[Record], name: str) -> str:
        text = "\n" + _encode_lines(map(dict.get, records, repeat(name))).decode()[:-1]
        text = text.replace("\nNaN", "\nnull") if self._nan_is_null else text
        return text if self._null is None else self._null.sub("\nnull", text)

    def add(self, values: str, rows_before: int) -> None:
        # The search finds a value that is not null, NaN or of a known kind.
        while new := re.search(f"\n[^nN{re.escape(''.join(map(_KINDS.__getitem__, self.first_rows)))}]", values):
            kind = next(kind for kind, starts in _KINDS.items() if new[0][1] in starts)
            self.first_rows[kind] = rows_before + values.count("\n", 0, new.end())
        if not self.has_constants and ("NaN" in values or "Infinity" in values):
            self.has_constants = quote_constants(values) != values
        if "jsonb" in self.first_rows and "{" in values and not self.repeats_keys:
            json.loads("[0" + values.replace("\n", ",") + "]", object_pairs_hook=self._check_keys, parse_int=str)
        if "numeric" in self.first_rows and self._is_integer:
            self._is_integer = not INTEGER.misfits.search(values.replace("\nnull", "") + "\n")
        if "text" in self.first_rows and self.has_only_strings and not self.strings.is_settled:
            self.strings.add(self.fields(values, "text"), rows_before)

    def _check_keys(self, pairs: list[tuple[str, object]]) -> None:
        self.repeats_keys |= len(dict(pairs)) < len(pairs)

    def changes_constants(self, sql_type: str) -> bool:
        return self.has_constants and (_is_json(sql_type) or not self.first_rows.keys() <= {"numeric"})

    @property
    def has_only_strings(self) -> bool:
        return self.first_rows.keys() <= {"text"}

    @property
    def sql_type(self) -> str:
        if self.has_constants and self.first_rows.keys() <= {"numeric"}:
            return "numeric"
        if self.has_only_strings:
            # JSON has its own numbers, booleans and null, so a string that resembles one stays text.
            spelled = self.strings.sql_type
            return "text" if self.strings.has_empty_strings or spelled in ("bigint", *_KINDS) else spelled
        kind, *others = self.first_rows
        return "jsonb" if others else "bigint" if kind == "numeric" and self._is_integer else kind

    def fields(self, values: str, sql_type: str) -> list[str]:
        if self.changes_constants(sql_type):  # pandas marks a missing value of any type with NaN
            values = quote_constants(values.replace("\nNaN", "\nnull"))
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

    def __init__(self, file: TextFile, options: Options, array: KeyPath) -> None:
        self._file, self._null, self._array = file, options.null, array
        self._keys: dict[str, _Key] = {}
        self.row_count = 0
        for batch in read_batches(file, array):
            self._examine(batch.records)
        if not self._keys:
            raise EmptyFile(f"{file.path}: the file is empty")
        self.names = list(self._keys)
        self.types = [key.sql_type for key in self._keys.values()]
        self._columns = Columns(self.names, [key.strings for key in self._keys.values()], options, self.locate)

    def notes(self, types: Sequence[str]) -> Iterator[Omission]:
        for (name, key), sql_type in zip(self._keys.items(), types, strict=True):
            place = f'{self._file.path}, column "{name}"'
            if key.changes_constants(sql_type):
                yield Omission(
                    place,
                    "NaN is read as NULL; within JSON values, NaN and Infinity become strings",
                    Finding.CONVERTED_VALUES,
                )
            if key.repeats_keys and sql_type == "jsonb":
                yield Omission(
                    place,
                    f"an object repeats a key, and keeps its last value; --type {name}=json keeps all",
                    Finding.CONVERTED_VALUES,
                )
            if len(key.first_rows) > 1 and sql_type == "jsonb":
                place = f'{self.locate(sorted(key.first_rows.values())[1])}, column "{name}"'
                yield Omission(
                    place, "the column is jsonb, because its values have several types; see --type", Finding.WIDER_TYPE
                )
        yield from self._columns.notes(self._string_types(types), never=("bigint", *_KINDS))

    def read(self, types: Sequence[str]) -> Iterator[Chunk]:
        converters = self._columns.converters(self._string_types(types))
        for at, (own, wanted) in enumerate(zip(self.types, types, strict=True)):
            if own == "numeric" and is_integer(wanted):
                converters.append((at, without_zero_fraction))
        return self._chunks(types, converters)

    def locate(self, row: int) -> str:
        for _, _, lines in read_batches(self._file, self._array):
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
        for batch in read_batches(self._file, self._array):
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
