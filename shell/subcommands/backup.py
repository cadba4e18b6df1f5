"""``exdbsql backup``, ``exdbsql restore``, ``exdbsql verify`` and ``exdbsql salvage``."""

import os
import secrets
import signal
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from exdbsql.schema.files import strict_paths
from exdbsql.shell.subcommands.exits import or_exit
from exdbsql.shell.subcommands.join_options import join_options, join_settings
from exdbsql.shell.subcommands.paths import BackupPlace, LocalPath
from exdbsql.shell.subcommands.server_options import ConnectingCommand

if TYPE_CHECKING:
    from exdbsql.backup.information import BackupInfo, Place, Progress
    from exdbsql.backup.restore import Destination
    from exdbsql.daemon.config import NodeConfig


_SAME_NODES = "copy the list `nodes` from the newest node's configuration to the others"

identity_option = click.option("--identity", metavar="FILE", type=LocalPath(), help="Decrypt with this age key file.")
replace_option = click.option("--replace", is_flag=True, help="Overwrite FILE although it has another database.")
without_archive_option = click.option(
    "--without-archive",
    type=click.Choice(["pause", "end"]),
    help="Open an archived directory without its archive: keep the commits for a later start with it, or stop archiving.",
)
timeline_option = click.option("--timeline", metavar="ID", help="Choose among the databases of an archive.")


@click.command(cls=ConnectingCommand)
@click.argument("target")
@click.argument("file", type=BackupPlace("stdout", dir_okay=False))
@click.option(
    "--all-nodes/--one-node",
    default=True,
    help="Take the LOCAL and DISTRIBUTED rows of every member (the default), or only those of TARGET.",
)
@click.option(
    "--allow-stale", is_flag=True, help="Accept a detached node or one without a quorum, which may be outdated."
)
@replace_option
@click.option("--recipient", multiple=True, metavar="KEY", help="Encrypt for this age public key; repeatable.")
def backup(
    target: str, file: Place, all_nodes: bool, allow_stale: bool, replace: bool, recipient: tuple[str, ...]
) -> None:
    """Write a backup of the running or closed database TARGET to FILE.

    TARGET is as for the shell. FILE is a path, a URL such as s3://BUCKET/NAME, or - for standard output. An earlier
    backup of the same cluster or database is replaced once the new one is complete.
    """
    import exdbsql
    from exdbsql.backup.places import name_of
    from exdbsql.shell.connection.targets import for_reading

    place = or_exit(lambda: locate(target), code=2)
    with or_exit(lambda: exdbsql.connect(place, without_archive=for_reading(place)), code=2) as connection:
        info = run_with_progress(
            "backup",
            lambda progress: connection.backup(
                file,
                all_nodes=all_nodes,
                allow_stale=allow_stale,
                replace=replace,
                progress=progress,
                recipients=recipient,
            ),
        )
    click.echo(f"wrote {name_of(file)}: {_describe(info)}", err=not isinstance(file, str | Path))


def locate(target: str) -> str:
    """The argument for `connect`, with a password if the user was asked for one."""
    from exdbsql.schema.errors import OperationalError
    from exdbsql.shell.connection.link import CannotConnectError
    from exdbsql.shell.connection.targets import is_running_node, link_to

    link = link_to(target)
    try:
        if link.embedded:
            if not (any(strict_paths.glob(Path(target).expanduser(), "*.checkpoint")) or is_running_node(target)):
                hint = "For a cluster node, start it and give its address."
                raise OperationalError(f"{target} is not the directory of a standalone database", hint=hint)
            return target
        link.open()
        return link.url()
    except CannotConnectError as problem:
        raise problem.error from None
    finally:
        link.close()


