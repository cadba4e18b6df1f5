"""Keeps the rows of a dump in a temporary file.

The types depend on the values, and keys can follow the rows. The whole dump is therefore read before the first table is
created. The file saves parsing it twice.
"""

import marshal
import os
from collections.abc import Iterator, Sequence
from itertools import product
from typing import IO, Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.copy_text import CHUNK_BYTES, NULL, escape
from exdbsql.shell.importing.mysql.column_types import count_misfits
from exdbsql.shell.importing.mysql.constants import ConstantError, converter
from exdbsql.shell.importing.mysql.definitions import SourceTable
from exdbsql.shell.importing.mysql.script import Script
from exdbsql.shell.importing.steps import Chunk

_NULLS: Final = frozenset(map(bytes, product(b"Nn", b"Uu", b"Ll", b"Ll")))


class Reading(NamedTuple):
    """The settings that give the constants their meaning."""

    encoding: str
    zone: str


class Rows:
    """The rows of one table. `names` is empty if the dump does not name the columns."""

    def __init__(self, file_name: str, spool: IO[bytes], table: SourceTable, names: list[str], width: int) -> None:
        self.names, self.width = names, width
        self.count = 0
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
        for row in script.rows(self.width):
            self._pending.append(row)
            self._lines.append(script.line)
            self._pending_bytes += len(b",".join(row))
            if self._pending_bytes >= CHUNK_BYTES:
                self.flush()

    def flush(self) -> None:
        """Examines the pending rows, and moves them to the file."""
        if not self._pending:
            return
        columns = list(zip(*self._pending, strict=True))
        for name, constants in zip(self.names, columns, strict=False):
            self._examine(name.lower(), constants)
        start = self._spool.seek(0, os.SEEK_END)
        self._batches.append((start, self._spool.write(marshal.dumps((self._lines, columns), 2)), self._reading))
        self.count += len(self._lines)
        self._pending, self._lines, self._pending_bytes = [], [], 0

    def read(self, positions: Sequence[int], types: Sequence[str]) -> Iterator[Chunk]:
        """Yields the columns at `positions` as values of `types`."""
        for lines, columns, reading in self._load():
            if len(types) != len(positions):
                raise self._error(lines[0], f": the row has {len(positions)} values for {len(types)} columns")
            fields = [
                self._fields(position, columns[position], lines, type_name, reading)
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

    def _examine(self, name: str, constants: Sequence[bytes]) -> None:
        if column := self._table.columns.get(name):
            self._table.misfits[name] += count_misfits(column, constants)
            if column.auto_increment or ("int" in column.type and not self._table.keys):
                numbers = filter(bytes.isdigit, b",".join(constants).replace(b"'", b"").split(b","))
                self.largest[name] = max([self.largest.get(name, 0), *map(int, numbers)])

    def _load(self) -> Iterator[tuple[list[int], list[tuple[bytes, ...]], Reading]]:
        for start, size, reading in self._batches:
            self._spool.seek(start)
            lines, columns = marshal.loads(self._spool.read(size))
            yield lines, columns, reading

    def _fields(
        self, position: int, constants: Sequence[bytes], lines: list[int], type_name: str, reading: Reading
    ) -> list[str]:
        name = self.names[position] if self.names else str(position + 1)
        column = self._table.columns.get(name.lower())
        convert = converter(column.type if column else None, type_name, *reading)
        fields: list[str] = []
        try:
            for constant in constants:
                text = None if constant in _NULLS else convert(constant)
                fields.append(NULL if text is None else escape(text))
        except UnicodeDecodeError as error:
            problem = f', column "{name}": the text is not valid {reading.encoding}; set --encoding'
            raise self._error(lines[len(fields)], problem) from error
        except ConstantError as error:
            raise self._error(lines[len(fields)], f', column "{name}": {error}') from error
        return fields

    def _error(self, line: int, problem: str) -> DataError:
        return DataError(f"{self._file_name}, line {line}{problem}", sqlstate=sqlstate.BAD_COPY_FILE_FORMAT)
