"""Refuses a configuration under which a server would ignore the database in its state directory, and start empty.

The place of the data depends on `is_disk`, on ``[cluster]`` and on `nodeId`. A server that finds its own data starts,
whatever else the directory holds. Several nodes may share a directory, so the data of another node counts only if it
is the only such data and that node is not running.
"""

import os
import re
from contextlib import suppress
from pathlib import Path

from exdbsql.backup.in_memory import SETTINGS
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.engine.log.lock_file import is_locked
from exdbsql.engine.log.wal import GAP, LogReader
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.types.codec import unpack


def refuse_ignored_data(folder: Path, node_id: int | None, *, is_disk: bool, is_named: bool) -> None:
    """Raise OperationalError (55000), which names the setting to correct. Nothing is written.

    Args:
        folder: the state directory.
        node_id: None without ``[cluster]``.
        is_disk: the setting.
        is_named: whether `state_dir` is set. Otherwise the directory is the default one.
    """
    found = None
    with suppress(OSError):  # opening the database reports it
        if _has_checkpoint(folder) and os.path.exists(f"{folder.resolve()}.marker.json"):
            found = (
                f"state_dir is {folder}, the data directory of a node",
                f"Set state_dir to {folder.resolve().parent}.",
            )
        elif node_id is None:
            found = _ignored_by_standalone(folder, is_disk, is_named)
        else:
            found = _ignored_by_node(folder, node_id, is_disk)
    if found is not None:
        problem, hint = found
        raise OperationalError(
            problem,
            sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
            detail="The server would ignore that data, and start with an empty database.",
            hint=f"{hint} For a new database, choose another state_dir.",
        )


def _ignored_by_standalone(folder: Path, is_disk: bool, is_named: bool) -> tuple[str, str] | None:
    is_durable, is_restored = _has_checkpoint(folder), _is_staged(folder / "restored")
    finds_own_data = is_durable if is_disk else is_restored and is_named
    if finds_own_data:
        return None
    if is_durable:
        return _needs_disk(folder)
    if not (is_disk or is_named):  # Only a durable database can be meant for an in-memory server without a state_dir.
        return None
    if is_restored:
        return _needs_memory(folder / "restored")
    for node_id, path in _nodes_in(folder).items():
        return (
            f"{path} holds the data of cluster node {node_id}, but the configuration has no [cluster] section",
            f"Add [cluster] with nodeId = {node_id}.",
        )
    return None


def _ignored_by_node(folder: Path, node_id: int, is_disk: bool) -> tuple[str, str] | None:
    durable, restored = folder / f"node-{node_id}", folder / f"restored-{node_id}"
    if not is_disk and _has_checkpoint(durable):
        return _needs_disk(durable)
    if _has_joined(folder, node_id) or (not is_disk and _is_staged(restored)):
        return None
    if _is_staged(restored):
        return _needs_memory(restored)
    if _has_checkpoint(folder) or _is_staged(folder / "restored"):
        return (
            f"{folder} holds a standalone database, but the server is configured as a node ([cluster] or --join)",
            "Serve it without a cluster. To make it one, run exdbsql backup, and exdbsql restore with --join or -c.",
        )
    others = {
        other: path
        for other, path in _nodes_in(folder).items()
        if other != node_id and _is_staged(path) != _has_joined(folder, other)  # With both, it runs in memory.
    }
    if len(others) == 1 and not strict_paths.exists(durable):
        ((other, path),) = others.items()
        if not is_locked(path):
            return (
                f"{path} holds the data of node {other}, but nodeId is {node_id}",
                f"Set nodeId = {other}. If both nodes share this state_dir, create the directory {durable}.",
            )
    return None


def _needs_disk(path: Path) -> tuple[str, str]:
    return f"{path} holds a durable database, but is_disk is not true", "Set is_disk = true under [database]."


def _needs_memory(path: Path) -> tuple[str, str]:
    return (
        f"{path} holds a backup that was restored for an in-memory database, but is_disk is true",
        "Set is_disk = false under [database], or restore again with this configuration.",
    )


def _nodes_in(folder: Path) -> dict[int, Path]:
    """The directories with the data of a node, by its ID."""
    names = (
        (re.fullmatch(r"(?:node|restored)-(\d+)", path.name, re.ASCII), path)
        for path in sorted(strict_paths.glob(folder, "*-*"))
    )
    return {int(name[1]): path for name, path in names if name and (_has_checkpoint(path) or _is_staged(path))}


def _has_checkpoint(folder: Path) -> bool:
    return any(strict_paths.glob(folder, "[0-9]*.checkpoint"))


def _is_staged(folder: Path) -> bool:
    return strict_paths.exists(folder / SETTINGS)


def _has_joined(folder: Path, node_id: int) -> bool:
    """Whether a node has a cluster's state. One that was restored, or has only run detached, has no membership file."""
    if strict_paths.exists(MembershipFile(folder, node_id).path):
        return True
    if not _has_checkpoint(data := folder / f"node-{node_id}"):
        return False
    try:
        records = LogReader(data).checkpoint()
        head, following = next(records, GAP), next(records, GAP)
        return GAP in (head, following) or bool(unpack(head)[3]) or unpack(following)[0] == "state"
    except Error, LookupError:  # damaged files may have held anything
        return True
