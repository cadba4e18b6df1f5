"""Keeps the rows of a dump in a temporary file.

The types depend on the values, and keys can follow the rows. The whole dump is therefore read before the first table is
created. The file saves parsing it twice.
"""

import marshal
import os
import re
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import product
from typing import IO, Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.copy_text import CHUNK_BYTES, NULL, escape
from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.mysql.column_types import DATES, TEXTS, count_misfits, target_type
from exdbsql.shell.importing.mysql.constants import (
    CONSTANT,
    NUMBER_TYPES,
    ZERO_DATE,
    ConstantError,
    content,
    converter,
    decode,
)
from exdbsql.shell.importing.mysql.definitions import SourceColumn, SourceTable
from exdbsql.shell.importing.mysql.evaluation import READS_CLOCK, Evaluator
from exdbsql.shell.importing.mysql.script import DumpError, Script, not_importable
from exdbsql.shell.importing.mysql.variables import Variables
from exdbsql.shell.importing.steps import ENCODING_HINT, Chunk

_NULLS: Final = frozenset(map(bytes, product(b"Nn", b"Uu", b"Ll", b"Ll")))
_DEFAULT: Final = b"DEFAULT"
_INTEGERS: Final = frozenset({"bool", "boolean", "tinyint", "smallint", "mediumint", "int", "integer", "bigint"})
_NUMBERS: Final = _INTEGERS | {"decimal", "double", "real", "float"}
_STRINGS: Final = TEXTS | {"enum", "set"}
_BLOBS: Final = frozenset({"varbinary", "tinyblob", "blob", "mediumblob", "longblob"})
# Between these types, ALTER TABLE converts a value as INSERT would convert its text.
_CONVERSIONS: Final = (
    (TEXTS, _STRINGS | _NUMBERS | DATES | _BLOBS | {"time", "json"}),
    (_STRINGS, _STRINGS),
    (_INTEGERS, TEXTS),
    (_NUMBERS - {"float"}, _NUMBERS),
    (DATES, DATES),
    ({"time"}, {"time"}),
    ({"float"}, {"float"}),
)
# How MySQL prints the values of other types, without their fractions.
_PRINTED: Final = {
    "date": rb"\d{4}-\d\d-\d\d",
    "datetime": rb"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d",
    "time": rb"\d\d:\d\d:\d\d",
    "decimal": rb"(?!-[0.]*$)-?(?:0|[1-9]\d*)",
    "json": rb"(?s:.*)",
    **dict.fromkeys(_BLOBS, rb"[\0-\x7f]*"),
}
# What ADD COLUMN gives the existing rows, if the column has NOT NULL and no default.
_ZEROS: Final = {
    **dict.fromkeys([*_NUMBERS, "bit", "year", "time"], b"0"),
    **dict.fromkeys([*TEXTS, *_BLOBS, "binary", "set"], b"''"),
    **dict.fromkeys(DATES, ZERO_DATE + b"'"),
}


class Reading(NamedTuple):
    """The settings that give the constants their meaning."""

    encoding: str
    zone: str
    names: tuple[str, ...] = ()  # the columns of the INSERT


