"""Finds the separator, the quoting, the comments and the header of a CSV file."""

import re
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

from exdbsql.schema.errors import DataError
from exdbsql.schema.files.encodings import with_line_feeds
from exdbsql.shell.importing.files.csv_records import QUOTED, RecordReader
from exdbsql.shell.importing.files.reader import EmptyFile
from exdbsql.shell.importing.files.table_bounds import SAMPLE_ROWS, Note, Row, filled_rows, find_header, skipped_note
from exdbsql.shell.importing.files.text_file import TextFile, bad_file, count_lines
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Options

# The first wins a tie, because commas are the most common within values.
_DELIMITERS: Final = "\t;|,"
_DECLARATION: Final = re.compile(r'"?sep=(.)"?[,;\t]*[\r\n]', re.IGNORECASE)
_COMMENT: Final = re.compile(r"#+(?!\S| of )")  # unlike the value "#fff" and the name "# of items"
_QUOTE_NOTES: Final = {
    "backslash": "a backslash before a quote is read as an escape",
    "stray": "a field with text after its closing quote keeps its quotes",
    "none": "quotes are read as text, because some do not enclose a field",
}


@dataclass(frozen=True, slots=True)
class Layout:
    """The shape of a CSV file."""

    delimiter: str
    quotes: str
    comment: str  # starts a comment among the rows
    min_width: int  # a row with fewer fields is an error
    names: list[str]  # empty strings if there is no header
    skipped: int  # records before the data
    notes: list[Note]


def find_layout(file: TextFile, options: Options) -> Layout:
    """Raises EmptyFile if the file is blank. Makes `file` skip the comments at its start."""
    notes: list[Note] = []
    start = _sample(file)
    declared = _DECLARATION.match(start)
    delimiter = options.delimiter or (declared[1] if declared else _find_delimiter(file, start, notes))
    if re.search(r'["\\\r\n0-9A-Za-z]', delimiter):
        raise bad_file(file.path, f"{delimiter!r} cannot be a separator", "Set --delimiter to a sign such as ';'.")
    comment = "# "
    if declared:
        file.skipped_lines += 1
    elif options.skip_lines is None and (count := _count_comments(file, start, delimiter)):
        verdict = Finding.NO_DATA if delimiter in start.partition("\n")[0] else Finding.POSSIBLE_ROWS
        notes.append((skipped_note("comment line", count, next(_lines(file))) + "; see --skip-lines", verdict))
        file.skipped_lines, comment = count, "#"
    quotes = options.quotes or _find_quotes(file, delimiter, notes)
    records = (record for block in RecordReader(file, delimiter, quotes).blocks() for record in block.records)
    if not (rows := filled_rows(records)):
        skipped_all = f"the file has no rows after the {file.skipped_lines} skipped lines"
        raise EmptyFile(f"{file.path}: {skipped_all if file.skipped_lines else 'the file is empty'}")
    names, skipped, guesses = find_header(rows, file.skipped_lines, options)
    body = [row for at, row in rows.items() if at >= skipped and not row[0].startswith(comment)]
    width = max((at for at, name in enumerate(names, 1) if name), default=0)
    widest = width or max(map(len, [names, *body]))
    if min_width := 1 if options.pad_rows else _ragged_width(body, widest):
        names += [""] * (widest - len(names))
    return Layout(delimiter, quotes, comment, min_width or width or len(names), names, skipped, notes + guesses)


def _lines(file: TextFile) -> Iterator[str]:
    return (line for block in file.blocks() for line in with_line_feeds(block).split("\n")[:-1])


def _sample(file: TextFile) -> str:
    """The first lines, if possible without those that can be comments."""
    blocks = (re.sub(r"\A(?:(?:#.*)?\n)+", "", with_line_feeds(block)) for block in file.blocks())
    return next(filter(None, blocks), "") or next(file.blocks(), "")


def _count_comments(file: TextFile, start: str, delimiter: str) -> int:
    """Counts the leading comments. The last lines with # are rows, if they are as wide as the line after them."""
    outline = RecordReader(file, delimiter).outline
    count, following = 0, outline(start).partition("\n")[0]
    separators = range(following.rstrip(delimiter).count(delimiter) or 1, following.count(delimiter) + 1)
    for number, line in enumerate(takewhile(lambda line: line[:1] in "#", _lines(file)), 1):
        if line and (outline(line).count(delimiter) not in separators if separators else _COMMENT.match(line)):
            count = number
    return 0 if start.startswith("#") else count


