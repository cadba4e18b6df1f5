"""The log entries of sequences. Each moves a sequence on every node.

- ``["take", id, number]`` takes a node's block or the leader's reservation.
- ``["set", id, next value]`` is ``setval``. From feature level 2 on, the distance from the last value follows.
- ``["return", id, version, next value, distance]`` takes back the rest of a reservation. It needs feature level 2.
- ``["ranges", request, ...]`` grants ranges (:mod:`exdbsql.replication.ranges.grants`). It needs feature level 3.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from exdbsql.cluster.state_machine import Part, Reservation
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.sequences import UNUSED, Position, SequenceValues
from exdbsql.replication.event_keys import split_event_key
from exdbsql.replication.ranges.grants import RANGES, RangeRequest, grant, note_reset, read_request
from exdbsql.schema.errors import Error, ProgrammingError, ProtocolError
from exdbsql.schema.model.changed_objects import changed_sequences
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import UNDEFINED_TABLE
from exdbsql.schema.types import codec

TAKE: Final = "take"
SET: Final = "set"
RETURN: Final = "return"
KINDS: Final = (TAKE, SET, RETURN, RANGES)


class LoggedSequences:
    """A :class:`~exdbsql.engine.txn.sequences.SequenceLog`. `ask` returns errors, and raises if nothing was proposed."""

    def __init__(self, ask: Callable[[bytes], object]) -> None:
        self._ask = ask

    def take(self, sequence_id: int, number: int) -> tuple[range, object]:
        """Take at most `number` values for this node. Return them and the sequence's generation.

        Raises:
            DataError: the sequence is at its end.
            Error: the cluster's, as for a commit.
        """
        while not isinstance(taken := self._propose([TAKE, sequence_id, number]), Reservation):
            pass  # a snapshot has covered the entry, so its outcome is unknown
        return taken.values, taken.generation

    def set(self, sequence_id: int, upcoming: int, increment: int | None) -> None:
        """Have a sequence go on from `upcoming` on every node; raises the cluster's errors."""
        self._propose([SET, sequence_id, upcoming, increment])

    def _propose(self, command: list[Any]) -> object:
        outcome = self._ask(codec.pack(command))
        if isinstance(outcome, Error):
            raise outcome
        return outcome


class ReplicatedSequences:
    """The :class:`~exdbsql.cluster.state_machine.SequenceState` of a node."""

    def __init__(self, values: SequenceValues) -> None:
        self._values = values

    def reserving(self, sequence_id: int, number: int) -> bytes:
        """The command that takes at most `number` values."""
        return codec.pack([TAKE, sequence_id, number])

    def returning(self, reservation: Reservation, used: int) -> bytes | None:
        """The command that returns all but the first `used` values, or None if it would have no effect."""
        sequence_id, version = reservation.sequence_id, reservation.version
        if not version or version != self._values.version(sequence_id) or used == len(reservation.values):
            return None
        return codec.pack([RETURN, sequence_id, version, *_after(reservation, used)])

    def is_current(self, reservation: Reservation) -> bool:
        """Whether the sequence has been neither set nor altered since the reservation."""
        return self._values.generation(reservation.sequence_id) is reservation.generation

    def position(self, sequence_id: int, reservation: Reservation | None, used: int) -> Position | None:
        """The position within the reservation, unless a node has taken a block since."""
        position = self._values.position(sequence_id)
        if reservation is not None and position is not None and position[0] == reservation.values.stop:
            return _after(reservation, used)
        return position

    def may_change(self, command: bytes) -> bool:
        """Whether a command is anything but a plain transaction."""
        return not split_event_key(command)[1].startswith(b"T")


def _after(reservation: Reservation, used: int) -> Position:
    values = reservation.values
    return values.start + used * values.step, values.step if used else reservation.distance


def apply(engine: Engine, index: int, kind: str, arguments: list[Any], node_id: int | None) -> object:
    """Apply an entry. Return its result or a deterministic error. Raises ProtocolError if it is malformed.

    `node_id` is the origin of the entry, or None below the feature level of ranges.
    """
    change: Callable[[], object]
    match arguments:
        case [int(sequence_id), int(number)] if kind == TAKE:
            change = partial(_take, engine, sequence_id, number)
        case [int(), int()] | [int(), int(), int() | None] if kind == SET:
            change = partial(_set, engine, node_id, arguments)
        case [int(sequence_id), int(), int(), int() | None] if kind == RETURN:
            change = partial(_return, engine, sequence_id, arguments[1:])
        case _ if kind == RANGES and node_id is not None:
            change = partial(_grant, engine, node_id, [read_request(request) for request in arguments])
        case _:
            raise ProtocolError(f"malformed log entry {kind!r} of a sequence")
    return engine.apply_to_sequences(index, change)


def _take(engine: Engine, sequence_id: int, number: int) -> Reservation | Error:
    sequence, values = engine.dictionary.sequence_by_id(sequence_id), engine.sequences
    if sequence is None:
        return ProgrammingError(f"sequence number {sequence_id} does not exist", sqlstate=UNDEFINED_TABLE)
    _, distance = values.position(sequence_id) or (sequence.start, UNUSED)
    try:
        taken = values.take(sequence, number)
    except Error as error:
        return error
    distance = distance and taken.step  # the values follow the current increment, even if setval knew a former one
    return Reservation(sequence_id, taken, values.version(sequence_id), distance, values.generation(sequence_id))


def _return(engine: Engine, sequence_id: int, arguments: list[Any]) -> None:
    if (sequence := engine.dictionary.sequence_by_id(sequence_id)) is not None:
        engine.sequences.give_back(sequence, *arguments)


def _set(engine: Engine, node_id: int | None, arguments: list[Any]) -> None:
    engine.sequences.set(*arguments)
    if node_id is not None and (sequence := engine.dictionary.sequence_by_id(arguments[0])) is not None:
        note_reset(engine.sequences, engine.dictionary, sequence, node_id)


def _grant(engine: Engine, node_id: int, requests: list[RangeRequest]) -> Part:
    for request in requests:
        if (sequence := engine.dictionary.sequence_by_id(request.sequence_id)) is not None:
            grant(engine.sequences, sequence, node_id, request)
    return Part()


def note_ddl(engine: Engine, node_id: int, before: Dictionary, versions: Mapping[int, int]) -> None:
    """Record the sequences that DDL has created or restarted. `versions` has the former versions of the latter."""
    created = {new.id for old, new in changed_sequences(before, engine.dictionary) if new and old is None}
    restarted = {one for one, version in versions.items() if engine.sequences.version(one) != version}
    for sequence in filter(None, map(engine.dictionary.sequence_by_id, created | restarted)):
        note_reset(engine.sequences, engine.dictionary, sequence, node_id)
