"""Exports rows as SQL scripts before a joining node discards them.

A node may discard:

- changes made while it was detached, which :class:`~exdbsql.replication.detached.detachment.Detachment` tracks by row;
- detached changes made before a restart;
- all replicated rows, if it joins a different cluster;
- the rows of a LOCAL or DISTRIBUTED table that was altered in an unknown way during its absence.
"""

import logging
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Final

from exdbsql.cluster.host.attachment import refuse_another_cluster
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.ddl.node_local_rows import UNKNOWN_TABLE
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows, Fate
from exdbsql.replication.detached.local_changes import LocalChange, StreamedChanges, script_of
from exdbsql.schema import sqlstate as states
from exdbsql.schema.bound.dump_script import large_object_script
from exdbsql.schema.errors import ClusterError, Error, NotSupportedError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import atomic_write, make_folder, sync_file
from exdbsql.schema.lexer.stored_names import without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECT_PAGES, LARGE_OBJECTS
from exdbsql.schema.model.objects.table import TableKind

log = logging.getLogger("exdbsql.cluster")

_UNSYNCED_BYTES: Final = 4 << 20
"""One long sync of a large script would delay the syncs of the log."""

_OUTCOMES: Final[dict[Fate, str]] = {
    "kept": "may have been altered while this node was away, but has the same columns",
    "converted": "was altered in an unknown way while this node was away, and its columns were matched by name",
    "discarded": "was altered or recreated while this node was away, and its rows cannot be converted",
    "waiting": "gets its rows back only if this node attaches before it restarts",
}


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
    stores = [store for store in engine.tables.values() if store.kind is TableKind.REPLICATED and store.count()]
    rows = StreamedChanges(lambda: chain.from_iterable(map(_all_rows, stores)))
    objects = _save_large_objects(engine, folder)
    return write_script(folder, "rows", script_of(rows, engine.dictionary)) if stores else objects


def _save_large_objects(engine: Engine, folder: Path) -> Path | None:
    """Write a file for each database that has large objects. Return the last one."""
    metadata, pages = (engine.tables_by_id[one.id].rows_at() for one in (LARGE_OBJECTS, LARGE_OBJECT_PAGES))
    dictionary, used, path = engine.dictionary, {key[0] for key in metadata}, None
    for name in dictionary.databases:
        if (oid := dictionary.oid_of.database_key(name)) in used:
            script = large_object_script(dictionary.access, oid, metadata.values(), pages.values())
            path = write_script(folder, "large objects", script, f"database {name or engine.name!r}")
            log.warning("large objects are saved in %s", path)
    return path


def report_doubtful(folder: Path | None, definitions: Dictionary, doubtful: list[DoubtfulRows]) -> None:
    """Log node-local rows that have no exact conversion, and save those that change.

    Raises:
        OperationalError: the file cannot be written.
    """
    changing, path = [one for one in doubtful if one.fate != "kept"], None
    if changing and folder is not None:
        path = write_script(folder, "rows", _script_of_doubtful(changing, definitions), "LOCAL and DISTRIBUTED tables")
    for store, fate, writes, *_ in doubtful:
        where = "kept" if fate == "kept" else "not saved" if path is None else f"saved in {path}"
        name, count = without_prefixes(store.name) or store.definition.id, len(writes or ()) or store.count()
        log.warning("table %s %s: %d original %s rows are %s", name, _OUTCOMES[fate], count, store.kind.value, where)


def _script_of_doubtful(doubtful: list[DoubtfulRows], definitions: Dictionary) -> Iterator[str]:
    for store, _, writes, *_ in doubtful:
        for key, row in (writes or {}).items():
            if store.name == UNKNOWN_TABLE or (row is None and store.newest(key) is None):
                yield f"-- Table {store.name or store.definition.id!r}, key {key!r}: {row or 'deleted'!r}"
    yield from script_of(StreamedChanges(lambda: _doubtful_changes(doubtful)), definitions)


def _doubtful_changes(doubtful: list[DoubtfulRows]) -> Iterator[LocalChange]:
    for store, _, writes, *_ in doubtful:
        if writes is None:
            yield from _all_rows(store)
        elif store.name != UNKNOWN_TABLE:
            for key, row in writes.items():
                if row != (before := store.newest(key)):
                    yield LocalChange(store, key, before, row)


def _all_rows(store: StoredTable) -> Iterator[LocalChange]:
    return (LocalChange(store, key, None, row) for key, row in store.rows_at().items())


def write_script(folder: Path, what: str, statements: Iterable[str], tables: str = "replicated tables") -> Path:
    """Write statements to a new file of the folder; it is on the disk when this returns.

    Args:
        folder: made where there is none.
        what: they make again, and of which `tables`, for who reads the file.
        statements: of SQL.

    Raises:
        OperationalError: the file system refuses (58030).
    """
    moment = timestamp()
    try:
        make_folder(folder)
        path = _unused(folder, f"discarded-{what.replace(' ', '-')}-{moment}")
        head = f"-- The {what} of {tables} that this node discarded when it joined, {moment} UTC."
        write_durably(path, chain([head], statements))
    except OSError as error:
        raise OperationalError(
            f"the data to be discarded cannot be saved in {folder}: {error}",
            sqlstate=states.IO_ERROR,
            hint="nothing was discarded; free disk space or use another state_dir",
        ) from error
    return path


def report_losses(folder: Path, losses: list[str]) -> None:
    """Log the node-local data that damage has destroyed, and list it in a script, which the node's status shows."""
    comments = [f"-- {line}" for loss in losses for line in loss.splitlines()]
    path = write_script(folder, "damaged rows", comments, "LOCAL and DISTRIBUTED tables")
    log.error("%s; GATHER restores the DISTRIBUTED rows that other nodes have; see %s", "; ".join(losses), path)


def timestamp() -> str:
    """The present time in UTC, for the name of a script."""
    return time.strftime("%Y-%m-%dT%H%M%S", time.gmtime())


def write_durably(path: Path, lines: Iterable[str]) -> None:
    """Create or replace a private file atomically. Raises OSError."""
    make_folder(path.parent)
    with atomic_write(path, path.with_suffix(".tmp")) as file:
        unsynced = 0
        for line in lines:
            unsynced += file.write(f"{line}\n".encode(errors="surrogatepass"))  # a text may have half of a pair
            if unsynced >= _UNSYNCED_BYTES:
                unsynced = 0
                sync_file(file.fileno())


def saved_scripts(folder: Path | None) -> tuple[str, ...]:
    """The names of the scripts that the operator has not removed yet."""
    return () if folder is None else tuple(sorted(path.name for path in strict_paths.glob(folder, "discarded-*.sql")))


def _unused(folder: Path, name: str) -> Path:
    numbered = (folder / f"{name}{suffix}.sql" for suffix in _suffixes())
    for path in numbered:
        with suppress(FileExistsError):  # Nodes may share the folder.
            path.touch(0o600, exist_ok=False)
            break
    return path


def _suffixes() -> Iterator[str]:
    yield ""
    number = 1
    while True:
        number += 1
        yield f"-{number}"
