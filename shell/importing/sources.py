"""Detects the format of a source by its content, and opens it."""

import gzip
import os
import re
import shutil
import sys
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import fields, replace
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from exdbsql.schema.errors import DataError, Error, InterfaceError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.encodings import decode_file
from exdbsql.schema.files.local_paths import refuse_url
from exdbsql.shell.importing.collation import collated
from exdbsql.shell.importing.dialects import SCRIPT, dialect_of
from exdbsql.shell.importing.files.discovery import format_of
from exdbsql.shell.importing.steps import Options, Plan

_HEAD_BYTES: Final = 64 * 1024
_LONG_HEAD_BYTES: Final = 4 << 20
_DATABASE_OPTIONS: Final = {
    "sqlite": ("keep_case", "types", "encoding"),
    "mysql": ("keep_case", "types", "encoding"),
    "postgresql": ("keep_case", "encoding"),
}
_FILE_OPTIONS: Final = ("keep_case", "types", "table", "decimal", "date_order")
_GRID_OPTIONS: Final = (*_FILE_OPTIONS, "null", "header", "skip_lines", "skip_footer")
_OPTIONS: Final = _DATABASE_OPTIONS | {
    "csv": (*_GRID_OPTIONS, "encoding", "delimiter", "quotes", "pad_rows"),
    "excel": (*_GRID_OPTIONS, "sheet"),
    "jsonl": (*_FILE_OPTIONS, "null", "encoding", "skip_lines", "sheet"),
    "parquet": _FILE_OPTIONS,
}


@contextmanager
def open_plan(source: str, options: Options) -> Iterator[Plan]:
    """Opens a path, a PostgreSQL URL, or standard input for ``-``."""
    if re.match(r"\w[\w+]*://", source):
        if not source.startswith(("postgresql://", "postgres://")) or options.format not in (None, "postgresql"):
            folder = source.partition("/")[0]
            hint = f'Give a dump or a database file. For data in a local folder "{folder}", write ./{folder}/...'
            raise InterfaceError("only PostgreSQL can be read through a URL", hint=hint)
        from exdbsql.shell.importing.postgresql.source import open_server

        _check_options("postgresql", options)
        with open_server(source, options) as plan:
            yield collated(plan, options)
        return
    refuse_url("SOURCE", source)
    with _plain_file(source) as path:
        found = options.format or detect_format(path)
        _check_options(found, options)
        package = found if found in _DATABASE_OPTIONS else "files"
        with import_module(f"exdbsql.shell.importing.{package}.source").open_source(path, options) as plan:
            yield collated(plan, options)


def detect_format(path: Path) -> str:
    """Returns the name of a format, or "files" for a folder of data files."""
    if strict_paths.is_dir(path):
        return "postgresql" if strict_paths.is_file(path / "toc.dat") else "files"
    head = _head(path)
    for found, magic in (("sqlite", b"SQLite format 3\0"), ("postgresql", (b"PGDMP\1", b"toc.dat\0"))):
        if head.startswith(magic):
            return found
    text = decode_file(head, errors="replace")
    if not SCRIPT.match(text) and path.suffix.lower() != ".sql":
        return format_of(path, None)
    if dialect := dialect_of(text) or dialect_of(decode_file(_head(path, _LONG_HEAD_BYTES), errors="replace")):
        return dialect
    raise DataError(f"cannot tell the SQL dialect of {path}", hint="Set --format to sqlite, mysql or postgresql.")


def _check_options(found: str, options: Options) -> None:
    given, defaults = replace(options, format=None, collation=None, append=False), Options()
    names = [field.name for field in fields(Options)]
    allowed = _OPTIONS.get(found, names)
    for name in names:
        if name not in allowed and getattr(given, name) != getattr(defaults, name):
            flag = "type" if name == "types" else name.replace("_", "-")
            raise InterfaceError(f"--{flag} does not apply to {'an' if found == 'excel' else 'a'} {found} source")


def _head(path: Path, size: int = _HEAD_BYTES) -> bytes:
    with path.open("rb") as file:
        return file.read(size)


@contextmanager
def _plain_file(source: str) -> Iterator[Path]:
    """Copies a pipe or a gzip file to a temporary file, because sources read their input more than once."""
    with ExitStack() as stack:
        path = given = Path(os.path.expanduser(source))
        if source == "-" or not (strict_paths.is_file(path) or strict_paths.is_dir(path)):
            path = Path(
                stack.enter_context(TemporaryDirectory(prefix="exdbsql-")), "stdin" if source == "-" else given.name
            )
            with nullcontext(sys.stdin.buffer) if source == "-" else given.open("rb") as pipe, path.open("wb") as copy:
                shutil.copyfileobj(pipe, copy)
        if strict_paths.is_file(path) and _head(path).startswith(b"\x1f\x8b"):
            path = _decompress(path, Path(stack.enter_context(TemporaryDirectory(prefix="exdbsql-"))), source)
        try:
            yield path
        except Error as error:
            if path != given:
                error.message = error.message.replace(str(path), "standard input" if source == "-" else source)
            raise


def _decompress(path: Path, folder: Path, source: str) -> Path:
    plain = folder / (path.stem if path.suffix.lower() == ".gz" else path.name)
    try:
        with gzip.open(path) as packed, plain.open("wb") as copy:
            shutil.copyfileobj(packed, copy)
    except (EOFError, zlib.error, gzip.BadGzipFile) as error:
        raise DataError(f"cannot decompress {source}: {error}") from None
    return plain
