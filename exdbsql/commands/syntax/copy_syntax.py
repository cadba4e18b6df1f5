"""Parses COPY::

    COPY t [(column, …)] {FROM | TO} {'file' | STDIN | STDOUT} [[WITH] (option, …)] [WHERE condition]
    COPY (query) TO {'file' | STDOUT} [[WITH] (option, …)]

The syntax from before PostgreSQL 9.0 may replace the option list: ``CSV HEADER DELIMITER AS ';' NULL AS '' QUOTE AS '"'
ESCAPE AS '"' FORCE QUOTE a, b FORCE NOT NULL c``.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from exdbsql.commands.statement import Control
from exdbsql.commands.syntax.copy_options import BINARY, CSV, EVERY, TEXT, CopyOptions, options_of
from exdbsql.schema import sqlstate as states
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.reader import END, STRING
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader


@lazy_dataclass(frozen=True)
class Copy(Control):
    """One COPY.

    Attributes:
        table: its name, or "" for a query.
        parts: of the name as it was written.
        columns: that were named; () for all.
        query: text of the query, or "".
        is_from: COPY FROM, else TO.
        file: its name, or None for the client (STDIN, STDOUT).
        options: how the text looks.
        where: text of the condition of COPY FROM, or "".
        position: of the table's name in `text`.
        text: the whole statement.
    """

    table: str
    parts: tuple[str, ...]
    columns: tuple[str, ...]
    query: str
    is_from: bool
    file: str | None
    options: CopyOptions
    where: str
    position: int
    text: str

    def with_default_encoding(self, encoding: str) -> Copy:
        """The statement with this encoding, unless it names one."""
        return self if self.options.has_encoding else replace(self, options=replace(self.options, encoding=encoding))


def read_copy(reader: UtilityReader) -> Copy:
    """What follows COPY."""
    leading = {"format": BINARY} if reader.accept("binary") else {}
    position = reader.start
    query = ""
    parts: tuple[str, ...] = ()
    columns: tuple[str, ...] = ()
    if reader.next_is("("):
        query = reader.slice(*reader.inside_parentheses()).strip()
    else:
        parts = reader.dotted_name("the name of a table")
        columns = _column_list(reader) if reader.next_is("(") else ()
    is_from = not query and reader.accept("from")
    if not is_from:
        reader.expect_one_of("to", expected="TO" if query else "FROM or TO")
    file = _file(reader, is_from=is_from)
    with reader.locating(reader.start):
        options = options_of(_options(reader) | leading, is_from=is_from)
    where = _where(reader, is_from=is_from)
    return Copy(".".join(parts), parts, columns, query, is_from, file, options, where, position, reader.text)


def _column_list(reader: UtilityReader) -> tuple[str, ...]:
    return tuple(reader.in_parentheses(lambda _: reader.name("the name of a column")))


def _file(reader: UtilityReader, *, is_from: bool) -> str | None:
    if reader.key == STRING:
        return reader.take().value
    if reader.next_is("program"):
        raise reader.unsupported("COPY ... PROGRAM")
    if reader.accept_one_of("stdin", "stdout"):  # PostgreSQL takes either for both
        return None
    raise reader.error(expected=f"the name of a file in quotes, or {'STDIN' if is_from else 'STDOUT'}")


def _where(reader: UtilityReader, *, is_from: bool) -> str:
    if not reader.next_is("where"):
        return ""
    if not is_from:
        raise reader.error(hint="WHERE clause not allowed with COPY TO; COPY (SELECT ...) TO has one.")
    reader.take()
    return reader.rest("a condition")


# --- options -----------------------------------------------------------------------------------------------------------


def _options(reader: UtilityReader) -> dict[str, Any]:
    given: dict[str, Any] = {}
    if reader.accept_one_of("delimiters") or reader.accept("using", "delimiters"):
        given["delimiter"] = _string(reader)
    reader.accept("with")
    return _option_list(reader, given) if reader.next_is("(") else _older_options(reader, given)


def _option_list(reader: UtilityReader, given: dict[str, Any]) -> dict[str, Any]:
    for at in reader.items():
        name = reader.value()
        if name not in _NEWER:
            raise reader.invalid(f'option "{name}" not recognized', at)
        if name in given:
            raise reader.invalid(REPEATED_OPTION, at)
        given[name] = _NEWER[name](reader)
    return given


def _older_options(reader: UtilityReader, given: dict[str, Any]) -> dict[str, Any]:
    while reader.key != END and not reader.next_is("where"):
        at = reader.token()
        name, value = _older_option(reader)
        if name in given:
            raise reader.invalid(REPEATED_OPTION, at)
        given[name] = value
    return given


def _older_option(reader: UtilityReader) -> tuple[str, Any]:
    if reader.accept("csv"):
        return "format", CSV
    if reader.accept("header"):
        return "header", _header(reader) if reader.next_is_number() else 1
    if name := reader.accept_one_of("delimiter", "null", "quote", "escape", "encoding"):
        reader.accept("as")
        return name, _string(reader)
    if reader.accept("force", "quote"):
        return "force_quote", EVERY if reader.accept("*") else _names(reader)
    if reader.accept("force", "not", "null"):
        return "force_not_null", _names(reader)
    if reader.accept("force", "null"):
        return "force_null", _names(reader)
    if flag := reader.accept_one_of("freeze", "skip_blank_lines"):
        return flag, True
    if reader.accept("binary"):
        return "format", BINARY
    raise reader.error(expected="an option of COPY")


def _names(reader: UtilityReader) -> tuple[str, ...]:
    return tuple(reader.list_of(lambda _: reader.name("the name of a column")))


def _string(reader: UtilityReader) -> str:
    return reader.string("a string in quotes")


def _format(reader: UtilityReader) -> str:
    at = reader.token()
    name = reader.value()
    if name not in (TEXT, CSV, BINARY):
        hint = "The shell's \\copy reads and writes Parquet files." if name == "parquet" else None
        raise reader.invalid(f'COPY format "{name}" not recognized', at, states.INVALID_PARAMETER_VALUE, hint)
    return name


def _header(reader: UtilityReader) -> int | str:
    """The number of header lines, or "match"."""
    if reader.key in (",", ")"):
        return 1
    at = reader.token()
    word = reader.value().lower()
    if word in ("true", "on"):
        return 1
    if word in ("false", "off"):
        return 0
    if word.isdecimal() and len(word) < 10:
        return int(word)
    if word == "match":
        return word
    raise reader.invalid('header requires a Boolean value or "match"', at)


def _boolean(reader: UtilityReader) -> bool:
    if reader.key in (",", ")"):
        return True
    token = reader.token()
    if token is None or token.value.lower() not in ("true", "on", "1", "false", "off", "0"):
        raise reader.error(expected="a Boolean value")
    return reader.take().value.lower() in ("true", "on", "1")


def _list_or_star(reader: UtilityReader) -> tuple[str, ...]:
    return EVERY if reader.accept("*") else _column_list(reader)


_NEWER: Final[dict[str, Callable[[UtilityReader], Any]]] = {
    "format": _format,
    "header": _header,
    "skip_blank_lines": _boolean,
    "freeze": _boolean,  # has no effect
    "delimiter": _string,
    "null": _string,
    "quote": _string,
    "escape": _string,
    "encoding": _string,
    "force_quote": _list_or_star,
    "force_null": _column_list,
    "force_not_null": _column_list,
}
