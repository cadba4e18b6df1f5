"""The command line of the ``exdbsql`` program.

Each command calls its implementation and reports errors on standard error. The exit code is 1 for an invalid request
and 2 if no node answered. Imports are deferred so that ``exdbsql --version`` does not load the engine.
"""

import codecs
import io
import os
import shlex
import sys
from dataclasses import replace
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from exdbsql.common.signals import exit_on_stop_signals
from exdbsql.schema.files import strict_paths
from exdbsql.shell.render.settings import FORMATS
from exdbsql.shell.subcommands.backup import backup, restore, salvage, verify, without_archive_option
from exdbsql.shell.subcommands.confine import confine
from exdbsql.shell.subcommands.dump import dump
from exdbsql.shell.subcommands.entrypoint import entrypoint
from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.history import history
from exdbsql.shell.subcommands.importing import import_
from exdbsql.shell.subcommands.init import init
from exdbsql.shell.subcommands.join_options import join_options, join_settings
from exdbsql.shell.subcommands.paths import LocalPath
from exdbsql.shell.subcommands.server_options import ConnectingCommand
from exdbsql.shell.subcommands.status import status
from exdbsql.shell.subcommands.temporary_folder import prepare_temporary_folder

if TYPE_CHECKING:
    from datetime import datetime

    from exdbsql.backup.information import WithoutArchive


@click.group(
    commands=[init, confine, status, backup, history, restore, verify, salvage, dump, import_, entrypoint],
    context_settings={"help_option_names": ["-h", "--help"]},
)
@click.version_option(version("exdbsql"), prog_name="exdbsql", message="%(prog)s %(version)s")
def main() -> None:
    """A SQL database for Python programs: embedded, as a server, or as a replicated cluster."""
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        # The C locale names no encoding beyond ASCII, so UTF-8 is used, as for files.
        if isinstance(stream, io.TextIOWrapper) and codecs.lookup(stream.encoding).name == "ascii":
            stream.reconfigure(encoding="utf-8", errors=stream.errors)
    prepare_temporary_folder(cleans=click.get_current_context().invoked_subcommand == entrypoint.name)


@main.command()
@click.argument("folder", metavar="DIR", type=LocalPath(file_okay=False))
@click.option(
    "--create",
    "names",
    multiple=True,
    metavar="NAME,...",
    help="Write a new folder for serve --certs, with one certificate for these names; repeatable.",
)
@click.option("--add", metavar="HOST", help="Write the certificate and the other files of a new node.")
@click.option("--host", metavar="HOST", help="Renew only this host's certificate.")
@click.option(
    "--alt-name",
    "alt_names",
    multiple=True,
    metavar="NAME",
    help="Replace the additional names or addresses; repeatable.",
)
@click.option("--days", default=365, show_default=True, type=click.IntRange(1, 3650), help="Period of validity.")
def certs(
    folder: Path, names: tuple[str, ...], add: str | None, host: str | None, alt_names: tuple[str, ...], days: int
) -> None:
    """Create or renew the node certificates in DIR, or issue one for a new node.

    DIR is a folder that --create or `exdbsql init --hosts` wrote. In the former, --add adds a name to the certificate.
    """
    from exdbsql.daemon import certificate_folder
    from exdbsql.daemon.deployment import add_host, is_deployment, renew

    if names and (add or host or alt_names):
        raise click.UsageError("--create cannot be combined with --add, --host or --alt-name")
    if names:
        for path in or_exit(lambda: certificate_folder.create(folder, names, days)):
            click.echo(f"wrote {path}")
        click.echo("Copy all files but ca.key to each node. Keep ca.key private: renewals need it.")
        return
    if (
        strict_paths.exists(folder / "ca.key")
        and strict_paths.exists(folder / "node.crt")
        and not is_deployment(folder)
    ):
        if host or alt_names:
            raise click.UsageError(f"all nodes share the certificate in {folder}; give further names with --add")
        _say_renewed(or_exit(lambda: certificate_folder.renew(folder, [add] if add else [], days)))
        return
    if add is not None and host is not None:
        raise click.UsageError("--add and --host cannot be combined")
    if add is not None:
        click.echo(f"wrote {or_exit(lambda: add_host(folder, add, alt_names, days))}")
        click.echo("Copy the folder to its host, and run in it:  exdbsql serve -c node.toml")
        return
    _say_renewed(or_exit(lambda: renew(folder, host, alt_names, days)))


def _say_renewed(expiries: dict[Path, datetime | None]) -> None:
    for path, expiry in expiries.items():
        click.echo(f"wrote {path}, valid until {expiry:%Y-%m-%d}" if expiry else f"wrote {path}")
        if path.suffix == ".sql":
            click.echo("Run that script on the hub, which does not know the site's new key.")
    click.echo("Copy each file to its host. The nodes need no restart.")


