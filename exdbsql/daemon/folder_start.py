"""Turns the options of a folder into the configuration of its node, for `exdbsql.open` and ``serve DIR`` alike."""

import os
from collections.abc import Callable, Mapping
from dataclasses import fields, replace
from pathlib import Path
from typing import Final

from exdbsql.backup.information import ArchiveParams
from exdbsql.common.address import DEFAULT_SQL_PORT, Address
from exdbsql.daemon.config import NodeConfig
from exdbsql.daemon.folder_host import folder_host
from exdbsql.daemon.folder_options import FolderOptions
from exdbsql.daemon.identity import stored_identity
from exdbsql.daemon.ignored_data import refuse_ignored_data
from exdbsql.daemon.join import JoiningNode
from exdbsql.daemon.node import Node
from exdbsql.daemon.pending_schema import is_pending, keep_pending, require_schema
from exdbsql.daemon.ports import LOOPBACK
from exdbsql.database.folder_settings import FolderSettings, configuring
from exdbsql.database.folders import checked_folder
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.local_paths import local_path
from exdbsql.sharing.ownership import Host

_CONFIGURATIONS: Final = ("node*.toml", "deployment.json")
_PORT_VARIABLES: Final = ("EXDBSQL_SQL_LISTEN", "EXDBSQL_HTTP_")


class FolderStart:
    """One start of a folder. Options override variables, which override the recorded options.

    The constructor and `config` raise InterfaceError if an option or a variable is invalid, or if the folder is of
    another kind. The constructor also raises the error of `pending_schema.require_schema`. They write nothing.

    Args:
        former_schema: at a takeover, the former owner's pending schema or "". A takeover loads no other schema, because
            the file may have changed. The one in `settings` only tells which processes agree with the owner.

    Attributes:
        folder: the resolved path.
        schema_text: the start-up schema, unless the configuration names its file.
    """

    def __init__(
        self,
        folder: Path,
        settings: FolderSettings,
        environment: Mapping[str, str],
        *,
        is_embedded: bool,
        working_directory: str = "",
        former_schema: str | None = None,
    ) -> None:
        join = settings.join  # `connect` gives none, even if a variable has one.
        self._given = settings.with_variables(environment)
        settings = self._settings = self._given.completed(local_path("DIR", folder).expanduser().resolve())
        self.folder = _node_directory(folder) if settings.is_node else _data_directory(folder)
        if former_schema is None:
            require_schema(self.folder, replace(self._given, join=join))
            self.schema_text, schema_file = settings.schema, settings.schema_file
        else:
            self.schema_text, schema_file = former_schema if is_pending(self.folder) else None, None
        self.options = FolderOptions(
            self.folder,
            settings.listen,
            settings.port,
            Path(schema_file) if schema_file else None,
            os.fspath(settings.archive.url) if settings.archive else None,
            settings.without_archive,
            settings.http,
            is_embedded,
            environment,
            Path(working_directory),
        )
        self._node = JoiningNode(self.options, settings) if settings.is_node else None

    def config(self, pause: Callable[[float], object]) -> NodeConfig:
        """A cluster node first waits for its address and its ID. `pause` gets seconds."""
        if self._node is not None:
            return self._node.wait_for_config(pause)
        values = self.options.values(refused=("EXDBSQL_CLUSTER_",), reason="needs --join or EXDBSQL_CLUSTER_JOIN")
        self.options.choose_sql_address(values["sql"], Address(LOOPBACK, DEFAULT_SQL_PORT))
        return self.options.checked(values)

    @property
    def may_get_another_id(self) -> bool:
        """Whether the last configuration has only guessed the node's ID."""
        return self._node is not None and self._node.is_provisional and not stored_identity(self.folder)

    def archive(self, config: NodeConfig) -> ArchiveParams | None:
        """The archive, with each field from the option, a variable or the record."""
        if config.archive is None or (completed := self._settings.archive) is None:
            return None
        configured, given = config.archive.parameters(config.resolve), self._given.archive
        chosen = [
            one.name
            for one in fields(completed)[1:]
            if getattr(given if one.name in config.archive.model_fields_set else completed, one.name, one.default)
            != one.default
        ]
        return replace(configured, **{name: getattr(completed, name) for name in chosen})

    def host(self, node: Node) -> Host:
        """Record the options of a node that has started, and describe it to other processes."""
        settings = replace(self._settings, archive=self.archive(node.config))
        variables = configuring(self.options.environment)
        if not self.options.is_embedded:  # Who stops a server closes its ports, also if a successor follows.
            settings = replace(settings, listen=None, port=None)
            variables = {name: text for name, text in variables.items() if not name.startswith(_PORT_VARIABLES)}
        host = folder_host(node, self.folder, settings, variables)
        host.terms["working_directory"] = str(self.options.working_directory.absolute())
        keep_pending(self.folder, node.database, self.schema_text or self.options.schema, host.terms)
        return host


def _node_directory(folder: Path) -> Path:
    path = local_path("DIR", folder).expanduser().resolve()
    if any(
        strict_paths.glob(path, "*.checkpoint")
    ):  # The check of the opening would come only after the wait for an ID.
        refuse_ignored_data(path, 0, is_disk=True, is_named=True)
    return path if _has_node(path) and not _has_configuration(path) else _data_directory(folder)


def _has_node(folder: Path) -> bool:
    return any(strict_paths.glob(folder, "node-*.marker.json")) or any(strict_paths.glob(folder, "node-[0-9]*/"))


def _has_configuration(folder: Path) -> bool:
    return any(any(strict_paths.glob(folder, pattern)) for pattern in _CONFIGURATIONS)


def _data_directory(folder: Path) -> Path:
    if _has_configuration(folder) or _has_node(folder) or _is_node_storage(folder.resolve()):
        raise InterfaceError(
            f"directory {str(folder)!r} belongs to a configured node",
            hint="Start the node with its --join or EXDBSQL_CLUSTER_JOIN, or its configuration: exdbsql serve -c FILE",
        )
    try:
        return checked_folder(folder)
    except InterfaceError as error:
        error.hint = (
            f"To use a configuration file, run: exdbsql serve -c {folder}"
            if strict_paths.is_file(folder)
            else "Give a new or empty directory, such as ./data, or one that holds a database."
        )
        raise


def _is_node_storage(folder: Path) -> bool:
    return os.path.exists(f"{folder}.marker.json")
