"""Replicated state other than commands: barriers, cluster stop, exchange verdicts, lock epochs and cluster settings.

Only log entries change this state, so it is identical on all nodes (R2).

- Barrier: a node enters with a log entry, possibly from several threads. All are released when every member has
  entered. A timeout is logged too, and log order decides whether it came before the release. A restart removes a node
  from the barrier. Removed members are not awaited.
- Stop: a node requests it with a log entry. When all nodes connected to the leader have done so, the leader appends the
  entry that stops the cluster. On durable nodes it stops only the requesting incarnations; later ones continue from the
  same log.
- Verdict: the first verdict for an operation decides (R11), and later proposals receive it as their result.
- Lock epochs: a REVOKE entry ends the earlier epochs of a node (:mod:`.lock_epochs`).
- Feature level: the highest activated level applies (cluster/features.py).
- Preferred leaders: the last list applies (cluster/host/placement.py). A node stays listed when it leaves, because it
  may return.
- Node IDs: see cluster/core/node_ids.py.
"""

from collections import defaultdict, deque
from collections.abc import Sequence
from typing import Any, Final

import msgpack

from exdbsql.cluster.core.entries import COMMAND, CONFIG, ENTRY_KINDS, FENCE, MEETING, REVOKE, VERDICT, Entry
from exdbsql.cluster.core.message_codec import configuration_from_wire
from exdbsql.cluster.core.node_ids import ASSIGN, IdRequest, NodeIds
from exdbsql.cluster.features import SUPPORTED_LEVEL
from exdbsql.cluster.replica.lock_epochs import EPOCH, Epoch
from exdbsql.schema.errors import ProtocolError

KEPT_VERDICTS: Final = 10_000
KEPT_SITE_VERDICTS: Final = 64
"""The gate marks the verdicts of a confined site with a third field. They displace only that site's earlier ones.

Its aborts of other nodes' operations count separately. Each must outlast the origin's proposal to commit (gate.py).
"""
CHECKED: Final = frozenset({MEETING, VERDICT, FENCE})
"""Kinds of the cluster's own entries that any node proposes, and whose content must be readable."""
BARRIER, BARRIER_EXIT, STOP, STOP_DONE = "barrier", "barrier exit", "stop", "stop done"
PREFER: Final = "prefer leader"

Call = tuple[int, int, int]
"""(node, incarnation, number) of a proposal that somebody waits for."""


def exit_of(number: int) -> bytes:
    """The entry data that withdraws the barrier call with this number."""
    return bytes(msgpack.packb([BARRIER_EXIT, number]))


def preference_of(node_ids: Sequence[int]) -> bytes:
    """The entry data that replaces the preferred leaders."""
    return bytes(msgpack.packb([PREFER, *node_ids]))


def assignment_of(request: IdRequest) -> bytes:
    """The entry data that assigns a node ID."""
    return bytes(msgpack.packb([ASSIGN, *request]))


def id_request_in(data: bytes) -> IdRequest | None:
    """The request of a MEETING that assigns a node ID, or None."""
    value = msgpack.unpackb(data)
    return IdRequest.read(value[1:]) if isinstance(value, list) and value[:1] == [ASSIGN] else None


def activation_of(level: int) -> bytes:
    """The entry data that activates a feature level.

    An older node must stop here if it replays this log from a disk. It would otherwise skip the entries that it cannot
    read, and save the wrong state in a checkpoint. A node of level 0 fails on a list of one element, and a node of level 1
    only on an empty list. Later nodes refuse every entry that they do not know.
    """
    return bytes(msgpack.packb([] if level == 2 else [f"feature level {level}"]))


_ACTIVATIONS: Final = {activation_of(level): level for level in range(1, SUPPORTED_LEVEL + 1)}


def level_activated_by(entry: Entry) -> int:
    """The feature level that an entry activates, or 0."""
    return _ACTIVATIONS.get(entry.data, 0) if entry.kind == MEETING else 0


def left_by(data: bytes) -> int:
    """The number of the barrier call that this MEETING withdraws, or 0."""
    value = msgpack.unpackb(data)
    return value[1] if isinstance(value, list) and value[:1] == [BARRIER_EXIT] else 0


