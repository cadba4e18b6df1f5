"""Consensus messages: named tuples of plain values, encoded and validated by :mod:`.message_codec`.

1. Every message except :class:`Hello` and :class:`Found` starts with the cluster id. A node drops messages of other
   clusters.
2. Diskless recovery (R6) needs each of these tags. An answer echoes the asker's incarnation. A vote carries the voter's
   incarnation and recovering flag, and the candidate's incarnation. A confirmation carries the term, the request number
   and both incarnations.
3. Cluster ids and incarnations are random numbers of up to 64 bits; 0 means none. Terms and log indexes start at 1.

Messages that carry log entries are in :mod:`.entries`.
"""

from typing import Final, NamedTuple

from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.entries import Append, AppendReply, GuardedAppend, Propose
from exdbsql.cluster.core.lineage import Lineage

MAX_NUMBER: Final = 2**60
"""Terms and log indexes above this are nobody's: one more of them would still have to fit into a message."""


class Hello(NamedTuple):
    """A node's state, sent on connection and repeatedly while the node is in no cluster (R8)."""

    incarnation: int
    cluster: int
    """The cluster it is, or by its marker was, a member of; 0 for none."""
    phase: str
    """waiting, founded, asking, recovering, normal, left or halted."""
    member: Member
    """The sender itself."""
    members: tuple[Member, ...]
    """The list that the node was started with."""
    configuration: Configuration
    """The newest member list of its cluster that it knows, or that its marker tells; empty where it knows none. A
    waiting node names the members of the cluster that it left."""
    lineage: Lineage
    """Where that cluster comes from."""
    round: int
    """The asker's round of questions, echoed in the reply: see founding."""
    reply: bool


class Ask(NamedTuple):
    """R6 (a): a new incarnation asks everybody for their terms."""

    cluster: int
    incarnation: int


class Answer(NamedTuple):
    """R6 (a): a node that is not recovering tells its term, and the member list that it knows (R7)."""

    cluster: int
    asker_incarnation: int
    term: int
    configuration: Configuration


class PreVote(NamedTuple):
    """Asks whether the receiver would grant a vote in this term. It changes no state."""

    cluster: int
    term: int
    incarnation: int
    last_term: int
    last_index: int


class PreVoteReply(NamedTuple):
    cluster: int
    term: int
    """The term asked about when granted, else the receiver's own."""
    granted: bool
    candidate_incarnation: int
    recovering: bool


class VoteRequest(NamedTuple):
    cluster: int
    term: int
    incarnation: int
    last_term: int
    last_index: int
    transfer: bool
    """The leader itself asked for this election: no need to wait for its silence."""


class Vote(NamedTuple):
    cluster: int
    term: int
    granted: bool
    candidate_incarnation: int
    voter_incarnation: int
    recovering: bool


class ConfirmRequest(NamedTuple):
    """Asks a voter to confirm that its current incarnation voted for the sender (R6 b')."""

    cluster: int
    term: int
    question: int
    candidate_incarnation: int


class Confirmation(NamedTuple):
    cluster: int
    term: int
    question: int
    candidate_incarnation: int
    voter_incarnation: int


class Heartbeat(NamedTuple):
    """Says only that the leader is alive; what is committed travels in Append, which checks the log first."""

    cluster: int
    term: int


class HeartbeatReply(NamedTuple):
    cluster: int
    term: int
    incarnation: int
    recovering: bool
    last_index: int


class TimeoutNow(NamedTuple):
    """The leader hands over: the receiver holds its whole log and may stand at once."""

    cluster: int
    term: int


class SnapshotChunk(NamedTuple):
    """One bounded piece of the state at (index, index_term); the first piece describes the rest."""

    cluster: int
    term: int
    log_index: int
    index_term: int
    number: int
    last: bool
    data: bytes


class SnapshotReply(NamedTuple):
    cluster: int
    term: int
    incarnation: int
    log_index: int
    wanted: int
    """Number of the piece wanted next; -1 when the state was taken, -2 when it was refused."""


class Join(NamedTuple):
    """A node that is no member, or one with another rank or address, asks the leader to list it so."""

    cluster: int
    incarnation: int
    member: Member


class JoinRefused(NamedTuple):
    cluster: int
    incarnation: int
    reason: str
    """"duplicate", "full" or "removed"."""
    text: str


class Leave(NamedTuple):
    """A member asks the leader to take a node (itself, or one that an operator gave up) off the list."""

    cluster: int
    node_id: int


