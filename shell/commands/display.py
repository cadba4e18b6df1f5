"""Commands about how results look: ``\\x``, ``\\timing``, ``\\pset``."""

from exdbsql.shell.commands.registry import Command
from exdbsql.shell.commands.variables import unquote
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.context import CommandError, Context
from exdbsql.shell.render import settings as table_of_settings
from exdbsql.shell.render.local_result import columns
from exdbsql.shell.render.settings import HUMAN_FORMATS, SETTINGS, shown

_GROUP = "Formatting"


def expanded(context: Context, argument: str) -> None:
    """``\\x [on|off|auto]``"""
    following = "off" if context.settings.expanded != "off" else "on"
    _change(context, "expanded", argument or following)
    _tell(context, f"Expanded display is {context.settings.expanded}.")


def timing(context: Context, argument: str) -> None:
    """``\\timing [on|off]``"""
    _change(context, "timing", argument or shown(not context.settings.timing))
    _tell(context, f"Timing is {shown(context.settings.timing)}.")


def print_setting(context: Context, argument: str) -> None:
    """``\\pset [NAME [VALUE]]``"""
    name, _, value = argument.partition(" ")
    if not name:
        rows = [(s.name, shown(getattr(context.settings, s.name)), s.meaning) for s in SETTINGS]
        executor.show_rows(context, columns(("setting", "text"), ("value", "text"), ("meaning", "text")), rows)
        return
    if value:
        _change(context, name, unquote(value.strip()))
    elif name not in table_of_settings.BY_NAME:
        _change(context, name, value)  # says that there is no such setting
    _tell(context, f"{name} is {shown(getattr(context.settings, name))}.")


def set_format(context: Context, argument: str) -> None:
    """``\\format NAME``"""
    print_setting(context, f"format {argument}".rstrip())


def tuples_only(context: Context, argument: str) -> None:
    """``\\t [on|off]``"""
    _change(context, "tuples_only", argument or shown(not context.settings.tuples_only))
    _tell(context, f"Tuples only is {shown(context.settings.tuples_only)}.")


def toggle_alignment(context: Context, argument: str) -> None:
    """``\\a``"""
    set_format(context, "table" if context.settings.format == "unaligned" else "unaligned")


def _change(context: Context, name: str, text: str) -> None:
    try:
        table_of_settings.change(context.settings, name, text)
    except ValueError as error:
        raise CommandError(str(error)) from None


def _tell(context: Context, text: str) -> None:
    """Confirm a change to people; among data for programs it would be one more line of data."""
    if context.interactive or context.settings.format in HUMAN_FORMATS:
        context.output.say(text)


COMMANDS = (
    Command("x", "[on|off|auto]", "show one line per column", _GROUP, expanded, completes="switch"),
    Command("timing", "[on|off]", "show how long statements take", _GROUP, timing, ("timer",), "switch"),
    Command("pset", "[NAME [VALUE]]", "show or change a setting", _GROUP, print_setting, (), "setting"),
    Command("format", "[NAME]", "set the output format", _GROUP, set_format, ("mode",), "format"),
    Command("a", "", "switch between aligned and unaligned output", _GROUP, toggle_alignment),
    Command("t", "[on|off]", "omit column names and the row count", _GROUP, tuples_only, (), "switch"),
)
