"""What the owner of a folder tells other processes, and which of them it admits."""

import os
from pathlib import Path
from typing import cast

from exdbsql.database.folder_settings import FolderSettings, configuring, differing
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.log.lock_file import LOCK_FILE
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.sharing.link import Message
from exdbsql.sharing.ownership import Host, Server


def folder_host(server: Server, folder: Path, settings: FolderSettings, variables: dict[str, str] | None) -> Host:
    """Record the options of an open folder, and return its host.

    Args:
        variables: those that configure it, or None if `connect` has opened it without a configuration. They may have
            secrets, which reach only other processes of the account.
    """
    database = server.database
    storage = cast(Storage, database.storage)
    lock, opened = storage.folder / LOCK_FILE, os.stat(storage.folder / LOCK_FILE)
    settings.record(folder)
    database.other_names = "exdb", folder.name  # `open` and `connect` give these, and either may come next.

    def admit(request: Message) -> None:
        if not _is_file(lock, opened):
            message = f"the folder {folder} was removed or replaced while process {os.getpid()} has it open"
            raise OperationalError(message, sqlstate=sqlstate.OBJECT_IN_USE, hint="Stop the processes that use it.")
        if request.get("is_server"):
            raise OperationalError(
                f"the database in {folder} is open already, in process {os.getpid()}",
                sqlstate=sqlstate.OBJECT_IN_USE,
                hint="Connect to the folder, or stop that process.",
            )
        given = FolderSettings.from_wire(request.get("settings", {}))
        if (error := given.contradiction(settings, folder)) is not None:
            raise error
        for name, text in request.get("variables", {}).items():
            if text != (variables or {}).get(name):  # The values may be secrets.
                raise differing(name, folder, "with another value of this variable, or none")
        if (given.schema, given.schema_file) not in ((None, None), (settings.schema, settings.schema_file)):
            from exdbsql.database.startup_schema import check_startup_schema

            check_startup_schema(given.schema or Path(given.schema_file or ""), database)

    def has_more(request: Message) -> bool:
        given, own = FolderSettings.from_wire(request.get("settings", {})), configuring(variables or {})
        is_whole = request.get("is_whole_archive") and not any(name.startswith("EXDBSQL_ARCHIVE_") for name in own)
        if is_whole and request["settings"]["archive"] != settings.to_wire().get("archive"):
            return True
        if settings.without_archive == "pause" != given.without_archive and terms["records_archive"]:
            return True
        # `connect` can give neither ports nor variables, and so removes none.
        return "variables" in request and (given.omits(settings) or not own.keys() <= request["variables"].keys())

    terms = {"name": database.name, "node_id": database.node_id, "is_durable": True}
    terms["records_archive"] = FolderSettings().completed(folder).archive is not None
    return Host(server, terms | {"settings": settings.to_wire(), "variables": variables}, admit, has_more)


def _is_file(path: Path, opened: os.stat_result) -> bool:
    try:
        return os.path.samestat(os.stat(path), opened)
    except FileNotFoundError, NotADirectoryError:
        return False
    except OSError:  # A fault of the disk is reported elsewhere.
        return True
