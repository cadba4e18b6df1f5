"""Writes data directories from a backup, without loading its rows."""

import hashlib
import logging
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from exdbsql.backup.encryption import Keys
from exdbsql.backup.file_format import BackupFile, Manifest, open_backup
from exdbsql.backup.files import file_errors
from exdbsql.backup.in_memory import stage, staged_folder
from exdbsql.backup.information import Place, Progress
from exdbsql.backup.initial_state import marker_of, node_checkpoint, standalone_checkpoint
from exdbsql.backup.left_out_rows import nodes_with_other_rows, rows_of
from exdbsql.cluster.parameters import ClusterParams, ModeMask
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.engine.log.wal import FORMAT, NODE_FORMAT, RESTORING, WriteAheadLog, refuse_unfinished_restore
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.schema.ddl.files import canonical
from exdbsql.schema.errors import InvalidParameterError, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import make_folder, sync_folder
from exdbsql.schema.files.volumes import VOLUME_ENTRIES
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE

log = logging.getLogger("exdbsql.backup")


@dataclass(frozen=True, slots=True)
class Destination:
    """A database to create, described by the arguments with which it will be opened.

    With `is_first_node`, it owns the whole `state_dir`, and also gets the membership file, which tells it its ID.
    """

    state_dir: Path
    schema: Dictionary | None = None
    params: ClusterParams | None = None
    is_disk: bool = True
    is_first_node: bool = False

    @property
    def folder(self) -> Path:
        """The directory that receives the data."""
        if not self.is_disk:
            return staged_folder(self.state_dir, self.params)
        return self.state_dir if self.params is None else self.state_dir / f"node-{self.params.nodeId}"


def restore_backup(
    path: Place,
    destinations: Sequence[Destination],
    token: str,
    node: int | None,
    progress: Progress | None,
    keys: Keys | None = None,
    state_id: bytes = b"",
    *,
    allow_partial: bool = False,
) -> Manifest:
    """Create the destinations, and remove them after an error. See :func:`exdbsql.restore`.

    `state_id` identifies the replicated state in place of the file's digest, if each node has made its own file.
    """
    for destination in destinations:
        check_destination(destination, token, node)
    with open_backup(path, progress, keys) as backup, ExitStack() as folders:
        info, backup.digest = backup.manifest.info, state_id or backup.digest
        if node is not None and node not in info.nodes:
            known = ", ".join(map(str, info.nodes))
            raise InvalidParameterError(f"the backup has no rows of node {node}", hint=f"It has these nodes: {known}.")
        if node is None and not allow_partial:
            _require_all_rows(backup, destinations)
        for destination in destinations:
            folders.enter_context(_new_folder(destination.folder))
            _write(backup, destination, token, info.node_id if node is None else node)
    return backup.manifest


def restored_nodes(destinations: Sequence[Destination], default: int) -> set[int] | None:
    """The nodes whose rows the new database gets, here or on other machines. A standalone one gets those of `default`.

    The result is None for sites alone, because their restore replaces no other node.
    """
    if all(one.params is not None and one.params.hub_only for one in destinations):
        return None
    return {node for one in destinations for node in (range(len(one.params.nodes)) if one.params else [default])}


def incomplete_restore(problem: str, *, suggests_node: bool = False) -> OperationalError:
    """The error for a restore that would lack node-local rows, or get those of another moment."""
    hint = "To accept that, give --allow-partial, or allow_partial=True in Python."
    if suggests_node:
        hint += " To choose the node whose rows a standalone database gets, give --node, or node in Python."
    return OperationalError(problem, sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE, hint=hint)


def _require_all_rows(backup: BackupFile, destinations: Sequence[Destination]) -> None:
    info, is_standalone = backup.manifest.info, destinations[0].params is None
    missing, kept = set(info.missing_nodes), restored_nodes(destinations, info.node_id)
    if kept is None:
        missing &= {one.params.nodeId for one in destinations if one.params}
    if missing:
        raise incomplete_restore(f"the backup lacks the {rows_of(missing)}", suggests_node=is_standalone)
    if kept and (others := nodes_with_other_rows(backup, kept, backup.manifest.dictionary.tables.values())):
        raise incomplete_restore(f"the restore would leave out {rows_of(others)}", suggests_node=is_standalone)


