"""``exdbsql dump``."""

import sys
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING

import click

from exdbsql.shell.subcommands.backup import locate, run_with_progress, warn
from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.paths import LocalPath
from exdbsql.shell.subcommands.server_options import ConnectingCommand

if TYPE_CHECKING:
    from exdbsql.backup.information import Progress


@click.command(cls=ConnectingCommand, folder_database=True)
@click.argument("target")
@click.option("-f", "--file", type=LocalPath(dir_okay=False), help="Write to this file.")
@click.option("--one-node", is_flag=True, help="Accept that other nodes have further LOCAL or DISTRIBUTED rows.")
@click.option(
    "--allow-stale", is_flag=True, help="Accept a detached node or one without a quorum, which may be outdated."
)
def dump(target: str, file: Path | None, one_node: bool, allow_stale: bool, database: str | None = None) -> None:
    """Write the database TARGET as a SQL script to standard output.

    TARGET is as for the shell, and `exdbsql shell -f` loads the script. A file is replaced once the dump is complete.
    """
    from exdbsql.commands.copy.replaced_file import replacing
    from exdbsql.shell.connection.targets import connect_to, for_reading
    from exdbsql.shell.execution.dump import write_dump

    def work(progress: Progress) -> list[str]:
        with nullcontext(sys.stdout.buffer) if file is None else replacing(file) as out:
            warnings = write_dump(connection, out.write, progress, one_node=one_node, allow_stale=allow_stale)
            out.flush()
        return warnings

    place = or_exit(lambda: locate(target), code=2)
    with or_exit(lambda: connect_to(place, database, for_reading(place)), code=2) as connection:
        for warning in run_with_progress("dump", work):
            warn(warning)
