"""The parts of large commits that wait for their last entry (R17). They belong to the replicated state.

A *stage* has numbered parts, which are bytes. A node that can keep tables on disk keeps them in a key space. The
commands are the byte "S" followed by a msgpack list:

- ``["part", id, number, bytes]``: part 0 opens the stage. Other parts may come in any order, and need an open stage.
- ``["discard", id]``: any node may propose it at any time. A commit that lacks its stage aborts.
- ``["join", id, count]``: the parts after the first are one long command, which is applied now.
- ``["splice", id, pieces]``: the same for a command whose pieces are bytes or the numbers of parts. It needs feature
  level 6, and only those parts (:mod:`.early_rows`).

:mod:`.staged_rows` describes the stages that have rows, and :mod:`.stage_sender` their origin.
"""

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.disk.key_space import KeySpace
from exdbsql.schema.credentials.passwords import contains_verifier
from exdbsql.schema.errors import ConflictError, ProtocolError
from exdbsql.schema.types.codec import pack, unpack

STAGING: Final = b"S"
PART: Final = "part"
DISCARD: Final = "discard"
JOIN: Final = "join"
SPLICE: Final = "splice"

ID_BYTES: Final = 16
"""The ID of an early stage is longer."""

FEW_BYTES: Final = 1 << 20
"""A smaller stage opens no files, whose buffers would take more memory."""

_SENT: Final = "staged part"
_SAVED: Final = "saved stage"
_NUMBER_BYTES: Final = 4
_EXPANSION: Final = 16
"""All copies of narrow rows in memory take about so many times the bytes of their parts."""
_REPLAY_PART_S: Final = 0.02
"""Recovery from a checkpoint with an open stage decodes all its parts again, so the next checkpoint should come soon."""


def staging_command(*fields: object) -> bytes:
    """Encode one of the commands."""
    return STAGING + pack(fields)


def is_early(stage_id: bytes) -> bool:
    """Whether a stage was opened before its commit began. It can stay open for as long as a client is idle."""
    return len(stage_id) > ID_BYTES


def part_has_verifier(part: bytes) -> bool:
    """Whether a part may have a role's plain verifier. Batches of rows do not count."""
    if not contains_verifier(part):
        return False
    try:
        batches = unpack(part)
    except ProtocolError:
        return True
    return not (isinstance(batches, list) and all(isinstance(batch, bytes) for batch in batches))


class Stage:
    """The parts of one commit. A part never changes.

    Attributes:
        node_id: the origin.
        space: where the parts are, or None if they are in memory.
        parts: by number, a part or None for one in `space`.
        size: the bytes that `add` has received.
        recovered: the numbers of the parts that a checkpoint has restored instead.
        may_have_verifier: whether a part must not reach a confined site.
    """

    def __init__(self, node_id: int, space: KeySpace | None) -> None:
        self.node_id, self.space = node_id, space
        self.parts: dict[int, bytes | None] = {}
        self.may_have_verifier, self.size = False, 0
        self.recovered: list[int] = []

    def whole_size(self) -> int:
        """Return the bytes of all parts, which are the same on every node."""
        return self.size + sum(len(self.part(number)) for number in self.recovered)

    def move_to(self, space: KeySpace) -> None:
        """Keep the parts in a key space from now on. Other threads may read them meanwhile."""
        for number, data in self.parts.items():
            space.write([(number.to_bytes(_NUMBER_BYTES), data)])
        self.space = space
        self.parts = dict.fromkeys(self.parts)

    def add(self, number: int, data: bytes) -> None:
        """Store a part."""
        self.may_have_verifier |= part_has_verifier(data)
        self.size += len(data)
        if self.space is not None:
            self.space.write([(number.to_bytes(_NUMBER_BYTES), data)])
        self.parts[number] = data if self.space is None else None

    def part(self, number: int) -> bytes:
        """Return a stored part."""
        if (data := self.parts[number]) is None and self.space is not None:
            data = self.space.get(number.to_bytes(_NUMBER_BYTES))
        assert data is not None, f"part {number} of a staged commit is missing"
        return data


