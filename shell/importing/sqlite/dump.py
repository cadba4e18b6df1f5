"""Restores a dump into a temporary SQLite database. The dump reaches no other file and loads no module."""

import re
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from typing import Final, TextIO

from exdbsql.schema.errors import DataError
from exdbsql.schema.files.encodings import file_encoding
from exdbsql.shell.importing.sqlite.database import Database
from exdbsql.shell.importing.sqlite.syntax import elements, fold, split_at, tokens, unquoted
from exdbsql.shell.importing.steps import ENCODING_HINT

BLOCK_CHARACTERS = 256 * 1024
_COMMENT: Final = r"--[^\n]*+\n|/\*.*?\*/"
_BLANK: Final = re.compile(rf"(?>[\s\ufeff]+|{_COMMENT})*+", re.DOTALL)
_TO_SEMICOLON: Final = re.compile(
    rf"""(?>[^;'"`\[/-]++|'[^']*+'|"[^"]*+"|`[^`]*+`|\[[^\]]*+\]|{_COMMENT}|-(?!-)|/(?!\*))*+;""", re.DOTALL
)
# A dump has one line for each row. SQLite runs them faster as one statement.
_ROW: Final = r"\([\w,.+-]*+(?:'[^'\n]*+'[\w,.+-]*+)*\);"
_INSERT: Final = r'INSERT INTO (?:\w+|"[^"\n]+") VALUES'
_INSERTS: Final = re.compile(rf"\n({_INSERT}){_ROW}(?:\n\1{_ROW}){{1,499}}")
_KIND: Final = re.compile(
    r"(?P<catalog>INSERT INTO sqlite_(?:master|schema)\(.*CREATE VIRTUAL)|(?P<virtual>CREATE\s+VIRTUAL\b)"
    r"|(?P<skipped>ANALYZE\b|VACUUM\s*;|CREATE TABLE (?:IF NOT EXISTS )?\W?sqlite_)"
    r"|(?P<create>CREATE\b)|(?P<rollback>ROLLBACK\s*;)|(?P<command>\.)",
    re.IGNORECASE,
)
_ESCAPE: Final = re.compile(r"\\(?:\\|u?([0-9a-fA-F]{4})|\+([0-9a-fA-F]{6})|U([0-9a-fA-F]{8}))")
_UNDECODED: Final = re.compile("[\udc80-\udcff]")
# These pragmas decide which rows a script gives.
_ROW_PRAGMAS: Final = ("foreign_keys", "recursive_triggers", "case_sensitive_like", "legacy_alter_table")
_REFUSED_ACTIONS: Final = (sqlite3.SQLITE_ATTACH, sqlite3.SQLITE_DETACH, sqlite3.SQLITE_CREATE_VTABLE)


def restore(database: Database, encoding: str | None) -> None:
    """Runs the dump at `database.path`. Raises `DataError` if it is wrong or incomplete."""
    connection = database.connection
    connection.create_function("unistr", 1, _unistr, deterministic=True)
    connection.set_authorizer(_authorize)
    with _open(database.path, encoding) as file:
        for line, sql, prefix in _statements(file):
            if prefix:
                _run_inserts(database, line, sql, prefix)
            else:
                _run_at(database, line, sql)
    if connection.in_transaction:
        raise DataError(f"{database.path}: the dump is incomplete, because it ends before its COMMIT")
    connection.set_authorizer(None)


def _authorize(action: int, first: str | None, second: str | None, *_: str | None) -> int:
    if action == sqlite3.SQLITE_PRAGMA:
        return sqlite3.SQLITE_OK if fold(first or "") in _ROW_PRAGMAS else sqlite3.SQLITE_IGNORE
    loads_code = action == sqlite3.SQLITE_FUNCTION and second in ("load_extension", "fts3_tokenizer")
    return sqlite3.SQLITE_DENY if loads_code or action in _REFUSED_ACTIONS else sqlite3.SQLITE_OK


