"""Dispatches input: shell commands to their functions, and SQL to the database."""

from collections.abc import Sequence

from exdbsql.schema.base.statements import outside_bodies, split_statements
from exdbsql.schema.errors import Error
from exdbsql.shell.commands import registry
from exdbsql.shell.commands.registry import Command, Invocation
from exdbsql.shell.connection.link import CannotConnectError, ConnectionLostError
from exdbsql.shell.connection.words import command_place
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
        invocation = registry.parse(text)
        if invocation is not None:
            return self._run_command(context, invocation, where)
        place = command_place(text)
        behind = None if place is None else registry.parse(text[place:])
        if behind is None:
            return executor.run_sql(context, text, where)
        statement, unfinished = text[:place], ""
        if not self._takes_statement(behind):
            end = max((token.end for token in outside_bodies(statement) if token.is_symbol(";")), default=0)
            statement, unfinished = statement[:end], statement[end:]
        outcome = self._run_command(context, behind, where, statement)
        if not executor.is_blank(unfinished):
            context.unfinished = unfinished.strip() + "\n"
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
