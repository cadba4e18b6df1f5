"""Reads a CSV file twice: first for its types, then for its rows."""

from collections.abc import Iterator, Sequence
from itertools import repeat

from exdbsql.shell.importing.copy_text import NULL
from exdbsql.shell.importing.files.conversion import Columns, Convert
from exdbsql.shell.importing.files.csv_layout import find_layout
from exdbsql.shell.importing.files.csv_records import Block, RecordReader
from exdbsql.shell.importing.files.fields import join_columns, join_records, split_records
from exdbsql.shell.importing.files.inference import Profile
from exdbsql.shell.importing.files.spellings import SPELLINGS
from exdbsql.shell.importing.files.text_file import TextFile, bad_file
from exdbsql.shell.importing.steps import Chunk, Omission, Options


class CsvFile:
    """A `Reader`. It drops the blank rows and the unnamed blank columns that spreadsheets leave at the end."""

    def __init__(self, file: TextFile, options: Options) -> None:
        self._file = file
        self._layout = layout = find_layout(file, options)
        self._records = RecordReader(file, layout.delimiter, options.null or "")
        self._blank = "" if options.null else NULL  # an unquoted empty field
        self._width = len(layout.names)
        self._min_width = max((at for at, name in enumerate(layout.names, 1) if name), default=self._width)
        self.row_count = self._rows_read = 0
        profiles = self._examine()
        while len(profiles) > 1 and not (profiles[-1].first or layout.names[len(profiles) - 1]):
            profiles.pop()
        self.names = layout.names[: len(profiles)]
        self.types = [profile.sql_type for profile in profiles]
        self._columns = Columns(self.names, profiles, options, self.locate, prefers_point=";" not in layout.delimiter)

    def notes(self, types: Sequence[str]) -> Iterator[Omission]:
        for note in (*self._file.notes, *self._layout.notes):
            yield Omission(str(self._file.path), note)
        if blank := self._rows_read - self.row_count:
            yield Omission(str(self._file.path), f"skipped the blank rows at the end ({blank})")
        yield from self._columns.notes(types)

    def read(self, types: Sequence[str]) -> Iterator[Chunk]:
        return self._chunks(self._columns.converters(types))

    def locate(self, row: int) -> str:
        for block, indexes, _ in self._batches():
            if row <= len(indexes):
                return f"{self._file.path}, line {block.line_of(indexes[row - 1])}"
            row -= len(indexes)
        return str(self._file.path)

    def _examine(self) -> list[Profile]:
        profiles = [Profile(SPELLINGS) for _ in range(self._width)]
        for _, _, records in self._batches():
            for profile, fields in zip(profiles, split_records(records, self._width), strict=True):
                profile.add(fields, self._rows_read)
            filled = len(records)
            while filled and set(records[filled - 1].split("\t")) == {self._blank}:
                filled -= 1
            if filled:
                self.row_count = self._rows_read + filled
            self._rows_read += len(records)
        return profiles

    def _chunks(self, converters: Sequence[tuple[int, Convert]]) -> Iterator[Chunk]:
        done = 0
        for _, _, batch in self._batches():
            if not (records := batch[: self.row_count - done]):
                break
            if converters or len(self.names) < self._width:
                columns = split_records(records, self._width)[: len(self.names)]
                self._columns.convert(converters, columns, done)
                yield join_columns(columns)
            else:
                yield join_records(records)
            done += len(records)
        self._file.check_unchanged()

    def _batches(self) -> Iterator[tuple[Block, Sequence[int], list[str]]]:
        """Yields each block that has rows, with their indexes in it and their records."""
        skipped = self._layout.skipped
        for block in self._records.blocks():
            records = block.records[skipped:]
            indexes: Sequence[int] = range(skipped, len(block.records))
            skipped = max(0, skipped - len(block.records))
            if set(map(str.count, records, repeat("\t"))) != {self._width - 1}:
                indexes = [at for at in indexes if not self._is_blank_line(block.records[at])]
                records = [self._fitted(block, at) for at in indexes]
            if records:
                yield block, indexes, records

    def _is_blank_line(self, record: str) -> bool:
        """In a file with one column, a blank line is a row."""
        return self._width > 1 and record.strip(" ") in ("", self._blank)

    def _fitted(self, block: Block, index: int) -> str:
        """A record may differ from the header only in blank fields after the last name."""
        fields = block.records[index].split("\t")
        if len(fields) >= self._min_width and set(fields[self._width :]) <= {self._blank}:
            return "\t".join(fields[: self._width] + [self._blank] * (self._width - len(fields)))
        at = min(len(fields), self._width)
        name = self._layout.names[at] if at < self._width else ""
        raise bad_file(
            f"{self._file.path}, line {block.line_of(index)}, column " + (f'"{name}"' if name else str(at + 1)),
            f"expected {self._width} field{'s' * (self._width != 1)}, found {len(fields)}",
            f"A field that contains {self._layout.delimiter!r} or a line break needs quotes. "
            "If the file has another separator, set --delimiter.",
        )