class Rows:
    """The rows of one table. `names` has the columns of all its INSERTs, if the dump names them."""

    def __init__(
        self,
        file_name: str,
        spool: IO[bytes],
        table: SourceTable,
        names: list[str],
        width: int,
        evaluator: Evaluator,
        variables: Variables,
    ) -> None:
        self.names, self.width = names, width
        self.count = 0
        self.omitted: set[str] = set()  # the columns for which some row has no value
        self.differences: set[tuple[str, str, Verdict]] = set()  # a column and what differs for it
        self._evaluator, self._variables = evaluator, variables  # The caller flushes before a variable changes.
        self.largest: dict[str, int] = {}  # of each column that has AUTO_INCREMENT, or may get it with its key
        self._file_name, self._spool, self._table = file_name, spool, table
        self._batches: list[tuple[int, int, Reading]] = []
        self._pending: list[tuple[bytes, ...]] = []
        self._lines: list[int] = []
        self._pending_bytes = 0
        self._reading = Reading("utf-8", "")

    def add(self, script: Script, reading: Reading) -> None:
        """Reads the rows of an INSERT."""
        if reading != self._reading:
            self.flush()
            self._reading = reading
            self.include(reading.names)
        for row in script.rows(len(reading.names) or self.width, self._evaluate):
            self._pending.append(row)
            self._lines.append(script.line)
            self._pending_bytes += len(b",".join(row))
            if self._pending_bytes >= CHUNK_BYTES:
                self.flush()

    def include(self, names: Sequence[str]) -> None:
        """Adds columns to `names`. The rows that lack them get the defaults."""
        known = set(map(str.lower, self.names))
        self.names = self.names + [name for name in names if name.lower() not in known]

    def flush(self) -> None:
        """Examines the pending rows, and moves them to the file."""
        if not self._pending:
            return
        keys = map(str.lower, self._reading.names) if self._reading.names else map(str, range(1, self.width + 1))
        columns: dict[str, Sequence[bytes]] = dict(zip(keys, zip(*self._pending, strict=True), strict=True))
        for key, column in self._table.columns.items():
            if column.auto_increment:
                columns[key] = self._numbered(column, columns.get(key) or [_DEFAULT] * len(self._lines))
            self._examine(column, columns.get(key, [_DEFAULT]))
        for key, constants in () if self._table.columns else columns.items():
            if ZERO_DATE in b"".join(constants):
                self.differences.add((key, "zero dates become NULL in a column for dates", Finding.CONVERTED_VALUES))
        self._batches.append(self._store(self._lines, columns, self._reading))
        self.count += len(self._lines)
        self._pending, self._lines, self._pending_bytes = [], [], 0

    def alter(self, old: SourceColumn | None, new: SourceColumn | None) -> None:
        """Gives the rows so far the values that they have after a column is added, changed or dropped."""
        key = old.name.lower() if old else ""
        self.names = [name for name in self.names if name.lower() != key]
        self.include([new.name] if new else [])
        self.omitted.discard(key)
        self._table.misfits.pop(key, None)
        self._reading, largest = Reading("utf-8", ""), self.largest.pop(key, 0)
        if new and old and old.auto_increment:
            self.largest[new.name.lower()] = largest
        for at, (lines, columns, reading) in enumerate(self._load()):
            before, constants = dict(columns), columns.pop(key, [_DEFAULT] * len(lines))
            if new and new.generated:
                self._examine(new, [_DEFAULT])
            elif new:
                try:
                    columns[new.name.lower()] = constants = tuple(self._altered(old, new, constants, reading))
                except (ConstantError, ValueError) as error:
                    raise not_importable(f'ALTER TABLE of column "{self._table.name}.{new.name}" ({error})') from error
                self._examine(new, constants)
            if columns != before:
                self._batches[at] = self._store(lines, columns, reading)

    def _altered(
        self, old: SourceColumn | None, new: SourceColumn, constants: Sequence[bytes], reading: Reading
    ) -> Sequence[bytes]:
        if old and old.generated:
            raise ConstantError("it is generated")
        origin = old or new
        zero = _ZEROS.get(new.type, b"NULL") if old is None and new.not_null and not new.auto_increment else b"NULL"
        constants = [
            (self._default_constant(origin, reading.zone) or zero) if each[0] in b"dD" else each for each in constants
        ]
        if new.auto_increment and not (old and old.auto_increment):
            if not self._keeps_zero and b"0" in map(content, constants):
                raise ConstantError("the key 0 needs NO_AUTO_VALUE_ON_ZERO")
            unique = {key.body.strip("` ").lower() for key in self._table.keys if key.kind in ("PRIMARY", "UNIQUE")}
            if unique - {new.name.lower()} and not _NULLS.isdisjoint(constants):
                raise ConstantError("another key orders the rows")
            return self._numbered(new, _retyped(origin, new, constants, reading))
        return _retyped(origin, new, constants, reading)

    @property
    def _keeps_zero(self) -> bool:
        return self._variables.has_mode("NO_AUTO_VALUE_ON_ZERO")

    def _store(
        self, lines: list[int], columns: dict[str, Sequence[bytes]], reading: Reading
    ) -> tuple[int, int, Reading]:
        return self._spool.seek(0, os.SEEK_END), self._spool.write(marshal.dumps((lines, columns), 2)), reading

    def read(self, positions: Sequence[int], types: Sequence[str]) -> Iterator[Chunk]:
        """Yields the columns at `positions` as values of `types`."""
        for lines, columns, reading in self._load():
            if len(types) != len(positions):
                raise self._error(lines[0], f": the row has {len(positions)} values for {len(types)} columns")
            fields = [
                self._fields(position, columns, lines, type_name, reading)
                for position, type_name in zip(positions, types, strict=True)
            ]
            yield Chunk(("\n".join(map("\t".join, zip(*fields, strict=True))) + "\n").encode(), len(lines))

    def locate(self, row: int) -> str:
        """Names the line of a row."""
        for lines, _, _ in self._load():
            if row <= len(lines):
                return f"{self._file_name}, line {lines[row - 1]}"
            row -= len(lines)
        return self._file_name

    def _evaluate(self, position: int, written: bytes) -> bytes:
        name = self._reading.names[position] if self._reading.names else str(position + 1)
        expression, column = decode(written, self._reading.encoding).strip(), self._table.columns.get(name.lower())
        try:
            self._note(name, expression, _usual_type(column))
            return self._evaluator.constant(expression, _usual_type(column), self._reading.zone)
        except ConstantError as error:
            raise DumpError(f'column "{name}": {error}') from error

    def _note(self, name: str, expression: str, type_name: str) -> None:
        for each in self._evaluator.translation(expression, type_name)[1]:
            self.differences.add(
                (name, each, Finding.CURRENT_TIME if each == READS_CLOCK else Finding.CONVERTED_VALUES)
            )

    def _examine(self, column: SourceColumn, constants: Sequence[bytes]) -> None:
        name = column.name.lower()
        if _DEFAULT in set(map(bytes.upper, constants)):
            self.omitted.add(name)
            constants = [each for each in constants if each.upper() != _DEFAULT]
            if column.default and not CONSTANT.fullmatch(column.default):
                with suppress(ConstantError):  # Reading the row reports it.
                    self._note(column.name, column.default, _usual_type(column))
        if constants:
            self._table.misfits[name] += count_misfits(column, constants)
            if column.type in TEXTS - {"char"} and any(each.endswith((b" '", b' "')) for each in constants):
                self._table.padded.add(name)
            if column.auto_increment or ("int" in column.type and not self._table.keys):
                numbers = filter(bytes.isdigit, b",".join(constants).replace(b"'", b"").split(b","))
                self.largest[name] = max([self.largest.get(name, 0), *map(int, numbers)])

    def _numbered(self, column: SourceColumn, constants: Sequence[bytes]) -> list[bytes]:
        """Generates keys. A --compact dump lacks the SQL mode that keeps a 0, but it has the table's next value."""
        keys, last = list(constants), max(self.largest.get(column.name.lower(), 0), self._table.next_value - 1)
        for at, key in enumerate(keys):
            is_missing, digits = key.upper() in {b"NULL", _DEFAULT}, key if key.isdigit() else content(key)
            if digits == b"0" and not self._keeps_zero:
                is_missing = self._table.next_value == 1
                outcome = "gets the next value" if is_missing else "is kept"
                self.differences.add(
                    (column.name, f"the key 0 {outcome}; the dump lacks NO_AUTO_VALUE_ON_ZERO", Finding.GUESSED_KEYS)
                )
            if is_missing:
                keys[at] = b"%d" % (last := self._variables.next_key(last))
            elif digits.isdigit():
                last = max(last, int(digits))
        if keys == list(constants):
            return keys
        if (reserved := self._variables.next_in_series(last)) > last + 1:  # InnoDB keeps it if the settings change.
            self._table.next_value = reserved
        if not set(keys).isdisjoint(constants):
            self.differences.add(
                (column.name, "only some rows have keys; MySQL may leave gaps before the others", Finding.GUESSED_KEYS)
            )
        return keys

    def _load(self) -> Iterator[tuple[list[int], dict[str, Sequence[bytes]], Reading]]:
        for start, size, reading in self._batches:
            self._spool.seek(start)
            lines, columns = marshal.loads(self._spool.read(size))
            yield lines, columns, reading

    def _fields(
        self, position: int, columns: dict[str, Sequence[bytes]], lines: list[int], type_name: str, reading: Reading
    ) -> list[str]:
        name = self.names[position] if self.names else str(position + 1)
        column = self._table.columns.get(name.lower())
        kind, arguments = (column.type, column.arguments) if column else (None, [])
        convert = converter(kind, arguments, type_name, reading.encoding, reading.zone)
        fields: list[str] = []
        try:
            for constant in columns.get(name.lower()) or [_DEFAULT] * len(lines):
                if constant in _NULLS:
                    text = None
                elif constant[0] in b"dD":
                    default = self._default_constant(column, reading.zone)
                    text = None if default is None or default in _NULLS else convert(default)
                else:
                    text = convert(constant)
                fields.append(NULL if text is None else escape(text))
        except UnicodeDecodeError as error:
            problem = f', column "{name}": the text is not valid {reading.encoding}'
            raise self._error(lines[len(fields)], problem, ENCODING_HINT) from error
        except ConstantError as error:
            raise self._error(lines[len(fields)], f', column "{name}": {error}') from error
        return fields

    def _default_constant(self, column: SourceColumn | None, zone: str) -> bytes | None:
        if column is None:
            raise ConstantError("the value is DEFAULT, but the dump does not define the table")
        if not column.default:
            return b"1" if column.type == "enum" and column.not_null and column.arguments else None
        if not CONSTANT.fullmatch(column.default):
            self._note(column.name, column.default, _usual_type(column))
            return self._evaluator.constant(column.default, _usual_type(column), zone)
        constant = column.default.encode(errors="surrogateescape")
        return b"_utf8" * (constant[0] in b"'\"" and not constant.isascii()) + constant

    def _error(self, line: int, problem: str, hint: str | None = None) -> DataError:
        return DataError(f"{self._file_name}, line {line}{problem}", sqlstate=sqlstate.BAD_COPY_FILE_FORMAT, hint=hint)