class Stages:
    """The open stages of one node."""

    def __init__(self, engine: Engine) -> None:
        self.by_id: dict[bytes, Stage] = {}
        self._engine = engine

    def add(self, node_id: int, stage_id: bytes, number: int, data: bytes) -> Stage | None:
        """Store a part, and return its stage unless that was discarded. Raises ProtocolError."""
        if not 0 <= number < 256**_NUMBER_BYTES:
            raise ProtocolError(f"invalid part number {number}")
        placement = self._engine.placement
        if number == 0 and stage_id not in self.by_id:
            uses_disk = placement.budget is not None or placement.has_files
            self.by_id[stage_id] = Stage(node_id, self._engine.disk.new_space() if uses_disk else None)
        stage = self.by_id.get(stage_id)
        if stage is not None and number not in stage.parts:
            size = stage.size + len(data)
            is_large = stage.space is None and size > FEW_BYTES and not placement.fits(_EXPANSION * size)
            if is_large and placement.open_files():
                stage.move_to(self._engine.disk.new_space())
            stage.add(number, data)  # A preparation may start now. A later move would discard its rows.
        return stage

    def take(self, stage_id: bytes, count: int) -> Stage | None:
        """Close a stage, and return it if it has exactly its `count` parts."""
        stage = self.by_id.pop(stage_id, None)
        if stage is not None and stage.space is not None:
            self._engine.disk.work_s += len(stage.parts) * _REPLAY_PART_S
        return stage if stage is not None and len(stage.parts) == count == max(stage.parts) + 1 else None

    def splice(self, stage_id: bytes, pieces: list[Any]) -> bytes | None:
        """Close a stage, and return the command that has these pieces, or None if a part is missing."""
        stage = self.by_id.pop(stage_id, None)
        if stage is None or not all(type(one) is bytes or (type(one) is int and one in stage.parts) for one in pieces):
            return None
        return b"".join(stage.part(one) if type(one) is int else one for one in pieces)

    def committing(self) -> list[Stage]:
        """Return the stages that are not early. Any thread may call."""
        return [stage for stage_id, stage in self.by_id.copy().items() if not is_early(stage_id)] if self.by_id else []

    def chunks(self, *, is_local: bool) -> Iterator[bytes]:
        """Return the chunks of a snapshot of this moment. Those of a local checkpoint refer to key spaces."""
        return _chunks([(stage_id, stage, list(stage.parts)) for stage_id, stage in self.by_id.items()], is_local)

    def add_chunk(self, chunk: bytes, *, is_local: bool) -> None:
        """Read one result of `chunks`. Raises ProtocolError."""
        match unpack(chunk):
            case [str(kind), bytes(stage_id), int(node_id), int(number), bytes(data)] if kind == _SENT:
                self.add(node_id, stage_id, number, data)
            case [str(kind), bytes(stage_id), int(node_id), int(space), list(numbers)] if kind == _SAVED and is_local:
                stage = self.by_id[stage_id] = Stage(node_id, self._engine.disk.space(space))
                stage.parts, stage.recovered, stage.may_have_verifier = dict.fromkeys(numbers), numbers, True
            case _:
                raise ProtocolError("the chunks of a snapshot arrived out of order")


def _chunks(stages: list[tuple[bytes, Stage, list[int]]], is_local: bool) -> Iterator[bytes]:
    for stage_id, stage, numbers in stages:
        if is_local and stage.space is not None:
            yield pack([_SAVED, stage_id, stage.node_id, stage.space.number, numbers])
        else:
            yield from (pack([_SENT, stage_id, stage.node_id, number, stage.part(number)]) for number in numbers)


def discarded_conflict() -> ConflictError:
    """The error of a commit whose stage is gone or incomplete."""
    return ConflictError("rows that were sent ahead of this commit were discarded", hint="Run the transaction again.")
