"""Reads the text of a schema file, and gives a dictionary its canonical form."""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError, OperationalError, ProgrammingError
from exdbsql.schema.files.encodings import BYTE_ORDER_MARK, decode_file, python_encoding
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.versioning.overrides import former_rules

_CLIENT_ENCODING: Final = re.compile(rb"(?i)\bSET\s+client_encoding\s*(?:=|TO)\s*'?([\w-]+)")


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


def is_path(source: str | Path) -> bool:
    """Whether a source names a file, as opposed to being SQL text."""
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