@click.command()
@click.argument("file", type=BackupPlace("stdin"))
@click.argument("folder", metavar="[DIR]", required=False, type=LocalPath(file_okay=False))
@click.option(
    "-c",
    "--config",
    "configs",
    multiple=True,
    metavar="FILE",
    type=LocalPath(),
    help="Restore the node with this TOML file, instead of DIR; repeatable.",
)
@click.option("--token", metavar="TEXT", help="A new text, the same on all nodes that are restored separately.")
@click.option("--node", type=int, metavar="ID", help="For a standalone database, take this node's own rows.")
@click.option("--allow-partial", is_flag=True, help="Accept missing or wrongly timed LOCAL and DISTRIBUTED rows.")
@click.option("--to", metavar="TIME", help="The moment to restore from an archive, such as '2026-03-01 14:30'.")
@click.option("--before", metavar="COMMIT", help="Restore the moment before this commit; see exdbsql history.")
@timeline_option
@identity_option
@join_options
def restore(
    file: Place,
    folder: Path | None,
    configs: tuple[Path, ...],
    token: str | None,
    node: int | None,
    allow_partial: bool,
    to: str | None,
    before: str | None,
    timeline: str | None,
    identity: Path | None,
    **join: Any,
) -> None:
    """Create a standalone database in DIR, or the nodes of a new cluster, from the backup or archive FILE.

    FILE is a path, a URL, or - for standard input. The directories must be empty or new. Without --to or --before,
    an archive is restored to its end.

    With the --join options of serve, DIR becomes the first node of a new cluster, which the other nodes join empty.
    """
    from exdbsql.archive.restore import restore_place
    from exdbsql.archive.targets import Moment
    from exdbsql.backup.encryption import Keys
    from exdbsql.backup.places import name_of
    from exdbsql.engine.durability.image import OWN

    if (folder is None) != bool(configs):
        raise click.UsageError("give either DIR or --config")
    if configs and any(join.values()):
        raise click.UsageError("--config cannot be combined with --join, --advertise, --certs or --no-tls")
    destinations = or_exit(lambda: [_folder_destination(folder, join)] if folder else list(map(_destination, configs)))
    nodes = [one.params for one in destinations if one.params is not None]
    ranks = {tuple(member.qrank for member in params.nodes) for params in nodes if not params.hub_only}
    if len(ranks) > 1:  # A site has its own list, and joins later.
        raise click.UsageError(
            f"the configurations differ in their members or ranks, so they would not form one cluster; {_SAME_NODES}"
        )
    members = {member for params in nodes for member in range(len(params.nodes))}
    chosen = token or secrets.token_hex(8)
    if not token and members != {params.nodeId for params in nodes}:
        raise click.UsageError(
            f"give the configurations of all {len(members)} nodes, or restore each with the same new token, "
            f"such as --token {chosen}"
        )
    moment, keys = Moment(to, before, timeline), or_exit(lambda: Keys(identity=identity))
    manifest = run_with_progress(
        "restore",
        lambda progress: restore_place(
            file, moment, keys, destinations, chosen, node, progress, warn, allow_partial=allow_partial
        ),
        "",
    )
    info, has_own_tables = manifest.info, any(table.kind in OWN for table in manifest.dictionary.tables.values())
    click.echo(f"restored {name_of(file)}: {_describe(info)}")
    for destination in destinations:
        click.echo(f"wrote {destination.folder}")
    for left_out in sorted(set(info.nodes) - (members or {info.node_id if node is None else node})):
        if has_own_tables and allow_partial:
            warn(f"the LOCAL and DISTRIBUTED rows of node {left_out} were not restored")
        if members:
            warn(
                f"node {left_out} is not a member of the new cluster; a site joins with ALTER CLUSTER JOIN; "
                f"to restore another node, {_SAME_NODES}"
            )
    for params in nodes:
        if ranks and tuple(member.qrank for member in params.nodes) not in ranks:
            warn(f"the hub will refuse site {params.nodeId} until you run ALTER CLUSTER JOIN on the site")
        if has_own_tables and params.nodeId not in info.nodes:
            warn(f"the backup has no LOCAL or DISTRIBUTED rows of node {params.nodeId}")


def _folder_destination(folder: Path, options: dict[str, Any]) -> Destination:
    """The variables count only beside --join, so that a node's container can also restore a standalone copy."""
    from exdbsql.backup.restore import Destination

    if not any(options.values()):
        return Destination(folder)
    from exdbsql.daemon.folder_options import FolderOptions
    from exdbsql.daemon.join import JoiningNode

    config = JoiningNode(FolderOptions(folder), join_settings(options).with_variables(os.environ)).first_node_config()
    return replace(_destination_of(config), is_first_node=True)


def _destination(path: Path) -> Destination:
    from exdbsql.daemon.config import load_config

    return _destination_of(load_config(path))


