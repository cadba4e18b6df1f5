"""The connection handshake and its admission checks, as pure functions. The transport sends the results.

The dialling node sends HELLO. The acceptor replies WELCOME with its own hello, or REFUSED with a reason and closes. The
reasons are checked in this order:

- secret: the dialler has not proved the cluster secret (secret.py).
- admission: the certificate does not match the admission of a confined site (R21).
- protocol (fatal): the protocol versions differ. Nothing after the version is read.
- self: the node dialled its own address under another name.
- cluster (fatal): the cluster ids differ, and neither cluster succeeded the other (cluster/core/lineage.py).
- duplicate: a live process has the node id, as a ping has shown. `refuse_duplicate` says when this is fatal.
- address: the dialler is already connected to this node and is looking for a member that formerly had this address.
- mode (fatal): the nodes' modes differ.
- protocol (fatal for a voter): the node does not support the lowest or the active feature level (cluster/features.py).
- dictionary (fatal): the dictionaries differ. The refusal lists the differences.
- site: this node is ``hub_only``, so it opens its connections itself.
- stopping: this node is about to leave.
- connection: never sent. The dialler found that the peer refuses TLS or uses another protocol.

A fatal refusal stops the refused node only if the refusing node runs in a cluster. Two nodes that both wait for
bootstrap keep waiting and report the reason. Any node can stop a duplicate that is in no cluster. Only nodes of the
same cluster can stop a member as a duplicate, so a misconfigured node cannot.

Replicated DDL may have changed the schema since a returning node's schema file was written. Each node therefore keeps
digests of the dictionaries that its cluster started from. A hello must match one of them or the current dictionary.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any, Final

from exdbsql.cluster.core.lineage import LONGEST, Lineage, are_kin
from exdbsql.cluster.features import LOWEST_LEVEL, PREVIOUS_RELEASE
from exdbsql.cluster.parameters import MAX_NODE_ID
from exdbsql.cluster.transport.frames import BULK_CHANNELS, CONTROL, HELLO, REFUSED, WELCOME
from exdbsql.cluster.transport.wire import HANDSHAKE_LIMIT
from exdbsql.schema.errors import (
    ClusterError,
    DuplicateNodeIdError,
    IncompatibleModeError,
    InvalidParameterError,
    ProtocolError,
    SyncError,
)
from exdbsql.schema.model.printing.difference import Sides

PROTOCOL_VERSION: Final = 7
"""Nodes with different versions refuse each other. A compatible addition gets a feature level instead."""
MAGIC: Final = "exdbsql"
MAX_DIGESTS: Final = 256

LONGEST_DICTIONARY: Final = HANDSHAKE_LIMIT - 64 * 1024
"""Bytes of the dictionary that a node starts with; the rest of a hello is small."""

ANOTHER_CLUSTER: Final = (
    "Correct the addresses. To abandon the node's former cluster, start the node with an empty state folder. "
    "A running node can keep its LOCAL and DISTRIBUTED rows with ALTER CLUSTER JOIN."
)
"""What to do about a node that comes with another cluster's marker."""