def is_sound(kind: int, data: bytes) -> bool:
    """Whether a proposed MEETING, VERDICT or FENCE is well formed.

    A malformed one would stop every node that applies it.
    """
    try:
        value = msgpack.unpackb(data)
    except Exception:  # noqa: BLE001  msgpack raises several kinds
        return False
    if kind == MEETING and isinstance(value, list):
        is_exit = [type(v) for v in value] == [str, int] and value[0] == BARRIER_EXIT and value[1] > 0
        is_preference = value[:1] == [PREFER] and all(type(v) is int for v in value[1:])
        return bool(is_exit or is_preference or id_request_in(data) or data in _ACTIVATIONS)
    if kind == MEETING:
        return value in (BARRIER, STOP, STOP_DONE)
    if kind == FENCE:
        return type(value) is int and value >= 0
    return isinstance(value, list) and [type(v) for v in value] in ([str, bool], [str, bool, bool])


def check_entries(entries: tuple[Entry, ...]) -> None:
    """Raise ProtocolError if the leader sent a malformed internal entry."""
    for entry in entries:
        kind = entry.kind
        if kind == COMMAND:
            continue
        if kind == CONFIG:
            try:
                configuration_from_wire(msgpack.unpackb(entry.data))
            except (ValueError, TypeError) as error:  # msgpack's are among these
                raise ProtocolError(f"a list of members in the log cannot be read: {error}") from None
        elif kind == REVOKE and len(entry.data) != EPOCH.size:
            raise ProtocolError(f"a lock epoch in the log cannot be read: {entry.data!r:.40}")
        elif not 0 <= kind < len(ENTRY_KINDS) or (kind in CHECKED and not is_sound(kind, entry.data)):
            raise ProtocolError(f"an entry of the log cannot be read: kind {kind}, {entry.data!r:.40}")


