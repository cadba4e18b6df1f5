"""Reads the text of a schema file, and gives a dictionary its canonical form."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError, OperationalError, ProgrammingError
from exdbsql.schema.files.encodings import BYTE_ORDER_MARK, decode_file, python_encoding
from exdbsql.schema.files.schema_sources import is_path
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.versioning.overrides import former_rules

_CLIENT_ENCODING: Final = re.compile(
    rb"""(?: \s | --[^\r\n]* | /\*.*?\*/ | \\[^\r\n]* | SET\s++(?!client_encoding)[^;]*; )*+
    SET\s+client_encoding\s*(?:=|TO)\s*'?([\w-]+)""",
    re.IGNORECASE | re.DOTALL | re.VERBOSE,
)
"""Only comments, psql's commands and other settings may precede it. Later, these words can be part of a statement."""


def canonical(dictionary: Dictionary) -> Dictionary:
    """The same definitions with the ids that their canonical DDL gives them.

    Nodes that found a cluster compare their dictionaries by that text alone, so their schema files may have the same
    statements in another order. IDs must not depend on that order (R2, deterministic certification).
    """
    return from_sql(dictionary.new(), dictionary.to_sql())


def from_sql(empty: Dictionary, text: str) -> Dictionary:
    """The inverse of `Dictionary.to_sql`."""
    with former_rules():
        return empty.with_all(parse_ddl(text))


@contextmanager
def schema_text(source: str | Path) -> Iterator[str]:
    """The text of `source`. If `source` is a path, errors raised in the block name the file."""
    if not is_path(source):
        yield str(source).removeprefix(BYTE_ORDER_MARK)
        return
    try:
        yield _read_file(Path(source))
    except Error as problem:
        problem.file = str(Path(source))
        raise


def _read_file(path: Path) -> str:
    try:
        text = _decode(path.read_bytes())
    except UnicodeError as problem:
        hint = "A file can also declare its encoding at its start, as with SET client_encoding = 'WIN1252' for Excel's files."
        raise ProgrammingError(str(problem), sqlstate=sqlstate.CHARACTER_NOT_IN_REPERTOIRE, hint=hint) from problem
    except OSError as problem:
        message = f"cannot read the schema file: {problem.strerror or problem}"
        raise OperationalError(message, sqlstate=sqlstate.UNDEFINED_FILE) from problem
    return text if "\n" in text else text.replace("\r", "\n")


def _decode(data: bytes) -> str:
    """Decode a file in the encoding that a ``SET client_encoding`` at its start declares."""
    if data.startswith((b"PGDMP", b"toc.dat\0", b"\x1f\x8b")):
        raise NotSupportedError(
            "the schema file is an archive, not SQL text", hint="Extract it with pg_restore -f or gunzip."
        )
    declared = _CLIENT_ENCODING.match(data)
    return decode_file(data, (python_encoding(declared[1].decode()) if declared else None) or "utf-8")