def _ragged_width(rows: Sequence[Row], width: int) -> int | None:
    """The fewest fields, if the writer omits empty ones at the end. A line break in a row leaves a short half."""
    short = [len(row) for row in rows if len(row) < width]
    long = sum(2 * length > width + 1 for length in short)
    return max(2, min(short)) if long > 2 and 2 * long > len(short) and len(rows) - len(short) > 1 else None


def _find_quotes(file: TextFile, delimiter: str, notes: list[Note]) -> str:
    """The first quoting that fits the whole file. Files with tabs or bars often have none."""
    may_lack_quotes = delimiter[0] not in ",;"
    has_quotes, line = False, None
    is_proven = not may_lack_quotes or _sample(file).startswith('"')
    try:
        for parts, first_line in RecordReader(file, delimiter).split_blocks():
            inner = QUOTED.join(parts[1::2])
            has_quotes |= len(parts) > 1
            is_proven = is_proven or any(sign in inner for sign in ('"', "\n", delimiter))
            if line is None and count_lines(inner) and (before := _text_before_joined_rows(parts, delimiter)):
                line = first_line + count_lines(before)
    except DataError:
        has_escapes = any('\\"' in block for block in file.blocks())
        for quotes in ["backslash"] * has_escapes + ["none" if may_lack_quotes else "stray"]:
            with suppress(DataError):
                deque(RecordReader(file, delimiter, quotes).split_blocks(), 0)
                notes.append((f"{_QUOTE_NOTES[quotes]}; see --quotes", Finding.ONLY_QUOTING))
                return quotes
        raise
    if line and may_lack_quotes:
        hint = "Set --quotes to double for one field, or to none for several rows."
        raise bad_file(
            f"{file.path}, line {line}", "the lines between two quotes can be one field or several rows", hint
        )
    if line:
        notes.append(
            (f"the quoted field in line {line} has lines that resemble rows; see --quotes", Finding.GUESSED_LAYOUT)
        )
    elif has_quotes and not is_proven:
        notes.append(("the quotes around fields are removed; see --quotes", Finding.GUESSED_LAYOUT))
    return "double"


def _text_before_joined_rows(parts: list[str], delimiter: str) -> str | None:
    """Finds a quoted field whose lines would be equally wide rows. Prose has commas too, but with a space after them."""
    text, end = '"'.join(parts), -1
    for at, part in enumerate(parts):
        start, end = end + 1, end + 1 + len(part)
        if at % 2 and "\n" in part and delimiter in part and (delimiter not in ",;" or f"{delimiter} " not in part):
            lines = text[text.rfind("\n", 0, start) + 1 : text.find("\n", end)].split("\n")
            if len({line.count(delimiter) for line in lines if line.strip("\r")}) == 1:
                return text[:start]
    return None


def _find_delimiter(file: TextFile, start: str, notes: list[Note]) -> str:
    """The separator that gives the most lines the same number of fields."""
    scores = {sign: max(_score(file, start, sign, quotes) for quotes in ("stray", "backslash")) for sign in _DELIMITERS}
    if not any(scores.values()):  # a quote that is not closed hides the separators
        scores = {sign: _score(file, start, sign, "none") * (start.count('"') % 2) for sign in _DELIMITERS}
    best = max(scores, key=scores.__getitem__)
    if ".tsv" in file.path.name.lower() and not re.match(f"[^\r\n\t]*[{best}]", start):
        return "\t"
    if not scores[best]:
        return ","
    if best != "\t" and list(scores.values()).count(1) > 1:
        notes.append(
            (
                f"{best!r} is read as the separator, although another sign fits too; see --delimiter",
                Finding.GUESSED_LAYOUT,
            )
        )
    is_padded = best != "\t" and best not in RecordReader(file, f"{best} ").outline(start).replace(f"{best} ", "")
    return f"{best} " if is_padded else best


def _score(file: TextFile, start: str, delimiter: str, quotes: str) -> float:
    """Rates a separator from 0 to 1. If the first line lacks it, that line can be a title."""
    lines = list(filter(None, RecordReader(file, delimiter, quotes).outline(start).split("\n")))[:SAMPLE_ROWS]
    misquoted = re.compile(f"{QUOTED}[^{delimiter}]")
    counts = [0 if misquoted.search(line) else line.count(delimiter) for line in lines]
    for count, agreeing in Counter(filter(None, counts)).most_common(1):
        if counts[0]:  # a ragged file still has its separator in each line
            return (agreeing + 3 * (len(counts) - counts.count(0))) / 4 / len(lines)
        if 0 not in counts[-2:] or agreeing * 2 >= len(lines) or (agreeing > 2 and count > 1):
            return agreeing / len(lines)
    return 0
