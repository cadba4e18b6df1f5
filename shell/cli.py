"""The command line: ``exdbsql init``, ``serve``, ``shell``, ``discover``.

Each command calls its implementation and reports errors on standard error. The exit code is 1 for an invalid request
and 2 if no node answered. Imports are deferred so that ``exdbsql --version`` does not load the engine.
"""

import codecs
import io
import sys
from collections.abc import Callable
from importlib.metadata import version
from importlib.util import find_spec
from pathlib import Path
from typing import TypeVar

import click

from exdbsql.shell.render.settings import FORMATS

T = TypeVar("T")

_BUILD = " (compiled)" if find_spec("exdbsql__mypyc") else ""
"""See docs/compiled.md."""


@click.group(context_settings={"help_option_names": ["-h", "--help"]})
@click.version_option(version("exdbsql"), prog_name="exdbsql", message=f"%(prog)s %(version)s{_BUILD}")
def main() -> None:
    """A SQL database for Python programs: embedded, as a server, or as a replicated cluster."""
    for stream in (sys.stdin, sys.stdout, sys.stderr):
        # The C locale names no encoding beyond ASCII, so UTF-8 is used, as for files.
        if isinstance(stream, io.TextIOWrapper) and codecs.lookup(stream.encoding).name == "ascii":
            stream.reconfigure(encoding="utf-8", errors=stream.errors)


class _OrderedCommand(click.Command):
    """Records the order of ``-c`` and ``-f``, which click loses when it groups values by option."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        _, _, given = self.make_parser(ctx).parse_args(list(args))
        ctx.meta["order"] = tuple(option.name for option in given if option.name in ("commands", "files"))
        return super().parse_args(ctx, args)


@main.command()
@click.argument("folder", metavar="DIR", type=click.Path(file_okay=False, path_type=Path))
@click.option("--nodes", default=3, show_default=True, help="Number of nodes in the cluster.")
@click.option("--sql-port", default=5500, show_default=True, help="SQL port of node 0; node i uses this port + i.")
@click.option(
    "--cluster-port", default=5600, show_default=True, help="Cluster port of node 0; node i uses this port + i."
)
@click.option("--name", default="exdb", show_default=True, help="Name of the database.")
def init(folder: Path, nodes: int, sql_port: int, cluster_port: int, name: str) -> None:
    """Write the configurations of a cluster, and a sample schema, into DIR."""
    from exdbsql.daemon.initialize import InitPlan, write_cluster

    plan = InitPlan(nodes=nodes, sql_port=sql_port, cluster_port=cluster_port, name=name)
    written = _or_exit(lambda: write_cluster(folder, plan))
    for path in written:
        click.echo(f"wrote {path}")
    click.echo(f"Start each node in a terminal of its own:  exdbsql serve -c {folder / 'node0.toml'}")
    click.echo(f"Then open a shell on any of them:          exdbsql shell {plan.host}:{sql_port}")


@main.command()
@click.option(
    "-c", "--config", required=True, metavar="FILE", type=click.Path(path_type=Path), help="The node's TOML file."
)
def serve(config: Path) -> None:
    """Run a node until Ctrl-C, SIGTERM or SIGHUP."""
    from exdbsql.daemon.config import load_config
    from exdbsql.daemon.serve import serve as run_node

    _or_exit(lambda: run_node(load_config(config)))


@main.command(cls=_OrderedCommand)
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
@click.option("--readonly", is_flag=True, help="Refuse every statement that may write.")
def shell(
    target: str | None,
    commands: tuple[str, ...],
    files: tuple[str, ...],
    on_error: str,
    format_: str | None,
    readonly: bool,
) -> None:
    """Open a SQL shell on TARGET.

    TARGET is host:port or exdb://host:port/ for a server, path/to/folder for a durable database, or exdb:///NAME for a
    database shared by a local process. The default is an in-memory database.

    Exit codes: 0 done, 1 a statement failed, 2 no connection, 3 a script stopped at an error.
    """
    from exdbsql.shell.app import ShellOptions, run_shell

    options = ShellOptions(
        target=target,
        commands=commands,
        files=files,
        stop_on_error=on_error == "stop",
        format=format_,
        read_only=readonly,
        order=click.get_current_context().meta["order"],
    )
    sys.exit(run_shell(options))


@main.command()
@click.argument("address", metavar="HOST:PORT")
@click.option("--timeout", default=2000, show_default=True, help="Milliseconds to wait for an answer.")
def discover(address: str, timeout: int) -> None:
    """List the members of the cluster that answers at HOST:PORT (a node's cluster port)."""
    import exdbsql
    from exdbsql.shell.render.discovery import lines_for

    members = _or_exit(lambda: exdbsql.discover(address, timeout=timeout), code=2)
    for line in lines_for(members, people=sys.stdout.isatty()):
        click.echo(line)


def _or_exit(work: Callable[[], T], code: int = 1) -> T:
    """Do `work`; an error of ours becomes its message on standard error and the exit code."""
    from exdbsql.schema.errors import Error

    try:
        return work()
    except Error as error:
        click.echo(f"exdbsql: {error}", err=True)
    except OSError as error:
        click.echo(f"exdbsql: {error.filename or 'error'}: {error.strerror or error}", err=True)
    sys.exit(code)


if __name__ == "__main__":
    main()