@main.command("add-node")
@click.argument("folder", metavar="DIR", type=LocalPath(file_okay=False))
@click.option("--host", metavar="HOST", help="The new node's machine, if DIR was written with --hosts.")
@click.option(
    "--alt-name", "alt_names", multiple=True, metavar="NAME", help="Another name or address of the host; repeatable."
)
@click.option("--serve", "run_here", is_flag=True, help="Also run the new node, in this process.")
def add_node(folder: Path, host: str | None, alt_names: tuple[str, ...], run_here: bool) -> None:
    """Add a node to the cluster that `exdbsql init` wrote into DIR.

    The node becomes a member when it starts. The other nodes need no edit and no restart.
    """
    from exdbsql.daemon.deployment import add_host, is_deployment
    from exdbsql.daemon.new_node import add_local_node

    if host is not None:
        written = or_exit(lambda: add_host(folder, host, alt_names))
        config, advice = (
            written / "node.toml",
            "Copy the folder to its host, and run in it:  exdbsql serve -c node.toml",
        )
    elif alt_names or is_deployment(folder):
        raise click.UsageError("give the new node's machine with --host")
    else:
        written = config = or_exit(lambda: add_local_node(folder))
        advice = f"The node joins the cluster when you start it:  exdbsql serve -c {shlex.quote(str(config))}"
    click.echo(f"wrote {written}")
    if run_here:
        click.get_current_context().with_resource(exit_on_stop_signals())
        click.echo(f"To start this node again, run:  exdbsql serve -c {shlex.quote(str(config))}")
        _serve_node(config)
    else:
        click.echo(advice)


@main.command()
def demo() -> None:
    """Try a cluster: three temporary nodes, and a shell that can stop and start them."""
    from exdbsql.shell.subcommands.demo import run_demo

    sys.exit(or_exit(run_demo))


@main.command()
@click.argument("folder", metavar="[DIR]", required=False, type=LocalPath())
@click.option("--listen", metavar="HOST[:PORT]", help="Address for clients.  [default: 127.0.0.1]")
@click.option(
    "-p", "--port", type=click.IntRange(0, 65535), metavar="N", help="SQL port; 0 takes a free one.  [default: 5500]"
)
@click.option("--schema", metavar="FILE", type=LocalPath(), help="SQL script for a new database.")
@click.option("--archive", metavar="URL", help="Archive backups and commits to this folder or object store.")
@without_archive_option
@join_options
@click.option("-c", "--config", metavar="FILE", type=LocalPath(), help="A node's TOML file, instead of DIR.")
@click.option("--until-eof", is_flag=True, help="Also stop when standard input closes, as a parent's pipe does.")
def serve(
    folder: Path | None,
    listen: str | None,
    port: int | None,
    schema: Path | None,
    archive: str | None,
    without_archive: WithoutArchive | None,
    config: Path | None,
    until_eof: bool,
    **join: Any,
) -> None:
    """Run a server until Ctrl-C, SIGTERM or SIGHUP. After SIGTERM, open transactions may finish.

    DIR holds a durable database, and is created if it is missing. Its user and database are named exdb. Beyond
    loopback, the server requires a password in EXDBSQL_SQL_ADMIN_PASSWORD or EXDBSQL_SQL_ADMIN_PASSWORD_FILE.

    With --join, the server is a node of a cluster. Beyond loopback it also requires TLS, and a secret in
    EXDBSQL_CLUSTER_SECRET or EXDBSQL_CLUSTER_SECRET_FILE. The ports for SQL and HTTP are the cluster port minus and
    plus 100. EXDBSQL_DATABASE_STATE_DIR can replace DIR.

    With -c, the server is the node that FILE describes.
    """
    click.get_current_context().with_resource(exit_on_stop_signals())
    from exdbsql.common.platforms import require_unix

    or_exit(lambda: require_unix("a server"))  # --join would first wait for other nodes
    if config is not None and any(join.values()):
        raise click.UsageError("-c cannot be combined with --join, --advertise, --certs or --no-tls")
    if config is None and folder is None and (named := os.environ.get("EXDBSQL_DATABASE_STATE_DIR")):
        folder = Path(named)
    if config is not None and (folder, listen, port, schema) != (None, None, None, None):
        raise click.UsageError("-c cannot be combined with DIR, --listen, --port or --schema")
    if config is not None and archive is not None:
        raise click.UsageError("with -c, set url in the [archive] section, or EXDBSQL_ARCHIVE_URL")
    if config is None and folder is None:
        raise click.UsageError("give a directory (exdbsql serve ./data) or a configuration (exdbsql serve -c FILE)")
    from exdbsql.backup.information import archive_params
    from exdbsql.daemon.standalone import serve_folder

    if config is not None:
        _serve_node(config, until_eof=until_eof, without_archive=without_archive)
    elif folder is not None:
        settings = replace(
            join_settings(join),
            schema_file=str(schema.absolute()) if schema else None,
            listen=listen,
            port=port,
            archive=or_exit(lambda: archive_params(archive)),
            without_archive=without_archive,
        )
        or_exit(lambda: serve_folder(folder, settings, until_eof=until_eof))