def warn_of_unused_data(state_dir: Path, params: ClusterParams, *, is_disk: bool) -> None:
    """Log if a node without a cluster ignores data that may have been restored for it in the wrong form."""
    with suppress(OSError):
        if strict_paths.exists(MembershipFile(state_dir, params.nodeId).path):
            return
        advice = "to start a cluster from a backup, run exdbsql restore FILE -c with this node's configuration"
        if any(strict_paths.glob(state_dir, "*.checkpoint")):
            log.warning("this node ignores the standalone database in %s; %s", state_dir, advice)
        elif strict_paths.exists(other := Destination(state_dir, None, params, not is_disk).folder):
            log.warning("this node ignores %s, which was written for another value of is_disk; %s", other, advice)


def check_destination(destination: Destination, token: str, node: int | None) -> None:
    """Raise the errors that do not depend on the backup."""
    params = destination.params
    _require_empty(destination.state_dir if destination.is_first_node else destination.folder)
    if params is None:
        return
    if not isinstance(token, str) or not token:
        raise InvalidParameterError("token: restoring a cluster needs a new text that is the same on all nodes")
    if node is not None:
        raise InvalidParameterError("node: each member of a cluster receives its own rows")
    if params.mode_mask & ModeMask.START_DETACHED:
        raise InvalidParameterError("a restored node cannot start detached")
    marker = MembershipFile(destination.state_dir, params.nodeId).path
    with file_errors(marker):
        if strict_paths.exists(marker):
            raise _occupied(f"{marker} exists, so node {params.nodeId} belongs to a cluster")


def _require_empty(folder: Path) -> None:
    with file_errors(folder):
        refuse_unfinished_restore(folder)
        if strict_paths.exists(folder) and _contents(folder):
            raise _occupied(f"directory {folder} is not empty")


def _contents(folder: Path) -> list[Path]:
    return [path for path in folder.iterdir() if path.name not in VOLUME_ENTRIES]


def _occupied(message: str) -> OperationalError:
    hint = "A restore never overwrites data. Use an empty or new directory."
    return OperationalError(message, sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE, hint=hint)


@contextmanager
def _new_folder(folder: Path) -> Iterator[None]:
    """Mark a directory as incomplete while the block fills it. It may be a mount point, so it is not renamed."""
    marker = folder / RESTORING
    with file_errors(folder):
        _require_empty(folder)
        is_new = not strict_paths.exists(folder)
        make_folder(folder)
        marker.touch(0o600, exist_ok=False)
        if _contents(folder) != [marker]:  # a database was opened there meanwhile
            marker.unlink()
            raise _occupied(f"directory {folder} is not empty")
        try:
            sync_folder(folder)
            yield
            marker.unlink()
            sync_folder(folder)
        except BaseException:
            with suppress(OSError):
                _empty(folder)
                if is_new:
                    folder.rmdir()
            raise


def _empty(folder: Path) -> None:
    """Remove the files of a failed restore. The marker is on disk until the others are gone."""
    marker = folder / RESTORING
    marker.touch(0o600)
    sync_folder(folder)
    for path in _contents(folder):
        if path != marker:
            path.unlink()
    sync_folder(folder)
    marker.unlink()


def _write(backup: BackupFile, destination: Destination, token: str, node: int) -> None:
    params, folder = destination.params, destination.folder
    cluster_id = 0 if params is None else _cluster_id(backup, params, token)
    if not destination.is_disk:
        stage(backup, folder, cluster_id, node if params is None else params.nodeId)
    elif params is None:
        _write_checkpoint(folder, FORMAT, standalone_checkpoint(backup, node, destination.schema))
    else:
        schema = canonical(destination.schema or new_dictionary())
        _write_checkpoint(folder, NODE_FORMAT, node_checkpoint(backup, params, schema, cluster_id))
        if destination.is_first_node:
            MembershipFile(destination.state_dir, params.nodeId).write(marker_of(params, cluster_id))


def _cluster_id(backup: BackupFile, params: ClusterParams, token: str) -> int:
    """Nodes get the same ID only if they start from the same rows and ranks, in the same restore."""
    facts = repr((backup.digest, [node.qrank for node in params.nodes], token))
    return int.from_bytes(hashlib.sha256(facts.encode()).digest()[:8]) or 1


def _write_checkpoint(folder: Path, format_version: int, records: Iterable[bytes]) -> None:
    with ExitStack() as stack:
        log = WriteAheadLog(folder, format_version, is_restoring=True)
        stack.callback(log.close)
        log.begin_first_segment()
        file = log.begin_segment()
        stack.callback(file.abandon)
        for record in records:
            file.write(record)
        file.finish()
