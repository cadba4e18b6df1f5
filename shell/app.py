"""Builds and runs a shell from the options of ``exdbsql shell``.

Exit codes, psql's: 0 everything went well; 1 a statement failed (``-c``, or a script that went on after errors);
2 the connection could not be made or was lost; 3 a script ended at its first error, or could not be read.

The locations of the shell's files follow the XDG base directory specification. ``platformdirs`` gives the same answers
as the specification on Linux, and the native ones elsewhere.
"""

import io
import os
import socket
import sys
from contextlib import suppress
from dataclasses import dataclass
from enum import IntEnum
from pathlib import Path

from platformdirs import user_config_path, user_state_path

from exdbsql.backup.information import WithoutArchive
from exdbsql.schema.errors import Error
from exdbsql.shell.commands.dispatch import Dispatcher
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.commands.scripts import opened_script, run_file, run_lines
from exdbsql.shell.commands.table import all_commands
from exdbsql.shell.commands.variables import assign
from exdbsql.shell.connection.link import CannotConnectError, Link
from exdbsql.shell.connection.targets import link_to
from exdbsql.shell.execution.context import CommandError, Context, Outcome, QuitRequest
from exdbsql.shell.execution.executor import report
from exdbsql.shell.render import settings as settings_file
from exdbsql.shell.render.output import Output
from exdbsql.shell.render.settings import Settings

_APP = "exdbsql"


class ExitCode(IntEnum):
    """The shell's exit status."""

    DONE = 0
    SQL_ERROR = 1
    NO_CONNECTION = 2
    SCRIPT_ERROR = 3
    INTERRUPTED = 130


@dataclass(frozen=True)
class ShellOptions:
    """The command line: what to connect to, what to run, how to write.

    `order` has "commands" or "files" for each ``-c`` and ``-f`` as they were given. Without it, commands run first.
    """

    target: str | None = None
    commands: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    stop_on_error: bool = True
    format: str | None = None
    read_only: bool = False
    order: tuple[str, ...] = ()
    tuples_only: bool = False
    variables: tuple[str, ...] = ()
    extra_commands: tuple[Command, ...] = ()
    database: str | None = None  # in a folder
    without_archive: WithoutArchive | None = None

    @property
    def kinds(self) -> tuple[str, ...]:
        """`order`, or its default."""
        return self.order or ("commands",) * len(self.commands) + ("files",) * len(self.files)


def run_shell(options: ShellOptions) -> int:
    """Run a shell from start to end; gives the exit code."""
    people = sys.stdin.isatty() and sys.stdout.isatty()
    typed = people and not options.commands and not options.files
    output = Output(sys.stdout, sys.stderr, paging=people)

    def make_link(target: str | None, database: str | None = None) -> Link:
        without_archive = options.without_archive if target == options.target else None
        made = link_to(target, read_only=options.read_only, database=database, without_archive=without_archive)
        made.tell = output.complain
        return made

    try:
        context = Context(
            link=make_link(options.target, options.database),
            link_to=make_link,
            output=output,
            settings=_settings(options, output, typed),
            interactive=typed,
            read_only=options.read_only,
            stop_on_error=options.stop_on_error,
        )
        for variable in options.variables:
            assign(context, *variable.split("=", 1))
        if not _can_start(context, options):
            return ExitCode.SCRIPT_ERROR
        context.link.open()
    except (CannotConnectError, Error) as error:
        output.complain(f"exdbsql: {_first_words(error, options.target or '')}")
        return ExitCode.NO_CONNECTION
    except KeyboardInterrupt:
        return ExitCode.INTERRUPTED
    try:
        return _run(context, options)
    except QuitRequest:
        return ExitCode.DONE
    except KeyboardInterrupt:
        return ExitCode.INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # nothing more can be said to anybody
        return ExitCode.DONE
    finally:
        context.link.close()


def _can_start(context: Context, options: ShellOptions) -> bool:
    """Return False, after a report, if the run would end at once because its first script is unreadable.

    The check precedes the connection, which can create a database folder. Later scripts are not checked, because an
    earlier input can write them. A named pipe is not checked, because it can be read only once.
    """
    kinds = options.kinds
    if kinds[:1] != ("files",) or (kinds[1:] and not context.stop_on_error):
        return True
    path = options.files[0]
    with suppress(OSError):
        if path == "-" or Path(os.path.expanduser(path)).is_fifo():
            return True
    try:
        with opened_script(path):
            return True
    except CommandError as error:
        report(context, error, "")
        return False


