"""``exdbsql confine``: has the files of a step written, and prints what to do with them."""

from pathlib import Path
from typing import Final

import click

from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.paths import LocalPath

_INSTRUCTIONS: Final = (
    """\
2. Give {folder}/ca.crt to all clients. It has the old and the new authority.
3. Run {folder}/roles.sql on the hub. Add grants and policies for your own tables.
4. For each site: run its admit.sql on the hub, copy its folder to its host, and restart it.
When all sites are back, continue with --step 2.""",
    """\
2. Run {folder}/next/password.sql on the hub. It sets the password in {folder}/next/admin.password.
3. Change the password of every other role, because the sites could read its verifier.
Then continue with --step 3.""",
    """\
2. Give {folder}/ca.crt to all sites and clients. The sites need no restart.
The sites are then confined. The hub's password is in {folder}/admin.password.""",
)


@click.command()
@click.argument("folder", metavar="DIR", type=LocalPath(file_okay=False))
@click.option("--step", required=True, type=click.IntRange(1, 3), help="Complete each step before you write the next.")
def confine(folder: Path, step: int) -> None:
    """Confine the sites of a running hub, and replace the secrets that they held.

    DIR is the folder that `exdbsql init --sites` wrote.
    """
    from exdbsql.daemon import confinement

    or_exit(lambda: confinement.confine(folder, step))
    click.echo(f"wrote step {step} of 3 into {folder}")
    click.echo("1. Copy each voter's folder to its host, and restart the voters one at a time.")
    click.echo(_INSTRUCTIONS[step - 1].format(folder=folder))
