"""Converts consensus messages to and from lists that msgpack can encode.

``to_wire`` returns the number of the message kind followed by the fields. ``from_wire`` does not trust its input. It
checks the kind, the field count, and each field's range and declared type (:mod:`.messages`), and raises ProtocolError.

Valid messages of the commit path (:mod:`.entries`) take a fast path. The general path identifies the invalid field.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, get_type_hints

from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.entries import Append, AppendReply, Entry, GuardedAppend, Proposal, Propose
from exdbsql.cluster.core.lineage import LONGEST, Lineage
from exdbsql.cluster.core.messages import MAX_MEMBERS, MESSAGE_KINDS, Diagnosis, Message, Watermark
from exdbsql.schema.errors import ProtocolError

MAX_TEXT: Final = 4096
_NUMBER_OF: Final = {cls: number for number, cls in enumerate(MESSAGE_KINDS)}
_APPEND: Final = _NUMBER_OF[Append]
_GUARDED_APPEND: Final = _NUMBER_OF[GuardedAppend]
_APPEND_REPLY: Final = _NUMBER_OF[AppendReply]
_PROPOSE: Final = _NUMBER_OF[Propose]


def to_wire(m: Message) -> list[Any]:
    """The message as nested lists and tuples of int, bool, str and bytes."""
    if isinstance(m, Append):
        kind, entries = _NUMBER_OF[type(m)], entries_to_wire(m.entries) if m.entries else []
        return [kind, m.cluster, m.term, m.prev_index, m.prev_term, entries, m.commit, m.prev_leader]
    if isinstance(m, AppendReply):
        return [_APPEND_REPLY, m.cluster, m.term, m.incarnation, m.recovering, m.success, m.match, m.commit]
    if isinstance(m, Propose):
        return [_PROPOSE, m.cluster, m.incarnation, [[p.kind, p.number, p.low, p.data] for p in m.proposals]]
    return [_NUMBER_OF[type(m)], *m]


def entries_to_wire(entries: tuple[Entry, ...]) -> list[list[Any]]:
    """The fields of each entry, in their order."""
    return [[e.term, e.kind, e.node_id, e.incarnation, e.number, e.low, e.data] for e in entries]


def from_wire(wire: object) -> Message:
    """The message in a list that came from the network.

    Raises:
        ProtocolError: it is not one of our messages; names the kind and the field.
    """
    if type(wire) is list and wire and type(wire[0]) is int:
        size, decode = _SHORT_WAYS.get(wire[0], _NO_SHORT_WAY)
        if len(wire) == size and (usual := decode(wire)) is not None:
            return usual
    if not isinstance(wire, (list, tuple)) or not wire:
        raise ProtocolError("a message must be a list that starts with its kind")
    kind = wire[0]
    if type(kind) is not int or not 0 <= kind < len(MESSAGE_KINDS):
        raise ProtocolError(f"unknown kind of message: {kind!r:.40}")
    message: Message = _record(MESSAGE_KINDS[kind], wire[1:])
    return message


def configuration_to_wire(configuration: Configuration) -> list[Any]:
    """The configuration as nested lists and tuples."""
    return list(configuration)


def configuration_from_wire(wire: object) -> Configuration:
    """The configuration in a list that came from the network or the log. Raises ProtocolError."""
    return _record(Configuration, wire)  # type: ignore[no-any-return]  # of the class asked for


# ---- the short way: msgpack has no integer from 2^64 on, and numbers that are or-ed are negative where one of them is ----


def _append(wire: list[Any]) -> Append | None:
    kind, cluster, term, index, prev_term, entries, commit, leader = wire
    are_numbers = type(cluster) is type(term) is type(index) is type(prev_term) is type(commit) is type(leader) is int
    if not are_numbers or not isinstance(entries, list):
        return None
    checked = tuple(map(_entry, entries))
    if kind == _APPEND:
        m = Append(cluster, term, index, prev_term, checked, commit, leader)
    else:
        m = GuardedAppend(cluster, term, index, prev_term, checked, commit, leader)
    return m if m.cluster >= 0 and m.term | m.prev_index | m.prev_term | m.commit | m.prev_leader >= 0 else None


def _append_reply(wire: list[Any]) -> AppendReply | None:
    _, cluster, term, incarnation, recovering, success, match, commit = wire
    are_numbers = type(cluster) is type(term) is type(incarnation) is type(match) is type(commit) is int
    if not (are_numbers and type(recovering) is type(success) is bool):
        return None
    m = AppendReply(cluster, term, incarnation, recovering, success, match, commit)
    return m if m.cluster >= 0 and m.term | m.incarnation | m.match | m.commit >= 0 else None


def _propose(wire: list[Any]) -> Propose | None:
    _, cluster, incarnation, proposals = wire
    if not (type(cluster) is type(incarnation) is int and isinstance(proposals, list)):
        return None
    m = Propose(cluster, incarnation, tuple(map(_proposal, proposals)))
    return m if m.cluster >= 0 and m.incarnation >= 0 else None


_SHORT_WAYS: Final[dict[int, tuple[int, Callable[[list[Any]], Message | None]]]] = {
    _APPEND: (8, _append),
    _GUARDED_APPEND: (8, _append),
    _APPEND_REPLY: (8, _append_reply),
    _PROPOSE: (4, _propose),
}
"""The length and the decoder of each kind."""
_NO_SHORT_WAY: Final = (0, _append)


def _entry(wire: object) -> Entry:
    if isinstance(wire, list) and len(wire) == 7:
        term, kind, node_id, incarnation, number, low, data = wire
        are_numbers = type(term) is type(kind) is type(node_id) is type(incarnation) is type(number) is type(low) is int
        if are_numbers and type(data) is bytes:
            e = Entry(term, kind, node_id, incarnation, number, low, data)
            if e.term | e.kind | e.node_id | e.incarnation | e.number | e.low >= 0:
                return e
    entry: Entry = _record(Entry, wire)
    return entry


def _proposal(wire: object) -> Proposal:
    if isinstance(wire, list) and len(wire) == 4:
        kind, number, low, data = wire
        if type(kind) is type(number) is type(low) is int and type(data) is bytes:
            p = Proposal(kind, number, low, data)
            if p.kind | p.number | p.low >= 0:
                return p
    proposal: Proposal = _record(Proposal, wire)
    return proposal


# ---- checking of fields: one function per type of field ----


def _int(value: object) -> int:
    if type(value) is not int or not -2 <= value < 2**64:
        raise ProtocolError(f"expected a number from -2 to 2^64, not {value!r:.40}")
    return value


def _bool(value: object) -> bool:
    if type(value) is not bool:
        raise ProtocolError(f"expected true or false, not {value!r:.40}")
    return value


def _str(value: object) -> str:
    if type(value) is not str or len(value) > MAX_TEXT:
        raise ProtocolError(f"expected a text of at most {MAX_TEXT} characters, not {value!r:.40}")
    return value


def _bytes(value: object) -> bytes:
    if type(value) is not bytes:
        raise ProtocolError(f"expected bytes, not {value!r:.40}")
    return value


def _sequence(value: object) -> Sequence[object]:
    if not isinstance(value, (list, tuple)):
        raise ProtocolError(f"expected a list, not {value!r:.40}")
    return value


def _member(value: object) -> Member:
    member: Member = _record(Member, value)
    if member.node_id < 0 or member.rank < 0:
        raise ProtocolError(f"a member's id and rank must not be negative: {member!r:.80}")
    return member


def _members(value: object) -> tuple[Member, ...]:
    items = _sequence(value)
    if len(items) > MAX_MEMBERS:
        raise ProtocolError(f"a member list has at most {MAX_MEMBERS} members, not {len(items)}")
    members = tuple(_member(item) for item in items)
    if len({m.node_id for m in members}) != len(members):
        raise ProtocolError("a member list names a node twice")
    return members


def _optional_members(value: object) -> tuple[Member, ...] | None:
    return None if value is None else _members(value)


def _entries(value: object) -> tuple[Entry, ...]:
    return tuple([_record(Entry, item) for item in _sequence(value)])


def _proposals(value: object) -> tuple[Proposal, ...]:
    return tuple([_record(Proposal, item) for item in _sequence(value)])


def _per_member(cls: type, value: object) -> tuple[Any, ...]:
    items = _sequence(value)
    if len(items) > MAX_MEMBERS:
        raise ProtocolError(f"expected at most {MAX_MEMBERS} {cls.__name__.lower()}s, not {len(items)}")
    return tuple([_record(cls, item) for item in items])


def _lineage(value: object) -> Lineage:
    numbers = tuple(_int(item) for item in _sequence(value))
    if len(numbers) > LONGEST:
        raise ProtocolError(f"a lineage has at most {LONGEST} numbers, not {len(numbers)}")
    return numbers


def _configuration(value: object) -> Configuration:
    return _record(Configuration, value)  # type: ignore[no-any-return]  # of the class asked for


_CHECKS: dict[object, Callable[[object], Any]] = {
    int: _int,
    bool: _bool,
    str: _str,
    bytes: _bytes,
    Member: _member,
    tuple[Member, ...]: _members,
    tuple[Member, ...] | None: _optional_members,
    tuple[Entry, ...]: _entries,
    tuple[Proposal, ...]: _proposals,
    Configuration: _configuration,
    tuple[Watermark, ...]: partial(_per_member, Watermark),
    tuple[Diagnosis, ...]: partial(_per_member, Diagnosis),
    Lineage: _lineage,
}
_FIELDS: dict[Any, tuple[tuple[str, Callable[[object], Any]], ...]] = {
    cls: tuple((name, _CHECKS[hint]) for name, hint in get_type_hints(cls).items())
    for cls in (*MESSAGE_KINDS, Entry, Proposal, Member, Configuration, Watermark, Diagnosis)
}


def _record(cls: Any, value: object) -> Any:
    items = _sequence(value)
    fields = _FIELDS[cls]
    if len(items) != len(fields):
        raise ProtocolError(f"{cls.__name__} has {len(fields)} fields, not {len(items)}")
    values = []
    for (name, check), item in zip(fields, items, strict=True):
        try:
            values.append(check(item))
        except ProtocolError as error:
            raise ProtocolError(f"{cls.__name__}.{name}: {error.message}") from None
    return cls(*values)
