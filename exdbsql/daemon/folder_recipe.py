"""Opens a folder as the owner, for `open`, `connect` and a successor. Only `open` here loads the engine."""

import logging
import os
import time
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

from exdbsql.backup.information import ArchiveParams
from exdbsql.common.address import SharedName
from exdbsql.database.folder_settings import FolderSettings, configuring
from exdbsql.schema.memory.collector import paused_collections
from exdbsql.sharing.link import Message
from exdbsql.sharing.ownership import Host

log = logging.getLogger("exdbsql.server")


@dataclass(frozen=True, slots=True)
class FolderRecipe:
    """A :class:`~exdbsql.sharing.share.Recipe`.

    Attributes:
        variables: the environment that configures it. With None, a standalone database gets no configuration.
        is_takeover: whether `settings` are those of a former owner.
        working_directory: where the relative paths in `variables` begin.
        pending_schema: the text of the former owner's schema, if its node still needed it.
    """

    folder: Path
    settings: FolderSettings
    variables: dict[str, str] | None = None
    prefers_successor: bool = False
    is_takeover: bool = False
    working_directory: str = ""
    pending_schema: str | None = None

    @property
    def name(self) -> SharedName:
        """See `Recipe.name`."""
        return SharedName(str(self.folder), is_folder=True)

    @property
    def request(self) -> Message:
        """See `Recipe.request`."""
        if self.is_takeover:
            return {}
        request = {
            "settings": self.settings.to_wire(),
            "is_whole_archive": type(self.settings.archive) is ArchiveParams,
        }
        return request if self.variables is None else request | {"variables": configuring(self.variables)}

    def following(self, terms: Message) -> Self:
        """See `Recipe.following`."""
        settings = FolderSettings.from_wire(terms["settings"])
        if settings.without_archive == "pause" != self.settings.without_archive and terms["records_archive"]:
            settings = replace(settings, without_archive=None)  # This process has not asked for the pause.
        directory, schema = terms.get("working_directory", ""), terms.get("pending_schema")
        return type(self)(self.folder, settings, terms["variables"], True, True, directory, schema)

    def open(self) -> Host:
        """See `Recipe.open`."""
        settings = self.settings.completed(self.folder)
        if self.variables is None and settings.join is None:
            return _open_plainly(self.folder, settings)
        with paused_collections():
            from exdbsql.daemon.folder_start import FolderStart
            from exdbsql.daemon.node import Node

        variables = os.environ if self.variables is None else self.variables
        start = FolderStart(
            self.folder,
            self.settings,
            variables,
            is_embedded=True,
            working_directory=self.working_directory,
            former_schema=(self.pending_schema or "") if self.is_takeover else None,
        )
        config = start.config(time.sleep)
        options = {"schema": start.schema_text, "archive": start.archive(config), "is_embedded": True}
        node = Node(config, log.info, has_sql_port=start.options.has_sql_port, **options)
        try:
            node.start()
            node.await_listener()
            return start.host(node)
        except BaseException:
            node.stop()
            raise


def _open_plainly(folder: Path, settings: FolderSettings) -> Host:
    """This loads neither the configuration nor the service."""
    with paused_collections():
        from exdbsql.daemon.folder_host import folder_host
        from exdbsql.database.database import Database
        from exdbsql.database.folders import checked_folder
        from exdbsql.engine.durability.storage import Storage
        from exdbsql.sharing.embedded_server import EmbeddedServer

    storage = Storage.open(checked_folder(folder))
    database = Database(folder.name or str(folder), storage.engine, storage=storage)
    database.backups.schema = storage.schema
    try:
        database.finish_opening(settings.archive, settings.without_archive)
        return folder_host(EmbeddedServer(database), folder, settings, None)
    except BaseException:
        database.close()
        raise
