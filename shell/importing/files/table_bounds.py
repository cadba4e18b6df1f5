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
from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.steps import Options

Row = list[str]
Note = tuple[str, Verdict]

SAMPLE_ROWS: Final = 200
_MAX_TITLES: Final = 60
_MAX_TOTALS: Final = 3
_PERIOD: Final = re.compile(r"(19|20)\d\d(-\d\d-\d\d)?|\d\d?[/.]\d\d?[/.]\d{2,4}")
_VALUE: Final = re.compile(r"\S+@\S+\.\w+|\w+://\S+|\W?\d[\d\W]*")
_COMMON_NAME: Final = re.compile(
    r"(.*[ _]|.*[a-z](?=[A-Z]))?(?i:id|name|code|key|title|type|description|text|value|label|category|status|comment"
    r"|country|city|state|region|address|language|word|term|question|source|user(name)?|author|product|item)"
)
_NAME_STYLES: Final = (re.compile(r"[a-z_][a-z\d_ ]*"), re.compile(r"[^\d@/]+"))
_SOURCE: Final = re.compile(r"(?i)(data )?(sources?|notes?|quelle|fuente|fonte) ?:|©")
_PHRASE: Final = re.compile(r"[^\W\d].{0,80}[ :]")
_REMARK: Final = re.compile(r"[#*]+ |\(\d+ rows?\b|[-_=]{3}")
_TOTAL: Final = re.compile(r"(?i)(grand )?(total[es]?|sum|summe|gesamt):?")


class Header(NamedTuple):
    """The start of a table."""

    names: list[str]  # empty strings if there is no header
    skipped: int  # records before the data
    notes: list[Note]


def filled_rows(records: Iterable[str], skipped: int = 0, limit: int | None = SAMPLE_ROWS) -> dict[int, Row]:
    """The cells of the first records of COPY text that are not blank, by their index."""
    rows = (["" if cell == NULL else cell.strip() for cell in record.split("\t")] for record in records)
    return dict(islice(((at, row) for at, row in enumerate(rows) if at >= skipped and any(row)), limit))


def find_header(sample: dict[int, Row], skipped: int, options: Options) -> Header:
    """`sample` is the result of `filled_rows`, and is not empty."""
    numbers, rows = list(sample), list(sample.values())
    titles = 0 if options.header is False or options.skip_lines is not None else _count_titles(rows, numbers)
    notes: list[Note] = []
    if titles:
        verdict = Finding.POSSIBLE_ROWS if _titles_can_be_rows(rows, numbers, titles) else Finding.NO_DATA
        notes.append((skipped_note("title row", titles, " ".join(rows[0])) + "; see --skip-lines", verdict))
    first, body = rows[titles], rows[titles + 1 :]
    if options.header or (options.header is None and _is_header(first, body)):
        if options.header is None and not options.append and (doubt := _doubt(first, body)):
            notes.append(
                (f"the first row is read as column names {doubt}; see --header and --no-header", Finding.GUESSED_LAYOUT)
            )
        return Header(list(map(unescaped, first)), numbers[titles] + 1, notes)
    if options.header is None:
        notes.append(
            (
                "the first row is read as data; set --header if it has the column names, or else --no-header",
                Finding.GUESSED_LAYOUT,
            )
        )
    return Header([""] * len(first), numbers[titles] if titles else skipped, notes)


def find_footer(records: Sequence[str], width: int, options: Options) -> tuple[int, list[Note]]:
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
    can_be_rows = _footer_can_be_rows(rows[:end], rows[end:], is_set_apart=numbers[end + 1] - numbers[end] > 1)
    verdict = Finding.POSSIBLE_ROWS if can_be_rows else Finding.NO_DATA
    return start + numbers[end] + 1, [(f"{note}; see --skip-footer", verdict)]


def skipped_note(kind: str, count: int, first: str) -> str:
    """Names the first of some skipped lines."""
    return f'skipped the {kind} "{shortened(" ".join(first.split()))}"' + f" and {count - 1} more" * (count > 1)


def _titles_can_be_rows(rows: Sequence[Row], numbers: Sequence[int], count: int) -> bool:
    """Whether the rows above the header can belong to the table, or be a table of their own."""
    header, titles = rows[count], [row for row in rows[:count] if not row[0].startswith("# ")]
    if _is_clear_header(rows, count):
        return any(_filled(row) >= _filled(header) for row in titles)
    is_set_apart = numbers[count] - numbers[count - 1] > 1
    return not all(_filled(row) == 1 and (is_set_apart or len(row) < len(header)) for row in titles)


def _footer_can_be_rows(body: Sequence[Row], tail: Sequence[Row], *, is_set_apart: bool) -> bool:
    """Only lines of text are certainly no rows, and only if a mark or a blank line sets them apart."""
    if any(any(row[1:]) for row in tail):
        return True
    fits_no_row = 0 in _typed_columns(body, 1) or not {*map(len, body)} & {*map(len, tail)}
    return not (_SOURCE.match(tail[0][0]) or _REMARK.match(tail[0][0]) or (is_set_apart and fits_no_row))


