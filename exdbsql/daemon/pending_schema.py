"""Keeps a node's start-up schema until the node is first synchronised with its cluster.

Before that, each start begins with the schema that it is given. A start without one would be refused by the other
founders, or found the cluster without its tables and seed rows. An empty file in the folder marks that period. The text
may have passwords, so the owner only passes it to the attached processes, for a successor.
"""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, cast

from exdbsql.database.database import Database
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.database.startup_schema import read_startup_schema
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.sharing.link import Message

if TYPE_CHECKING:
    from exdbsql.replication.durability.node_storage import NodeStorage

_MARKER: Final = "schema-pending"


def is_pending(folder: Path) -> bool:
    """Whether the node in this folder still needs its schema."""
    return strict_paths.exists(folder / _MARKER)


def require_schema(folder: Path, given: FolderSettings) -> None:
    """Raise OperationalError if a start would lose the schema. One that gets `join` omits it on purpose."""
    if not (given.join or given.schema or given.schema_file) and is_pending(folder):
        raise OperationalError(
            f"the node in {folder} was created with a schema, and has not reached its cluster yet",
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint="Open it with that schema first, and start the other nodes.",
        )


def keep_pending(folder: Path, database: Database, source: str | Path | None, terms: Message) -> None:
    """Mark the folder and put the schema's text into `terms`, for as long as the node needs it."""
    if (replication := database.replication) is None:
        return

    def end() -> None:
        terms["pending_schema"] = None
        with suppress(OSError):  # The next start tries again.
            (folder / _MARKER).unlink(missing_ok=True)

    is_needed = cast("NodeStorage", database.storage).is_blank or is_pending(folder)
    if source and is_needed and (isinstance(source, str) or strict_paths.is_file(source)):  # A pipe is read only once.
        terms["pending_schema"] = read_startup_schema(source)
        with suppress(OSError):  # The node reports a disk that refuses writes.
            (folder / _MARKER).touch()
        replication.on_synchronised = end
        if not replication.has_synchronised:
            return
    end()