def _open(path: Path, encoding: str | None) -> TextIO:
    with path.open("rb") as file:
        head = file.readline(4096)
    encoding = file_encoding(head, encoding or "utf-8")
    # A carriage return is data, unless the file's own lines end with it.
    return path.open(encoding=encoding, errors="surrogateescape", newline=None if b"\r" in head else "")


def _statements(file: TextIO) -> Iterator[tuple[int, str, str]]:
    """Yields the line and text of each statement. A run of INSERTs comes as one, with their common prefix."""
    text, line = "", 1
    while block := _read(file, max(BLOCK_CHARACTERS, len(text)), line + text.count("\n")):
        text += block
        start = end = 0
        while match := (start == end and _INSERTS.match(text, end)) or _TO_SEMICOLON.match(text, end):
            end = match.end()
            first, sql = _trimmed(line, text[start:end])
            if sql[:6].upper() != "CREATE" or sqlite3.complete_statement(sql.replace("\0", "")):
                yield first, sql, match[1] if match.lastindex else ""
                start, line = end, first + sql.count("\n")
        text = text[start:]
    line, sql = _trimmed(line, text.rstrip("\x1a") + "\n")
    if sql:
        raise DataError(f"{file.name}, line {line}: the dump is incomplete, because it ends inside a statement")


def _read(file: TextIO, size: int, line: int) -> str:
    """Reads the next block, which begins in `line`."""
    try:
        block = file.read(size)
    except UnicodeError as error:  # UTF-16 has invalid bytes that no surrogate stands for.
        raise DataError(f"{file.name}, line {line} or later: {error}", hint=ENCODING_HINT) from None
    if not block.isascii() and (found := _UNDECODED.search(block)):
        line += block.count("\n", 0, found.start())
        problem = f'invalid byte 0x{ord(found[0]) & 0xFF:02x} for encoding "{file.encoding}"'
        hint = f"If only some values are binary, import the database file instead of its dump. {ENCODING_HINT}"
        raise DataError(f"{file.name}, line {line}: {problem}", hint=hint)
    return block


def _trimmed(line: int, text: str) -> tuple[int, str]:
    sql = _BLANK.sub("", text, count=1)
    return line + text.count("\n", 0, len(text) - len(sql)), sql


def _run_inserts(database: Database, line: int, sql: str, prefix: str) -> None:
    try:
        _execute(database, sql.replace(f";\n{prefix}", ","))
    except sqlite3.Error, ValueError:
        for number, single in enumerate(sql.split("\n"), line):  # to find the line at fault
            _run_at(database, number, single)


def _run_at(database: Database, line: int, sql: str) -> None:
    try:
        _run(database, sql)
    except (sqlite3.Error, ValueError) as error:
        refused = str(error).startswith(("not authorized", "authorization denied"))
        cause = "an imported file cannot open files or load modules" if refused else error
        raise DataError(f"{database.path}, line {line}: {cause}") from error


def _run(database: Database, sql: str) -> None:
    kind = _KIND.match(sql)
    match kind.lastgroup if kind else None:
        case None:
            _execute(database, sql)
        case "create":
            database.accept_collations(sql)
            _execute(database, sql)
        case "catalog":
            _, name, *_ = elements(split_at(sql, "VALUES")[1] + "()")
            database.virtual_tables.add(fold(unquoted(name)))
        case "virtual":
            *_, last = tokens(split_at(sql, "USING")[0])
            database.virtual_tables.add(fold(unquoted(last.text)))
        case "rollback":
            raise ValueError("the dump is incomplete: sqlite3 writes ROLLBACK if it could not read the database")
        case "command":
            raise ValueError(f'"{sql.split()[0]}" is a command of the sqlite3 program, and only SQL is imported')


def _execute(database: Database, sql: str) -> None:
    try:
        database.connection.execute(sql)
    except sqlite3.OperationalError as error:
        cause, _, table = str(error).partition(": ")
        if cause != "no such table" or not database.is_internal(table):
            raise


def _unistr(text: str) -> str:
    """Decodes the escapes with which sqlite3 3.50 and later dump control characters."""
    return _ESCAPE.sub(lambda match: chr(int(match[match.lastindex], 16)) if match.lastindex else "\\", text)
