r"""Runs ``COPY ... FROM STDIN``, ``COPY ... TO STDOUT`` and ``\copy``.

In a script or at the prompt, the data follows the statement and ends at a line ``\.``. With ``-c`` it is standard
input. The main thread does the I/O so that Ctrl-C can interrupt it, and each chunk is one call to the connection.
"""

import contextlib
import os
import sys
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import BinaryIO, cast

import click

from exdbsql.commands.copy.records import END_OF_DATA
from exdbsql.commands.copy.replaced_file import replacing
from exdbsql.commands.syntax.copy_syntax import Copy
from exdbsql.common.result import Result, result_of
from exdbsql.dbapi.connection import Connection
from exdbsql.schema.errors import Error
from exdbsql.schema.files.encodings import BYTE_ORDER_MARK
from exdbsql.schema.files.local_paths import refuse_url
from exdbsql.schema.lexer.statements import first_word
from exdbsql.schema.lexer.tokens import TokenKind, tokenize
from exdbsql.shell.execution.context import CommandError, Context
from exdbsql.shell.execution.script_lines import Lines

_PIECE = 64 * 1024
_LARGE = 1024 * 1024
"""From so many bytes on, loading a file shows its progress."""


def _parse_copy(sql: str) -> Copy | None:
    if first_word(sql) != "COPY":
        return None
    from exdbsql.commands.syntax.control import parse_control  # loads the SQL parser

    statement = parse_control(sql)
    return statement if isinstance(statement, Copy) else None


def stream_copy(sql: str) -> Copy | None:
    """The COPY with STDIN or STDOUT that `sql` is, or None."""
    try:
        statement = _parse_copy(sql)
    except Error:
        return None  # the database says what is wrong with it
    return statement if statement is not None and statement.file is None else None


def run_stream_copy(context: Context, copy: Copy, sql: str) -> Result:
    """Run it with the stream that belongs to the statement."""
    if copy.options.is_binary:
        raise CommandError("the shell copies binary data only from and to files: use \\copy with a file name")
    if not copy.is_from:
        return copy_to(context, sql, lambda data: context.output.write(data.decode(copy.options.encoding)))
    lines = _lines(context, copy.options.encoding)
    try:
        return copy_from(context, sql, _pieces(lines))
    finally:
        for _ in lines:  # data must not be taken for statements
            pass


def _lines(context: Context, encoding: str) -> Iterator[str]:
    """The lines of data, without the one that ends them. `encoding` is the statement's option."""
    if context.interactive and not context.data:
        context.output.say(
            "Enter data to be copied followed by a newline.\n"
            "End with a backslash and a period on a line by itself, or an EOF signal."
        )
    source = context.data or Lines(sys.stdin)
    before, first = source.encoding, source.number + 1
    if encoding != "utf-8":
        source.encoding = encoding
    try:
        for line in source:
            if line.rstrip("\r\n") == END_OF_DATA:
                return
            if source.number == first and line.startswith(BYTE_ORDER_MARK):
                yield BYTE_ORDER_MARK  # COPY removes one mark, but inside a script the character is data
            yield line
    finally:
        source.encoding = before


def _pieces(lines: Iterable[str]) -> Iterator[str]:
    gathered: list[str] = []
    size = 0
    for line in lines:
        gathered.append(line)
        size += len(line)
        if size >= _PIECE:
            yield "".join(gathered)
            gathered, size = [], 0
    if gathered:
        yield "".join(gathered)


def copy_from(context: Context, sql: str, pieces: Iterable[str | bytes]) -> Result:
    """Send pieces of text; nothing is loaded where something goes wrong on the way."""
    link = context.link
    copying = link.call(lambda connection: connection.session.copy_in(sql), sql)
    try:
        for piece in pieces:
            link.call(lambda _, piece=piece: copying.write(piece), sql)  # type: ignore[misc]
    except BaseException as problem:
        reason = type(problem).__name__
        if link.is_open:
            with contextlib.suppress(Exception):
                link.call(lambda _: copying.abort(reason), sql)
        raise
    return link.call(lambda connection: result_of(copying.finish(), tuple(connection.session.take_notices())), sql)


def copy_to(context: Context, sql: str, write: Callable[[bytes], object]) -> Result:
    """Write what comes; the result has no tag, because the data may have gone where it would be written."""
    copying = context.link.call(lambda connection: connection.session.copy_out(sql), sql)
    while data := context.link.call(lambda _: copying.read(), sql):
        write(data)
    return replace(result_of(context.link.call(lambda _: copying.finish(), sql)), tag="")


