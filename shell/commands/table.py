"""The table of all commands, and the help that is made from it."""

from collections.abc import Callable

from exdbsql.shell.commands import (
    cluster,
    conditionals,
    definitions,
    describe,
    display,
    files,
    general,
    routines,
    variables,
)
from exdbsql.shell.commands.registry import Command, help_text
from exdbsql.shell.execution.context import Context, Outcome


def all_commands(run_file: Callable[[Context, str], Outcome], extra: tuple[Command, ...] = ()) -> tuple[Command, ...]:
    """Every command of the shell, help first.

    Args:
        run_file: runs a script; it lies above this module, because a script may hold commands.
        extra: commands that the caller adds.
    """
    table: tuple[Command, ...] = ()

    def show_help(context: Context, argument: str) -> None:
        context.output.show(help_text(table, argument).split("\n"), context.settings)

    table = (
        Command("?", "[COMMAND]", "help on the commands of the shell", "General", show_help, ("help",), "command"),
        *general.COMMANDS,
        *describe.COMMANDS,
        *routines.COMMANDS,
        *definitions.COMMANDS,
        *cluster.COMMANDS,
        *display.COMMANDS,
        *variables.COMMANDS,
        *conditionals.COMMANDS,
        *files.commands(run_file),
        *extra,
    )
    return table