def _destination_of(config: NodeConfig) -> Destination:
    from exdbsql.api import state_folder
    from exdbsql.backup.restore import Destination
    from exdbsql.database.startup_schema import load_startup_schema

    section = config.database
    if section.state_dir is None and config.cluster is None and not section.is_disk:
        raise click.UsageError(f"{config.path} needs a state_dir to hold the backup")
    return Destination(
        state_folder(section.name, None if section.state_dir is None else config.resolve(section.state_dir)),
        load_startup_schema(config.resolve(section.schema_file)),
        None if config.cluster is None else config.cluster.parameters(resolve=config.resolve),
        section.is_disk,
    )


@click.command()
@click.argument("path", metavar="FILE|DIR", type=BackupPlace("stdin"))
@click.option("--digests", is_flag=True, help="Print the table_digest() of each table in a backup.")
@click.option("--no-replay", is_flag=True, help="Check the records of a directory without loading its rows.")
@identity_option
def verify(path: Place, digests: bool, no_replay: bool, identity: Path | None) -> None:
    """Check a backup, an archive or a data directory for damage, without changing it.

    FILE is a path, a URL, or - for standard input. The exit code is 1 if it is damaged or cannot be read.
    """
    import exdbsql

    is_folder = isinstance(path, Path) and strict_paths.is_dir(path)
    if digests and is_folder:
        raise click.UsageError("--digests needs a backup file")
    result = run_with_progress(
        "verify",
        lambda progress: exdbsql.verify(
            path, digests=digests, replay=not no_replay, progress=progress, identity=identity
        ),
        "",
    )
    for warning in result.warnings:
        warn(warning)
    for checked in result.checked:
        click.echo(f"{checked} is intact" + (f": {_describe(result.backup)}" if result.backup else ""))
    for (table, node), digest in result.digests.items():
        name = table if table.isprintable() else repr(table)
        click.echo(f"{name}\t{'replicated' if node is None else f'node {node}'}\t{digest}")


@click.command()
@click.argument("folder", metavar="DIR", type=LocalPath(file_okay=False))
@click.argument("file", type=LocalPath(dir_okay=False))
@replace_option
def salvage(folder: Path, file: Path, replace: bool) -> None:
    """Write a backup of a data directory that is damaged or does not open to FILE.

    The backup ends before the first log record that cannot be applied. Of a standalone database with damaged files,
    it has all readable rows, and the losses are listed. DIR is not changed.
    """
    from exdbsql.backup.salvage import salvage

    info, failure, omitted, losses = run_with_progress(
        "salvage", lambda progress: salvage(folder, file, progress, replace=replace)
    )
    for loss in losses:
        warn(loss)
    if failure is not None:
        warn(failure)
        warn(f"the backup lacks that log record and {omitted - 1:,} after it")
    position = f", up to log position {info.log_position}" if info.log_position else ""
    click.echo(f"wrote {file}: {_describe(info)}{position}")


def run_with_progress[T](label: str, work: Callable[[Progress], T], unit: str = " rows") -> T:
    """Show progress, and let SIGTERM remove unfinished files as Ctrl-C does."""
    from exdbsql.shell.render.progress import progress_bar

    def with_bar() -> T:
        with progress_bar(label, unit) as progress:
            return work(progress)

    previous = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        return or_exit(with_bar)
    finally:
        signal.signal(signal.SIGTERM, previous)


def _describe(info: BackupInfo) -> str:
    if not info.is_current:
        warn(f"node {info.node_id} was detached or had no quorum, so the backup may lack recent commits")
    if info.missing_nodes:
        nodes = f"node{'s' * (len(info.missing_nodes) > 1)} {', '.join(map(str, info.missing_nodes))}"
        warn(f"the backup is partial: it lacks the LOCAL and DISTRIBUTED rows of {nodes}")
    text = f"{info.rows:,} row{'s' * (info.rows != 1)} of {info.database} at {info.created_at:%Y-%m-%d %H:%M:%S} UTC"
    if info.cluster_id:
        text += f", from node{'s' * (len(info.nodes) > 1)} {', '.join(map(str, info.nodes))}"
    return text


def warn(text: str) -> None:
    """Print a warning on standard error."""
    click.echo(f"warning: {text}", err=True)