def copy_with_file(context: Context, argument: str) -> None:
    """``\\copy TABLE [(COLUMNS)] {FROM | TO} FILE [OPTIONS]``, ``\\copy (QUERY) TO FILE [OPTIONS]``"""
    sql, name, is_from = _with_stream(argument)
    if context.read_only and is_from:
        raise CommandError("\\copy ... FROM is refused: this shell was started with --readonly")
    plain_sql = _without_parquet_option(sql)
    if plain_sql is None and name is not None and name.lower().endswith(".parquet"):
        context.output.complain(f"WARNING: {name} is not treated as Parquet without the option (FORMAT parquet)")
    if plain_sql is not None:
        result = _copy_parquet(context, plain_sql, name)
    elif name is None:
        copy = stream_copy(sql)
        if copy is None:
            context.link.execute(sql)  # raises: what is wrong with it
            return
        result = run_stream_copy(context, copy, sql)
    elif is_from:
        with (
            opened_file("\\copy", name, lambda path: path.open("rb")) as file,
            contextlib.closing(_pieces_of(context, file)) as pieces,
        ):
            result = copy_from(context, sql, pieces)
    else:
        with opened_file("\\copy", name, replacing) as file:
            result = copy_to(context, sql, file.write)
        result = replace(result, tag=f"COPY {result.rowcount}")
    for notice in result.notices:
        context.output.complain(notice)
    if result.tag:
        context.output.say(result.tag)


def _without_parquet_option(sql: str) -> str | None:
    """The statement without ``(FORMAT parquet)``, or None if it has another format."""
    tokens, depth = list(tokenize(sql)), 0
    for at, (token, value) in enumerate(pairwise(tokens)):
        depth += token.is_symbol("(") - token.is_symbol(")")
        is_option = depth == 1 and any(word.is_word("stdin", "stdout") for word in tokens[:at])
        if is_option and token.is_word("format") and value.value.lower() == "parquet":
            if not (tokens[at - 1].is_symbol("(") and tokens[at + 2 :] and tokens[at + 2].is_symbol(")")):
                raise CommandError("FORMAT parquet takes no other options")
            return sql[: tokens[at - 1].start] + sql[tokens[at + 2].end :]
    return None


def _copy_parquet(context: Context, sql: str, name: str | None) -> Result:
    from exdbsql.shell.execution.parquet import load_parquet, save_parquet

    copy = _parse_copy(sql)
    if name is None or copy is None:
        raise CommandError("FORMAT parquet needs a file name")
    work = load_parquet if copy.is_from else save_parquet
    with opened_file("\\copy", name, (lambda path: path.open("rb")) if copy.is_from else replacing) as file:
        return context.link.call(lambda connection: work(cast(Connection, connection), copy, file), sql)


def _pieces_of(context: Context, file: BinaryIO) -> Generator[bytes]:
    """What a file has, with a bar for people where it is large."""
    pieces = iter(lambda: file.read(_PIECE), b"")
    size = os.fstat(file.fileno()).st_size
    if size < _LARGE or not (context.output.for_people and sys.stderr.isatty()):
        yield from pieces
        return
    with click.progressbar(length=size, file=sys.stderr) as bar:
        for piece in pieces:
            yield piece
            bar.update(len(piece))


@contextlib.contextmanager
def opened_file(
    command: str, name: str, opened: Callable[[Path], AbstractContextManager[BinaryIO]]
) -> Iterator[BinaryIO]:
    """Open a file that a command names. Raises CommandError, and InvalidParameterError for a URL."""
    refuse_url(command, name)
    with contextlib.ExitStack() as stack:
        try:
            file = stack.enter_context(opened(Path(os.path.expanduser(name))))
        except OSError as error:
            raise CommandError(f"{name}: {error.strerror}") from error
        yield file


def _with_stream(argument: str) -> tuple[str, str | None, bool]:
    """The COPY with STDIN or STDOUT in the place of the file, the file's name, and whether it is FROM.

    Raises:
        CommandError: there is no FROM or TO with a name behind it.
    """
    depth = 0
    tokens = tokenize(argument)
    for token, following in pairwise(tokens):
        depth += token.is_symbol("(") - token.is_symbol(")")
        if depth or not token.is_word("from", "to"):
            continue
        is_from = token.is_word("from")
        start, end = following.start, following.end
        if following.kind in (TokenKind.STRING, TokenKind.QUOTED_NAME):
            name: str | None = following.value
        else:
            while end < len(argument) and not argument[end].isspace():
                end += 1
            name = argument[start:end]
            if name.lower() in ("stdin", "stdout", "pstdin", "pstdout"):
                name = None
            elif name.lower() == "program":
                raise CommandError("\\copy ... PROGRAM is not supported")
        stream = "STDIN" if is_from else "STDOUT"
        return f"COPY {argument[:start]}{stream}{argument[end:]}", name, is_from
    raise CommandError("\\copy takes a table or a query in parentheses, FROM or TO, and a file")