def dispatcher_for(extra: tuple[Command, ...] = ()) -> Dispatcher:
    """A dispatcher with every command of the shell, and the `extra` ones."""
    dispatcher = Dispatcher(all_commands(lambda context, path: _include(context, path, dispatcher), extra))
    return dispatcher


def _run(context: Context, options: ShellOptions) -> int:
    dispatcher = dispatcher_for(options.extra_commands)
    if not options.commands and not options.files:
        return _run_input(context, dispatcher)
    result = ExitCode.DONE
    commands, files = iter(options.commands), iter(options.files)
    for kind in options.kinds:
        if kind == "commands":
            lines = io.StringIO(next(commands), newline="")
            code = _code(run_lines(context, lines, "", dispatcher.run, data=sys.stdin), ExitCode.SQL_ERROR)
        else:
            code = _run_script(context, next(files), dispatcher)
        result = max(result, code)
        if code in (ExitCode.NO_CONNECTION, ExitCode.INTERRUPTED) or (code and context.stop_on_error):
            return result
    return result


def _run_input(context: Context, dispatcher: Dispatcher) -> int:
    """The person at the terminal, or standard input as a script."""
    if not context.interactive:
        return _run_script(context, "-", dispatcher)
    from exdbsql.shell.editor.interactive import run_interactively  # only a terminal needs the terminal's library

    context.output.say(greeting(context.link))
    return run_interactively(context, dispatcher, _history_file())


def greeting(link: Link) -> str:
    """Return the interactive start-up message."""
    database, node = link.description
    if link.is_in_process:
        where = "an in-memory database in this process" if link.target == "memory" else f'database "{database}" here'
    else:
        where = f'database "{database}"' + ("" if node is None else f" on node {node}") + f" at {link.target}"
    return f"exdbsql: {where}. \\? for help, \\q to leave."


def _run_script(context: Context, path: str, dispatcher: Dispatcher) -> ExitCode:
    if path == "-":
        outcome = run_lines(context, sys.stdin, "", dispatcher.run)
    else:
        try:
            outcome = run_file(context, path, dispatcher.run)
        except CommandError as error:
            report(context, error, "")
            return ExitCode.SCRIPT_ERROR
    return _code(outcome, ExitCode.SCRIPT_ERROR if context.stop_on_error else ExitCode.SQL_ERROR)


def _include(context: Context, path: str, dispatcher: Dispatcher) -> Outcome:
    """``\\i``"""
    if not path:
        raise CommandError("\\i requires a file name")
    return run_file(context, path, dispatcher.run)


def _code(outcome: Outcome, failed: ExitCode) -> ExitCode:
    return {
        Outcome.DONE: ExitCode.DONE,
        Outcome.FAILED: failed,
        Outcome.UNREADABLE: ExitCode.SCRIPT_ERROR,
        Outcome.DISCONNECTED: ExitCode.NO_CONNECTION,
        Outcome.INTERRUPTED: ExitCode.INTERRUPTED,
    }[outcome]


def _settings(options: ShellOptions, output: Output, typed: bool) -> Settings:
    """Defaults, then the user's file (only where a person types: a script must not depend on it), then the options."""
    settings = Settings(timing=typed, format="table" if output.for_people else "tsv")
    if typed:
        _write_config_template()
        for complaint in settings_file.load(settings, _config_file()):
            output.complain(f"exdbsql: {complaint}")
    if options.format is not None:
        settings.format = options.format
    settings.tuples_only |= options.tuples_only
    return settings


def _history_file() -> Path:
    """``~/.local/state/exdbsql/history``, or below XDG_STATE_HOME."""
    return user_state_path(_APP, appauthor=False) / "history"


def _config_file() -> Path:
    """``~/.config/exdbsql/shell.toml``, or below XDG_CONFIG_HOME."""
    return user_config_path(_APP, appauthor=False) / "shell.toml"


def _write_config_template() -> None:
    """Write the commented configuration file if it is missing. A read-only home is ignored."""
    path = _config_file()
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("x", encoding="utf-8") as file:
            file.write(settings_file.template())
    except OSError:
        return


def _first_words(error: Exception, target: str) -> str:
    """A connection error in one message, with the hint where there is one."""
    hint = getattr(error, "hint", None) or getattr(getattr(error, "error", None), "hint", None)
    if ":" not in target and _is_unknown_host(error):
        hint = f"There is no folder or host of this name. To create a database here, run: exdbsql shell ./{target}"
    text = str(error) if not isinstance(error, Error) else error.message
    return f"{text}\nHINT: {hint}" if hint else text


def _is_unknown_host(error: BaseException | None) -> bool:
    return error is not None and (isinstance(error, socket.gaierror) or _is_unknown_host(error.__cause__))
