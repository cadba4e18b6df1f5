"""Reads the sheets of Excel and OpenDocument workbooks. A cell gives its stored value, or a code that it shows."""

import re
import zipfile
from collections.abc import Iterator, Sequence
from datetime import date, datetime, time, timedelta
from pathlib import Path
from typing import Final
from xml.etree.ElementTree import ParseError

from python_calamine import CalamineError, CalamineWorkbook, CellError, SheetVisibleEnum

from exdbsql.shell.importing.copy_text import NULL, encode_lines, escape
from exdbsql.shell.importing.files.conversion import Columns
from exdbsql.shell.importing.files.inference import Profile
from exdbsql.shell.importing.files.number_formats import Shown, cell_formats, shown, unread_formats
from exdbsql.shell.importing.files.reader import chosen_parts
from exdbsql.shell.importing.files.spellings import SPELLINGS
from exdbsql.shell.importing.files.table_bounds import filled_rows, find_footer, find_header
from exdbsql.shell.importing.files.text_file import BLOCK_SIZE, bad_file, open_bytes
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Chunk, Omission, Options

_TYPES: Final[dict[str, set[type]]] = {
    "text": {str},
    "boolean": {bool},
    "bigint": {int},
    "numeric": {int, float},
    "date": {date},
    "timestamp": {date, datetime},
    "time": {time},
    "interval": {time, timedelta},
}
_LOSSES: Final = {
    "formulas without a result are NULL; save the file in a spreadsheet program": re.compile(
        rb'<c (?![^>]*t="str")[^>]*><f\b[^<]*(?:</f>)?(?:<v ?/>|<v></v>)?</c>'
    ),
    "the file does not mark some spaces as significant, so they are trimmed, and cells of only spaces are NULL": (
        re.compile(rb"<t>(?:\s|[^<]*\s</t>)")
    ),
}
"""The notes about cells that writers such as openpyxl leave incomplete, and the XML of those cells."""


def read_sheets(path: Path, options: Options, notes: list[Omission]) -> dict[str, Sheet]:
    """The chosen sheet, or else the visible ones, by name. Empty sheets are left out."""
    sheets = {}
    try:
        with open_bytes(path) as file, CalamineWorkbook.from_filelike(file) as book:
            hidden = {sheet.name for sheet in book.sheets_metadata if sheet.visible != SheetVisibleEnum.Visible}
            for name in chosen_parts(path, book.sheet_names, options.sheet):
                place = f'{path}, sheet "{name}"'
                if name in hidden and options.sheet is None:
                    notes.append(Omission(place, "skipped, because it is hidden; see --sheet", Finding.SKIPPED_PART))
                    continue
                sheet = book.get_sheet_by_name(name, load_merged_cells=False)
                rows = [list(map(_plain, row)) for row in sheet.iter_rows(preserve_errors=True)]
                if filled_rows(map(_record, rows), options.skip_lines or 0, limit=1):
                    sheets[name] = Sheet(place, rows, dict(_shown(path, name, rows, sheet.end)), options)
        notes.extend(Omission(str(path), note, Finding.CONVERTED_VALUES) for note in sorted(set(_losses(path))))
        if formats := unread_formats(path):
            reason = (
                f"cells with the format {formats[0]} give their number, not its leading zeros; save the file as .xlsx"
            )
            notes.append(Omission(str(path), reason, Finding.CONVERTED_VALUES))
    except (CalamineError, zipfile.BadZipFile, ParseError) as error:
        hint = "Unpack an archive. Save a workbook as .xlsx or as CSV, without a password."
        raise bad_file(path, f"cannot read the file as a workbook: {error}", hint) from None
    return sheets


def _shown(
    path: Path, name: str, rows: list[list[object]], end: tuple[int, int] | None
) -> Iterator[tuple[tuple[int, int], Shown]]:
    """The library leaves out empty columns on the left. `end` is the last cell."""
    width = len(rows[-1])
    for row, column, code in cell_formats(path, name):
        at = column + width - 1 - (end[1] if end else 0)
        cell = rows[row][at] if row < len(rows) and 0 <= at < width else None
        if isinstance(cell, int | float) and not isinstance(cell, bool) and (found := shown(cell, code)):
            yield (row, at), found


