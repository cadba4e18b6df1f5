"""Splits SQL input into statements and runs them until one fails.

For each statement, the shell checks ``--readonly``, confirms destructive actions, binds variables as parameters,
executes it, and writes the result or error.
"""

import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any

from exdbsql.common.result import ColumnInfo, Result
from exdbsql.schema.errors import Error
from exdbsql.schema.files.encodings import python_encoding
from exdbsql.schema.lexer.statements import split_statements
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.schema.values.session_zone import displayed, parse_zone
from exdbsql.shell.connection import guard
from exdbsql.shell.connection.link import CannotConnectError, ConnectionLostError, Link
from exdbsql.shell.connection.words import interpolate, variables_of, words
from exdbsql.shell.execution.context import CommandError, Context, Outcome
from exdbsql.shell.execution.copying import run_stream_copy, stream_copy
from exdbsql.shell.execution.progress import run_with_progress, shows_progress
from exdbsql.shell.render.escaping import visible
from exdbsql.shell.render.formats import render
from exdbsql.shell.render.messages import error_text
from exdbsql.shell.render.settings import HUMAN_FORMATS

_CHANGES_NAMES = frozenset({"CREATE", "DROP", "ALTER", "DO", "CALL"})


def run_sql(context: Context, text: str, where: str = "") -> Outcome:
    """Run all statements of `text`, up to the first that fails.

    Args:
        where: ``file:line: `` to put before an error, else empty.
    """
    try:
        statements = [part.text for part in split_statements(text)]
    except Error as error:
        report(context, error, text, where)
        return Outcome.FAILED
    for statement in statements:
        outcome = run_statement(context, statement, where)
        if outcome is not Outcome.DONE:
            return outcome
    return Outcome.DONE


def run_statement(context: Context, sql: str, where: str = "") -> Outcome:
    """Run one statement and write what it gave."""
    context.last_statement = sql
    sql = interpolate(sql, context.settings.variable_texts)
    started = time.perf_counter()
    try:
        result = execute(context, sql)
        seconds = time.perf_counter() - started
        show(context, result)
        if result.tag == "LISTEN":
            context.listening = context.link
        if context.listening is context.link:
            _show_notifications(context)
    except KeyboardInterrupt as interrupt:
        context.output.complain(str(interrupt) or "Cancelled.")
        return Outcome.INTERRUPTED
    except BrokenPipeError:
        raise  # whoever read our output has gone: not the statement's fault
    except (CannotConnectError, ConnectionLostError) as error:
        report(context, error, sql, where)
        return Outcome.DISCONNECTED
    except (Error, OSError, CommandError, UnicodeError) as error:
        report(context, error, sql, where)
        return Outcome.FAILED
    if context.settings.timing:
        write = context.output.say if context.settings.format in HUMAN_FORMATS else context.output.complain
        write(f"Time: {seconds * 1000:.3f} ms")
    if result.tag.partition(" ")[0] in _CHANGES_NAMES:
        context.catalog.invalidate()
    if result.tag in ("SET", "RESET") and context.script is not None:
        from exdbsql.commands.syntax.control import SetVariable, parse_control  # loads the SQL parser

        match parse_control(sql):
            case SetVariable("client_encoding" | "all", value):
                context.script.encoding = python_encoding(value or "") or "utf-8"
    return Outcome.DONE


def _show_notifications(context: Context) -> None:
    """Print what has arrived. A failure here does not concern the statement, which has succeeded."""
    write = context.output.line if context.settings.format in HUMAN_FORMATS else context.output.complain
    try:
        while batch := context.link.call(lambda connection: connection.session.receive_notifications(0.0), ""):
            for channel, payload, pid in batch:
                content = f' with payload "{payload}"' if payload else ""
                sender = f"received from server process with PID {pid}"
                write(visible(f'Asynchronous notification "{channel}"{content} {sender}.'))
    except (Error, ConnectionLostError) as error:
        report(context, error, "")


def execute(context: Context, sql: str) -> Result:
    """Run one statement, after the questions that come before it, and give its result.

    Raises:
        CommandError: a variable is missing, or the user said no.
        Error, CannotConnectError, ConnectionLostError: from the link.
    """
    if context.read_only:
        guard.refuse_writing(sql)
    if context.confirm is not None and context.settings.confirm:
        question = guard.question_before(sql, in_transaction=context.link.transaction_state == "open")
        if question is not None and not context.confirm(f"{question} Go on?"):
            raise CommandError("not run")
    was_lost = not context.link.is_open
    params = _parameters(context, sql)
    context.link.open()
    if was_lost and context.interactive:
        context.output.complain(f"Reconnected to {context.link.target}.")
    if shows_progress(context.link, sql):
        return run_with_progress(context.link, sql, params)
    copy = stream_copy(sql)
    return context.link.execute(sql, params) if copy is None else run_stream_copy(context, copy, sql)


def _parameters(context: Context, sql: str) -> dict[str, Any] | None:
    """The variables that the statement names, bound as parameters: never pasted into the text."""
    names = variables_of(sql, context.settings.variables)
    missing = [name for name in names if name not in context.settings.variables]
    if missing:
        raise CommandError(f"the variable {missing[0]} has no value; \\set {missing[0]} VALUE gives it one")
    return {name: context.settings.variables[name] for name in names} or None


def show(context: Context, result: Result) -> None:
    """Write a result: its notices, then its rows or its command tag."""
    for notice in result.notices:
        context.output.complain(notice)
    if result.columns is not None:
        show_rows(context, result.columns, _in_local_time(context.link, result))
    elif result.tag and (context.settings.format in HUMAN_FORMATS or context.output.for_people):
        context.output.line(result.tag)


def _in_local_time(link: Link, result: Result) -> Sequence[tuple[Any, ...]]:
    """The rows with their timestamptz values in the session's zone. They stay in UTC if this machine lacks it."""
    if not any(column.type_name.endswith("with time zone") for column in result.columns or ()):
        return result.rows
    try:
        _, zone = parse_zone(link.execute("SHOW timezone").rows[0][0])
    except Error:
        zone = None
    return result.rows if zone is None else replace(DEFAULT, zone=zone).run(_converted, result.rows)


def _converted(rows: Sequence[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
    return [tuple(displayed(value) if isinstance(value, datetime) else value for value in row) for row in rows]


def show_rows(
    context: Context, columns: Sequence[ColumnInfo], rows: Sequence[tuple[Any, ...]], *, footer: bool = True
) -> None:
    """Write rows in the format that is set; without the row count where `footer` is False."""
    output, settings = context.output, context.settings
    look = output.look(settings)
    if not footer:
        look = replace(look, footer=False)
    output.show(render(columns, rows, settings, look, output.width), settings)


def report(context: Context, error: Exception, sql: str, where: str = "") -> None:
    """Write an error and the notices before it to standard error, and keep it for ``\\errverbose``."""
    context.last_error = (error, sql)
    for notice in context.link.take_notices():
        context.output.complain(notice)
    context.output.complain(error_text(error, sql, verbosity=context.settings.verbosity, where=where))


def is_blank(text: str) -> bool:
    """Whether there is nothing in `text` but white space, comments and semicolons."""
    return all(word.text == ";" for word in words(text))
