"""Reads a CSV file twice: first for its types, then for its rows."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import repeat

from exdbsql.shell.importing.copy_text import NULL
from exdbsql.shell.importing.files.conversion import Columns, Convert
from exdbsql.shell.importing.files.csv_layout import find_layout
from exdbsql.shell.importing.files.csv_records import Block, RecordReader
from exdbsql.shell.importing.files.fields import join_columns, join_records, split_records
from exdbsql.shell.importing.files.inference import Profile
from exdbsql.shell.importing.files.spellings import SPELLINGS
from exdbsql.shell.importing.files.table_bounds import SAMPLE_ROWS, Note, find_footer
from exdbsql.shell.importing.files.text_file import TextFile, bad_file
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Chunk, Omission, Options


class CsvFile:
    """A `Reader`. It drops the blank rows and the unnamed blank columns that spreadsheets leave at the end."""

    def __init__(self, file: TextFile, options: Options) -> None:
        self._file, self._options = file, options
        self._layout = layout = find_layout(file, options)
        self._records = RecordReader(file, layout.delimiter, layout.quotes, options.null or "")
        self._blank = "" if options.null else NULL  # an unquoted empty field
        self._width = len(layout.names)
        self._named_width = max((at for at, name in enumerate(layout.names, 1) if name), default=self._width)
        self.row_count = self._rows_read = 0
        self._footer: list[Note] = []
        self._irregular: Counter[Note] = Counter()  # the number of lines for each note
        profiles = self._examine()
        irregular = [(f"{text} ({count})", verdict) for (text, verdict), count in self._irregular.items()]
        self._notes = [*layout.notes, *irregular, *self._footer]
        while len(profiles) > 1 and not (profiles[-1].first or layout.names[len(profiles) - 1]):
            profiles.pop()
        self.names = layout.names[: len(profiles)]
        self._columns = Columns(self.names, profiles, options, self.locate, prefers_point=";" not in layout.delimiter)
        self.types = self._columns.inferred_types()

    def notes(self, types: Sequence[str]) -> Iterator[Omission]:
        for note in self._notes:
            yield Omission(str(self._file.path), *note)
        if blank := self._rows_read - self.row_count:
            yield Omission(str(self._file.path), f"skipped the blank rows at the end ({blank})", Finding.NO_DATA)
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
        for block in self._data_blocks():
            records = block.records
            indexes: Sequence[int] = range(len(records))
            if set(map(str.count, records, repeat("\t"))) != {self._width - 1}:
                indexes = [at for at in indexes if self._is_row(block.records[at])]
                records = [self._fitted(block, at) for at in indexes]
            if records:
                yield block, indexes, records

    def _data_blocks(self) -> Iterator[Block]:
        """Yields the records between the header and the footer. Blocks wait until they cannot be part of the footer."""
        skipped = self._layout.skipped
        held: list[Block] = []
        for block in self._records.blocks():
            if records := block.records[skipped:]:
                held.append(Block(records, block.line_of(skipped)))
            skipped = max(0, skipped - len(block.records))
            while sum(len(later.records) for later in held[1:]) > SAMPLE_ROWS + (self._options.skip_footer or 0):
                yield held.pop(0)
        records = [record for block in held for record in block.records]
        count, self._footer = find_footer(records, self._named_width, self._options)
        for block in held:
            yield Block(block.records[: max(count, 0)], block.first_line)
            count -= len(block.records)

    def _is_row(self, record: str) -> bool:
        """In a file with one column, a blank line is a row. A line with all fields is never a comment."""
        if record.startswith(self._layout.comment) and not self._named_width <= record.count("\t") + 1 <= self._width:
            verdict = Finding.POSSIBLE_ROWS if "\t" in record or record[1:2].strip() else Finding.NO_DATA
            self._irregular["skipped the lines that start with # among the rows", verdict] += 1
            return False
        return self._width == 1 or record.strip(" ") not in ("", self._blank)

    def _fitted(self, block: Block, index: int) -> str:
        """Removes blank fields beyond the header, and fills a short record if the layout allows it."""
        fields = block.records[index].split("\t")
        surplus = {self._blank} if self._width > 1 else set()  # with one column, the sign can be part of the value
        if len(fields) >= self._layout.min_width and set(fields[self._width :]) <= surplus:
            if len(fields) < self._named_width and not self._options.pad_rows:
                self._irregular["filled the short rows with NULL, as --pad-rows does", Finding.GUESSED_LAYOUT] += 1
            return "\t".join(fields[: self._width] + [NULL] * (self._width - len(fields)))
        at = min(len(fields), self._width)
        name = self._layout.names[at] if at < self._width else ""
        raise bad_file(
            f"{self._file.path}, line {block.line_of(index)}, column " + (f'"{name}"' if name else str(at + 1)),
            f"expected {self._width} field{'s' * (self._width != 1)}, found {len(fields)}",
            f"A field that contains {self._layout.delimiter!r} or a line break needs quotes. "
            "See also --delimiter, --skip-lines, --skip-footer and --pad-rows.",
        )
