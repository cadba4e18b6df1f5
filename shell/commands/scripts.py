r"""Runs scripts from ``-c``, ``-f``, standard input and ``\i``.

Lines are read one at a time, so input from an open pipe runs immediately. Outside a statement, a line that begins with
a backslash is a command. Other lines accumulate until the statement is complete or a command follows it. Only lines
with a semicolon or backslash trigger this check, which keeps long statements cheap. The last statement needs no
semicolon.
"""

import os
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import pairwise
from typing import TextIO

from exdbsql.commands.copy.records import END_OF_DATA
from exdbsql.schema.bound.dump_settings import DUMP_HEADER, TABLE_SETTINGS
from exdbsql.schema.files.encodings import BYTE_ORDER_MARK
from exdbsql.schema.lexer.statements import Splitter
from exdbsql.schema.lexer.tokens import scan
from exdbsql.shell.commands import registry
from exdbsql.shell.connection.words import command_place, words
from exdbsql.shell.execution.context import CommandError, Context, Outcome
from exdbsql.shell.execution.executor import is_blank, report
from exdbsql.shell.execution.script_lines import Lines, ScriptEncodingError

_DEEPEST_INCLUDE = 16
_DOS_END_OF_FILE = "\x1a"

Run = Callable[[Context, str, str], Outcome]


@dataclass(frozen=True, slots=True)
class ScriptInput:
    """One command or some statements, and the line of the script they begin on (from 1)."""

    text: str
    line: int


def inputs(lines: Iterable[str], unfinished: Callable[[], str] = str) -> Iterator[ScriptInput]:
    """Cut lines into inputs. `unfinished` gives the part of the last input that the next one continues."""
    gathered: list[str] = []
    unscanned: list[str] = []  # the end of `gathered`, from the start of a token
    splitter, started = Splitter(), 1
    counted = lines if isinstance(lines, Lines) else Lines(lines)
    for read in counted:
        line = read
        if not gathered:
            line = read.removeprefix(BYTE_ORDER_MARK)  # concatenated files have one each
            if next(scan(line), None) is None or line == _DOS_END_OF_FILE:
                continue
            if line.lstrip().startswith("\\") or (line.startswith(".") and registry.parse(line) is not None):
                yield ScriptInput(line, counted.number)
                if kept := unfinished():
                    gathered, unscanned = [kept], [kept]
                continue
            started = counted.number
        gathered.append(line)
        unscanned.append(line)
        if ";" not in line and command_place(line) is None:
            continue
        text = "".join(unscanned)
        last = None
        for token in scan(text):  # the last token may be unfinished, so the next round scans it again
            if last is not None:
                splitter.ends_statement(last)
            last = token
        has_command = command_place(text) is not None and command_place("".join(gathered)) is not None
        if last is None or (last.is_symbol(";") and not splitter.in_body) or has_command:
            yield _input("".join(gathered), started)
            splitter, kept = Splitter(), unfinished()
            gathered, unscanned = ([kept], [kept]) if kept else ([], [])
        else:
            unscanned = [text[last.start :]]
    rest = "".join(gathered)
    if not is_blank(rest):
        yield _input(rest, started)


def with_dump_settings(items: Iterable[ScriptInput]) -> Iterator[ScriptInput]:
    """Add the settings that keep the kinds of a dump's tables. The dumps of release 0.4.0 and earlier lack them."""
    header = ""
    for at, item in enumerate(items):
        yield item
        if at < len(DUMP_HEADER):
            header += item.text.strip()
        elif header == "".join(DUMP_HEADER) and item.text.strip() == "BEGIN;":
            header = ""
            yield from (ScriptInput(sql, item.line) for sql in TABLE_SETTINGS)


def _input(text: str, line: int) -> ScriptInput:
    """The input for a text that begins at `line`. Comments before its first token do not count."""
    first = next(scan(text), None)
    return ScriptInput(text, line + len(re.findall(r"\r\n?|\n", text[: first.start if first else 0])))


def run_lines(
    context: Context, lines: Iterable[str], name: str, run: Run, *, data: Iterable[str] | None = None
) -> Outcome:
    """Run a whole script.

    Args:
        name: the script's name for error messages; "" puts no place before them.
        run: runs one input.
        data: where COPY ... FROM STDIN finds its data; None: behind the statement.

    Returns:
        DONE if everything went well; otherwise how the script ended, or FAILED if something in it failed and it went on.

    Raises:
        QuitRequest: the script wants to leave the shell.
    """
    before, source = (context.script, context.data, context.conditionals), Lines(lines, name)
    context.conditionals = []
    context.script, context.data = source, source if data is None else Lines(data)
    try:
        return _run_inputs(context, source, name, run)
    except ScriptEncodingError as error:
        report(context, error, "")
        return Outcome.UNREADABLE
    finally:
        context.script, context.data, context.conditionals = before
        context.unfinished = ""


def _run_inputs(context: Context, lines: Lines, name: str, run: Run) -> Outcome:
    result = Outcome.DONE
    for item in with_dump_settings(inputs(lines, context.take_unfinished)):
        last_line, is_skipped = lines.number, context.is_skipping
        outcome = run(context, item.text, f"{name}:{item.line}: " if name else "")
        goes_on = is_skipped or (outcome is Outcome.FAILED and not context.stop_on_error)
        if goes_on and lines.number == last_line and context.data is lines and precedes_rows(item.text):
            for line in lines:  # The COPY never started, and its rows must not run as commands.
                if line.rstrip("\r\n") == END_OF_DATA:
                    break
        if outcome in (Outcome.FAILED, Outcome.UNREADABLE):
            outcome = result = Outcome.FAILED
            if not context.stop_on_error:
                continue
        if outcome is not Outcome.DONE:
            return outcome
    if context.conditionals:
        where = f"{name}:{lines.number}: " if name else ""
        report(context, CommandError("the script ends without closing \\endif"), "", where)
        return Outcome.FAILED
    return result


def precedes_rows(text: str) -> bool:
    """Whether an input has a COPY FROM STDIN, whose rows follow it in the script."""
    pairs = set(pairwise([";", *(word.upper for word in words(text))]))
    return bool(pairs & {(";", "COPY"), ("\\", "COPY")}) and ("FROM", "STDIN") in pairs


def run_file(context: Context, path: str, run: Run) -> Outcome:
    """Run the script at `path`.

    Raises:
        CommandError: it cannot be read, or scripts include each other without end.
    """
    if context.depth >= _DEEPEST_INCLUDE:
        raise CommandError(f"{path}: scripts are nested more than {_DEEPEST_INCLUDE} deep")
    context.depth += 1
    try:
        with opened_script(path) as file:
            return run_lines(context, file, path, run)
    finally:
        context.depth -= 1


@contextmanager
def opened_script(path: str) -> Iterator[TextIO]:
    """Open a script. Raises CommandError if it cannot be read."""
    try:
        with open(os.path.expanduser(path), encoding="utf-8") as file:
            yield file
    except BrokenPipeError:
        raise  # the output was closed, which is not the script's fault
    except OSError as error:
        raise CommandError(f"cannot read {path}: {error.strerror}") from error
