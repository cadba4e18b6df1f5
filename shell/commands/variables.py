r"""Commands for variables and generated SQL: ``\set``, ``\unset``, ``\echo``, ``\gset`` and ``\gexec``."""

import re
from contextlib import suppress

from exdbsql.common.result import Result
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.connection.words import interpolate
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.context import CommandError, Context, Outcome
from exdbsql.shell.render.local_result import columns
from exdbsql.shell.render.values import plain_text

_GROUP = "Variables"


def set_variable(context: Context, argument: str) -> None:
    """``\\set [NAME VALUE]``: the value is a number, true, false, null, or text."""
    name, _, value = argument.partition(" ")
    variables = context.settings.variables
    if not name:
        rows = [(key, None if variables[key] is None else str(variables[key])) for key in sorted(variables)]
        executor.show_rows(context, columns(("variable", "text"), ("value", "text")), rows)
        return
    _check_name(name)
    value = value.strip()
    assign(context, name, expanded(context, value), is_text=value != unquote(value))


def assign(context: Context, name: str, text: str, *, is_text: bool = False) -> None:
    """Set a variable. It keeps its spelling for ``:'name'``."""
    context.settings.variables[name] = text if is_text else _value(text)
    context.settings.variable_texts[name] = text
    if name == "ON_ERROR_STOP":
        context.stop_on_error = text.lower() not in ("off", "false", "no", "0")


def unset_variable(context: Context, argument: str) -> None:
    """``\\unset NAME``"""
    if argument not in context.settings.variables:
        raise CommandError(f'variable "{argument}" does not exist')
    _remove(context, argument)


def echo(context: Context, argument: str) -> None:
    """``\\echo TEXT``"""
    context.output.line(expanded(context, argument))


def store_row(context: Context, argument: str) -> None:
    """``\\gset [PREFIX]``: NULL removes a variable, as in psql."""
    result = _run_last(context)
    if result.columns is None:
        return
    if len(result.rows) != 1:
        raise CommandError(f"{'more than one row' if result.rows else 'no rows'} returned for \\gset")
    names = [unquote(argument) + column.name for column in result.columns]
    for name in names:
        _check_name(name)
    for name, value in zip(names, result.rows[0], strict=True):
        if value is None:
            _remove(context, name)
        else:
            assign(context, name, plain_text(value), is_text=True)
            context.settings.variables[name] = value


def run_cells(context: Context, argument: str) -> Outcome:
    """``\\gexec``: run each value of the result as SQL, row by row."""
    query, worst = context.last_statement, Outcome.DONE
    for text in [plain_text(value) for row in _run_last(context).rows for value in row if value is not None]:
        outcome = executor.run_sql(context, text)
        context.last_statement = query
        if outcome is Outcome.FAILED and (context.interactive or not context.stop_on_error):
            worst = outcome
        elif outcome is not Outcome.DONE:
            return outcome
    return worst


def _run_last(context: Context) -> Result:
    if not context.last_statement:
        raise CommandError("there is no statement to run")
    result = executor.execute(context, interpolate(context.last_statement, context.settings.variable_texts))
    for notice in result.notices:
        context.output.complain(notice)
    return result


def _check_name(name: str) -> None:
    if not name.isidentifier():
        raise CommandError(f'invalid variable name "{name}": use letters, digits and _ only')


def _remove(context: Context, name: str) -> None:
    context.settings.variables.pop(name, None)
    context.settings.variable_texts.pop(name, None)


def expanded(context: Context, argument: str) -> str:
    """An argument without its quotes, or with its variables replaced."""
    plain = unquote(argument)
    return plain if plain != argument else interpolate(argument, context.settings.variable_texts, plain=True)


def unquote(text: str) -> str:
    """An argument without its single quotes."""
    if len(text) > 1 and text[0] == text[-1] == "'":
        return text[1:-1].replace("''", "'")
    return text


def _value(text: str) -> bool | int | float | str | None:
    words: dict[str, bool | None] = {"true": True, "false": False, "null": None}
    if text.lower() in words:
        return words[text.lower()]
    if re.fullmatch(r"[+-]?\d+", text):
        with suppress(ValueError):  # Python limits the digits of an integer. A longer one stays text.
            return int(text)
    if re.fullmatch(r"[+-]?(\d+\.\d*|\.\d+)([eE][+-]?\d+)?", text):
        return float(text)
    return text


COMMANDS = (
    Command("set", "[NAME VALUE]", "set or list variables; use :NAME in SQL", _GROUP, set_variable, (), "variable"),
    Command("unset", "NAME", "remove a variable", _GROUP, unset_variable, (), "variable"),
    Command("echo", "TEXT", "write a line", _GROUP, echo, ("print",)),
    Command("gset", "[PREFIX]", "run the statement and store its row in variables", _GROUP, store_row, behind="runs"),
    Command("gexec", "", "run the statement, then each value of its result", _GROUP, run_cells, behind="runs"),
)