@dataclass(frozen=True, slots=True)
class Hello:
    """A node's description of itself.

    Attributes:
        cluster_id: its cluster's random id, or 0 while it is in none.
        incarnation: random identity of this start of the node (R6).
        running: it is a member of a cluster that is formed.
        modes: facts that must be equal on all nodes, e.g. {"disk": False}.
        dictionary: canonical DDL text of the dictionary that the node opened with.
        digests: digests of the texts that its cluster started from.
        lineage: where its cluster comes from.
        dials: the node that it means to reach; -1 where it answers.
        level: the highest feature level that it supports (``features.py``).
        known_levels: the feature levels that it knows of, as (node id, level).
        hub_only: it is a site, which opens all of its connections.
        offer: the ID and size of what it keeps of this bulk channel (resumption.py), or None.
        site_key: the key of a confined site. The transport takes it from the certificate; no frame carries it.
    """

    node_id: int
    incarnation: int
    addr: str
    rank: int
    cluster_id: int
    running: bool
    channel: str
    modes: tuple[tuple[str, bool], ...]
    dictionary: str
    digests: tuple[str, ...]
    lineage: Lineage = ()
    dials: int = -1
    level: int = 0
    known_levels: tuple[tuple[int, int], ...] = ()
    hub_only: bool = False
    site_key: str | None = None
    offer: tuple[int, int] | None = None

    def to_frame(self, kind: int = HELLO, version: int = PROTOCOL_VERSION) -> list[Any]:
        """The frame that says it; `kind` is HELLO or WELCOME."""
        return [
            kind,
            MAGIC,
            version,
            self.node_id,
            self.incarnation,
            self.addr,
            self.rank,
            self.cluster_id,
            self.running,
            self.channel,
            [list(mode) for mode in self.modes],
            self.dictionary,
            list(self.digests),
            list(self.lineage),
            self.dials,
            self.level,
            [list(known) for known in self.known_levels],
            self.hub_only,
            *(self.offer or ()),
        ]


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why a node was not let in.

    Attributes:
        reason: one of the table above.
        message: one sentence for people.
        lines: particulars, e.g. what differs, a line each.
        fatal: the refused node must give up.
        refused_by: id of the node that refuses.
        cluster_id: its cluster, if that is the reason and it is the node that was dialled; else 0.
        level: the highest feature level that it supports, if `check_hello` refuses. Releases before level 6 send none.
    """

    reason: str
    message: str
    lines: tuple[str, ...] = ()
    fatal: bool = False
    refused_by: int = -1
    cluster_id: int = 0
    level: int = 0

    def to_frame(self) -> list[Any]:
        """The REFUSED frame."""
        return [
            REFUSED,
            MAGIC,
            self.reason,
            self.message,
            list(self.lines),
            self.fatal,
            self.refused_by,
            self.cluster_id,
            self.level,
        ]

    def to_error(self) -> ClusterError:
        """The error that the refused node raises from ``listen()``."""
        detail = "\n".join(self.lines) or None
        if self.reason == "duplicate":
            return DuplicateNodeIdError(self.message, detail=detail, hint="Start the node with a free node id.")
        if self.reason == "mode":
            return IncompatibleModeError(self.message, detail=detail)
        if self.reason == "dictionary":
            hint = (
                "Use the schema file that the cluster began with, or one that matches the current schema. "
                "A restored cluster needs the latter, or none. To change the schema on all nodes, run CREATE, ALTER "
                "or DROP at any node."
            )
            error = SyncError(self.message, detail=detail, hint=hint)
            error.retryable = False
            return error
        if self.reason == "protocol":
            return ProtocolError(self.message, detail=detail, hint="Run the same version of exdbsql on every node.")
        return ClusterError(self.message, detail=detail, hint=ANOTHER_CLUSTER if self.reason == "cluster" else None)


def check_size(dictionary: str) -> None:
    """Reject a dictionary that is too large for a hello.

    Raises:
        InvalidParameterError: it is too long.
    """
    size = len(dictionary.encode())
    if size > LONGEST_DICTIONARY:
        raise InvalidParameterError(
            f"dictionary: it has {size} bytes of DDL, and nodes of a cluster can start with {LONGEST_DICTIONARY} at most",
            hint="Start with a smaller schema, and add the rest with CREATE and COMMENT once the cluster is running.",
        )


def digest_of(dictionary: str) -> str:
    """The short name of a dictionary's text."""
    return sha256(dictionary.encode()).hexdigest()


def version_of(frame: list[Any]) -> int:
    """The protocol version of a HELLO or WELCOME; the rest of the frame is not looked at.

    Raises:
        ProtocolError: it is neither.
    """
    if len(frame) < 3 or frame[0] not in (HELLO, WELCOME) or frame[1] != MAGIC or type(frame[2]) is not int:
        raise ProtocolError("a connection did not begin with a hello of exdbsql")
    return frame[2]


