r"""``\if``, ``\elif``, ``\else`` and ``\endif``. The dispatcher skips all other input in an inactive branch."""

import re

from exdbsql.shell.commands.registry import Command
from exdbsql.shell.commands.variables import expanded
from exdbsql.shell.execution.context import CommandError, Conditional, Context

_GROUP = "Conditions"


def begin(context: Context, argument: str) -> None:
    """``\\if VALUE``"""
    context.conditionals.append(Conditional(is_decided=context.is_skipping))
    _next_branch(context, "if", argument)


def alternative(context: Context, argument: str) -> None:
    """``\\elif VALUE``"""
    _next_branch(context, "elif", argument)


def otherwise(context: Context, argument: str) -> None:
    """``\\else``"""
    _next_branch(context, "else", "true")
    context.conditionals[-1].has_else = True


def end(context: Context, argument: str) -> None:
    """``\\endif``"""
    context.unfinished = _end_branch(context, "endif").statement
    context.conditionals.pop()


def _end_branch(context: Context, name: str) -> Conditional:
    if not context.conditionals:
        raise CommandError(f"\\{name}: no matching \\if")
    block = context.conditionals[-1]
    if block.has_else and name != "endif":
        raise CommandError(f"\\{name}: cannot occur after \\else")
    if block.is_active:
        block.statement = context.take_unfinished()
    return block


def _next_branch(context: Context, name: str, condition: str) -> None:
    block = _end_branch(context, name)
    block.is_active = not block.is_decided and _is_true(context, name, condition)
    if block.is_active:
        block.is_decided, context.unfinished = True, block.statement


def _is_true(context: Context, name: str, condition: str) -> bool:
    """As in psql, a value that is not a Boolean is false with a warning."""
    if defined := re.fullmatch(r":\{\?(\w+)\}", condition):
        return defined[1] in context.settings.variables
    text = expanded(context, condition)
    if (value := truth_of(text)) is None:
        context.output.complain(f'WARNING: unrecognized value "{text}" for "\\{name} expression": Boolean expected')
    return bool(value)


def truth_of(text: str) -> bool | None:
    """The Boolean that psql reads from a text, or None. A unique prefix suffices."""
    meanings = {word for word in ("true", "yes", "on", "1", "false", "no", "off", "0") if word.startswith(text.lower())}
    return meanings <= {"true", "yes", "on", "1"} if len(meanings) == 1 else None


COMMANDS = (
    Command("if", "VALUE", "begin a conditional block", _GROUP, begin),
    Command("elif", "VALUE", "begin an alternative branch", _GROUP, alternative),
    Command("else", "", "begin the last branch", _GROUP, otherwise),
    Command("endif", "", "end the block", _GROUP, end),
)
NAMES = frozenset(command.name for command in COMMANDS)