def _retyped(old: SourceColumn, new: SourceColumn, constants: Sequence[bytes], reading: Reading) -> Sequence[bytes]:
    """Returns constants that give the new column the values that the old one has stored."""
    keeps_bytes = {old.type, new.type} <= _BLOBS or old.type == new.type in ("bit", "binary", "year")
    if (old.type, old.arguments) == (new.type, new.arguments) or keeps_bytes:
        return constants
    is_known = any(old.type in before and new.type in after for before, after in _CONVERSIONS)
    convert = converter(old.type, old.arguments, _usual_type(old) or "text", reading.encoding, reading.zone)
    places = old.arguments[old.type in _NUMBERS :] or ["99" if old.type in ("double", "real", "float") else "0"]
    # The target would round these values by the new type only.
    rounded = (
        "" if old.type in _STRINGS else r"\d[ T][0:.]*[1-9]" if old.type == "date" else rf"\.\d{{{places[0]}}}0*[1-9]"
    )
    is_padded = new.type in TEXTS and "zerofill" in map(str.lower, old.unknown)

    def stored(constant: bytes) -> bytes:
        if is_padded and len(content(constant).replace(b".", b"")) < int((old.arguments or ["10"])[0]):
            raise ConstantError("ZEROFILL adds zeros")
        if not is_known and _is_kept(old, new, constant):
            return constant
        if not is_known or (rounded and re.search(rounded, convert(constant) or "")):
            raise ConstantError(f"{old.type} to {new.type}")
        text = str(int(convert(constant) or "")) if old.type in _INTEGERS else convert(constant) or ""
        escaped = text.replace("\\", "\\\\").replace("'", "''").replace("\0", "\\0")
        return b"%b'%b'" % (b"_utf8" * (not text.isascii()), escaped.encode())

    is_date = old.type in DATES
    return [each if each in _NULLS or (is_date and each.startswith(ZERO_DATE)) else stored(each) for each in constants]


def _is_kept(old: SourceColumn, new: SourceColumn, constant: bytes) -> bool:
    """Whether the old column stores and prints a constant as it is written, so that it also suits the new one."""
    text = content(constant)
    if (old.type, new.type) == ("float", "double") and not old.arguments:
        return struct.unpack("f", struct.pack("f", float(text))) == (float(text),)
    if new.type == "year":
        return old.type in _INTEGERS and bool(re.fullmatch(rb"190[1-9]|19[1-9]\d|20\d\d", text))
    if new.type not in TEXTS or old.type not in _PRINTED:
        return False
    places = 0 if old.type in _BLOBS else int((old.arguments[old.type == "decimal" :] or ["0"])[0])
    return bool(re.fullmatch(_PRINTED[old.type] + (rb"\.\d{%d}" % places if places else b""), text))


def _usual_type(column: SourceColumn | None) -> str:
    """Only numbers need their type to be computed. Other values are converted like constants."""
    type_name = target_type(column, has_misfits=False, keep_number=True) if column else ""
    return type_name if type_name.startswith(NUMBER_TYPES) else ""