def read_hello(frame: list[Any]) -> Hello:
    """The hello of a HELLO or WELCOME frame of our version, every field checked.

    Raises:
        ProtocolError: a field is missing or of a wrong type.
    """
    try:
        node_id, incarnation, addr, rank, cluster_id, running, channel, modes, dictionary, digests, lineage = frame[
            3:14
        ]
        hello = Hello(
            _node_id(node_id),
            _int(incarnation),
            _str(addr),
            _int(rank),
            _int(cluster_id),
            bool(running),
            _str(channel),
            tuple((_str(name), bool(value)) for name, value in modes),
            _str(dictionary),
            tuple(_str(digest) for digest in digests[:MAX_DIGESTS]),
            tuple(_int(number) for number in lineage[:LONGEST]),
            _int(frame[14]) if len(frame) > 14 else -1,  # A shorter hello is read only to refuse it.
            _int(frame[15]) if len(frame) > 15 else 0,
            tuple((_node_id(node), _int(level)) for node, level in frame[16]) if len(frame) > 16 else (),
            len(frame) > 17 and frame[17] is True,
            offer=(_int(frame[18]), _int(frame[19])) if len(frame) > 18 else None,
        )
    except (ValueError, TypeError, LookupError, RecursionError) as error:
        raise ProtocolError(f"a hello is malformed: {error}") from None
    if hello.channel != CONTROL and hello.channel not in BULK_CHANNELS:
        raise ProtocolError(f"a hello names the unknown channel {hello.channel!r:.80}")
    return hello


def read_refusal(frame: list[Any]) -> Refusal:
    """The refusal of a REFUSED frame.

    Raises:
        ProtocolError: it is malformed.
    """
    try:
        _, magic, reason, message, lines, fatal, refused_by = frame[:7]
        if magic != MAGIC:
            raise ValueError("wrong magic")
        numbers = map(_int, (refused_by, *frame[7:9]))  # 0.5.0 sends no level.
        return Refusal(_str(reason), _str(message), tuple(_str(line) for line in lines), bool(fatal), *numbers)
    except (ValueError, TypeError, RecursionError) as error:
        raise ProtocolError(f"a refusal is malformed: {error}") from None


def refuse_version(version: int, own: Hello) -> Refusal | None:
    """The refusal of a peer whose hello is of another protocol version, or None."""
    if version == PROTOCOL_VERSION:
        return None
    message = f"node {own.node_id} speaks protocol version {PROTOCOL_VERSION}, and the other side version {version}"
    return Refusal("protocol", message, fatal=True, refused_by=own.node_id)


def refuse_level(hello: Hello, own: Hello, level: int, *, is_voter: bool) -> Refusal | None:
    """The refusal of a peer that is too old for this version, or for a log that has reached `level`. Otherwise None.

    It stops no site, because that must go on collecting rows.
    """
    if hello.level < LOWEST_LEVEL:
        message = (
            f"node {hello.node_id} runs a release before {PREVIOUS_RELEASE}, to which this version does not connect"
        )
    elif hello.level < level:
        message = f"the cluster uses feature level {level}, but node {hello.node_id} supports only level {hello.level}"
    else:
        return None
    is_fatal = is_voter and own.running and level >= LOWEST_LEVEL  # until then, the peer is a valid member
    return Refusal("protocol", message, fatal=is_fatal, refused_by=own.node_id)


