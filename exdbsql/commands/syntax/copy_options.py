"""Defines the options of COPY and validates them by PostgreSQL's rules."""

from __future__ import annotations

from typing import Any, Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option
from exdbsql.schema.files.encodings import python_encoding
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

TEXT: Final = "text"
CSV: Final = "csv"
BINARY: Final = "binary"
EVERY: Final = ("*",)
"""FORCE_QUOTE *."""

_NO_DELIMITER_OF_TEXT: Final = "\\.abcdefghijklmnopqrstuvwxyz0123456789"


@lazy_dataclass(frozen=True)
class CopyOptions:
    """The format options of a COPY.

    Attributes:
        format: "text", "csv" or "binary".
        header: "false", "true" or "match".
        header_lines: how many records at the start are not data.
        skip_blank_lines: whether records of only spaces and delimiters are omitted.
        delimiter, quote, escape: one character each.
        null: what stands for NULL.
        force_quote: columns that are always quoted, or `EVERY`.
        force_null: columns where also a quoted `null` is NULL.
        force_not_null: columns where `null` is never NULL.
        encoding: Python's name of it.
        has_encoding: whether the statement names the encoding.
    """

    format: str = TEXT
    header: str = "false"
    delimiter: str = "\t"
    null: str = "\\N"
    quote: str = '"'
    escape: str = '"'
    force_quote: tuple[str, ...] = ()
    force_null: tuple[str, ...] = ()
    force_not_null: tuple[str, ...] = ()
    encoding: str = "utf-8"
    header_lines: int = 0
    skip_blank_lines: bool = False
    has_encoding: bool = False

    @property
    def is_binary(self) -> bool:
        """Whether the format is binary."""
        return self.format == BINARY

    @property
    def is_csv(self) -> bool:
        """Whether the format is CSV."""
        return self.format == CSV


def options_of(given: dict[str, Any], *, is_from: bool) -> CopyOptions:
    """The options by what the statement says, `given` by name in lower case.

    Raises:
        ProgrammingError, NotSupportedError: with PostgreSQL's messages and codes.
    """
    csv = given.get("format", TEXT) == CSV
    delimiter = given.get("delimiter", "," if csv else "\t")
    quote = given.get("quote", '"')
    header = given.get("header", 0)
    options = CopyOptions(
        format=given.get("format", TEXT),
        header="match" if header == "match" else "true" if header else "false",
        header_lines=1 if header == "match" else header,
        skip_blank_lines=given.get("skip_blank_lines", False),
        delimiter=delimiter,
        null=given.get("null", "" if csv else "\\N"),
        quote=quote,
        escape=given.get("escape", quote),
        force_quote=given.get("force_quote", ()),
        force_null=given.get("force_null", ()),
        force_not_null=given.get("force_not_null", ()),
        encoding=_encoding(given.get("encoding", "utf-8")),
        has_encoding="encoding" in given,
    )
    for name in ("delimiter", "null", "header", "skip_blank_lines") if options.is_binary else ():
        if given.get(name, False) not in (False, None):
            raise ProgrammingError(f"cannot specify {name.upper()} in BINARY mode", sqlstate=states.SYNTAX_ERROR)
    _check_characters(options)
    _check_csv_only(given, csv=csv, is_from=is_from)
    _check_null(options)
    if options.header == "match" and not is_from:
        raise NotSupportedError('cannot use "match" with HEADER in COPY TO')
    if options.header_lines > 1 and not is_from:
        raise NotSupportedError("cannot use a header of several lines in COPY TO")
    if options.skip_blank_lines and not is_from:
        raise NotSupportedError("COPY skip blank lines only available using COPY FROM")
    return options


def _encoding(name: str) -> str:
    found = python_encoding(name)
    if found is None:
        raise invalid_option('argument to option "encoding" must be a valid encoding name')
    return found


def _check_characters(options: CopyOptions) -> None:
    if len(options.delimiter) != 1 or not options.delimiter.isascii():
        hint = "Write a tab as E'\\t'." if options.delimiter == "\\t" else None
        raise NotSupportedError("COPY delimiter must be a single one-byte character", hint=hint)
    if options.delimiter in "\r\n":
        raise invalid_option("COPY delimiter cannot be newline or carriage return")
    if "\r" in options.null or "\n" in options.null:
        raise invalid_option("COPY null representation cannot use newline or carriage return")
    if not options.is_csv:
        if options.delimiter in _NO_DELIMITER_OF_TEXT:
            raise invalid_option(f'COPY delimiter cannot be "{options.delimiter}"')
        return
    for name in ("quote", "escape"):
        value = getattr(options, name)
        if len(value) != 1 or not value.isascii():
            raise NotSupportedError(f"COPY {name} must be a single one-byte character")
    if options.delimiter == options.quote:
        raise invalid_option("COPY delimiter and quote must be different")


def _check_csv_only(given: dict[str, Any], *, csv: bool, is_from: bool) -> None:
    for name in ("quote", "escape", "force_quote", "force_not_null", "force_null"):
        if name not in given:
            continue
        called = name.replace("_", " ")
        if not csv:
            raise NotSupportedError(f"COPY {called} available only in CSV mode")
        if name == "force_quote" and is_from:
            raise NotSupportedError(f"COPY {called} only available using COPY TO")
        if name in ("force_not_null", "force_null") and not is_from:
            raise NotSupportedError(f"COPY {called} only available using COPY FROM")


def _check_null(options: CopyOptions) -> None:
    if options.delimiter in options.null:
        raise NotSupportedError("COPY delimiter must not appear in the NULL specification")
    if options.is_csv and options.quote in options.null:
        raise NotSupportedError("CSV quote character must not appear in the NULL specification")
