"""Finds the titles, the header and the footer among the rows of a CSV file or a sheet. Each guess gives a note."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.commands.copy.text_format import unescaped
from exdbsql.schema.values.conversion import shortened
from exdbsql.shell.importing.copy_text import NULL
from exdbsql.shell.importing.files.inference import MISSING, Profile
from exdbsql.shell.importing.files.spellings import SPELLINGS
from exdbsql.shell.importing.steps import Options

Row = list[str]

SAMPLE_ROWS: Final = 200
_MAX_TITLES: Final = 60
_PERIOD: Final = re.compile(r"(19|20)\d\d(-\d\d-\d\d)?|\d\d?[/.]\d\d?[/.]\d{2,4}")
_VALUE: Final = re.compile(r"\S+@\S+\.\w+|\w+://\S+|\W?\d[\d\W]*")
_COMMON_NAME: Final = re.compile(r"(?i)(.*[ _])?(id|name|code|key|title|type|description|text|value|label)")
_NAME_STYLES: Final = (re.compile(r"[a-z_][a-z\d_ ]*"), re.compile(r"[^\d@/]+"))
_SOURCE: Final = re.compile(r"(?i)(data )?(sources?|notes?|quelle|fuente|fonte) ?:|©")
_PHRASE: Final = re.compile(r"[^\W\d].{0,80}[ :]")
_REMARK: Final = re.compile(r"[#*]+ |\(\d+ rows?\b|[-_=]{3}")
_TOTAL: Final = re.compile(r"(?i)(grand )?(total[es]?|sum|summe|gesamt):?")


class Header(NamedTuple):
    """The start of a table."""

    names: list[str]  # empty strings if there is no header
    skipped: int  # records before the data
    notes: list[str]


def filled_rows(records: Iterable[str], skipped: int = 0, limit: int | None = SAMPLE_ROWS) -> dict[int, Row]:
    """The cells of the first records of COPY text that are not blank, by their index."""
    rows = (["" if cell == NULL else cell.strip() for cell in record.split("\t")] for record in records)
    return dict(islice(((at, row) for at, row in enumerate(rows) if at >= skipped and any(row)), limit))


def find_header(sample: dict[int, Row], skipped: int, options: Options) -> Header:
    """`sample` is the result of `filled_rows`, and is not empty."""
    numbers, rows = list(sample), list(sample.values())
    titles = 0 if options.header is False or options.skip_lines is not None else _count_titles(rows, numbers)
    notes = [skipped_note("title row", titles, " ".join(rows[0])) + "; see --skip-lines"] if titles else []
    first, body = rows[titles], rows[titles + 1 :]
    if options.header or (options.header is None and _is_header(first, body)):
        if options.header is None and not options.append and (doubt := _doubt(first, body)):
            notes.append(f"the first row is read as column names {doubt}; see --header and --no-header")
        return Header(list(map(unescaped, first)), numbers[titles] + 1, notes)
    if options.header is None:
        notes.append("the first row is read as data; if it has the column names, set --header")
    return Header([""] * len(first), numbers[titles] if titles else skipped, notes)


def find_footer(records: Sequence[str], width: int, options: Options) -> tuple[int, list[str]]:
    """The number of `records`, which end a table, that come before its footer, and the notes."""
    start = max(0, len(records) - SAMPLE_ROWS - (options.skip_footer or 0))
    sample = filled_rows(records[start:], limit=None)
    numbers, rows = [-1, *sample], list(sample.values())
    end = _footer_start(rows, numbers[1:], width) if options.skip_footer is None else len(rows) - options.skip_footer
    if end == len(rows):
        return len(records), []
    if options.skip_footer:
        return start + numbers[max(end, 0)] + 1, []
    note = skipped_note("footer row", len(rows) - end, " ".join(rows[end]))
    return start + numbers[end] + 1, [f"{note}; see --skip-footer"]


def skipped_note(kind: str, count: int, first: str) -> str:
    """Names the first of some skipped lines."""
    return f'skipped the {kind} "{shortened(" ".join(first.split()))}"' + f" and {count - 1} more" * (count > 1)


def _count_titles(rows: Sequence[Row], numbers: Sequence[int]) -> int:
    """Titles fill fewer cells than the table, or a blank line and a clear header follow them."""
    lengths = Counter(map(len, rows))
    width = max(lengths, key=lambda length: lengths[length] * (length - 1))
    most = max(_filled(row) for row in rows if len(row) == width)
    starts = [
        at
        for at, row in enumerate(rows[:-1][:_MAX_TITLES])
        if _filled(row) > 1 and 3 * (_filled(row) + (not row[0])) > 2 * most and not any(rows[at + 1][len(row) :])
    ]
    if not starts:
        return 0
    count, above = starts[0], rows[: starts[0]]
    if not _is_clear_header(rows, count) or len(rows[count]) < most:
        apart = (at for at in starts[1:] if numbers[at] - numbers[at - 1] > 1 or rows[at - 1][0].startswith("# "))
        count = next((at for at in apart if _is_clear_header(rows, at)), count)
    if _is_clear_header(rows, count):
        return count
    is_set_apart = numbers[count] - numbers[0] > count
    if any(_filled(row) > 1 for row in above):
        return count if is_set_apart and _has_only_names(rows[count]) else 0
    return count if is_set_apart or (_has_only_names(rows[count]) and most > 2) else 0


def _footer_start(rows: Sequence[Row], numbers: Sequence[int], width: int) -> int:
    """A footer is sparse. Data can be sparse or cut short too, so its first row needs a further sign."""
    end = len(rows)
    while end and (_filled(last := rows[end - 1]) != width or _TOTAL.fullmatch(last[0]) or _SOURCE.match(last[0])):
        end -= 1
    end = end or 1
    for at, row in enumerate(rows[end:], end):
        text = next(filter(None, row))
        is_set_apart = numbers[at] - numbers[at - 1] > 1 and numbers[at - 1] - numbers[0] == at - 1
        is_phrase = (_PHRASE.search(text) or _TOTAL.fullmatch(text)) and _type_of([text]) == "text"
        is_misfit = is_phrase and _type_of(_column(rows[:at], 0)) != "text"
        is_remark = _SOURCE.match(text) or _REMARK.match(text) or (is_set_apart and (is_phrase or text[0].isalpha()))
        most, lengths = max(map(_filled, rows[:at])), set(map(len, rows[:at]))
        is_sparse = all(2 * _filled(later) <= most or len(later) not in lengths for later in rows[at:])
        data_follows = any(later[0][:1].isdigit() for later in rows[at:] if _filled(later) > 1)
        if width > 1 and ((is_misfit and row[0] and not data_follows) or (is_remark and is_sparse)):
            return at
    return len(rows)


def _is_clear_header(rows: Sequence[Row], at: int) -> bool:
    return _has_only_names(rows[at]) and _names_typed_column(rows[at], rows[at + 1 : at + 4])


def _has_only_names(row: Row) -> bool:
    return all(_type_of([cell]) == "text" or _PERIOD.fullmatch(cell) for cell in row)


def _names_typed_column(first: Row, body: Sequence[Row]) -> bool:
    """Whether a word stands above typed values, or several years or dates stand above other values."""
    periods = 0
    for at, cell in enumerate(first):
        column = _column(body, at)
        if _PERIOD.fullmatch(cell):
            periods += 2 * sum(1 for value in column if _PERIOD.match(value)) < len(column)
        elif (
            re.match(r"\W*[^\W\d]", cell)
            and cell.lower() not in MISSING
            and _type_of([cell]) == "text" != _type_of(column)
        ):
            return True
    return periods > 1 and _has_only_names(first)


def _is_header(first: Row, body: Sequence[Row]) -> bool:
    return (
        _is_numbered(first)
        or _names_typed_column(first, body)
        or not any(
            _type_of([cell]) != "text" or all(map(_VALUE.fullmatch, [cell, *_column(body, at)]))
            for at, cell in enumerate(first)
        )
    )


def _is_numbered(header: Row) -> bool:
    """pandas numbers unnamed columns."""
    return header == ["", *map(str, range(len(header) - 1))]


def _doubt(header: Row, body: Sequence[Row]) -> str | None:
    """Why a header could be a row of data."""
    if _is_numbered(header):
        return None
    typed = (cell for cell in header if _type_of([cell]) != "text")
    if value := next((cell for cell in typed if not re.fullmatch(r"(19|20)\d\d", cell)), None):
        return f'despite "{value}"'
    stands_out = any(map(_COMMON_NAME.fullmatch, header)) or any(
        style.fullmatch(cell) and not any(map(style.fullmatch, _column(body, at)))
        for at, cell in enumerate(header)
        for style in _NAME_STYLES
    )
    return None if stands_out or _names_typed_column(header, body) else "although it resembles the other rows"


def _column(rows: Sequence[Row], at: int) -> list[str]:
    """The values of a column, without those that can be remarks or marks for missing values."""
    cells = (row[at] for row in rows if at < len(row) and (at or _filled(row) > 1 or _filled(rows[0]) == 1))
    return [cell for cell in cells if cell and cell.lower() not in MISSING]


def _filled(row: Row) -> int:
    return len(row) - row.count("")


def _type_of(fields: Sequence[str]) -> str:
    profile = Profile(SPELLINGS)
    profile.add(fields, 0)
    return profile.sql_type