class Found(NamedTuple):
    """R8: found this cluster with me. Sent to nodes that have no marker, or when all are there and none holds state."""

    cluster: int
    incarnation: int
    receiver_incarnation: int
    """Whom it is meant for: one that has been a member since, and forgotten it, must not begin again at term 0. (Who has the marker of
    an earlier cluster has not been one.)"""
    members: tuple[Member, ...]
    anew: bool
    lineage: Lineage


class FoundReply(NamedTuple):
    cluster: int
    incarnation: int


class Watermark(NamedTuple):
    """A committed entry that a node's disk has held."""

    term: int
    log_index: int
    node_id: int


class Watermarks(NamedTuple):
    """R6 (d): the highest watermarks that the sender knows."""

    cluster: int
    marks: tuple[Watermark, ...]


class KnownQuorum(NamedTuple):
    """R6 (a): members that the leader's quorum callback accepts."""

    cluster: int
    asker_incarnation: int
    configuration: Configuration
    members: tuple[Member, ...]


class ReadRequest(NamedTuple):
    """R12: asks the leader for the index that a read must wait for."""

    cluster: int
    term: int
    incarnation: int
    number: int
    lease_from_ms: int
    """The start of the requested lease on the sender's clock, or -1 for none."""


class ReadReply(NamedTuple):
    """Answers the ReadRequest with this incarnation and number, and all earlier ones."""

    cluster: int
    term: int
    incarnation: int
    number: int
    log_index: int
    lease_from_ms: int
    """As in the request if a lease is granted, otherwise -1. A long lease adds the time by which it is longer."""
    configuration_index: int
    """The log index of the configuration for which the lease holds."""


class LeaderCheck(NamedTuple):
    """Asks a member whether it is still in the leader's term."""

    cluster: int
    term: int
    round: int
    backs_lease: bool
    """A reply promises to complete no election while a lease may last."""


class LongLeaderCheck(NamedTuple):
    """A LeaderCheck that backs a long lease."""

    cluster: int
    term: int
    round: int
    lease_ms: int


class LeaderCheckReply(NamedTuple):
    cluster: int
    term: int
    round: int


class Outcomes(NamedTuple):
    """The sender's hash of outcomes at its applied index, and at the last index at which a quorum had it too (R2)."""

    cluster: int
    applied: int
    applied_hash: int
    confirmed: int
    confirmed_hash: int


class Diagnosis(NamedTuple):
    """R19: what the leader has found about a member that is not healthy."""

    node_id: int
    state: str
    is_excluded: bool
    is_lost: bool


class HealthReport(NamedTuple):
    """R19: the sender's own condition. Only a leader adds diagnoses."""

    cluster: int
    term: int
    state: str
    fastest_save_ms: int
    latest_save_ms: int
    asked_ms: int
    """The follower's clock. The leader echoes that of the latest report, or sends -1."""
    diagnoses: tuple[Diagnosis, ...]


class SnapshotRequest(NamedTuple):
    """R20: a damaged follower asks for a snapshot at or after `least_index`."""

    cluster: int
    term: int
    incarnation: int
    least_index: int
    is_blocked: bool


Message = (
    Hello
    | Ask
    | Answer
    | PreVote
    | PreVoteReply
    | VoteRequest
    | Vote
    | ConfirmRequest
    | Confirmation
    | Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | TimeoutNow
    | SnapshotChunk
    | SnapshotReply
    | Propose
    | Join
    | JoinRefused
    | Leave
    | Found
    | FoundReply
    | Watermarks
    | KnownQuorum
    | ReadRequest
    | ReadReply
    | LeaderCheck
    | LeaderCheckReply
    | Outcomes
    | HealthReport
    | SnapshotRequest
    | LongLeaderCheck
)

MESSAGE_KINDS: tuple[type[Message], ...] = (
    Hello,
    Ask,
    Answer,
    PreVote,
    PreVoteReply,
    VoteRequest,
    Vote,
    ConfirmRequest,
    Confirmation,
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    TimeoutNow,
    SnapshotChunk,
    SnapshotReply,
    Propose,
    Join,
    JoinRefused,
    Leave,
    Found,
    FoundReply,
    Watermarks,
    KnownQuorum,
    ReadRequest,
    ReadReply,
    LeaderCheck,
    LeaderCheckReply,
    GuardedAppend,
    Outcomes,
    HealthReport,
    SnapshotRequest,
    LongLeaderCheck,
)
"""The place in this list is the kind's number on the wire; new kinds go to the end."""

MAX_MEMBERS = 1024
"""As many names a member list may have."""
