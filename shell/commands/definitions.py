r"""Commands that show or edit a definition: ``\sv``, ``\ev`` and ``\ef``."""

from functools import partial
from typing import Final

from exdbsql.schema.lexer.statements import is_complete
from exdbsql.shell.commands.describe import GROUP
from exdbsql.shell.commands.files import edited_text
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.commands.routines import routine_definition
from exdbsql.shell.execution import executor
from exdbsql.shell.execution.context import CommandError, Context, Outcome

_VIEW: Final = """
SELECT format('%I.%I', nspname, relname), relkind, pg_get_viewdef(c.oid, true), array_to_string(reloptions, ', ')
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = CAST(:name AS regclass)"""
_NEW_VIEW: Final = "CREATE VIEW name AS\n SELECT"
_NEW_FUNCTION: Final = "CREATE FUNCTION name()\n RETURNS void\n LANGUAGE sql\nAS $function$\n\n$function$"


def _view_definition(context: Context, name: str) -> str:
    """It includes the options, because CREATE OR REPLACE resets those that it omits."""
    rows = context.link.execute(_VIEW, {"name": name}).rows
    if not rows or rows[0][1] != "v":
        raise CommandError(f'"{name}" is not a view')
    qualified, _, query, options = rows[0]
    clause = f"\n WITH ({options})" if options else ""
    return f"CREATE OR REPLACE VIEW {qualified}{clause} AS\n{str(query).removesuffix(';')}"


def show_view(context: Context, name: str, *, numbered: bool = False) -> None:
    """``\\sv[+] NAME``"""
    if not name:
        raise CommandError("\\sv takes the name of a view")
    lines = _view_definition(context, name).split("\n")
    if numbered:
        lines = [f"{number:<7} {line}" for number, line in enumerate(lines, 1)]
    context.output.show(lines, context.settings)


def edit_view(context: Context, name: str) -> Outcome:
    """``\\ev [NAME]``"""
    return _edit(context, "ev", _view_definition(context, name) if name else _NEW_VIEW)


def edit_routine(context: Context, name: str) -> Outcome:
    """``\\ef [NAME[(TYPES)]]``"""
    return _edit(context, "ef", routine_definition(context, name) if name else _NEW_FUNCTION)


def _edit(context: Context, command: str, definition: str) -> Outcome:
    """As in psql, the result runs if it ends with a semicolon. Otherwise, it becomes the current statement."""
    text = edited_text(context, command, definition + "\n")
    if executor.is_blank(text):
        context.output.say("No changes")
    elif is_complete(text):
        return executor.run_sql(context, text)
    else:
        context.unfinished = text.rstrip() + "\n"
    return Outcome.DONE


COMMANDS = (
    Command(
        "sv",
        "NAME",
        "show the definition of a view",
        GROUP,
        show_view,
        completes="table",
        run_verbose=partial(show_view, numbered=True),
    ),
    Command("ef", "[NAME[(TYPES)]]", "edit a function or procedure", GROUP, edit_routine, completes="routine"),
    Command("ev", "[NAME]", "edit a view", GROUP, edit_view, completes="table"),
)
