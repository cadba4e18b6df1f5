"""``exdbsql entrypoint``: the command of the container image."""

from pathlib import Path

import click

from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.paths import LocalPath


@click.command()
@click.argument("folder", metavar="DIR", envvar="EXDBSQL_DATABASE_STATE_DIR", type=LocalPath())
@click.option(
    "--scripts",
    metavar="DIR",
    type=LocalPath(file_okay=False),
    default="/docker-entrypoint-initdb.d",
    show_default=True,
    help="The scripts that initialize a new database. They need bash and psql.",
)
def entrypoint(folder: Path, scripts: Path) -> None:
    """Serve DIR, and initialize a new database like PostgreSQL's container image.

    POSTGRES_PASSWORD is required. POSTGRES_USER names a superuser, postgres by default. POSTGRES_DB names its database,
    by default like the user. With the suffix _FILE, a variable names a file that has the value.

    The variables of `exdbsql serve` apply, such as EXDBSQL_CLUSTER_JOIN. DIR defaults to EXDBSQL_DATABASE_STATE_DIR.
    """
    from exdbsql.common.signals import exit_on_stop_signals

    with exit_on_stop_signals():
        from exdbsql.daemon.entrypoint import serve_container

        or_exit(lambda: serve_container(folder, scripts))
