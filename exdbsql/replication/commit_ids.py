"""Commit IDs, which let a client ask another node for the outcome of a commit after losing its connection.

A proposal's `transaction_id` reaches the client only with an error. A commit ID (`name` in the code) is known in
advance: it consists of a random session number, sent in the handshake, and the request number. It is the token of the
log entry, and every node keeps the most recent ones. The status is "committed" or "unknown". An unknown entry may still
arrive, may have come in a snapshot, may be too old, or may not exist because only LOCAL and DISTRIBUTED tables changed.

A *bound* ID also allows the status "void" (aborted). A transaction gets one in the reply to its first change of a
replicated table. An autocommit statement gets one if the client restricts it to the log (rule 2 of
:mod:`exdbsql.protocol.messages`).

1. The ID contains the node's incarnation, and every node aborts an entry that carries it under another incarnation. The
   ID cannot commit after its incarnation ends (R4, exactly-once application).
2. The transaction commits through the log or not at all; see :meth:`Replication.commit`.
3. Nodes keep the last commit of the `KEPT` most recent sessions, and the log position of the last eviction. The ID
   contains the position at which it was issued, so a node can tell whether it may have evicted the commit.

An incarnation may last for years, and the commit request may be lost or wait in the socket of a paused process. A node
that is asked about an absent ID therefore *closes* it with a log entry, and every node aborts any later entry with that
ID. If an ID is absent after it is closed or its incarnation ends, the transaction can safely be retried.
"""

import itertools
import secrets
from collections import OrderedDict
from collections.abc import Collection, Iterator
from contextvars import ContextVar
from typing import Any, Final, NamedTuple

from exdbsql.schema.errors import OperationalError, ProtocolError
from exdbsql.schema.sqlstate import SERIALIZATION_FAILURE
from exdbsql.schema.types import codec

NAME_BYTES: Final = 16
SESSION_BYTES: Final = 8
KEPT: Final = 20_000
"""Names that a node keeps, as many as outcomes of proposals."""

_MARK: Final = 0x80
BOUND: Final = 0xC0
"""Tokens whose first byte is this or more are bound names."""
_PREFIX: Final = "c-"
_CHUNK: Final = 1000
"""Sessions, or names, in one chunk of a snapshot."""

Issuer = tuple[int, int]
"""A node and one of its incarnations."""

COMMITTED: Final = "committed"
ABSENT: Final = "absent"
UNKNOWN: Final = "unknown"

current: ContextVar[bytes | None] = ContextVar("exdbsql_commit_name", default=None)
"""The name of the commit that the request under way may lead to; None where nobody will ask for it."""

_session_numbers: Final = itertools.count()


class BoundCommitId(NamedTuple):
    """A commit ID that is valid under only one incarnation of a node."""

    node_id: int
    incarnation: int
    position: int
    """How far that node had applied the log when it gave the name; the commit can only come behind."""
    name: bytes


def new_session() -> bytes:
    """Return a new prefix for a session's commit IDs."""
    number = secrets.token_bytes(SESSION_BYTES)
    return bytes([number[0] & 0x3F | _MARK]) + number[1:]


def new_process() -> bytes:
    """Return a new prefix for tokens that are not commit IDs. It never equals a session's prefix."""
    number = secrets.token_bytes(SESSION_BYTES)
    return bytes([number[0] & ~_MARK]) + number[1:]


def new_session_number() -> int:
    """A number that no other session of this process has."""
    return next(_session_numbers) % 2**30


def bound_session(number: int, incarnation: int) -> bytes:
    """Return the prefix of a session's bound IDs under one incarnation."""
    return (BOUND << 24 | number).to_bytes(4, "big") + _tag(incarnation)


def _tag(incarnation: int) -> bytes:
    return (incarnation % 2**32).to_bytes(4, "big")


def name_of(session: bytes, request_id: int) -> bytes:
    """Return the commit ID of a request."""
    return session + request_id.to_bytes(NAME_BYTES - SESSION_BYTES, "big")


def parts_of(name: bytes) -> tuple[bytes, int]:
    """The inverse of `name_of`."""
    return name[:SESSION_BYTES], int.from_bytes(name[SESSION_BYTES:], "big")


def is_bound(token: bytes) -> bool:
    """Whether this is a bound commit ID."""
    return token[0] >= BOUND


def refusal(token: bytes, incarnation: int) -> OperationalError | None:
    """Return the error that aborts an entry whose token belongs to another incarnation, or None."""
    if token[0] < BOUND or token[4:SESSION_BYTES] == _tag(incarnation):
        return None
    return has_left()


def has_left() -> OperationalError:
    """Return the error for a transaction whose incarnation has ended."""
    return _aborted("the node has left its cluster since the transaction began to change rows")


def closed_id_error() -> OperationalError:
    """Return the error for a commit that arrived after its ID was closed."""
    return _aborted("the transaction was aborted because its status was requested before its commit arrived")


def _aborted(why: str) -> OperationalError:
    return OperationalError(why, sqlstate=SERIALIZATION_FAILURE, hint="run the transaction again", retryable=True)


def text_of(name: bytes) -> str:
    """Format a commit ID for `transaction_status`."""
    return _PREFIX + name.hex()


def bound_text(node_id: int, incarnation: int, position: int, session: bytes) -> str:
    """Format the prefix that a client passes to `text_of_bound`."""
    return f"{node_id}-{incarnation:x}-{position:x}-{session.hex()}"


def text_of_bound(told: str, request_id: int) -> str:
    """Format a request's bound commit ID for `transaction_status`."""
    return f"{_PREFIX}{told}{request_id:016x}"


