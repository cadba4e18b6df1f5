"""The membership file, which stores a node's marker: its record of belonging to a cluster (single bootstrap, R8).

An in-memory node restarts without data. If it then founded a second cluster, the rows of the first would be lost
silently. Every member therefore stores the cluster's id and lineage, its own id, and the member list with its log
position. A node with a marker and no log recovers instead of founding. A clean stop of all members of an in-memory
cluster removes the file.

The file is JSON, so that an operator can inspect it. It is replaced atomically (write, sync, rename). An unreadable
file raises an error that names it, because a guess could create a second cluster.

After a node leaves, the file records that it is no longer a member but keeps the member list. Nodes that have left could
otherwise found a second cluster, from their configured lists or from the outdated list of another node.
"""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.messages import Watermark
from exdbsql.cluster.core.ready import Marker
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ClusterError
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.disk_sync import atomic_write, make_folder, sync_folder
from exdbsql.schema.files.faults import file_sqlstate

FORMAT: Final = 2
FORMER: Final = 1
"""Still read: without the term of the list, the list before it, the cluster's lineage, and whether nothing has been done yet."""


class MembershipFile:
    """The marker of one node in its state folder; the folder is made when the first marker is written.

    Raises:
        ClusterError: from any call, when the file system refuses or the content makes no sense; names the file.
    """

    def __init__(self, state_dir: Path | str, node_id: int) -> None:
        self.node_id = node_id
        self.path = Path(state_dir) / f"node-{node_id}.marker.json"

    def read(self) -> Marker | None:
        """The marker, or None where there is none, or where the node has left that cluster."""
        marker, has_left = self._read()
        return None if has_left else marker

    def read_left(self) -> Marker | None:
        """The marker of the cluster that this node has left, if it has left one."""
        marker, has_left = self._read()
        return marker if has_left else None

    def _read(self) -> tuple[Marker | None, bool]:
        try:
            text = self.path.read_text(encoding="utf-8")
        except FileNotFoundError:
            return None, False
        except (OSError, UnicodeDecodeError) as error:
            raise self._unusable(error) from error
        try:
            content = json.loads(text)
            node_id, marker = _decode(content)
        except (ValueError, TypeError, KeyError) as error:
            raise self._unusable(f"its content is invalid ({error})") from error
        if node_id != self.node_id:
            raise self._unusable(f"it belongs to node {node_id}, not node {self.node_id}")
        return marker, content.get("left") is True

    def leave(self) -> None:
        """Record that the node has left its cluster, keeping the members' addresses."""
        marker = self.read()
        if marker is not None:
            self.write(marker, has_left=True)

    def write(self, marker: Marker, *, has_left: bool = False) -> None:
        """Replace the marker, atomically and durably."""
        content: dict[str, object] = {
            "format": FORMAT,
            "cluster": f"{marker.cluster:016x}",
            "node_id": self.node_id,
            "left": has_left,
            "founding": marker.founding,
            "lineage": [f"{number:016x}" for number in marker.lineage],
            "term": marker.term,
            "log_index": marker.log_index,
            "members": [list(member) for member in marker.members],
            "outgoing": None if marker.outgoing is None else [list(member) for member in marker.outgoing],
        }
        if marker.watermarks:
            content["watermarks"] = [mark._asdict() for mark in marker.watermarks]
        if marker.backs_long_leases:
            content["backs_long_leases"] = True
        try:
            if not strict_paths.exists(self.path):
                make_folder(self.path.parent)
            with atomic_write(self.path, self.path.with_suffix(".new"), mode=0o666) as file:
                file.write(f"{json.dumps(content, indent=2)}\n".encode())
        except OSError as error:
            hint = "The file is stored in state_dir, which must be a folder that this process can write to."
            raise self._unusable(error, hint) from error

    def remove(self) -> None:
        """Forget the cluster; nothing happens where there is no marker."""
        try:
            self.path.unlink(missing_ok=True)
            if strict_paths.exists(self.path.parent):
                sync_folder(self.path.parent)
        except OSError as error:
            raise self._unusable(error) from error

    def _unusable(
        self,
        why: str | Exception,
        hint: str = "Restore the file, or remove it to discard this node's record of its membership.",
    ) -> ClusterError:
        state = file_sqlstate(why) if isinstance(why, OSError) else sqlstate.IO_ERROR
        return ClusterError(f"the membership file {self.path} cannot be used: {why}", sqlstate=state, hint=hint)


def _decode(content: object) -> tuple[int, Marker]:
    if not isinstance(content, dict) or content.get("format") not in (FORMER, FORMAT):
        raise ValueError(f"expected an object of format {FORMAT}")
    node_id, log_index = content["node_id"], content["log_index"]
    cluster = int(content["cluster"], 16)
    if type(node_id) is not int or type(log_index) is not int or not 0 < cluster < 2**64:
        raise ValueError("wrong cluster, node_id or log_index")
    marker = Marker(cluster, _members(content["members"]), log_index, backs_long_leases="backs_long_leases" in content)
    if content["format"] == FORMER:
        return node_id, marker
    term, founding, outgoing = content["term"], content["founding"], content["outgoing"]
    lineage = tuple(int(number, 16) for number in content["lineage"])
    if type(term) is not int or type(founding) is not bool or not all(0 <= number < 2**64 for number in lineage):
        raise ValueError("wrong term, founding or lineage")
    marks = tuple(Watermark(**mark) for mark in content.get("watermarks", ()))
    if not all(type(number) is int for mark in marks for number in mark):
        raise ValueError("wrong watermark")
    before = None if outgoing is None else _members(outgoing)
    return node_id, marker._replace(term=term, outgoing=before, lineage=lineage, founding=founding, watermarks=marks)


def _members(content: Iterable[Any]) -> tuple[Member, ...]:
    members = []
    for member_id, addr, rank in content:
        if type(member_id) is not int or not isinstance(addr, str) or type(rank) is not int or rank < 0:
            raise ValueError("wrong member")
        members.append(Member(member_id, addr, rank))
    return tuple(members)
