"""Rewrites CSV as COPY text, a block at a time.

The `csv` module is not used, because its limit on the size of a field is global. As in spreadsheets, a quote is special
only at the start of a field.
"""

import re
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.commands.copy.text_format import unescaped
from exdbsql.schema.files.encodings import with_line_feeds
from exdbsql.shell.importing.copy_text import escape
from exdbsql.shell.importing.files.text_file import TextFile, bad_file, count_lines, find_invalid

# Stands for a quoted field while the text around it is rewritten. Valid input has no NUL.
QUOTED: Final = "\0"
_DOUBLED: Final = '[^"]*+(?>""[^"]*+)*+'
_BACKSLASHED: Final = r'[^"\\]*+(?>(?:""|\\[\s\S])[^"\\]*+)*+'
_ESCAPED: Final = re.compile(r'\\(["\\])|"(")')
_MISPLACED_QUOTE: Final = "the quote is not closed at the end of the field"
_QUOTE_HINT: Final = 'Within a quoted field, write a quote as "". See also --quotes, --delimiter and --skip-lines.'


class Block(NamedTuple):
    """Records as lines of COPY text, and the file's line on which the first one starts."""

    records: list[str]
    first_line: int

    def line_of(self, index: int) -> int:
        """The file's line on which a record starts."""
        return self.first_line + index + count_lines(unescaped("\t".join(self.records[:index])))


class RecordReader:
    """Parses a file with a known separator. An unquoted field that equals `null` is NULL, as in COPY.

    `quotes` is a value of --quotes, or "stray", which is like "double" but keeps a field such as ``"Da" Gino`` as it is.
    """

    def __init__(self, file: TextFile, delimiter: str, quotes: str = "double", null: str = "") -> None:
        self._file, self._delimiter, self._has_backslashes = file, delimiter, quotes == "backslash"
        # Two patterns that start with a literal are faster than one that starts with a set.
        self._first_null = re.compile(rf"\n{re.escape(escape(null))}(?=[\t\n])")
        self._later_null = re.compile(rf"\t{re.escape(escape(null))}(?=[\t\n])")
        separator, sign = re.escape(delimiter), re.escape(delimiter[0])
        inside = _BACKSLASHED if self._has_backslashes else _DOUBLED
        guard = {"none": "(?!)", "stray": rf'(?![^"\r\n{sign}]*+"[^"\r\n\t;|,{sign}])'}.get(quotes, "")
        self._closing = re.compile(inside + '"')
        self._quoted_field = re.compile(rf'"(?:(?<={separator}")|(?<![^\r\n]")){guard}({inside})"?')
        self._text_after_quote = re.compile(rf"\0(?!{separator})[^\r\n]")

    def outline(self, text: str) -> str:
        """`text` with `QUOTED` for each quoted field, and LF for each line end."""
        return with_line_feeds(self._quoted_field.sub(QUOTED, text))

    def blocks(self) -> Iterator[Block]:
        """Yields all records, blank ones too. Raises DataError for bad quotes and bytes."""
        return (Block(self._rewrite(parts).split("\n")[:-1], line) for parts, line in self.split_blocks())

    def split_blocks(self) -> Iterator[tuple[list[str], int]]:
        """Yields each block as unquoted text that alternates with the contents of a quoted field, and its line."""
        line, rest = 1, ""
        # A second reader looks for the end of a quoted field, so that a stray quote does not fill the memory.
        texts, ahead = enumerate(self._file.blocks()), enumerate(self._file.blocks())
        for number, text in texts:
            if rest:
                last = self._find_closing_block(rest, (block for block in ahead if block[0] >= number), line)
                text = "".join([rest, text, *(more for _, more in islice(texts, last - number))])
            if (at := find_invalid(text)) is not None:
                raise self._file.invalid(self._place(text[:at], line), text[at])
            parts = self._quoted_field.split(text) if '"' in text else [text]
            self._check_quotes(text, parts, line)
            rest = ""
            if not parts[-1]:  # the last line end is within quotes
                end = self._last_record_start(text)
                text, rest = text[:end], text[end:]
                parts = self._quoted_field.split(text)
            if text:
                yield parts, line
                line += count_lines(text)
        if rest:
            self._find_closing_block(rest, (), line)

    def _find_closing_block(self, start: str, following: Iterable[tuple[int, str]], line: int) -> int:
        """The number of the block that closes the quote in which `start` ends. Raises DataError if none does."""
        problem = "the quote is never closed"
        for number, text in following:
            if closing := self._closing.match(text):
                if text.startswith((self._delimiter, "\r", "\n"), closing.end()):
                    return number
                problem = _MISPLACED_QUOTE
                break
        *_, field = self._quoted_field.finditer(start)
        raise bad_file(self._place(start[: field.start()], line), problem, _QUOTE_HINT)

    def _last_record_start(self, text: str) -> int:
        masked = self._quoted_field.sub(lambda field: QUOTED * len(field[0]), text)
        return max(masked.rfind("\n"), masked.rfind("\r")) + 1

    def _check_quotes(self, text: str, parts: list[str], line: int) -> None:
        if len(parts) > 1 and (found := self._text_after_quote.search(QUOTED.join(parts[::2]))):
            field = list(self._quoted_field.finditer(text))[found.string.count(QUOTED, 0, found.start())]
            raise bad_file(self._place(text[: field.start()], line), _MISPLACED_QUOTE, _QUOTE_HINT)

    def _place(self, before: str, line: int) -> str:
        column = self.outline(before).rpartition("\n")[2].count(self._delimiter) + 1
        return f"{self._file.path}, line {line + count_lines(before)}, column {column}"

    def _rewrite(self, parts: list[str]) -> str:
        outer = with_line_feeds(QUOTED.join(parts[::2])).replace("\\", "\\\\").replace("\ufeff", escape("\ufeff"))
        if self._delimiter != "\t":
            outer = outer.replace("\t", "\\t").replace(self._delimiter, "\t")
        parts[::2] = self._mark_nulls(outer).split(QUOTED)
        if len(parts) > 1:
            inner = QUOTED.join(parts[1::2])
            inner = _ESCAPED.sub(r"\1\2", inner) if self._has_backslashes else inner.replace('""', '"')
            parts[1::2] = escape(inner).split(QUOTED)
        return "".join(parts)

    def _mark_nulls(self, text: str) -> str:
        text = self._later_null.sub(r"\t\\N", "\n" + text)
        return self._first_null.sub(r"\n\\N", text)[1:]
