"""Builds a dictionary from a schema file or from DDL text. Errors give the file, line and column."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.parser import located_ddl, parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError, OperationalError, ProgrammingError, invalid_table
from exdbsql.schema.files.encodings import BYTE_ORDER_MARK, decode_file, python_encoding
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.statements.ddl_statements import (
    CreateRoutine,
    CreateSequence,
    CreateTable,
    CreateView,
    DdlStatement,
)

_CLIENT_ENCODING: Final = re.compile(rb"(?i)\bSET\s+client_encoding\s*(?:=|TO)\s*'?([\w-]+)")


def definitions_in(text: str, source: str | Path, empty: Dictionary) -> Dictionary:
    """The dictionary of the DDL that `schema_text` gave. The line endings of a file do not affect the result."""
    return _load_text(re.sub(r"\r\n?", "\n", text) if _is_path(source) else text, empty)


def canonical(dictionary: Dictionary) -> Dictionary:
    """The same definitions with the ids that their canonical DDL gives them.

    Nodes that found a cluster compare their dictionaries by that text alone, so their schema files may have the same
    statements in another order. IDs must not depend on that order (R2, deterministic certification).
    """
    return dictionary.new().with_all(parse_ddl(dictionary.to_sql()))


@contextmanager
def schema_text(source: str | Path) -> Iterator[str]:
    """The text of `source`. If `source` is a path, errors raised in the block name the file."""
    if not _is_path(source):
        yield str(source).removeprefix(BYTE_ORDER_MARK)
        return
    try:
        yield _read_file(Path(source))
    except Error as problem:
        problem.file = str(Path(source))
        raise


def _is_path(source: str | Path) -> bool:
    if isinstance(source, Path):
        return True
    if "\n" in source:
        return False
    ends_in_comment = "--" in source and any(mark in source.partition("--")[0] for mark in ";(")
    is_file = os.path.isfile(source)
    return is_file or (source.lower().endswith(".sql") and not ends_in_comment)


def _read_file(path: Path) -> str:
    try:
        text = _decode(path.read_bytes())
    except UnicodeError as problem:
        raise ProgrammingError(str(problem), sqlstate=sqlstate.CHARACTER_NOT_IN_REPERTOIRE) from problem
    except OSError as problem:
        message = f"cannot read the schema file: {problem.strerror or problem}"
        raise OperationalError(message, sqlstate=sqlstate.UNDEFINED_FILE) from problem
    return text if "\n" in text else text.replace("\r", "\n")


def _decode(data: bytes) -> str:
    """Decode as Unicode; if that fails, in the encoding that a dump declares."""
    if data.startswith((b"PGDMP", b"toc.dat\0", b"\x1f\x8b")):
        raise NotSupportedError(
            "the schema file is an archive, not SQL text", hint="Extract it with pg_restore -f or gunzip."
        )
    try:
        return decode_file(data)
    except UnicodeError:
        declared = _CLIENT_ENCODING.search(data)
        encoding = python_encoding(declared[1].decode()) if declared else None
        if encoding is None or encoding == "utf-8":
            raise
        return data.decode(encoding)


def _is_temporary(stmt: DdlStatement) -> bool:
    match stmt:
        case CreateTable(table):
            return table.is_temporary
        case CreateView(view):
            return view.is_temporary
        case CreateRoutine(routine):
            return routine.is_temporary
        case CreateSequence():
            return stmt.is_temporary
    return False


def _load_text(text: str, dictionary: Dictionary) -> Dictionary:
    for stmt, offset in located_ddl(text):
        try:
            if _is_temporary(stmt):
                raise invalid_table(
                    "a schema cannot contain temporary tables, views or sequences, or routines in pg_temp"
                )
            dictionary = dictionary.with_ddl(stmt)
        except Error as problem:
            if problem.position is None:
                problem.position, problem.statement = offset, text
            raise
    return dictionary
