"""Dispatches input: shell commands to their functions, and SQL to the database."""

from collections.abc import Sequence

from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.statements import outside_bodies, split_statements
from exdbsql.shell.commands import conditionals, registry
from exdbsql.shell.commands.registry import Command, Invocation
from exdbsql.shell.connection.link import CannotConnectError, ConnectionLostError
from exdbsql.shell.connection.words import command_place, split_commands
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.context import CommandError, Context, Outcome


class Dispatcher:
    """Runs inputs against one table of commands."""

    def __init__(self, commands: Sequence[Command]) -> None:
        self.commands = commands

    def run(self, context: Context, text: str, where: str = "") -> Outcome:
        """Run one input: a command, SQL statements, or SQL with a command behind it.

        Raises:
            QuitRequest: the user wants to leave.
        """
        worst = Outcome.DONE
        for number, part in enumerate(_split_at_conditionals(text)):
            outcome = self._run_part(context, context.take_unfinished() + part if number else part, where)
            if outcome is Outcome.FAILED and (context.interactive or not context.stop_on_error):
                worst = outcome
            elif outcome is not Outcome.DONE:
                return outcome
        return worst

    def _run_part(self, context: Context, text: str, where: str) -> Outcome:
        place = 0 if registry.parse(text) else command_place(text)
        invocation = None if place is None else registry.parse(text[place:])
        is_conditional = invocation is not None and invocation.name in conditionals.NAMES
        if context.is_skipping and not is_conditional:
            if context.interactive:
                context.output.complain("Input ignored; use \\endif or Ctrl-C to leave the \\if block.")
            return Outcome.DONE
        if invocation is None:
            return executor.run_sql(context, text, where)
        statement, unfinished = "" if context.is_skipping else text[:place], ""
        if not self._takes_statement(invocation):
            statement, unfinished = _split_unfinished(statement)
        if is_conditional:  # it runs even after a failed statement, which keeps the blocks balanced
            before = executor.run_sql(context, statement, where)
            context.unfinished = unfinished
            outcome = self._run_command(context, invocation, where)
            return outcome if before is Outcome.DONE else before
        outcome = self._run_command(context, invocation, where, statement)
        context.unfinished = unfinished or context.unfinished
        return outcome

    def _takes_statement(self, invocation: Invocation) -> bool:
        try:
            return bool(registry.find(self.commands, invocation.name).behind)
        except CommandError:
            return False

    def _run_command(self, context: Context, invocation: Invocation, where: str, statement: str = "") -> Outcome:
        text = f"\\{invocation.name} {invocation.argument}".rstrip()
        try:
            command = registry.find(self.commands, invocation.name)
            if context.restrict_key is not None and command.name != "unrestrict":
                raise CommandError(f"\\{command.name} is refused between \\restrict and \\unrestrict")
            outcome = None if executor.is_blank(statement) else _take_statement(context, command, statement, where)
            if outcome in (None, Outcome.DONE):
                verbose = command.run_verbose if invocation.name.endswith("+") else None
                outcome = (verbose or command.run)(context, invocation.argument)
        except KeyboardInterrupt as interrupt:
            context.output.complain(str(interrupt) or "Cancelled.")
            return Outcome.INTERRUPTED
        except BrokenPipeError:
            raise  # whoever read our output has gone
        except (CannotConnectError, ConnectionLostError) as error:
            executor.report(context, error, text, where)
            return Outcome.DISCONNECTED
        except (Error, CommandError, OSError, LookupError, UnicodeError) as error:
            if isinstance(error, Error):
                error.position = None  # it points into a statement that the user did not write
            executor.report(context, error, "", where)
            return Outcome.FAILED
        return outcome or Outcome.DONE


def _split_unfinished(text: str) -> tuple[str, str]:
    """The complete statements, and the start of the next one."""
    end = max((token.end for token in outside_bodies(text) if token.is_symbol(";")), default=0)
    return text[:end], "" if executor.is_blank(text[end:]) else text[end:].strip() + "\n"


def _split_at_conditionals(text: str) -> list[str]:
    """Separate the commands of a line such as ``\\if :done \\q \\endif``. Other lines have only one command."""
    if (place := command_place(text)) is None:
        return [text]
    first, *rest = split_commands(text[place:])
    has_conditional = any(part[1:].split(maxsplit=1)[0] in conditionals.NAMES for part in (first, *rest))
    return [text[:place] + first, *rest] if has_conditional else [text]


def _take_statement(context: Context, command: Command, text: str, where: str) -> Outcome:
    """Make ready what stands before `command`: the last statement is the command's to run, those before it run here."""
    if not command.behind:
        return executor.run_sql(context, text, where)
    if command.behind == "drops":
        return Outcome.DONE
    *earlier, last = [part.text for part in split_statements(text)]
    for statement in earlier:
        outcome = executor.run_statement(context, statement, where)
        if outcome is not Outcome.DONE:
            return outcome
    context.last_statement = last
    return Outcome.DONE
