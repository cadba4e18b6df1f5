"""Allocation of sequence values. The definitions are in the dictionary.

As in PostgreSQL, allocation is not rolled back and causes no conflicts.

A cluster node allocates a block of values with one log entry, which advances the sequence on every node (R2). A single
writer gets consecutive values. The unused part of a block is lost when its node stops. The block size starts at `BLOCK`
and doubles up to `LARGEST_BLOCK`, unless CACHE sets it. ``setval`` and RESTART are also log entries, and invalidate all
blocks. The leader takes the values of ordered sessions in the same way (R13). The sequences of LOCAL and
DISTRIBUTED tables use `NodeRanges` instead of blocks.

From feature level 2 on, the replicated state also has each sequence's *version*, which counts its moves, and the
distance from its last value. The log can then take back unused values, and continue exactly after a new increment.

A durable database logs its restart position `AHEAD` values in advance.

A sequence created in a transaction is private until the commit, which also carries its position.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import field
from operator import attrgetter, length_hint
from threading import Lock
from typing import Final, Protocol

from exdbsql.engine.txn.sequence_ledger import Ledger
from exdbsql.schema.changes.alter_identity import identity_sequence
from exdbsql.schema.errors import DataError, OperationalError, beyond_range
from exdbsql.schema.model.changed_objects import changed_sequences
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import Sequence
from exdbsql.schema.model.statements.ddl_actions import SetIdentity
from exdbsql.schema.model.statements.ddl_statements import AlterSequence, AlterTable, DdlStatement
from exdbsql.schema.sqlstate import (
    OBJECT_NOT_IN_PREREQUISITE_STATE,
    SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
)
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.locks import new_lock
from exdbsql.schema.versioning.overrides import overridable

BLOCK: Final = 32
LARGEST_BLOCK: Final = 1024
AHEAD: Final = 32
"""So many values are given before the log of a durable database hears of it again; a crash skips the rest, as in PostgreSQL."""

UNUSED: Final = 0
"""In the place of an increment: no value precedes the next one, as after RESTART."""

_READY: Final = 128
NONE_READY: Final[Iterator[int]] = iter(())
_STEPPING: Final = attrgetter("increment", "minimum", "maximum", "cycle", "cache")

Position = tuple[int, int | None]
"""The next value, and its distance from the last one. The distance is UNUSED if there is none, and None if unknown."""


class SequenceLog(Protocol):
    """Replicates sequence changes. Each call is one log entry."""

    def take(self, sequence_id: int, number: int) -> tuple[range, object]:
        """The next values, at most `number`, and the sequence's generation when the entry was applied."""

    def set(self, sequence_id: int, upcoming: int, increment: int | None) -> None:
        """Set the next value of the sequence. `increment` is its distance from the last value, if known."""


class NodeRanges(Protocol):
    """The large, durable ranges that a cluster node holds of the sequences of LOCAL and DISTRIBUTED tables."""

    def next(self, sequence_id: int) -> int | None:
        """The next value, or None if it must come from a block. Errors are those of `SequenceValues.next`."""

    def at_hand(self, sequence_id: int) -> int:
        """The number of values that `next` can give without waiting."""

    def is_node_local(self, sequence_id: int) -> bool:
        """Whether a sequence has ranges and fills no column of a replicated table."""


class Detached:
    """The sequence log of a detached node, which can use its remaining blocks but cannot allocate more."""

    def take(self, sequence_id: int, number: int) -> tuple[range, object]:
        """Always refused: other nodes might give the same values."""
        raise _no_values()

    def set(self, sequence_id: int, upcoming: int, increment: int | None) -> None:
        """Always refused."""
        raise _no_values()


def _no_values() -> OperationalError:
    return OperationalError(
        "a detached node cannot allocate sequence values, because all nodes must agree on them",
        sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
        hint="attach first",
    )


@lazy_dataclass()
class _Block:
    """Values that this node may give, as the log gave them: who asks may still know a former INCREMENT. The next
    block has `size`.
    """

    values: Iterator[int] = field(default_factory=lambda: iter(()))
    size: int = BLOCK
    reserved: range = range(0)
    last: int = 0
    """The last of `values`. After a change of the increment, they are only a part of the `reserved` range."""


