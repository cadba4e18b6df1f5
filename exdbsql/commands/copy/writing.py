"""Formats batches of rows as COPY output."""

from __future__ import annotations

import codecs
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from exdbsql.commands.copy.binary_format import binary_records
from exdbsql.commands.copy.csv_format import csv_writer
from exdbsql.commands.copy.text_format import text_writer
from exdbsql.commands.syntax.copy_options import CopyOptions
from exdbsql.common.text_columns import around_nulls, text_column
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import DataError
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import rows_fit
from exdbsql.schema.values import date_style, object_names

ROWS_AT_ONCE: Final = 500
_BYTES_AT_ONCE: Final = 4 * 2**20

Batches = Iterable[Sequence[tuple[Any, ...]]]


def _in_parts(batches: Batches) -> Batches:
    for rows in batches:
        for start in range(0, len(rows), ROWS_AT_ONCE):
            if preempted:
                give_way()
            part = rows[start : start + ROWS_AT_ONCE]
            if rows_fit(part, _BYTES_AT_ONCE):
                yield part
            else:
                yield from ([row] for row in part)


class RowWriter:
    """Writes rows of columns `names` of types `kinds`. `objects` has the OIDs of types and the names for regclass."""

    def __init__(
        self,
        names: Sequence[str],
        kinds: Sequence[SqlType],
        options: CopyOptions,
        objects: object_names.ResolverSource = None,
    ) -> None:
        self._with_objects: Callable[..., Any] = partial(object_names.with_names, objects)
        self._names = names
        self._kinds = kinds
        self._date_style = date_style.current.get()
        self._options = options
        self._encoder = codecs.getincrementalencoder(options.encoding)()  # writes a mark of byte order once
        self._is_utf8 = codecs.lookup(options.encoding).name == "utf-8"
        alone = len(names) == 1
        self._writers = [
            csv_writer(options, name, alone=alone) if options.is_csv else text_writer(options) for name in names
        ]

    def header(self) -> bytes:
        """The line of names; empty where none was asked for."""
        if self._options.header == "false":
            return b""
        options = self._options
        plain = replace(options, force_quote=())
        write = csv_writer(plain, "", alone=len(self._names) == 1) if options.is_csv else text_writer(options)
        return self._encoded(options.delimiter.join(write(list(self._names))) + "\n")

    def chunks(self, batches: Batches) -> Iterator[bytes]:
        """The text of the rows, in parts of bounded numbers of rows."""
        if self._options.is_binary:
            return map(b"".join, self.records(batches))
        return map(self.text, _in_parts(batches))

    def records(self, batches: Batches) -> Iterator[list[bytes]]:
        """Like `chunks`, with each part split into its rows."""
        if self._options.is_binary:
            parts = binary_records(self._kinds, _in_parts(batches), self._options.encoding)
            return iter(partial(self._with_objects, next, parts, None), None)
        return map(self._text_records, _in_parts(batches))

    def _text_records(self, rows: Sequence[tuple[Any, ...]]) -> list[bytes]:
        lines = list(self._lines(rows))
        if self._is_utf8:
            records = self._encoded("\n".join(lines) + "\n").splitlines(keepends=True)
            if len(records) == len(lines):  # A quoted field can contain a line break.
                return records
        return [self._encoded(line + "\n") for line in lines]

    def text(self, rows: Sequence[tuple[Any, ...]]) -> bytes:
        """The text of some rows.

        Raises:
            DataError: 22P05, a character that the encoding does not have.
        """
        return self._encoded("\n".join(self._lines(rows)) + "\n")

    def _lines(self, rows: Sequence[tuple[Any, ...]]) -> Iterator[str]:
        if not self._names:
            return iter([""] * len(rows))
        columns = [
            self._date_style.run(around_nulls, partial(self._fields, at), values, self._options.null)
            for at, values in enumerate(zip(*rows, strict=True))
        ]
        return map(self._options.delimiter.join, zip(*columns, strict=True))

    def _fields(self, column: int, values: Sequence[Any]) -> Sequence[str]:
        return self._writers[column](self._with_objects(text_column, self._kinds[column], values))

    def _encoded(self, text: str) -> bytes:
        try:
            return self._encoder.encode(text)
        except UnicodeEncodeError as error:
            raise DataError(
                f"character {error.object[error.start]!r} has no equivalent in encoding {self._options.encoding.upper()}",
                sqlstate=states.UNTRANSLATABLE_CHARACTER,
            ) from None
