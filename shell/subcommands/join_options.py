"""The options that describe a node without a configuration file."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

import click

from exdbsql.shell.subcommands.paths import LocalPath

if TYPE_CHECKING:
    from exdbsql.database.folder_settings import FolderSettings

_OPTIONS: Final = (
    click.option(
        "--join",
        "founders",
        default="",
        metavar="A,B,C",
        help="The cluster's first nodes, as HOST[:PORT] with the default port 5600.  [EXDBSQL_CLUSTER_JOIN]",
    ),
    click.option(
        "--advertise",
        default="",
        metavar="HOST[:PORT]",
        help="This node's cluster address, if it cannot be found in --join.  [EXDBSQL_CLUSTER_ADVERTISE]",
    ),
    click.option(
        "--certs",
        metavar="DIR",
        type=LocalPath(),
        help="A folder from exdbsql certs --create.  [EXDBSQL_CLUSTER_CERTS]",
    ),
    click.option("--no-tls", is_flag=True, help="Allow clear text beyond loopback.  [EXDBSQL_CLUSTER_NO_TLS=true]"),
)


def join_options[F: Callable[..., object]](command: F) -> F:
    """Add the options to a command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def join_settings(values: Mapping[str, Any]) -> FolderSettings:
    """The settings for the values that a command has got for these options."""
    from exdbsql.database.folder_settings import FolderSettings

    return FolderSettings(
        join=values["founders"] or None,
        advertise=values["advertise"] or None,
        certs=values["certs"] and str(values["certs"].absolute()),
        no_tls=values["no_tls"] or None,
    )
