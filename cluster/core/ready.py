"""The output of a replica: one :class:`Ready` per turn, with the state to save, messages, outcomes and events.

The host processes the fields in order: write the marker, save, remove the marker, send, report. This order ensures that
no reply is sent before the state it depends on is durable, and that a crash cannot undo a reported outcome.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.entries import Entry
from exdbsql.cluster.core.lineage import Lineage
from exdbsql.cluster.core.messages import Message, Watermark
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

OutcomeMark = tuple[int, int]
"""An applied index and the hash of the outcomes up to it (cluster/replica/outcomes.py)."""


class Marker(NamedTuple):
    """What every member keeps in its state folder (R8), durable or not."""

    cluster: int
    """The cluster's id, a random 64-bit number."""
    members: tuple[Member, ...]
    log_index: int = 0
    """Log index of that member list; 0 for the one that the cluster was founded with."""
    term: int = 0
    """Term of that list; 0 also in a marker of format 1."""
    outgoing: tuple[Member, ...] | None = None
    """The list before, while a change is under way."""
    lineage: Lineage = ()
    """Where the cluster comes from; see lineage.py."""
    founding: bool = False
    """Agreed to found this cluster, and has done nothing in it: no vote, no acknowledgement, no entry."""
    watermarks: tuple[Watermark, ...] = ()
    """What the disks of the nodes are known to have held; see watermarks.py."""
    backs_long_leases: bool = False
    """The node may have made a promise for a long lease; see leases.py."""

    @property
    def configuration(self) -> Configuration:
        """The list with its place in the log."""
        return Configuration(self.log_index, self.members, self.outgoing, self.term)


class SnapshotData(NamedTuple):
    """The whole replicated state at one place of the log."""

    log_index: int
    term: int
    configuration: Configuration
    chunks: Iterable[bytes]
    """Read once, in order: a disk need not have all of them in memory."""


class Save(NamedTuple):
    """What a durable node writes, and syncs once, before it sends anything. Memory-only nodes get none.

    `entries` replace everything in the saved log from `first_index` on.
    """

    term: int
    voted_for: int
    voted_incarnation: int
    first_index: int
    entries: tuple[Entry, ...]
    snapshot: SnapshotData | None
    """When given: the saved log up to its index may go."""
    committed: int = 0
    """Up to there the log is known to be committed. A save may bring nothing but that: it promises nothing then, and need not
    be synced."""
    cluster: int = 0
    """The id of the cluster that the log belongs to."""
    outcomes: OutcomeMark | None = None
    """What a replay must reach. None keeps the mark of an earlier save."""


class Checkpoint(NamedTuple):
    """The replicated state at one log position, written incrementally. Once complete, it replaces earlier saves."""

    log_index: int
    term: int
    configuration: Configuration
    pieces: Iterator[bytes]
    """What `SnapshotData.chunks` will be; made one after the other, and not disturbed by what is applied meanwhile."""
    save: Save
    """Term, vote, and all of the log behind `log_index`. Later saves count on top of it."""


class Saved(NamedTuple):
    """What a durable node reads when it starts again."""

    term: int
    voted_for: int
    voted_incarnation: int
    snapshot: SnapshotData | None
    entries: tuple[Entry, ...]
    """The log behind the snapshot (or from index 1)."""
    committed: int = 0
    """What the last save said of it: the replica applies the log up to there while it is made, with or without the others."""
    cluster: int = 0
    """The same for the cluster's id; 0: the marker says it."""
    outcomes: OutcomeMark | None = None
    spooled: Iterable[bytes] = ()
    """The commands for which `entries` has placeholders (:mod:`exdbsql.cluster.replica.long_log`)."""
    has_lost_state: bool = False
    """The chunks of `snapshot` are damaged, so the node needs another one (R20)."""
    has_lost_saves: bool = False
    """The saves after these are damaged, so the node recovers under R6 (d)."""


class PhaseChanged(NamedTuple):
    """waiting → (founded | asking → recovering) → normal; left, halted or stopped at the end."""

    phase: str


class Founded(NamedTuple):
    """A cluster was founded with this node (R8)."""

    cluster: int
    anew: bool
    """The members were those of an earlier cluster whose state nobody held any more."""


class LeaderChanged(NamedTuple):
    leader: int | None
    """None while there is none that this node knows of."""
    term: int


class QuorumChanged(NamedTuple):
    has_quorum: bool


class MembersChanged(NamedTuple):
    """The member list, or an address in it, changed; connect to whom `Replica.peers()` now names."""

    members: tuple[Member, ...]


class PresenceChanged(NamedTuple):
    """A member (not this node) was connected or disconnected: the notification callback's 0 and 1."""

    member: Member
    present: bool


class VerdictReached(NamedTuple):
    """The first verdict for an operation was applied here (R11)."""

    operation: str
    commit: bool


class Refused(NamedTuple):
    """The cluster does not take this node: "duplicate" (the id is taken), "full" (it has too many members), "cluster"
    (another cluster's id), "removed" (it was taken off the list), "snapshot" (the state could not be taken).
    """

    reason: str
    text: str


class Diverged(NamedTuple):
    """R5: a leader's history contradicts what this node knows to be committed. It stopped and keeps its data."""

    text: str


class OutcomesDiffer(NamedTuple):
    """R2: entries have had other outcomes elsewhere or before. The node must not serve, and it may have halted."""

    reason: str
    remedy: str


class HealthChanged(NamedTuple):
    """The leader's diagnoses of the members have changed (R19)."""


class Blocked(NamedTuple):
    """R20: damage keeps the node from applying the log until it has received a snapshot."""

    reason: str


class Repaired(NamedTuple):
    """R20: a damaged node has installed a snapshot."""

    log_index: int


class RepairPostponed(NamedTuple):
    """R20: a damaged node could not store a snapshot."""

    reason: str


class Stopped(NamedTuple):
    """All active nodes have asked to stop, and everyone here has heard of it: the host may close everything."""


class Left(NamedTuple):
    """This node is off the member list, as it asked: the host may close its connections."""


Event = (
    PhaseChanged
    | Founded
    | LeaderChanged
    | QuorumChanged
    | MembersChanged
    | PresenceChanged
    | VerdictReached
    | Refused
    | Diverged
    | OutcomesDiffer
    | HealthChanged
    | Blocked
    | Repaired
    | RepairPostponed
    | Stopped
    | Left
)


@lazy_dataclass(eq=False)
class Ready:
    """One turn's work for the host, in this order.

    Attributes:
        marker: write it (synced) before anything else.
        save: for durable nodes; afterwards call `Replica.saved(save)`.
        remove_marker: a cluster without disks ended in good order, or this node left: erase what was saved, then remove
            the marker. A node that left keeps it as `ReplicaConfig.left_marker`.
        messages: (receiver, message). A receiver that is not connected: drop it. Pieces of a snapshot go over the
            connection for bulk data. Messages to one receiver should keep their order, but need not.
        outcomes: (number that `submit` gave, result): what `StateMachine.apply` returned on this node for a command, or
            the error by which it surely was not and never will be carried out.
        events: what changed, in order.
    """

    marker: Marker | None
    save: Save | None
    remove_marker: bool
    messages: list[tuple[int, Message]]
    outcomes: list[tuple[int, object]]
    events: list[Event]
