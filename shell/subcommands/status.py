"""``exdbsql status``."""

import json
import shutil
import sys
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from exdbsql.schema.files import strict_paths
from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.server_options import ConnectingCommand

if TYPE_CHECKING:
    from exdbsql.shell.connection.link import Link

NO_CONNECTION: Final = 2


class _Unavailable(Exception):
    """The target gave no status. The arguments are the reason and the exit code."""


@click.command(cls=ConnectingCommand)
@click.argument("target")
@click.option("--json", "as_json", is_flag=True, help="Print JSON; with --watch, one object per line.")
@click.option("--watch", is_flag=True, help="Repeat until Ctrl-C, and reconnect when necessary.")
@click.option(
    "--interval", default=2.0, show_default=True, type=click.FloatRange(0.1, 86400), help="Seconds between reports."
)
def status(target: str, as_json: bool, watch: bool, interval: float) -> None:
    """Show the role, quorum, members, tables and connections of TARGET.

    TARGET is host:port or a postgresql:// or exdb:// URL for a server, path/to/folder for a durable database, or
    exdb:///NAME for a database shared by a local process.

    Exit codes: 0 the status was read, 1 the request failed, 2 no connection.
    """
    from exdbsql.shell.connection.targets import for_reading, is_running_node, link_to
    from exdbsql.shell.render.status import status_lines

    with closing(or_exit(lambda: link_to(target, without_archive=for_reading(target)))) as link:
        try:
            if link.embedded:
                _require_database(target)
                or_exit(lambda: is_running_node(target), code=NO_CONNECTION)
            if watch:
                with suppress(KeyboardInterrupt):
                    _watch(link, as_json, interval)
            else:
                document = _read(link)
                click.echo(json.dumps(document, indent=2) if as_json else "\n".join(status_lines(document)))
        except _Unavailable as problem:
            click.echo(f"exdbsql: {problem.args[0]}", err=True)
            sys.exit(problem.args[1])


def _require_database(target: str) -> None:
    """Refuse an empty or missing folder, in which a connection would create a database."""
    try:
        is_empty = not strict_paths.glob(Path(target).expanduser(), "*")
    except OSError as problem:
        raise _Unavailable(f"cannot read {target}: {problem.strerror}", NO_CONNECTION) from problem
    if is_empty:
        raise _Unavailable(f"there is no database in {target}", NO_CONNECTION)


def _read(link: Link) -> Any:
    from exdbsql.schema.errors import Error
    from exdbsql.shell.connection.link import CannotConnectError, ConnectionLostError

    try:
        link.execute("SET read_consistency = local")  # The status must not wait for the cluster.
        ((text,),) = link.execute("SELECT exdb_status()::text").rows
    except (CannotConnectError, ConnectionLostError) as error:
        raise _Unavailable(str(error), NO_CONNECTION) from error
    except Error as error:
        raise _Unavailable(str(error), 1) from error
    return json.loads(text)


def _watch(link: Link, as_json: bool, interval: float) -> None:
    """Report periodically. Only a failure of the first report ends the command."""
    from exdbsql.shell.render.status import status_lines

    previous = None
    while True:
        try:
            document = _read(link)
            lines, previous = list(status_lines(document, previous)), document
        except _Unavailable as problem:
            if previous is None:
                raise
            document, lines = {"taken_at": time.time(), "error": problem.args[0]}, [problem.args[0]]
        if as_json:
            click.echo(json.dumps(document))
        else:
            _redraw([f"Every {interval:g} s: {link.target}, {time.strftime('%H:%M:%S')}", "", *lines])
        time.sleep(interval)


def _redraw(lines: list[str]) -> None:
    if sys.stdout.isatty():
        height = max(shutil.get_terminal_size().lines - 3, 1)
        if len(lines) > height + 1:
            lines = [*lines[:height], f"({len(lines) - height} more lines)"]
        click.clear()
    click.echo("\n".join(lines) + "\n")
