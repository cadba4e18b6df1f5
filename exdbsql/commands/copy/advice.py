"""Hints and notices that name the likely cause when a file does not fit the options of COPY FROM.

The guesses made here only go into messages. They never change how a file is read.
"""

import csv
import io
import re
from collections.abc import Sequence
from itertools import islice
from typing import Any, Final

from exdbsql.commands.syntax.copy_options import CopyOptions

SAMPLE_SIZE: Final = 16 * 1024
"""Characters at the start of a file that are examined."""
BLANK_LINE: Final = "The line is blank. The option SKIP_BLANK_LINES omits such lines."
_SAMPLE_RECORDS: Final = 20
_DELIMITERS: Final = {",": "commas", ";": "semicolons", "\t": "tabs", "|": "vertical bars"}
_SIGNATURES: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0", b"\x1f\x8b")
_NULL_WORDS: Final = ("null", "\\n", "na", "n/a", "#n/a", "none", "-")
_UTF16: Final = "The file contains zero bytes and may be UTF-16. Use the option ENCODING 'UTF-16LE'."


def is_blank(record: str, options: CopyOptions) -> bool:
    """Whether a record has only spaces and delimiters, like an empty row of a spreadsheet."""
    return not record.strip(" \t" + options.delimiter)


def _may_be_utf16(text: str) -> bool:
    return text.count("\0") * 3 > len(text)


def line_end_hint(record: str, otherwise: str) -> str:
    """The hint for a record with a stray CR or LF."""
    if _may_be_utf16(record):
        return _UTF16
    return f"{otherwise} If the file mixes LF and CRLF line ends, convert it to one kind."


def encoding_hint(data: bytes) -> str:
    """The hint for bytes that could not be decoded."""
    if data.startswith(_SIGNATURES):
        return "The file is a workbook or an archive. Export it as CSV, or unpack it."
    if b"\0" in data:
        return _UTF16
    return "The file has another encoding. Name it with an option, such as ENCODING 'WIN1252' for Excel's files."


def record_hint(record: str, line: int, sample: str, names: Sequence[str], options: CopyOptions) -> str | None:
    """The hint for a refused record, which ends at `line` of a file that begins with `sample`."""
    if _may_be_utf16(sample):
        return _UTF16
    layout = _layout_hint(line, sample, names, options) if line <= _SAMPLE_RECORDS else None
    if is_blank(record, options) and "HEADER" not in (layout or ""):
        return BLANK_LINE
    return layout


def value_hint(field: str) -> str | None:
    """The hint for a field that its column's type refused."""
    if field.lower() in _NULL_WORDS:
        return f"If this text marks a missing value, use the option NULL '{field}'."
    if re.fullmatch(r"[-+]?\d[\d.]*(,[\d.]+)+", field):
        return "A number needs a decimal point and no group separators. Load the column as text and convert it with replace()."
    return None


def _layout_hint(line: int, sample: str, names: Sequence[str], options: CopyOptions) -> str | None:
    candidates = {d: _records(sample, d, options) for d in (options.delimiter, *_DELIMITERS) if d != options.quote}
    delimiter = max(candidates, key=lambda d: sum(len(fields) == len(names) for fields in candidates[d]))
    records = candidates[delimiter]
    causes, remedies = [], []
    if delimiter != options.delimiter and len(names) > 1:
        causes.append(f"The fields appear to be separated by {_DELIMITERS[delimiter]}.")
        if not options.is_csv:
            remedies.append("FORMAT csv")
        remedies.append("DELIMITER E'\\t'" if delimiter == "\t" else f"DELIMITER '{delimiter}'")
    header = next((n for n, fields in enumerate(records, 1) if _is_header(fields, names)), 0)
    first = next((n for n, fields in enumerate(records, 1) if len(fields) == len(names) and any(fields[1:])), 0)
    if header > options.header_lines and line <= header:
        causes.append(f"The column names are in line {header}{', below a title or blank line' if header > 1 else ''}.")
        remedies.append("HEADER" if header == 1 else f"HEADER {header}")
    elif header and [*map(_plain, records[header - 1])] != [*map(_plain, names)]:
        causes.append("The file has its columns in another order. List them in that order after the table's name.")
    elif not header and options.header != "match" and first > max(1, options.header_lines) and line <= first:
        causes.append(f"The table appears to begin at line {first}, below a title or blank line.")
        remedies.append(f"HEADER {first if options.header_lines else first - 1}")
    elif len(widths := {len(fields) for fields in records}) == 1 and len(records) > 1 and len(names) not in widths:
        causes.append(f"The lines have {widths.pop()} fields, but COPY expects {len(names)}.")
        if not any("".join(fields[-1:]) for fields in records):
            causes.append("Remove the delimiter at the end of each line.")
        else:
            causes.append("List the file's columns after the table's name, or check the option DELIMITER.")
    if remedies:
        causes.append(f"Use the option{'s' if len(remedies) > 1 else ''} {', '.join(remedies)}.")
    return " ".join(causes) or None


def _records(sample: str, delimiter: str, options: CopyOptions) -> list[list[str]]:
    try:
        reader = csv.reader(io.StringIO(sample, newline=""), delimiter=delimiter, quotechar=options.quote)
        return list(islice(reader, _SAMPLE_RECORDS))
    except csv.Error, ValueError:
        return []


def _plain(name: str) -> str:
    return re.sub(r"[\s_-]", "", name).casefold()


def _is_header(fields: Sequence[Any], names: Sequence[str]) -> bool:
    are_names = all(isinstance(field, str) and len(field) < SAMPLE_SIZE for field in fields)
    return are_names and sorted(map(_plain, fields)) == sorted(map(_plain, names))


def note_rows(noted: dict[int, tuple[Any, ...]], rows: list[tuple[Any, ...]], lines: Sequence[int]) -> None:
    """Keep by line the rows that `notices` examines: the first ones, and the first blank one."""
    if rows and len(noted) <= _SAMPLE_RECORDS:
        noted.update(zip(lines, rows[: _SAMPLE_RECORDS - len(noted)], strict=False))
        if (empty := (None,) * len(rows[0])) in rows:
            noted[lines[rows.index(empty)]] = empty


def notices(
    rows: list[tuple[Any, ...]], lines: Sequence[int], sample: str, names: Sequence[str], options: CopyOptions
) -> list[str]:
    """Notices about a CSV file that was read without an error, but probably not as its user meant."""
    if not options.is_csv or not sample:
        return []
    found = [f"NOTICE: {_UTF16}"] if _may_be_utf16(sample) else []
    for row, line in zip(rows[:_SAMPLE_RECORDS], lines, strict=False):
        if _is_header(row, names):
            found.append(
                f"NOTICE: line {line} has the column names and is read as a row; the option HEADER {line} skips it"
            )
            break
    for fields in _records(sample, options.delimiter, options)[: options.header_lines]:
        if _is_header(fields, names) and [*map(_plain, fields)] != [*map(_plain, names)]:
            found.append(
                "NOTICE: the header has the columns in another order, but COPY assigns fields by position; list the columns after the table's name"
            )
            break
    empty = (None,) * len(names)
    if not options.null and empty in rows:
        found.append(
            f"NOTICE: line {lines[rows.index(empty)]} is blank and is read as a row of null values; the option SKIP_BLANK_LINES omits such lines"
        )
    return found
