"""Commands that read and write files: scripts, output, the editor, the history."""

import os
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import cast

import click

from exdbsql.commands.copy.replaced_file import replacing
from exdbsql.dbapi.connection import Connection
from exdbsql.schema.files.encodings import read_text
from exdbsql.schema.files.local_paths import local_path, refuse_url
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.commands.variables import assign, unquote
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.context import CommandError, Context, Outcome
from exdbsql.shell.execution.copying import copy_with_file, opened_file
from exdbsql.shell.render.progress import progress_bar

_GROUP = "Files"


def restrict(context: Context, argument: str) -> None:
    """``\\restrict KEY``: a dump uses it so that nothing in its contents can run as a command of the shell."""
    if not argument:
        raise CommandError("\\restrict takes a key")
    context.restrict_key = argument


def unrestrict(context: Context, argument: str) -> None:
    """``\\unrestrict KEY``"""
    if context.restrict_key is None:
        raise CommandError("\\unrestrict has no \\restrict before it")
    if argument != context.restrict_key:
        raise CommandError("\\unrestrict takes the key that \\restrict was given")
    context.restrict_key = None


def set_encoding(context: Context, argument: str) -> Outcome:
    """``\\encoding [NAME]``"""
    name = unquote(argument).replace("'", "''")
    return executor.run_statement(context, f"SET client_encoding = '{name}'" if name else "SHOW client_encoding")


def output_to(context: Context, argument: str) -> None:
    """``\\o [FILE]``"""
    refuse_url("\\o", unquote(argument))
    try:
        context.output.redirect(unquote(argument) or None)
    except OSError as error:
        raise CommandError(f"cannot write to {argument}: {error.strerror}") from error


def dump(context: Context, argument: str) -> None:
    """``\\dump [--one-node] [--allow-stale] [FILE]``"""
    from exdbsql.shell.execution.dump import write_dump  # loads the engine

    options = {"--one-node": False, "--allow-stale": False}
    while (first := argument.partition(" ")[0]) in options:
        options[first], argument = True, argument.removeprefix(first).strip()
    one_node, allow_stale = options.values()
    with ExitStack() as stack:
        file = stack.enter_context(opened_file("\\dump", unquote(argument), replacing)) if argument else None
        progress = stack.enter_context(progress_bar("dump")) if file else lambda done, total: None
        write = file.write if file else lambda data: context.output.write(data.decode())
        warnings = context.link.call(
            lambda con: write_dump(cast(Connection, con), write, progress, one_node=one_node, allow_stale=allow_stale),
            "",
        )
    for warning in warnings:
        context.output.complain(f"WARNING: {warning}")


def run_program(context: Context, argument: str) -> None:
    """``\\! [COMMAND]``. As in psql, a failing command only sets variables."""
    try:
        status = subprocess.call(argument or os.environ.get("SHELL") or "/bin/sh", shell=True)
    except ValueError as error:
        raise CommandError(f"invalid command: {error}") from error
    assign(context, "SHELL_ERROR", "true" if status else "false")
    assign(context, "SHELL_EXIT_CODE", str(status if status >= 0 else 128 - status))


def edited_text(context: Context, command: str, text: str, path: str = "") -> str:
    """Edit the file at `path`, or else `text`. Returns "" if `text` was not saved."""
    refuse_url(f"\\{command}", path)
    if not context.interactive:
        raise CommandError(f"\\{command} needs a terminal")
    try:
        if not path:
            return click.edit(text, extension=".sql") or ""
        click.edit(filename=path)
        return read_text(Path(path))
    except (OSError, UnicodeError, click.ClickException) as error:
        raise CommandError(f"could not edit the text: {error}") from error


def edit(context: Context, argument: str) -> Outcome:
    """``\\e [FILE]``: the edited text is shown and run."""
    text = edited_text(context, "e", context.last_statement, argument)
    if executor.is_blank(text):
        return Outcome.DONE
    context.output.say(text.rstrip())
    return executor.run_sql(context, text)


def history(context: Context, argument: str) -> None:
    """``\\s [FILE]``"""
    entries = context.history()
    if not argument:
        context.output.show((line for entry in entries for line in entry.split("\n")), context.settings)
        return
    try:
        local_path("\\s", argument).expanduser().write_text(
            "".join(f"{entry}\n" for entry in entries), encoding="utf-8"
        )
    except OSError as error:
        raise CommandError(f"cannot write to {argument}: {error.strerror}") from error


def commands(run_file: Callable[[Context, str], Outcome]) -> tuple[Command, ...]:
    """The rows of this module; `run_file` runs a script, for ``\\i``."""

    def include(context: Context, argument: str) -> Outcome:
        refuse_url("\\i", unquote(argument))
        return run_file(context, unquote(argument))

    def include_relative(context: Context, argument: str) -> Outcome:
        refuse_url("\\ir", unquote(argument))
        folder = Path(context.script.name if context.script else "").parent
        return run_file(context, argument and str(folder / os.path.expanduser(unquote(argument))))

    return (
        Command("i", "FILE", "run a script", _GROUP, include, ("include", "read"), "file"),
        Command(
            "ir",
            "FILE",
            "run a script, relative to the current script",
            _GROUP,
            include_relative,
            ("include_relative",),
            "file",
        ),
        Command("encoding", "[NAME]", "set the encoding for the rest of the script", _GROUP, set_encoding),
        Command("restrict", "KEY", "refuse the shell's commands until \\unrestrict", _GROUP, restrict),
        Command("unrestrict", "KEY", "allow the shell's commands again", _GROUP, unrestrict),
        Command(
            "o", "[FILE]", "write results to a file, or to the terminal again", _GROUP, output_to, ("out",), "file"
        ),
        Command(
            "copy",
            "TABLE {FROM | TO} FILE [OPTIONS]",
            "run COPY with a client-side file; also (QUERY) TO FILE",
            _GROUP,
            copy_with_file,
            completes="table",
        ),
        Command("dump", "[OPTION]... [FILE]", "write the database as a SQL script", _GROUP, dump, completes="file"),
        Command("e", "[FILE]", "edit the last statement, or a file, then run it", _GROUP, edit, ("edit",), "file"),
        Command("!", "[COMMAND]", "run a system command, or start a system shell", _GROUP, run_program),
        Command("s", "[FILE]", "show the history, or save it", _GROUP, history, ("history",), "file"),
    )