def _count_titles(rows: Sequence[Row], numbers: Sequence[int]) -> int:
    """The number of rows above the header. Titles fill fewer cells than the table, or a clear header follows them."""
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
    is_clear = _is_clear_header(rows, count)
    if not is_clear or len(rows[count]) < most:
        for at in starts[1:]:
            if _ends_preamble(rows, numbers, at):
                return at
    if is_clear:
        can_be_table = sum(len(row) == width and _filled(row) > 1 for row in above) > 1 and _filled(rows[0]) > 1
        return count if not can_be_table or _ends_preamble(rows, numbers, count) else 0
    is_set_apart = numbers[count] - numbers[0] > count
    if any(_filled(row) > 1 for row in above):
        return count if is_set_apart and _has_only_names(rows[count]) else 0
    return count if is_set_apart or (_has_only_names(rows[count]) and most > 2) else 0


def _ends_preamble(rows: Sequence[Row], numbers: Sequence[int], at: int) -> bool:
    """Whether row `at` is the header, although the rows above it can be data. That needs two of three signs."""
    header, above = rows[at], [row for row in rows[:at] if not row[0].startswith("# ")]
    is_set_apart = numbers[at] - numbers[at - 1] > 1 or rows[at - 1][0].startswith("# ")
    is_widest = all(_filled(row[1:]) < _filled(header[1:]) for row in above)
    if not ((is_set_apart or is_widest) and _is_clear_header(rows, at)):
        return False
    names = {header[column] for column in _typed_columns(rows[at + 1 : at + 4], len(header))} - {""}
    return is_set_apart + is_widest + (len(names) > 1) > 1


def _footer_start(rows: Sequence[Row], numbers: Sequence[int], width: int) -> int:
    """The index of the footer's first row, or the number of rows. A footer follows the last full row of data."""
    end = len(rows)
    while end and (_filled(last := rows[end - 1]) != width or _TOTAL.fullmatch(last[0]) or _SOURCE.match(last[0])):
        end -= 1
    for at in range(end or 1, len(rows) if width > 1 else 0):
        is_set_apart = numbers[at] - numbers[at - 1] > 1 and numbers[at - 1] - numbers[0] == at - 1
        if _is_footer(rows[:at], rows[at:], is_set_apart=is_set_apart):
            return at
    return len(rows)


def _is_footer(body: Sequence[Row], tail: Sequence[Row], *, is_set_apart: bool) -> bool:
    """Data can be sparse or cut short too, so a footer needs a further sign. In doubt, the rows are data."""
    first, text = tail[0], next(filter(None, tail[0]))
    most, lengths = max(map(_filled, body)), set(map(len, body))
    is_sparse = all(2 * _filled(row) <= most or len(row) not in lengths for row in tail)
    is_labelled = is_set_apart or _TOTAL.fullmatch(text) or _SOURCE.match(text)
    if not (is_sparse or is_labelled or _filled(first) == 1):
        return False
    typed = _typed_columns(body, max(lengths))
    cells = [(row, at) for row in tail if len(row) in lengths for at in typed if at < len(row) and row[at]]
    rows_with_values = len({tuple(row) for row, at in cells if _type_of([row[at]]) != "text"})
    is_phrase = (_PHRASE.search(text) or _TOTAL.fullmatch(text)) and _type_of([text]) == "text"
    data_follows = any(row[0][:1].isdigit() for row in tail if _filled(row) > 1)
    if 0 in typed and first[0] and is_phrase and not data_follows:  # such as "Closing balance" below dates
        return rows_with_values <= (_MAX_TOTALS if is_labelled else 0)
    if rows_with_values or not is_sparse:
        return False
    if any(mark.match(text) and not any(mark.match(row[0]) for row in body) for mark in (_SOURCE, _REMARK)):
        return True
    is_prose = text.endswith((":", ".")) or len(text.split()) > max(len(row[0].split()) for row in body)
    if is_set_apart and (is_phrase or text[0].isalpha()) and (is_prose or len(first) not in lengths or 0 in typed):
        return True
    # Scattered remarks leave the first column empty, and put words into several typed columns.
    spoiled = {at for row, at in cells if not row[0] and row[at].lower() not in MISSING}
    return len(spoiled) > 1 and all(row[0] for row in body) and (_filled(first) == 1 or not first[0])


def _typed_columns(rows: Sequence[Row], width: int) -> list[int]:
    return [at for at in range(width) if _type_of(_column(rows, at)) != "text"]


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
    for at, cell in enumerate(header):  # a value of a column with few distinct ones would occur again
        column = _column(body, at)
        stands_out |= bool(cell) and cell not in column and 10 * len(set(column)) < len(column)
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
