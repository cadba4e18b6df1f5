"""Exports rows as SQL scripts before a joining node discards them.

A node may discard:

- changes made while it was detached, which :class:`~exdbsql.replication.detachment.Detachment` tracks by row;
- detached changes made before a restart;
- all replicated rows, if it joins a different cluster;
- the rows of a LOCAL or DISTRIBUTED table that was altered in an unknown way during its absence.
"""

import time
from collections.abc import Iterable, Iterator
from pathlib import Path

from exdbsql.cluster.host.attachment import refuse_another_cluster
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.mvcc.atomic import copy_of
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.replication.local_changes import LocalChange, script_of
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.disk_sync import make_folder, sync_file, sync_folder
from exdbsql.schema.errors import ClusterError, Error, NotSupportedError, OperationalError
from exdbsql.schema.model.table import TableKind


class DiscardedRows:
    """The rows that one attach discards.

    Args:
        engine: the database.
        folder: where the rows are saved.
        discard: whether rows may be discarded. If False, an attach that would lose rows fails.

    Attributes:
        folder: None if nothing may be discarded.
        files: the scripts written.

    Raises:
        NotSupportedError: `discard` is set and there is no folder.
    """

    def __init__(self, engine: Engine, folder: Path | None, *, discard: bool) -> None:
        if discard and folder is None:
            raise NotSupportedError("discarding local changes needs a state_dir to save them to")
        self.folder = folder if discard else None
        self.files: list[Path] = []
        self._engine = engine

    def add(self, path: Path | None) -> None:
        """Record a saved file. None is ignored."""
        if path is not None:
            self.files.append(path)

    def save_former_changes(self) -> None:
        """Like :meth:`Detachment.end`, for detached changes made before a restart."""
        if self.folder is None:
            raise ClusterError(
                "attaching would lose changes to replicated tables that this node made before it was restarted",
                sqlstate=states.OBJECT_NOT_IN_PREREQUISITE_STATE,
                hint='ALTER CLUSTER ATTACH DISCARD LOCAL CHANGES (in Python, attach(on_local_changes="discard"))'
                " saves all replicated rows to a file first.",
            )
        self.add(save_replicated(self._engine, self.folder))

    def before_replacing(self, another_cluster: bool) -> None:
        """Prepare for the cluster's rows to replace this node's. Raises ClusterError if that is not allowed."""
        if another_cluster:
            refuse_another_cluster(self.folder is None)
            assert self.folder is not None
            self.add(save_replicated(self._engine, self.folder))

    def name_in(self, error: Error) -> None:
        """Add the saved files to the error of a failed attach."""
        lines = [f"the discarded data is saved in {path}" for path in self.files]
        error.detail = "\n".join([*([error.detail] if error.detail else []), *lines]) or None


def save_replicated(engine: Engine, folder: Path) -> Path | None:
    """Write all rows of replicated tables to a file; None where there are none.

    Raises:
        OperationalError: the file cannot be written.
    """
    stores = [store for store in engine.tables.values() if store.kind is TableKind.REPLICATED and store.rows]
    return save_rows(folder, stores) if stores else None


def save_rows(folder: Path, stores: Iterable[TableStore], tables: str = "replicated tables") -> Path:
    """Write all rows of these to a file; otherwise as `write_script`."""
    rows = (LocalChange(store, key, None, row) for store in stores for key, row in copy_of(store.rows).items())
    return write_script(folder, "rows", script_of(rows), tables)


def write_script(folder: Path, what: str, statements: Iterable[str], tables: str = "replicated tables") -> Path:
    """Write statements to a new file of the folder; it is on the disk when this returns.

    Args:
        folder: made where there is none.
        what: they make again, and of which `tables`, for who reads the file.
        statements: of SQL.

    Raises:
        OperationalError: the file system refuses (58030).
    """
    moment = time.strftime("%Y-%m-%dT%H%M%S", time.gmtime())
    try:
        make_folder(folder)
        path = _unused(folder, f"discarded-{what.replace(' ', '-')}-{moment}")
        path.touch(0o600, exist_ok=False)
        with path.open("w", encoding="utf-8", errors="surrogatepass") as file:  # a text may have half of a pair
            file.write(f"-- The {what} of {tables} that this node discarded when it joined, {moment} UTC.\n")
            file.writelines(f"{statement}\n" for statement in statements)
            file.flush()
            sync_file(file.fileno())
        sync_folder(folder)
    except OSError as error:
        raise OperationalError(
            f"the data to be discarded cannot be saved in {folder}: {error}",
            sqlstate=states.IO_ERROR,
            hint="nothing was discarded; free disk space or use another state_dir",
        ) from error
    return path


def _unused(folder: Path, name: str) -> Path:
    numbered = (folder / f"{name}{suffix}.sql" for suffix in _suffixes())
    return next(path for path in numbered if not path.exists())


def _suffixes() -> Iterator[str]:
    yield ""
    number = 1
    while True:
        number += 1
        yield f"-{number}"