def _serve_node(config: Path, *, until_eof: bool = False, without_archive: WithoutArchive | None = None) -> None:
    from exdbsql.daemon.config import load_config
    from exdbsql.daemon.serve import serve as run_node

    node = or_exit(lambda: load_config(config))
    if without_archive is not None:
        node = node.model_copy(
            update={"database": node.database.model_copy(update={"without_archive": without_archive})}
        )
    or_exit(lambda: run_node(node, until_eof=until_eof))


@main.command(cls=ConnectingCommand, folder_database=True)
@click.argument("target", required=False)
@click.option(
    "-c", "--command", "commands", multiple=True, metavar="SQL", help="Run SQL or a \\command and exit; repeatable."
)
@click.option(
    "-f", "--file", "files", multiple=True, metavar="FILE", help="Run a script and exit; - is standard input."
)
@click.option(
    "--on-error",
    type=click.Choice(["stop", "continue"]),
    default="stop",
    show_default=True,
    help="What a script does after an error.",
)
@click.option(
    "--format",
    "format_",
    type=click.Choice(FORMATS),
    help="Output format.  [default: table, or tsv in a pipe]",
)
@click.option("-A", "--no-align", is_flag=True, help="Separate fields with |; the same as --format unaligned.")
@click.option("-t", "--tuples-only", is_flag=True, help="Print neither column names nor the row count.")
@click.option("-v", "--set", "variables", multiple=True, metavar="NAME=VALUE", help="Set a variable; repeatable.")
@click.option("--readonly", is_flag=True, help="Refuse every statement that may write.")
@without_archive_option
def shell(
    target: str | None,
    commands: tuple[str, ...],
    files: tuple[str, ...],
    on_error: str,
    format_: str | None,
    no_align: bool,
    tuples_only: bool,
    variables: tuple[str, ...],
    readonly: bool,
    without_archive: WithoutArchive | None,
    database: str | None = None,
) -> None:
    """Open a SQL shell on TARGET.

    TARGET is host:port or a postgresql:// or exdb:// URL for a server, path/to/folder for a durable database, or
    exdb:///NAME for a database shared by a local process. The word memory opens a database that ends with the shell.
    That is the default at a terminal, but commands and scripts need a TARGET.

    Exit codes: 0 done, 1 a statement failed, 2 no connection, 3 a script stopped at an error.
    """
    from exdbsql.schema.files.local_paths import refuse_url
    from exdbsql.shell.app import ShellOptions, run_shell
    from exdbsql.shell.connection.targets import is_path

    for file in files:
        or_exit(partial(refuse_url, "--file", file), code=3)
    if target is None and (commands or files or not sys.stdin.isatty()):
        raise click.UsageError(
            "commands and scripts need a TARGET, such as ./data or host:port. "
            "For a database that ends with the shell, write: exdbsql shell memory"
        )
    if without_archive and not (target and is_path(target)):
        raise click.UsageError("--without-archive applies only to a directory")
    for variable in variables:
        if "=" not in variable or not variable.partition("=")[0].isidentifier():
            raise click.BadParameter(f'"{variable}" is not of the form NAME=VALUE', param_hint="--set")
    options = ShellOptions(
        target=target,
        database=database,
        commands=commands,
        files=files,
        stop_on_error=on_error == "stop",
        format=format_ or ("unaligned" if no_align else None),
        tuples_only=tuples_only,
        variables=variables,
        read_only=readonly,
        without_archive=without_archive,
        order=tuple(name for name in click.get_current_context().meta["order"] if name in ("commands", "files")),
    )
    sys.exit(run_shell(options))


@main.command()
@click.argument("address", metavar="HOST:PORT")
@click.option("--timeout", default=2000, show_default=True, help="Milliseconds to wait for an answer.")
@click.option("-c", "--config", metavar="FILE", type=LocalPath(), help="Use this node's secret and certificate.")
def discover(address: str, timeout: int, config: Path | None) -> None:
    """List the members of the cluster that answers at HOST:PORT (a node's cluster port)."""
    import exdbsql
    from exdbsql.shell.render.discovery import lines_for

    if "://" in address:
        raise click.UsageError("discover needs a node's cluster port; exdbsql status lists the members at a URL")
    credentials = {} if config is None else or_exit(lambda: _peer_credentials(config))
    members = or_exit(lambda: exdbsql.discover(address, timeout=timeout, **credentials), code=2)
    for line in lines_for(members, people=sys.stdout.isatty()):
        click.echo(line)


def _peer_credentials(path: Path) -> dict[str, Any]:
    from exdbsql.daemon.config import load_config

    config = load_config(path)
    if config.cluster is None:
        raise click.UsageError(f"{path} has no [cluster] section")
    params = config.cluster.parameters(resolve=config.resolve)
    return {"ssl_params": (params.nwparams or {}).get("ssl_params"), "secret": params.secret}


if __name__ == "__main__":
    main()