@lazy_dataclass(eq=False)
class _Kept:
    """What the log of a durable database knows of a sequence: `left` more values may be given before it has to hear of
    it again.

    After a start it goes on from `upcoming`, which is behind these; None: the log has not heard of it.
    """

    left: int = 0
    upcoming: int | None = None
    increment: int = 0


class SequenceValues:
    """The sequence positions of a database. Thread-safe.

    Attributes:
        ready: the next values of a standalone database in memory, by the `id()` of the definition that they follow. A
            caller may take one without the lock, and calls `next` if there is none.
        keep: logs a restart position (id, next value) if `is_promised` confirms it under the commit lock. It is called
            with no lock held. None if the database is not durable.
        has_versions: whether the cluster's log has reached feature level 2.
        ledgers: by id, the ranges of all nodes. They are replicated from feature level 3 on.
        ranges: this node's ranges, in a cluster.
    """

    def __init__(self) -> None:
        self.has_versions = False
        self.ledgers: dict[int, Ledger] = {}
        self.ranges: NodeRanges | None = None
        self._versions: dict[int, int] = {}
        self._generations: dict[int, object] = {}
        self._upcoming: dict[int, int] = {}
        self._increments: dict[int, int] = {}
        """By id, the distance from the last value to the next one. All nodes agree on it if there is a version."""
        self._too_close: dict[int, int] = {}
        """By id, a value to skip in a cluster, because it follows the last one by a former, smaller increment."""
        self.ready: dict[int, Iterator[int]] = {}
        self._ready_for: dict[int, Sequence] = {}
        self.keep: Callable[[int, int], None] | None = None
        self._kept: dict[int, _Kept] = {}
        self._blocks: dict[int, _Block] = {}
        self._lock = new_lock()
        self._asking = new_lock()
        self.holding: Callable[[Lock], AbstractContextManager[object]] = lambda lock: lock
        """Returns what holds `_asking`. In a cluster, its holder waits for an event loop, which must not block on it."""

    @property
    def upcoming(self) -> dict[int, int]:
        """The next value by id. A missing sequence is at its start value."""
        with self._lock:
            self._take_back(*self._ready_for)
            return dict(self._upcoming)

    def moved_since(self, known: Mapping[int, int]) -> dict[int, int]:
        """Return the positions that differ from `known`. They lie beyond the values that are `ready`."""
        with self._lock:
            present = self._upcoming.items()
            return {} if present <= known.items() else dict(present - known.items())

    def position(self, sequence_id: int) -> Position | None:
        """The position after all blocks, or None at the sequence's start."""
        with self._lock:
            self._take_back(sequence_id)
            upcoming = self._upcoming.get(sequence_id)
            return None if upcoming is None else (upcoming, self._increments.get(sequence_id))

    def last_value(self, sequence: Sequence, position: Position | None = None) -> tuple[int, bool]:
        """The arguments of a setval that continues the sequence after the leader's `position`, or after this node's.

        They are exact unless another node holds the latest block, all of which then counts as used.
        """
        upcoming, distance = position or self.position(sequence.id) or (sequence.start, UNUSED)
        with self._lock:
            block = self._blocks.get(sequence.id)
            is_latest = block is not None and block.reserved.stop == upcoming and not sequence.cycle
            if block is not None and is_latest and (left := length_hint(block.values)):
                upcoming, distance = block.last - (left - 1) * sequence.increment, None
        if distance is None:
            distance = UNUSED if upcoming == sequence.start else sequence.increment
        if distance and sequence.minimum <= upcoming - distance <= sequence.maximum:
            return upcoming - distance, True
        return upcoming, False

    def generation(self, sequence_id: int) -> object:
        """A token that this node replaces when the sequence is set or altered."""
        with self._lock:
            return self._generations.setdefault(sequence_id, object())

    def version(self, sequence_id: int) -> int:
        """The number of moves at feature level 2."""
        return self._versions.get(sequence_id, 0)

    def versions(self) -> list[tuple[int, int, int | None]]:
        """The id, version and distance of each sequence that has a version, for a snapshot."""
        with self._lock:
            return [(one, version, self._increments.get(one)) for one, version in sorted(self._versions.items())]

    def _count_move(self, sequence_id: int) -> None:
        if self.has_versions:
            self._versions[sequence_id] = self.version(sequence_id) + 1

    def _take_back(self, *sequence_ids: int) -> None:
        """Return the unused values in `ready`. One atomic call empties an iterator that other threads may hold."""
        for one in sequence_ids:
            if one in self._ready_for:
                if unused := list(self.ready.pop(id(self._ready_for[one]), ())):
                    self._upcoming[one] = unused[0]
                del self._ready_for[one]

    def next(self, sequence: Sequence, log: SequenceLog | None = None) -> int:
        """The next value; from a block of this node's where there is a `log`.

        Raises:
            DataError: 2200H, the sequence is at its end.
            Error: the cluster's, where a new block is needed.
        """
        if log is None and self.keep is not None:
            return self._take_kept(sequence, 1, self.keep).start
        if log is None and (value := next(self.ready.get(id(sequence), NONE_READY), None)) is not None:
            return value
        if self.ranges is not None and (value := self.ranges.next(sequence.id)) is not None:
            return value
        with self._lock:
            if log is None:
                values = iter(self._take(sequence, _READY))
                first = next(values)
                self._ready_for[sequence.id] = sequence
                self.ready[id(sequence)] = values
                return first
            value = self._from_block(sequence)
        while value is None:
            with self.holding(self._asking):  # one thread fetches a block, the others wait for it
                with self._lock:
                    value = self._from_block(sequence)
                    used_up = self._blocks.get(sequence.id) or _Block()
                if value is None:
                    size = max(sequence.cache, used_up.size)
                    taken, generation = log.take(sequence.id, size)
                    with self._lock:
                        values = iter(taken[1:] if self._too_close.pop(sequence.id, None) == taken.start else taken)
                        if (
                            self._generations.get(sequence.id) is generation
                        ):  # else it was set since: others may get these
                            self._blocks[sequence.id] = _Block(values, min(size * 2, LARGEST_BLOCK), taken, taken[-1])
                            value = self._from_block(sequence)
        return value

    def next_many(self, sequence: Sequence, number: int) -> range:
        """The next values of a standalone database: at least one, and at most `number`. Errors are those of `next`."""
        if self.keep is not None:
            return self._take_kept(sequence, number, self.keep)
        with self._lock:
            return self._take(sequence, number)

    def _take_kept(self, sequence: Sequence, number: int, keep: Callable[[int, int], None]) -> range:
        """Up to `number` values of a durable database, which has logged before that it will not give them again."""
        while True:
            with self._lock:
                kept = self._kept.get(sequence.id) or self._kept.setdefault(sequence.id, _Kept())
                if kept.left and kept.increment != sequence.increment:  # uncommitted DDL has changed it
                    kept.left = 0
                if kept.left:
                    number = min(number, kept.left)
                    kept.left -= number
                    return self._take(sequence, number)
            with self.holding(self._asking):  # one thread writes, the others wait for it
                with self._lock:
                    if kept.left or self._kept.get(sequence.id) is not kept:
                        continue
                    ahead = self._reach(sequence, max(number, AHEAD))
                    # Before it is written: a checkpoint that comes in between must have it too.
                    kept.upcoming = ahead.stop
                keep(sequence.id, kept.upcoming)
                with self._lock:
                    if self._kept.get(sequence.id) is kept:  # else it was set meanwhile
                        kept.left, kept.increment = len(ahead), sequence.increment

    def is_promised(self, sequence_id: int, upcoming: int) -> bool:
        """Whether this restart position is still current. The sequence may have been set or altered."""
        with self._lock:
            kept = self._kept.get(sequence_id)
            return kept is not None and kept.upcoming == upcoming

    def as_kept(self) -> list[tuple[int, int]]:
        """Return the restart position of each sequence, by id."""
        with self._lock:
            self._take_back(*self._ready_for)
            promised = {one: kept.upcoming for one, kept in self._kept.items() if kept.upcoming is not None}
            return sorted({**self._upcoming, **promised}.items())

    def keep_exactly(self) -> None:
        """Log the exact positions at a clean shutdown, so that no values are skipped."""
        with self._lock:
            exact = [
                (one, self._upcoming[one]) for one, kept in self._kept.items() if kept.left and one in self._upcoming
            ]
            self._kept = {one: _Kept(0, upcoming) for one, upcoming in exact}
        keep = self.keep
        if keep is not None:
            for sequence_id, upcoming in exact:
                keep(sequence_id, upcoming)

    def has_values(self, demand: Mapping[Sequence, int]) -> bool:
        """Whether this node's blocks or ranges hold the given number of values for each sequence."""
        for sequence, count in demand.items():
            if self.block_values(sequence.id) < count and not (
                self.ranges and self.ranges.at_hand(sequence.id) >= count
            ):
                return False
        return True

    def block_values(self, sequence_id: int) -> int:
        """The number of values left in this node's block."""
        block = self._blocks.get(sequence_id)
        return 0 if block is None else length_hint(block.values)

    def _from_block(self, sequence: Sequence) -> int | None:
        block = self._blocks.get(sequence.id)
        return None if block is None else next(block.values, None)

    def take(self, sequence: Sequence, number: int) -> range:
        """Allocate and return at most `number` values for a log entry.

        Raises:
            DataError: 2200H, the sequence is at its end.
        """
        with self._lock:
            taken = self._take(sequence, number)
            self._count_move(sequence.id)
            return taken

    def give_back(self, sequence: Sequence, version: int, upcoming: int, distance: int | None) -> None:
        """Move back to a position within the values that were taken last, unless the version has changed since."""
        with self._lock:
            if self._versions.get(sequence.id) != version:
                return
            self._count_move(sequence.id)
            self._increments.pop(sequence.id, None)
            if distance is not None:
                self._increments[sequence.id] = distance and sequence.increment
            self._upcoming[sequence.id] = upcoming - distance + sequence.increment if distance else upcoming

    def _take(self, sequence: Sequence, number: int) -> range:
        taken = self._reach(sequence, number)
        self._upcoming[sequence.id], self._increments[sequence.id] = taken.stop, taken.step
        return taken

    def _reach(self, sequence: Sequence, number: int) -> range:
        """The next values, at most `number`, without taking them; the sequence goes on from the `stop` of the range."""
        if self._ready_for:
            self._take_back(sequence.id)
        first = self._upcoming.get(sequence.id, sequence.start)
        if former := self._increments.get(sequence.id):
            first += sequence.increment - former
        if not sequence.minimum <= first <= sequence.maximum:
            if not sequence.cycle:
                raise exhausted(sequence)
            first = sequence.minimum if sequence.increment > 0 else sequence.maximum
        room = sequence.maximum - first if sequence.increment > 0 else first - sequence.minimum
        there = 1 if number == 1 else min(number, room // abs(sequence.increment) + 1)
        return range(first, first + there * sequence.increment, sequence.increment)

    def set(self, sequence_id: int, upcoming: int, increment: int | None = None) -> None:
        """Set the next value and invalidate the blocks. `increment` is its distance from the last value, if known."""
        with self._lock:
            self._take_back(sequence_id)
            self._increments.pop(sequence_id, None)
            self._too_close.pop(sequence_id, None)
            if increment is not None:
                self._increments[sequence_id] = increment
            self._upcoming[sequence_id] = upcoming
            self._blocks.pop(sequence_id, None)
            self._kept.pop(sequence_id, None)
            self._generations.pop(sequence_id, None)
            self._count_move(sequence_id)

    def follow(self, before: Dictionary, after: Dictionary, *, in_cluster: bool) -> None:
        """After DDL, adapt the positions of altered sequences, and remove dropped ones."""
        self.follow_options(before, after, in_cluster=in_cluster)
        shared = (self._upcoming, self._increments, self._versions, self.ledgers)
        with self._lock:
            for gone in [old.id for old, new in changed_sequences(before, after) if old and new is None]:
                self._take_back(gone)
                for known in (*shared, self._too_close, self._blocks, self._kept, self._generations):
                    known.pop(gone, None)

    def follow_options(self, before: Dictionary, after: Dictionary, *, in_cluster: bool = False) -> None:
        """Continue each altered sequence from its last value.

        Below feature level 2, nodes may know different things about that value. The shared position then stays (R2).
        """
        with self._lock:
            for old, new in changed_sequences(before, after):
                if old is None or new is None:
                    continue
                self._take_back(new.id)
                if in_cluster and self.has_versions and new.id not in self._versions:
                    self._versions[new.id] = 0
                    self._increments.pop(new.id, None)
                if steps_differ := _STEPPING(old) != _STEPPING(new):
                    self._adapt(old, new, in_cluster=in_cluster)
                self.adapt_position(old, new, has_new_step=steps_differ and (self.has_versions or not in_cluster))

    def _adapt(self, old: Sequence, new: Sequence, *, in_cluster: bool) -> None:
        self._kept.pop(new.id, None)
        self._generations.pop(new.id, None)
        if in_cluster:
            self._adapt_block(old, new)

    @overridable
    def adapt_position(self, old: Sequence, new: Sequence, *, has_new_step: bool) -> None:
        """A new increment applies to the next value. A new START WITH applies only to RESTART."""
        if has_new_step:
            self._apply_increment(old, new)
        if new.id not in self._upcoming and old.start != new.start and new.minimum <= old.start <= new.maximum:
            self._upcoming[new.id], self._increments[new.id] = old.start, UNUSED

    def _adapt_block(self, old: Sequence, new: Sequence) -> None:
        """Drop this node's block, unless it is the newest one: no other node has given out a later value then."""
        block, upcoming = self._blocks.pop(new.id, _Block()), self._upcoming.get(new.id)
        is_reversed = old.increment * new.increment < 0
        if self._increments.get(new.id) and not self.has_versions:
            self._increments[new.id] = new.increment
            if abs(new.increment) > abs(old.increment) and not is_reversed:
                self._too_close[new.id] = self._upcoming[new.id]
        if (first := next(block.values, None)) is None or block.reserved.stop != upcoming or is_reversed:
            return
        end = block.reserved[-1] + (1 if new.increment > 0 else -1)
        values = range(first - old.increment + new.increment, end, new.increment)
        if values and all(new.minimum <= value <= new.maximum for value in (values[0], values[-1])):
            moved = range(block.reserved[-1], block.reserved[-1] + new.increment, new.increment)
            self._blocks[new.id] = _Block(iter(values), BLOCK, moved, values[-1])

    def _apply_increment(self, old: Sequence, new: Sequence) -> None:
        upcoming, increment = self._upcoming.get(new.id, old.start), self._increments.get(new.id)
        if increment is None:
            # The next value may have been set without a last one, so a smaller increment must not move it back.
            is_smaller = old.increment * new.increment > 0 and abs(new.increment) < abs(old.increment)
            increment = UNUSED if upcoming == old.start or is_smaller else old.increment
        if increment:
            self._upcoming[new.id], self._increments[new.id] = upcoming - increment + new.increment, new.increment

    def replace(self, upcoming: Mapping[int, int], versions: Iterable[tuple[int, int, int | None]] = ()) -> None:
        """Install the sequence positions, and the result of `versions`, from another node."""
        with self._lock:
            self._take_back(*self._ready_for)
            self._upcoming = dict(upcoming)
            for known in (self._increments, self._versions, self._blocks, self._kept, self._generations):
                known.clear()
            for sequence_id, version, distance in versions:
                self._versions[sequence_id] = version
                if distance is not None:
                    self._increments[sequence_id] = distance


def after_value(sequence: Sequence, value: int, *, is_called: bool) -> int:
    """What a sequence gives next once it is set to `value`.

    Raises:
        DataError: 22003, the value is outside of its bounds.
    """
    if not sequence.minimum <= value <= sequence.maximum:
        raise beyond_range(
            f'setval: value {value} is out of bounds for sequence "{sequence.name}" ({sequence.minimum}..{sequence.maximum})'
        )
    return value + sequence.increment if is_called else value


def exhausted(sequence: Sequence) -> DataError:
    """The sequence has no more values."""
    end, bound = ("maximum", sequence.maximum) if sequence.increment > 0 else ("minimum", sequence.minimum)
    return DataError(
        f'nextval: reached {end} value of sequence "{sequence.name}" ({bound})',
        sqlstate=SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
    )


def restarted_by(statement: DdlStatement, made: Dictionary) -> dict[int, int]:
    """By id, the next value of a sequence that a single step restarts; empty for other statements."""
    if isinstance(statement, AlterSequence):
        sequence, restart = made.sequences.get(statement.name), statement.options.restart
    elif isinstance(statement, AlterTable) and isinstance(action := statement.actions[0], SetIdentity):
        sequence, restart = identity_sequence(made, made.table(statement.name), action.name), action.options.restart
    else:
        return {}
    if sequence is None or restart is None:
        return {}
    return {sequence.id: sequence.start if restart is True else int(restart)}
