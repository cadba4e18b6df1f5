"""Finds the separator, the title rows and the header of a CSV file from its first block."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from exdbsql.commands.copy.text_format import unescaped
from exdbsql.shell.importing.copy_text import NULL
from exdbsql.shell.importing.files.csv_records import QUOTED, RecordReader
from exdbsql.shell.importing.files.inference import MISSING, Profile
from exdbsql.shell.importing.files.reader import EmptyFile
from exdbsql.shell.importing.files.spellings import SPELLINGS
from exdbsql.shell.importing.files.text_file import TextFile, bad_file
from exdbsql.shell.importing.steps import Options

# The first wins a tie, because commas are the most common within values.
_DELIMITERS: Final = "\t;|,"
_DECLARATION: Final = re.compile(r'"?sep=(.)"?[,;\t]*[\r\n]', re.IGNORECASE)
_YEAR: Final = re.compile(r"(19|20)\d\d")
_SAMPLE_ROWS: Final = 200
_MAX_TITLES: Final = 20


@dataclass(frozen=True, slots=True)
class Layout:
    """The shape of a CSV file."""

    delimiter: str
    names: list[str]  # empty strings if there is no header
    skipped: int  # records before the data
    notes: list[str]


def find_layout(file: TextFile, options: Options) -> Layout:
    """Raises EmptyFile if the file is blank."""
    start = next(file.blocks(), "")
    declared = _DECLARATION.match(start)
    delimiter = options.delimiter or (declared[1] if declared else _find_delimiter(file, start))
    if re.search(r'["\\\r\n0-9A-Za-z]', delimiter):
        raise bad_file(file.path, f"{delimiter!r} cannot be a separator", "Set --delimiter to a sign such as ';'.")
    rows = _first_rows(RecordReader(file, delimiter), skipped=1 if declared else 0)
    if not rows:
        raise EmptyFile(f"{file.path}: the file is empty")
    numbers, cells = list(rows), list(rows.values())
    titles = 0 if options.header is False else _count_titles(cells, numbers)
    notes = [f'skipped the title row "{" ".join(filter(None, row))}"' for row in cells[:titles]]
    first = cells[titles]
    if options.header or (options.header is None and _is_header(first, cells[titles + 1 :])):
        if options.header is None and (value := _value_in_header(first)):
            notes.append(f'the first row is read as column names despite "{value}"; see --header and --no-header')
        return Layout(delimiter, list(map(unescaped, first)), numbers[titles] + 1, notes)
    if options.header is None:
        notes.append("the first row is read as data; if it has the column names, set --header")
    return Layout(delimiter, [""] * len(first), numbers[titles] if titles else int(bool(declared)), notes)


def _find_delimiter(file: TextFile, start: str) -> str:
    """The separator that gives the most lines the same number of fields."""
    scores = {delimiter: _score(file, start, delimiter) for delimiter in _DELIMITERS}
    best = max(scores, key=scores.__getitem__)
    if ".tsv" in file.path.name.lower() and not re.match(f"[^\r\n\t]*[{best}]", start):
        return "\t"
    if not scores[best]:
        return ","
    is_padded = best != "\t" and best not in RecordReader(file, f"{best} ").outline(start).replace(f"{best} ", "")
    return f"{best} " if is_padded else best


def _score(file: TextFile, start: str, delimiter: str) -> float:
    """Rates a separator from 0 to 1. If the first line lacks it, that line can be a title."""
    lines = list(filter(None, RecordReader(file, delimiter).outline(start).split("\n")))[:_SAMPLE_ROWS]
    misquoted = re.compile(f"{QUOTED}[^{delimiter}]")
    counts = [0 if misquoted.search(line) else line.count(delimiter) for line in lines]
    for _, agreeing in Counter(filter(None, counts)).most_common(1):
        if counts[0]:  # a ragged file still has its separator in each line
            return (agreeing + 3 * (len(counts) - counts.count(0))) / 4 / len(lines)
        if 0 not in counts[-2:] or agreeing * 2 > len(lines):
            return agreeing / len(lines)
    return 0


def _first_rows(reader: RecordReader, skipped: int) -> dict[int, list[str]]:
    """The first records that are not blank, by their index."""
    rows = {}
    for index, record in enumerate(record for block in reader.blocks() for record in block.records):
        cells = ["" if cell == NULL else cell.strip() for cell in record.split("\t")]
        if index >= skipped and any(cells):
            rows[index] = cells
        if len(rows) == _SAMPLE_ROWS:
            break
    return rows


def _count_titles(rows: Sequence[list[str]], numbers: Sequence[int]) -> int:
    """Titles fill only their first cell, and a row of names follows them. So "name," above data is no title."""
    count = next((at for at, row in enumerate(rows) if any(row[1:]) and not _is_comment(row, rows[-1])), 0)
    if not 0 < count <= _MAX_TITLES or any(_type_of([cell]) != "text" for cell in rows[count]):
        return 0
    header, body = rows[count], rows[count + 1 :]
    if not body or len(body[0]) != len(header):
        return 0
    is_set_apart = numbers[count] - numbers[0] > count or rows[0][0].startswith("#")
    has_types = any(_type_of([cell]) != "text" for cell in body[0])
    return count if is_set_apart or has_types or len(header) > 2 else 0


def _is_comment(row: list[str], data: list[str]) -> bool:
    return row[0].startswith("# ") and len(row) != len(data)


def _is_header(first: list[str], body: Sequence[list[str]]) -> bool:
    """The first row is data if it has typed values, unless they are years or it has a word above a typed column."""
    columns = {cell: [row[at] for row in body if at < len(row)] for at, cell in enumerate(first)}
    typed = [cell for cell in columns if _type_of([cell]) != "text"]
    if not typed or _is_numbered(first):
        return True
    if len(typed) > 1 and all(_YEAR.fullmatch(cell) and not all(map(_YEAR.fullmatch, columns[cell])) for cell in typed):
        return True
    words = (cell for cell in columns if cell[:1].isalpha() and cell not in typed and cell.lower() not in MISSING)
    return any(_type_of(columns[cell]) != "text" for cell in words)


def _is_numbered(header: list[str]) -> bool:
    """pandas numbers unnamed columns."""
    return header == ["", *map(str, range(len(header) - 1))]


def _value_in_header(header: list[str]) -> str | None:
    """The first cell that suggests a row of data. Years are common as names."""
    values = (cell for cell in header if _type_of([cell]) != "text" and not _YEAR.fullmatch(cell))
    return None if _is_numbered(header) else next(values, None)


def _type_of(fields: Sequence[str]) -> str:
    profile = Profile(SPELLINGS)
    profile.add(fields, 0)
    return profile.sql_type