def read_name(text: str) -> bytes | BoundCommitId | None:
    """Inverse of `text_of` and of `text_of_bound`; None where it is the name of something else."""
    if not text.startswith(_PREFIX):
        return None
    *issuer, digits = text.removeprefix(_PREFIX).split("-")
    try:
        name = bytes.fromhex(digits)
        if len(name) != NAME_BYTES or not name[0] & _MARK:
            return None
        if not issuer:
            return None if is_bound(name) else name
        node_id, incarnation, position = issuer
        bound = BoundCommitId(int(node_id), int(incarnation, 16), int(position, 16), name)
    except ValueError:
        return None
    return bound if is_bound(name) and name[4:SESSION_BYTES] == _tag(bound.incarnation) else None


class CommitRegistry:
    """The IDs of recent commits. One thread adds them in log order; any thread may read."""

    def __init__(self, kept: int = KEPT) -> None:
        self._kept = kept
        self._names: dict[bytes, None] = {}
        self._latest: OrderedDict[bytes, tuple[int, int]] = OrderedDict()
        """Session -> (request, position in the log) of its latest commit by a bound name; whose is the oldest comes first."""
        self._forgotten = 0
        """The position of the newest of those that were here and are not any more."""
        self._closed: dict[bytes, Issuer] = {}
        """Of these names nothing is applied any more; with who gave them. None is forgotten while that incarnation may propose."""

    def add(self, token: bytes, position: int) -> None:
        """Record a committed token if it is a commit ID."""
        if token[0] & _MARK:
            self._names[token] = None
            if len(self._names) > self._kept:
                for name in list(self._names)[: self._kept // 2]:
                    del self._names[name]
            if token[0] >= BOUND:
                self._keep(*parts_of(token), position)

    def _keep(self, session: bytes, request_id: int, position: int) -> None:
        latest = self._latest
        before = latest.get(session)
        if before is not None and before[0] > request_id:  # given up by its session, and it came after all
            request_id = before[0]
        latest[session] = request_id, position
        latest.move_to_end(session)  # never taken out: whoever asked meanwhile would be told that it committed nothing
        if len(latest) > self._kept:
            for oldest in list(latest)[: self._kept // 2]:
                self._forgotten = latest[oldest][1]  # before it is gone: whoever asks meanwhile looks there first
                del latest[oldest]

    def close(self, name: bytes, given_by: Issuer, over: Collection[object]) -> None:
        """Reject later entries with this ID. Does nothing if too many IDs are closed.

        Args:
            name: a bound commit ID.
            given_by: the node and incarnation that issued it.
            over: ended incarnations, as lists. Their IDs are rejected without being closed.
        """
        closed = {other: issuer for other, issuer in self._closed.items() if [*issuer] not in over}
        if len(closed) < self._kept:
            closed[name] = given_by
        self._closed = closed

    def is_closed(self, name: bytes) -> bool:
        """Whether entries with this ID are rejected."""
        return name in self._closed

    def closed_incarnations(self) -> set[Issuer]:
        """Return the incarnations that issued the closed IDs."""
        return set(self._closed.values())

    def refusal(self, token: bytes, incarnation: int) -> OperationalError | None:
        """Return the error that aborts an entry with this token and incarnation, or None."""
        return closed_id_error() if token in self._closed else refusal(token, incarnation)

    def status(self, name: bytes) -> str:
        """ "committed" or "unknown"."""
        return COMMITTED if name in self._names else UNKNOWN

    def status_of_bound(self, bound: BoundCommitId) -> str:
        """Return "committed", "absent" (neither applied nor in a snapshot) or "unknown".

        Check first whether the ID is closed or its incarnation has ended. Only then is "absent" final.
        """
        session, request_id = parts_of(bound.name)
        if bound.name in self._names:
            return COMMITTED
        latest = self._latest.get(session)
        if latest is not None:
            if latest[0] == request_id:
                return COMMITTED
            return ABSENT if latest[0] < request_id else UNKNOWN
        return ABSENT if self._forgotten <= bound.position else UNKNOWN

    def chunks(self) -> Iterator[bytes]:
        """Return snapshot chunks: the counts, sessions and closed IDs. Later changes do not affect them."""
        latest, closed = _parts_of(self._latest), _parts_of(self._closed)
        head = codec.pack([len(latest), len(closed), self._forgotten])
        return itertools.chain([head], map(codec.pack, latest + closed))

    def after(self, chunks: Iterator[bytes]) -> CommitRegistry:
        """Return the registry after restoring these snapshot chunks. Raises ProtocolError."""
        made = CommitRegistry(self._kept)
        made._names = dict(self._names)
        try:
            sessions, closed, made._forgotten = codec.unpack(next(chunks))
            for count, of_name in ((sessions, made._latest), (closed, made._closed)):
                for _ in range(count):
                    for name, first, second in _rows(codec.unpack(next(chunks))):
                        of_name[name] = first, second
        except (ValueError, TypeError, StopIteration) as problem:
            raise ProtocolError(f"invalid snapshot: {problem}") from problem
        return made


def _parts_of(of_name: dict[bytes, tuple[int, int]]) -> list[list[Any]]:
    rows = [[name, *pair] for name, pair in of_name.items()]
    return [rows[i : i + _CHUNK] for i in range(0, len(rows), _CHUNK)]


def _rows(value: Any) -> list[Any]:
    if not isinstance(value, list):
        raise TypeError("commit IDs and their states must be a list")
    return value