def check_hello(
    hello: Hello, own: Hello, accepted: Collection[str], difference: Callable[[str, Sides], list[str]]
) -> Refusal | None:
    """Return the refusal for a peer, or None. The transport checks for duplicates of a third node's id.

    Args:
        hello: what the other said.
        own: what this node would say now.
        accepted: digests of the dictionary texts that this node's cluster started from.
        difference: tells what differs between the current dictionary and a text.
    """

    def refuse(reason: str, message: str, lines: Collection[str] = (), fatal: bool = own.running) -> Refusal:
        return Refusal(reason, message, tuple(lines), fatal, own.node_id, level=own.level)

    if hello.incarnation == own.incarnation:
        return refuse("self", f"{own.addr} is the node's own address", fatal=False)
    if hello.cluster_id and own.cluster_id and hello.cluster_id != own.cluster_id and not _may_go_over(hello, own):
        refusal = refuse(
            "cluster",
            f"node {hello.node_id} belongs to cluster {hello.cluster_id:016x}, and node {own.node_id} at {own.addr} to"
            f" cluster {own.cluster_id:016x}",
        )
        return replace(refusal, cluster_id=own.cluster_id) if hello.dials == own.node_id else refusal
    if hello.node_id == own.node_id:
        return refuse_duplicate(hello, own.addr, own)
    if dict(hello.modes) != dict(own.modes):
        return refuse("mode", f"the modes of nodes {hello.node_id} and {own.node_id} differ", _mode_lines(hello, own))
    if digest_of(hello.dictionary) not in accepted and not set(hello.digests) & set(accepted):
        lines = difference(hello.dictionary, Sides(f"on node {own.node_id}", f"on node {hello.node_id}"))
        if lines:
            message = f"the dictionary of node {hello.node_id} differs from the one of node {own.node_id}"
            return refuse("dictionary", message, lines)
    return None


def _may_go_over(hello: Hello, own: Hello) -> bool:
    """Whether one of the two, which is running in no cluster, may belong to that of the other without knowing it."""
    kin = are_kin(hello.cluster_id, hello.lineage, own.cluster_id, own.lineage)
    return kin and not (hello.running and own.running)


def refuse_duplicate(hello: Hello, addr: str, own: Hello, listed_addr: str | None = None) -> Refusal:
    """The refusal of a node whose id is taken by the process at `addr`.

    Fatal for a member of a cluster only where this node runs in the same one: else it may be the process at `addr` that
    is wrong, or this node, which was given another's id, or addresses of two clusters. A member at its `listed_addr`
    tries again while a process at another address has its id, because that id may be provisional.
    """
    message = f"node id {hello.node_id} is taken by the node at {addr}"
    is_rightful = hello.addr == listed_addr != addr
    fatal = not hello.cluster_id or (own.running and own.cluster_id == hello.cluster_id and not is_rightful)
    return Refusal("duplicate", message, fatal=fatal, refused_by=own.node_id)


def refuse_another(hello: Hello, own: Hello) -> Refusal | None:
    """The refusal of a hello that is meant for another node, which was at this one's address, or None."""
    if hello.dials in (-1, own.node_id):
        return None
    message = f"{own.addr} is the address of node {own.node_id}, not node {hello.dials}"
    return Refusal("address", message, refused_by=own.node_id)


def _mode_lines(hello: Hello, own: Hello) -> list[str]:
    theirs, ours = dict(hello.modes), dict(own.modes)
    return [
        f"{name}: {theirs.get(name)} on node {hello.node_id}, {ours.get(name)} on node {own.node_id}"
        for name in sorted(theirs.keys() | ours.keys())
        if theirs.get(name) != ours.get(name)
    ]


def _node_id(value: object) -> int:
    number = _int(value)
    if not 0 <= number <= MAX_NODE_ID:
        raise ValueError(f"node id {number} is out of range (0 to {MAX_NODE_ID})")
    return number


def _int(value: object) -> int:
    if type(value) is not int or not -1 <= value < 2**64:
        raise ValueError(f"{value!r:.80} is not a valid number")
    return value


def _str(value: object) -> str:
    if type(value) is not str:
        raise ValueError(f"{value!r:.80} is not a valid string")
    return value