class Sheet:
    """A `Reader` that holds its cells in memory. Text cells stay text, unless the target has another type."""

    def __init__(
        self, place: str, rows: list[list[object]], formatted: dict[tuple[int, int], Shown], options: Options
    ) -> None:
        self._place, self._null, self._is_appended = place, options.null, options.append
        records, skipped = list(map(_record, rows)), options.skip_lines or 0
        names, start, notes = find_header(filled_rows(records, skipped), skipped, options)
        count, footer = find_footer(records[start:], sum(map(bool, names)) or len(names), options)
        self._indexes = [at for at in range(start, start + count) if any(cell is not None for cell in rows[at])]
        self.row_count = len(self._indexes)
        if blank := count - self.row_count:
            notes.append((f"skipped the blank rows ({blank})", Finding.NO_DATA))
        self._notes = [Omission(place, *note) for note in notes + footer]
        kept = [at for at, name in enumerate(names) if name or any(rows[row][at] is not None for row in self._indexes)]
        columns = [(names[at], [rows[index][at] for index in self._indexes]) for at in kept]
        self.names = [name for name, _ in columns]
        profiles = [Profile(SPELLINGS) for _ in columns]
        self._columns = Columns(self.names, profiles, options, self.locate)
        self._cells = [self._values(at, cells) for at, (_, cells) in enumerate(columns)]
        self._shown = [
            {
                n: one
                for n, index in enumerate(self._indexes)
                if (one := formatted.get((index, at))) and cells[n] is not None
            }
            for at, cells in zip(kept, self._cells, strict=True)
        ]
        self.types = [_sql_type(self._as_text(at)) or "text" for at in range(len(kept))]
        for profile, cells in zip(profiles, self._cells, strict=True):
            profile.add(_text_fields(cells), 0)

    def notes(self, types: Sequence[str]) -> Iterator[Omission]:
        yield from self._notes
        for at, cells in enumerate(self._cells):
            if differing := self._shown[at]:
                row, one = min(differing.items(), key=lambda pair: pair[1].text is None)
                reason = f"the format {one.format} shows something else, but the cell gives its number, {one.number}"
                if one.text and _is_text(types[at]):
                    reason = f"the number {one.number} is imported as the text that it shows, {one.text}; see --type"
                yield Omission(self._columns.place(at, row + 1), f"{reason} ({len(differing)})", Finding.CELL_FORMAT)
            if types[at] == "text" and not _sql_type(cells) and not self._is_appended:
                row = next((row for row, cell in enumerate(cells, 1) if isinstance(cell, str)), 1)
                reason = "the column is text, because its cells have several types; see --null and --type"
                yield Omission(self._columns.place(at, row), reason, Finding.WIDER_TYPE)
        yield from self._columns.notes(["" if sql_type == "text" else sql_type for sql_type in types])

    def read(self, types: Sequence[str]) -> Iterator[Chunk]:
        chosen = [self._as_text(at) if _is_text(name) else self._cells[at] for at, name in enumerate(types)]
        texts = list(map(_text_fields, chosen))
        self._columns.convert(self._columns.converters(types) if self.row_count else [], texts, 0)
        columns = (
            (field if isinstance(cell, str) else _field(cell) for field, cell in zip(fields, cells, strict=True))
            for fields, cells in zip(texts, chosen, strict=True)
        )
        return encode_lines(map("\t".join, zip(*columns, strict=True)))

    def locate(self, row: int) -> str:
        return f"{self._place}, row {self._indexes[row - 1] + 1}"

    def _as_text(self, at: int) -> list[object]:
        """The cells of a column, with codes as they are shown."""
        codes = {row: one.text for row, one in self._shown[at].items() if one.text}
        return [codes.get(row, cell) for row, cell in enumerate(self._cells[at])] if codes else self._cells[at]

    def _values(self, at: int, cells: list[object]) -> list[object]:
        """Replaces errors and the null marker with None."""
        if self._null is not None:
            cells = [None if _field(cell) == escape(self._null) else cell for cell in cells]
        if errors := [row for row, cell in enumerate(cells) if isinstance(cell, CellError)]:
            reason = f"error cells such as {_field(cells[errors[0]])} are NULL ({len(errors)}); see --null"
            self._notes.append(Omission(self._columns.place(at, errors[0] + 1), reason, Finding.CONVERTED_VALUES))
        # The library gives only the time of day for a negative day number.
        times = {cell for cell in cells if isinstance(cell, time)}
        if times == {time()} or (times and any(isinstance(cell, date) for cell in cells)):
            reason = "the cell is read as a time; if it is a date before 1900, save the sheet as CSV"
            self._notes.append(
                Omission(self._columns.place(at, cells.index(min(times)) + 1), reason, Finding.GUESSED_SPELLING)
            )
        return [None if isinstance(cell, CellError) else cell for cell in cells]


def _is_text(type_name: str) -> bool:
    return type_name.lower().startswith(("text", "char", "varchar", "citext", "bpchar"))


def _plain(cell: object) -> object:
    if isinstance(cell, float) and cell.is_integer() and abs(cell) <= 2**53:
        return int(cell)
    return None if cell == "" else cell


def _sql_type(cells: Sequence[object]) -> str | None:
    kinds = {type(cell) for cell in cells if cell is not None}
    return next((sql_type for sql_type, held in _TYPES.items() if kinds <= held), None)


def _field(cell: object) -> str:
    if isinstance(cell, timedelta):
        return f"{cell.total_seconds():f} seconds"
    return NULL if cell is None else escape(cell.value if isinstance(cell, CellError) else str(cell))


def _record(row: Sequence[object]) -> str:
    return "\t".join(map(_field, row))


def _text_fields(cells: Sequence[object]) -> list[str]:
    return [escape(cell) if isinstance(cell, str) else NULL for cell in cells]


def _losses(path: Path) -> Iterator[str]:
    """Search the XML, because the library's values do not show what it has dropped."""
    if not zipfile.is_zipfile(path):
        return
    with zipfile.ZipFile(path) as archive:
        for name in filter(re.compile(r"xl/(worksheets/[^/]+|sharedStrings)\.xml").fullmatch, archive.namelist()):
            with archive.open(name) as part:
                text = b""
                while block := part.read(BLOCK_SIZE):
                    text = text.rpartition(b"</c>")[2][-BLOCK_SIZE:] + block
                    yield from (note for note, cell in _LOSSES.items() if cell.search(text))
