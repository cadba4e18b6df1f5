"""Names of commits that are known before the commit is asked for, so that a client whose node is lost meanwhile can ask another one.

The name that a node gives to a proposal (`transaction_id`) reaches the client with the error of a commit that went wrong, or not
at all. So a session over the network has a random number from its node, told when they greet, and a commit is named by it and by the number of the
request. The name travels as the token of the entry in the log, and every node keeps those of the latest commits. It says "committed", or that it
does not know: the entry may still come, or have come with a snapshot, or too long ago; or there never was one, where LOCAL and DISTRIBUTED
tables alone were changed.

More can be said of a transaction that has changed replicated tables, which the node tells with the reply to the statement that did. So it can of a statement that
commits by itself, where the client has said that it may only be committed through the log (``exdbsql/protocol/messages.py``, rule 2). Such a name is *bound*:

1. It has the node's incarnation in it, and an entry of another incarnation that bears it is void, alike on every node. So when that
   incarnation is over (R4, ``cluster/replica/deduplication.py``), no commit of this name comes any more.
2. What has it is committed through the log or not at all: see :meth:`Replication.commit`.
3. Of each session the latest commit is kept, for the latest `KEPT` sessions that have committed, and where the log was when one was
   forgotten. The name says how far the log had come when it was given. So a node knows whether it would know of the commit.

Then a name that is not there is one of a transaction that is void for ever, and may run again.

Nobody has to wait for the end of the incarnation: its node may run for years, and the request for the commit may never have reached it, or lie
in the socket of a process that is paused. Who is asked for a name that is not there has it *closed*, by an entry of the log: whatever bears the name behind that
place is void, alike on every node. So the question decides, and it does so once: the commit had come by then, or it never takes effect.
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

Life = tuple[int, int]
"""A node and one of its incarnations."""

COMMITTED: Final = "committed"
ABSENT: Final = "absent"
UNKNOWN: Final = "unknown"

current: ContextVar[bytes | None] = ContextVar("exdbsql_commit_name", default=None)
"""The name of the commit that the request under way may lead to; None where nobody will ask for it."""

_session_numbers: Final = itertools.count()


class BoundCommitId(NamedTuple):
    """The name of a commit that one incarnation of a node brings into the log, or nobody."""

    node_id: int
    incarnation: int
    position: int
    """How far that node had applied the log when it gave the name; the commit can only come behind."""
    name: bytes


def new_session() -> bytes:
    """What the names of a session begin with."""
    number = secrets.token_bytes(SESSION_BYTES)
    return bytes([number[0] & 0x3F | _MARK]) + number[1:]


def new_process() -> bytes:
    """What the tokens begin with that are no names: never the same as of a session."""
    number = secrets.token_bytes(SESSION_BYTES)
    return bytes([number[0] & ~_MARK]) + number[1:]


def new_session_number() -> int:
    """A number that no other session of this process has."""
    return next(_session_numbers) % 2**30


def bound_session(number: int, incarnation: int) -> bytes:
    """What the bound names of a session begin with, under one incarnation of its node."""
    return (BOUND << 24 | number).to_bytes(4, "big") + _tag(incarnation)


def _tag(incarnation: int) -> bytes:
    return (incarnation % 2**32).to_bytes(4, "big")


def name_of(session: bytes, request_id: int) -> bytes:
    """The name of what a request commits."""
    return session + request_id.to_bytes(NAME_BYTES - SESSION_BYTES, "big")


def is_bound(token: bytes) -> bool:
    """Whether this is a bound name."""
    return token[0] >= BOUND


def refusal(token: bytes, incarnation: int) -> OperationalError | None:
    """What makes an entry of this incarnation void that bears this token, if anything does: it was named under another one."""
    if token[0] < BOUND or token[4:SESSION_BYTES] == _tag(incarnation):
        return None
    return has_left()


def has_left() -> OperationalError:
    """The error of a transaction that was to be committed by an incarnation of its node, which is over."""
    return _aborted("the node has left its cluster since the transaction began to change rows")


def closed_id_error() -> OperationalError:
    """The error of a transaction whose commit came when its name had been closed."""
    return _aborted("the transaction was aborted because its status was requested before its commit arrived")


def _aborted(why: str) -> OperationalError:
    return OperationalError(why, sqlstate=SERIALIZATION_FAILURE, hint="run the transaction again", retryable=True)


def text_of(name: bytes) -> str:
    """As `transaction_status` takes it."""
    return _PREFIX + name.hex()


def bound_text(node_id: int, incarnation: int, position: int, session: bytes) -> str:
    """What is told to a client, which makes the name of it and of its request: see `text_of_bound`."""
    return f"{node_id}-{incarnation:x}-{position:x}-{session.hex()}"


def text_of_bound(told: str, request_id: int) -> str:
    """The bound name of what a request commits, as `transaction_status` takes it."""
    return f"{_PREFIX}{told}{request_id:016x}"


def read_name(text: str) -> bytes | BoundCommitId | None:
    """Inverse of `text_of` and of `text_of_bound`; None where it is the name of something else."""
    if not text.startswith(_PREFIX):
        return None
    *life, digits = text.removeprefix(_PREFIX).split("-")
    try:
        name = bytes.fromhex(digits)
        if len(name) != NAME_BYTES or not name[0] & _MARK:
            return None
        if not life:
            return None if is_bound(name) else name
        node_id, incarnation, position = life
        bound = BoundCommitId(int(node_id), int(incarnation, 16), int(position, 16), name)
    except ValueError:
        return None
    return bound if is_bound(name) and name[4:SESSION_BYTES] == _tag(bound.incarnation) else None


class CommitRegistry:
    """The names of the latest commits. One thread adds, in the order of the log; any may ask."""

    def __init__(self, kept: int = KEPT) -> None:
        self._kept = kept
        self._names: dict[bytes, None] = {}
        self._latest: OrderedDict[bytes, tuple[int, int]] = OrderedDict()
        """Session -> (request, position in the log) of its latest commit by a bound name; whose is the oldest comes first."""
        self._forgotten = 0
        """The position of the newest of those that were here and are not any more."""
        self._closed: dict[bytes, Life] = {}
        """Of these names nothing is applied any more; with who gave them. None is forgotten while that incarnation may propose."""

    def add(self, token: bytes, position: int) -> None:
        """This was committed; kept where it is a name."""
        if token[0] & _MARK:
            self._names[token] = None
            if len(self._names) > self._kept:
                for name in list(self._names)[: self._kept // 2]:
                    del self._names[name]
            if token[0] >= BOUND:
                self._keep(token[:SESSION_BYTES], int.from_bytes(token[SESSION_BYTES:], "big"), position)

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

    def close(self, name: bytes, given_by: Life, over: Collection[object]) -> None:
        """Nothing of this name is applied from here on. Where there are too many such names already, nothing happens.

        Args:
            name: a bound name.
            given_by: the node and the incarnation that gave it.
            over: of incarnations that are over, as lists: what they gave is void without being closed.
        """
        closed = {other: life for other, life in self._closed.items() if [*life] not in over}
        if len(closed) < self._kept:
            closed[name] = given_by
        self._closed = closed

    def is_closed(self, name: bytes) -> bool:
        """Whether nothing of this name is applied any more."""
        return name in self._closed

    def closed_incarnations(self) -> set[Life]:
        """Who gave the names that are closed."""
        return set(self._closed.values())

    def refusal(self, token: bytes, incarnation: int) -> OperationalError | None:
        """What makes an entry of this incarnation void that bears this token, if anything does."""
        return closed_id_error() if token in self._closed else refusal(token, incarnation)

    def status(self, name: bytes) -> str:
        """ "committed" or "unknown"."""
        return COMMITTED if name in self._names else UNKNOWN

    def status_of_bound(self, bound: BoundCommitId) -> str:
        """ "committed", "absent" (no commit of this name has been applied here, or came with a snapshot) or "unknown". To be asked behind the
        question whether the name is closed or its incarnation over, and not before: what is absent then stays so."""
        session, request_id = bound.name[:SESSION_BYTES], int.from_bytes(bound.name[SESSION_BYTES:], "big")
        if bound.name in self._names:
            return COMMITTED
        latest = self._latest.get(session)
        if latest is not None:
            if latest[0] == request_id:
                return COMMITTED
            return ABSENT if latest[0] < request_id else UNKNOWN
        return ABSENT if self._forgotten <= bound.position else UNKNOWN

    def chunks(self) -> Iterator[bytes]:
        """For a snapshot: how many chunks of sessions and of closed names follow, then these; later changes do not disturb it."""
        latest, closed = _parts_of(self._latest), _parts_of(self._closed)
        head = codec.pack([len(latest), len(closed), self._forgotten])
        return itertools.chain([head], map(codec.pack, latest + closed))

    def after(self, chunks: Iterator[bytes]) -> "CommitRegistry":
        """What there is behind the snapshot that begins with these chunks. Raises ProtocolError."""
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
