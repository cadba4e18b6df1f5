"""Restores in-memory databases: a copy of the backup waits in the state directory until the database starts.

A cluster node loads the copy only once. It keeps no votes on disk, so a second start from the same state could vote
twice in one term (R6, diskless recovery). Its membership file shows that it has started before.
"""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from exdbsql.backup.file_format import BackupFile, open_backup
from exdbsql.backup.files import atomic_file, file_errors
from exdbsql.backup.initial_state import own_image, saved_state, whole_image
from exdbsql.cluster.core.ready import Saved
from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.image import load
from exdbsql.engine.log.wal import refuse_unfinished_restore
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import sync_folder

BACKUP: Final = "backup"
SETTINGS: Final = "restore.json"


def staged_folder(state_dir: Path, params: ClusterParams | None) -> Path:
    """The directory in which the copy waits."""
    return state_dir / ("restored" if params is None else f"restored-{params.nodeId}")


def stage(backup: BackupFile, folder: Path, cluster_id: int, node_id: int) -> None:
    """Fill that directory."""
    with atomic_file(folder / BACKUP) as write:
        for block in backup.blocks():
            write(block)
    with atomic_file(folder / SETTINGS) as write:
        write(json.dumps({"cluster_id": cluster_id, "node_id": node_id}).encode())


def read_settings(folder: Path) -> tuple[int, int] | None:
    """The cluster ID and the node ID of the waiting copy, or None if there is none."""
    refuse_unfinished_restore(folder)
    path = folder / SETTINGS
    if not os.path.exists(path):
        return None
    try:
        with file_errors(path):
            settings = json.loads(path.read_bytes())
        return int(settings["cluster_id"]), int(settings["node_id"])
    except (KeyError, TypeError, ValueError) as problem:
        raise OperationalError(f"{path} is damaged", sqlstate=sqlstate.DATA_CORRUPTED) from problem


@dataclass(slots=True)
class StagedBackup:
    """The backup that a starting database loads."""

    backup: BackupFile
    cluster_id: int
    node_id: int
    is_removed: bool = False

    def standalone_engine(
        self, memory_limit: int | None, debug: bool, settings: StorageSettings | None = None
    ) -> Engine:
        """Load everything into a new engine."""
        engine = Engine(Dictionary(), memory_limit=memory_limit, debug=debug, settings=settings)
        load(engine, whole_image(self.backup, self.node_id))
        engine.row_ids.follow(engine.tables.values())
        return engine

    def replicated_state(self, params: ClusterParams) -> Saved:
        """The state that the cluster node installs."""
        return saved_state(self.backup, params, self.cluster_id)

    def load_own_rows(self, engine: Engine) -> None:
        """Load the LOCAL and DISTRIBUTED rows, after the replicated state."""
        load(engine, own_image(self.backup, self.node_id))

    def remove(self) -> None:
        """Delete the copy once the cluster has formed. Further calls do nothing."""
        if not self.is_removed:
            self.is_removed = True
            folder = Path(self.backup.path).parent
            with suppress(OSError):  # a copy that reappeared after a crash would prevent the next start
                (folder / SETTINGS).unlink()
                sync_folder(folder)
            shutil.rmtree(folder, ignore_errors=True)


@contextmanager
def open_staged(state_dir: Path, params: ClusterParams | None) -> Iterator[StagedBackup | None]:
    """Open the waiting backup, if there is one."""
    folder = staged_folder(state_dir, params)
    settings = read_settings(folder)
    if settings is None:
        yield None
        return
    if params is not None and strict_paths.exists(MembershipFile(state_dir, params.nodeId).path):
        raise OperationalError(
            f"node {params.nodeId} was restored in memory, but stopped before its cluster had formed",
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            hint=f"Restore all nodes again. To join the others without this node's own rows, remove {folder}.",
        )
    with open_backup(folder / BACKUP) as backup:
        yield StagedBackup(backup, *settings)
