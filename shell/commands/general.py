"""Commands about the session: leaving, the connection, errors, running the last statement again."""

import time

from exdbsql.schema.credentials.passwords import make_verifier
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.shell.commands.registry import Command
from exdbsql.shell.commands.variables import expanded
from exdbsql.shell.connection.link import CannotConnectError
from exdbsql.shell.connection.switching import open_link
from exdbsql.shell.connection.targets import read_password
from exdbsql.shell.execution import executor, sql_help
from exdbsql.shell.execution.context import CommandError, Context, Outcome, QuitRequest
from exdbsql.shell.render.local_result import columns
from exdbsql.shell.render.messages import error_text

_GROUP = "General"


def leave(context: Context, argument: str) -> None:
    """``\\q``"""
    raise QuitRequest


def explain_sql(context: Context, argument: str) -> None:
    """``\\h [STATEMENT]``"""
    text = sql_help.text_for(argument)
    if text is None:
        raise CommandError(f'no help on "{argument}"; \\h alone lists the statements')
    context.output.show(text.split("\n"), context.settings)


def connection_info(context: Context, argument: str) -> None:
    """``\\conninfo``"""
    link = context.link
    if not link.is_open:
        context.output.line(f"Not connected; the next statement connects to {link.target}.")
        return
    database, node = link.description
    where = "in this process" if link.is_in_process else f"at {link.target}"
    on_node = "" if node is None else f" on node {node}"
    context.output.line(f'Connected to database "{database}"{on_node} {where}.')
    context.output.line(f"Transaction: {link.transaction_state}.")


def databases(context: Context, argument: str) -> None:
    """``\\l``"""
    query = "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn OR oid >= 16384 ORDER BY 1"
    names = context.link.execute(query).rows or ()
    node = context.link.description[1]
    executor.show_rows(
        context,
        columns(("database", "text"), ("node", "integer"), ("target", "text")),
        [(name, node, context.link.target) for (name,) in names],
    )


def connect(context: Context, argument: str) -> None:
    """``\\c [TARGET]``: the old connection is closed only when the new one stands."""
    if context.link.transaction_state in ("open", "failed"):
        raise CommandError("a transaction is open; COMMIT or ROLLBACK it first")
    if context.link.is_in_process and context.confirm is not None and not argument:
        raise CommandError("this database is in the shell's process; \\c TARGET closes it and connects to another")
    try:
        new = open_link(context.link, argument, context.link_to, read_only=context.read_only)
    except CannotConnectError as error:
        kept = f"; still connected to {context.link.target}" if context.link.is_open else ""
        raise CommandError(f"{error}{kept}") from error
    context.link.close()
    context.link = new
    context.catalog.invalidate()
    connection_info(context, "")


def change_password(context: Context, argument: str) -> None:
    """``\\password [ROLE]``: only the verifier is sent, so the password reaches no log."""
    role = _role_name(expanded(context, argument)) or str(context.link.execute("SELECT current_user").rows[0][0])
    password = read_password(f'Enter new password for user "{role}": ')
    if not password:
        raise CommandError("the password is unchanged: \\password needs a terminal and a password that is not empty")
    if read_password("Enter it again: ") != password:
        raise CommandError("the passwords do not match")
    executor.execute(context, f"ALTER ROLE {quote_name(role)} PASSWORD {quote_text(make_verifier(password))}")


def _role_name(text: str) -> str:
    return text[1:-1].replace('""', '"') if text.startswith('"') and text.endswith('"') else text.lower()


def verbose_error(context: Context, argument: str) -> None:
    """``\\errverbose``"""
    if context.last_error is None:
        context.output.line("There was no error.")
        return
    error, statement = context.last_error
    context.output.line(error_text(error, statement, verbosity="verbose"))


def again(context: Context, argument: str) -> Outcome:
    """``\\g``"""
    return executor.run_statement(context, _last(context))


def again_expanded(context: Context, argument: str) -> Outcome:
    """``\\gx``"""
    settings, before = context.settings, context.settings.expanded
    settings.expanded = "on"
    try:
        return again(context, argument)
    finally:
        settings.expanded = before


def drop(context: Context, argument: str) -> None:
    r"""``\r``: discard the current statement."""


def watch(context: Context, argument: str) -> Outcome:
    """``\\watch [SECONDS [TIMES]]``: until Ctrl-C, the first failure, or so many times."""
    seconds, times = _watch_numbers(argument)
    statement = _last(context)
    done = 0
    while (outcome := executor.run_statement(context, statement)) is Outcome.DONE:
        done += 1
        if done == times:
            break
        time.sleep(seconds)
    return outcome


def _watch_numbers(argument: str) -> tuple[float, int | None]:
    parts = argument.split()
    try:
        seconds = float(parts[0]) if parts else 2.0
        times = int(parts[1]) if len(parts) > 1 else None
    except ValueError:
        raise CommandError("\\watch takes seconds and an optional count") from None
    if not 0 <= seconds <= 86400 or len(parts) > 2 or (times is not None and times < 1):
        raise CommandError("\\watch takes seconds from 0 to 86400 and an optional count")
    return seconds, times


def _last(context: Context) -> str:
    if not context.last_statement:
        raise CommandError("there is no statement to run again")
    return context.last_statement


COMMANDS = (
    Command("h", "[STATEMENT]", "syntax of SQL statements", _GROUP, explain_sql, completes="statement"),
    Command(
        "q", "", "leave the shell; an open transaction is rolled back", _GROUP, leave, ("quit", "exit"), behind="drops"
    ),
    Command(
        "c",
        "[TARGET]",
        "connect to a database, node id, host:port or URL",
        _GROUP,
        connect,
        ("connect",),
        completes="node",
    ),
    Command("conninfo", "", "show the connection and the transaction state", _GROUP, connection_info),
    Command("password", "[ROLE]", "change a password", _GROUP, change_password),
    Command("l", "", "list the databases", _GROUP, databases, ("databases",)),
    Command("errverbose", "", "show the last error in full", _GROUP, verbose_error),
    Command("g", "", "run the current statement, or repeat the last one", _GROUP, again, behind="runs"),
    Command("gx", "", "like \\g, with one line per column", _GROUP, again_expanded, behind="runs"),
    Command("watch", "[SECONDS [TIMES]]", "run the statement repeatedly", _GROUP, watch, behind="runs"),
    Command("r", "", "discard the current statement", _GROUP, drop, ("reset",), behind="drops"),
)
