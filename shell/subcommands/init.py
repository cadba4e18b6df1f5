"""``exdbsql init``: checks the options, has the files written, and prints the next steps."""

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

import click

from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.paths import LocalPath

if TYPE_CHECKING:
    from exdbsql.daemon.initialize import InitPlan

_CONFINED: Final = (
    "Site n acts as the role site_n, a member of the role sites. Grants and policies decide what it exchanges.\n"
    "The admin.password in a site's folder opens only that site."
)
_TRUSTED: Final = (
    "Each site is fully trusted: whoever controls one can read and change everything on the hub.\n"
    "To prevent that, write a new chain without --trusted, or convert this one with exdbsql confine."
)


@click.command()
@click.argument("folder", metavar="DIR", type=LocalPath(file_okay=False))
@click.option("--hosts", metavar="A,B,C", help="Write a durable cluster with TLS and passwords, one folder per host.")
@click.option("--nodes", type=int, help="Number of voting nodes on this machine.  [default: 3, or 1 with --sites]")
@click.option("--sites", metavar="A,B,C", help="Also write sites that can work offline. The other nodes are their hub.")
@click.option(
    "--trusted/--confined",
    help="Give the sites the hub's secrets and all its rights, or only a role each.  [default: confined]",
)
@click.option("--add-site", metavar="NAME", help="Write one more site for the hub in DIR.")
@click.option(
    "--schedules",
    metavar="FILE",
    type=LocalPath(exists=True, dir_okay=False),
    help="The schedules of each site, in place of the sample tables and their schedules.",
)
@click.option("--sql-port", default=5500, show_default=True, help="SQL port. Without --hosts, node i adds i.")
@click.option("--cluster-port", default=5600, show_default=True, help="Cluster port. Without --hosts, node i adds i.")
@click.option("--http-port", type=int, help="Port for the status page and metrics. Without --hosts, node i adds i.")
@click.option("--name", default="exdb", show_default=True, help="Name of the database.")
@click.option(
    "--disk/--memory",
    default=True,
    help="Store commits on disk, or keep the rows only while a node runs.  [default: disk]",
)
@click.option(
    "--founding",
    type=click.Choice(["all", "quorum"]),
    help="With --hosts or --sites: the voters that must be up and empty for the first start.  [default: all]",
)
def init(
    folder: Path,
    hosts: str | None,
    nodes: int | None,
    sites: str | None,
    trusted: bool,
    add_site: str | None,
    schedules: Path | None,
    sql_port: int,
    cluster_port: int,
    http_port: int | None,
    name: str,
    disk: bool,
    founding: str | None,
) -> None:
    """Write the configurations and secrets of a cluster into DIR."""
    from exdbsql.daemon.initialize import InitPlan

    _check_options(click.get_current_context())
    if nodes is None:
        nodes = 3 if sites is None else 1
    plan = InitPlan(nodes, sql_port, cluster_port, name, http_port=http_port, is_disk=disk)
    if add_site is not None:
        or_exit(lambda: _add_site(folder, add_site, schedules, not trusted))
    elif hosts is None and sites is None:
        _init_loopback(folder, plan)
    else:
        or_exit(lambda: _init_deployment(folder, plan, _split(hosts), _split(sites), schedules, trusted, founding))


def _check_options(context: click.Context) -> None:
    default = click.core.ParameterSource.DEFAULT
    given = {name for name in context.params if context.get_parameter_source(name) is not default}
    if {"hosts", "nodes"} <= given:
        raise click.UsageError("--hosts and --nodes cannot be combined")
    if "add_site" in given and (others := given - {"folder", "add_site", "schedules", "trusted"}):
        raise click.UsageError(f"--add-site and --{min(others).replace('_', '-')} cannot be combined")
    if given & {"schedules", "trusted"} and not given & {"sites", "add_site"}:
        raise click.UsageError("--schedules, --trusted and --confined need --sites or --add-site")
    if "founding" in given and not given & {"hosts", "sites"}:
        raise click.UsageError("--founding needs --hosts or --sites")
    if not context.params["disk"] and given & {"hosts", "sites"}:
        raise click.UsageError("--memory cannot be combined with --hosts or --sites")
    if "sites" in given and context.params["sites"].isdigit():
        raise click.UsageError("--sites takes the names of the sites, such as north,south")