class Agreements:
    """Barriers, stop requests, verdicts, lock epochs, cluster settings and node IDs, as of the applied index."""

    def __init__(self) -> None:
        self.inside: dict[tuple[int, int], list[int]] = {}
        """(Node, incarnation) -> numbers of its barrier entries. (An entry of an earlier incarnation may come late.)"""
        self.asked_to_stop: dict[int, tuple[int, int]] = {}
        self.stopped: dict[int, int] = {}
        """Node -> its last incarnation that a common stop has ended."""
        self.verdicts: dict[str, bool] = {}
        self._decided: defaultdict[tuple[int, ...], deque[str]] = defaultdict(deque)
        """The operations in log order: under (node, is the origin) for a confined site, and under () for other nodes."""
        self.first_epochs: dict[int, Epoch] = {}
        """Node -> its first lock epoch that has not ended."""
        self.feature_level = 0
        self.preferred_leaders: tuple[int, ...] = ()
        self.node_ids = NodeIds()

    def configure(self, entry: Entry) -> bool:
        """Apply a MEETING entry if it sets the preferred leaders or a feature level, and return whether it does."""
        value = msgpack.unpackb(entry.data)
        if isinstance(value, list) and value[:1] == [PREFER]:
            self.preferred_leaders = tuple(value[1:])
            return True
        level = level_activated_by(entry)
        self.feature_level = max(self.feature_level, level)
        return level > 0

    def enter(self, entry: Entry, members: frozenset[int]) -> list[Call]:
        """Apply a barrier or stop entry, and return the calls that it completes."""
        what = msgpack.unpackb(entry.data)
        if what == BARRIER:
            self.inside.setdefault((entry.node_id, entry.incarnation), []).append(entry.number)
            return self.release(members)
        if what not in (STOP, STOP_DONE):
            raise ProtocolError(f"the log needs a later version of exdbsql: {what!r:.40}")
        if what == STOP:
            self.asked_to_stop[entry.node_id] = (entry.incarnation, entry.number)
            return []
        asked, self.asked_to_stop = self.asked_to_stop, {}
        self.stopped |= {i: incarnation for i, (incarnation, _) in asked.items()}
        return [(i, *entered) for i, entered in sorted(asked.items())]

    def exit(self, entry: Entry) -> bool:
        """Withdraw a barrier call, and return whether it was still waiting."""
        caller = entry.node_id, entry.incarnation
        numbers, number = self.inside.get(caller, []), left_by(entry.data)
        if number not in numbers:
            return False
        numbers.remove(number)
        if not numbers:
            del self.inside[caller]
        return True

    def started_again(self, node_id: int, incarnation: int) -> None:
        """Remove the barrier calls of a node's earlier incarnations."""
        self.inside = {
            caller: numbers
            for caller, numbers in self.inside.items()
            if caller[0] != node_id or caller[1] == incarnation
        }

    def begins(self, node_id: int, incarnation: int) -> None:
        """An incarnation begins, and has asked for nothing yet."""
        self.started_again(node_id, incarnation)
        self.asked_to_stop.pop(node_id, None)

    def release(self, members: frozenset[int]) -> list[Call]:
        """Release the barrier if all members have entered, and return the released calls."""
        if not self.inside or not members <= {node_id for node_id, _ in self.inside}:
            return []
        released = [(*caller, n) for caller, numbers in sorted(self.inside.items()) for n in numbers]
        self.inside.clear()
        return released

    def is_waiting(self, call: Call) -> bool:
        """Whether this was entered, and is not over."""
        return call[2] in self.inside.get(call[:2], ()) or self.asked_to_stop.get(call[0]) == call[1:]

    def apply_verdict(self, entry: Entry) -> tuple[str, bool, bool]:
        """Apply a VERDICT entry. Return the operation, the verdict that counts, and whether this entry brought it."""
        operation, commit, *mark = msgpack.unpackb(entry.data)
        first = operation not in self.verdicts
        if first:
            self._record(
                operation, commit, *([entry.node_id, operation.startswith(f"{entry.node_id}-")] if mark else [])
            )
        return operation, self.verdicts[operation], first

    def _record(self, operation: str, commit: bool, *site: int) -> None:
        self.verdicts[operation], decided = commit, self._decided[site]
        decided.append(operation)
        if len(decided) > (KEPT_SITE_VERDICTS if site else KEPT_VERDICTS):
            del self.verdicts[decided.popleft()]

    def to_wire(self) -> list[Any]:
        """Encode the state for a snapshot. An active level comes first, so that a node of level 0 refuses it."""
        # A node of level 1 would read any number, and fails on a string.
        level = [str(self.feature_level) if self.feature_level > 1 else 1] if self.feature_level else []
        return [
            *level,
            [[*caller, numbers] for caller, numbers in sorted(self.inside.items())],
            [[i, *e] for i, e in sorted(self.asked_to_stop.items())],
            sorted(self.stopped.items()),
            [[name, self.verdicts[name], *site] for site, names in sorted(self._decided.items()) for name in names],
            *([node_id, *epoch] for node_id, epoch in sorted(self.first_epochs.items())),
            *([[PREFER, *self.preferred_leaders]] if self.preferred_leaders else []),
            *([[ASSIGN, *self.node_ids.assigned.items()]] if self.node_ids.assigned else []),
        ]

    @classmethod
    def from_wire(cls, wire: list[Any]) -> Agreements:
        """Decode the state from a snapshot."""
        made = cls()
        if isinstance(wire[0], (int, str)):
            made.feature_level, wire = int(wire[0]), wire[1:]
        if made.feature_level > SUPPORTED_LEVEL:
            raise ValueError(f"it needs feature level {made.feature_level}")
        made.inside = {(i, inc): list(numbers) for i, inc, numbers in wire[0]}
        made.asked_to_stop = {i: (inc, number) for i, inc, number in wire[1]}
        made.stopped = dict(wire[2])
        for verdict in wire[3]:
            made._record(*verdict)
        if wire[-1][:1] == [ASSIGN]:
            made.node_ids, wire = NodeIds(wire[-1][1:]), wire[:-1]
        if wire[-1][:1] == [PREFER]:
            made.preferred_leaders, wire = tuple(wire[-1][1:]), wire[:-1]
        made.first_epochs = {node_id: (term, serial) for node_id, term, serial in wire[4:]}
        return made