def _split(names: str | None) -> list[str]:
    return [] if names is None else names.split(",")


def _init_loopback(folder: Path, plan: InitPlan) -> None:
    from exdbsql.daemon.initialize import write_cluster

    written = or_exit(lambda: write_cluster(folder, plan))
    for path in written:
        click.echo(f"wrote {path}")
    click.echo(f"Start each node in a terminal of its own:  exdbsql serve -c {shlex.quote(str(written[0]))}")
    click.echo(f"Then open a shell on any of them:          exdbsql shell {plan.host}:{plan.sql_port}")
    click.echo(
        f"Or connect with psql:                      psql -h {plan.host} -p {plan.sql_port} -U exdb {shlex.quote(plan.name)}"
    )
    if plan.http_port is not None:
        click.echo(f"The status page of node 0 is at:           http://{plan.host}:{plan.http_port}/")


def _init_deployment(
    folder: Path,
    plan: InitPlan,
    hosts: list[str],
    sites: list[str],
    schedules: Path | None,
    is_trusted: bool,
    founding: str | None,
) -> None:
    from exdbsql.common.address import Address
    from exdbsql.daemon.deployment import sql_addresses, write_deployment

    is_local, is_confined = not hosts, bool(sites) and not is_trusted
    if is_local:
        plan.check()
        hosts = ["hub"] if plan.nodes == 1 else [f"hub{node_id}" for node_id in range(plan.nodes)]
    ports = plan.sql_port, plan.cluster_port, plan.http_port
    written = write_deployment(
        folder,
        hosts,
        plan.name,
        *ports,
        sites=sites,
        schedules=schedules,
        is_local=is_local,
        is_confined=is_confined,
        founding=founding,
    )
    addresses = sql_addresses(folder)
    for node_id, (path, address) in enumerate(addresses.items()):
        click.echo(f"wrote {path}: node {node_id}, SQL at {address}" if sites else f"wrote {path}")
    first = addresses[written[0]]
    _say_how_to_start(written, is_local)
    url = f"'exdb://exdb@{first}/?sslmode=verify-full&sslrootcert={quote(str(folder / 'ca.crt'))}'"
    click.echo(f"Then connect:  exdbsql shell {first if is_local else url}")
    if plan.http_port is not None:
        click.echo(f"Status page:   https://{Address(first.host, plan.http_port)}/")
    if schedules is not None:
        click.echo("Create the tables of the schedules on the hub, with CREATE DISTRIBUTED TABLE.")
    if sites:
        click.echo(f"Add a site:    exdbsql init {shlex.quote(str(folder))} --add-site NAME{' --trusted' * is_trusted}")
        click.echo(_CONFINED if is_confined else _TRUSTED)
    if is_confined and is_local:
        click.echo(
            'On one machine, however, your own account needs no password until you set auth = "password" in node.toml.'
        )
    click.echo(f"The password is in {folder / 'admin.password'}. Keep {folder} private: exdbsql certs needs it.")


def _add_site(folder: Path, name: str, schedules: Path | None, is_confined: bool) -> None:
    from exdbsql.daemon.deployment import add_host, sql_addresses
    from exdbsql.daemon.site_roles import ADMIT_SCRIPT

    path = add_host(folder, name, (), is_site=True, is_confined=is_confined, schedules=schedules)
    addresses = sql_addresses(folder)
    click.echo(f"wrote {path}: node {len(addresses) - 1}, SQL at {addresses[path]}")
    click.echo(f"Admit it:      run {path / ADMIT_SCRIPT} on the hub" if is_confined else _TRUSTED)
    _say_how_to_start([path], addresses[path].is_loopback)
    click.echo("The site joins when it first reaches the hub. The other nodes need no edit and no restart.")


def _say_how_to_start(folders: list[Path], is_local: bool) -> None:
    if is_local:
        for path in folders:
            click.echo(f"Start:         exdbsql serve -c {shlex.quote(str(path / 'node.toml'))}")
    else:
        click.echo("Copy each folder to its host, and run in it:  exdbsql serve -c node.toml")
