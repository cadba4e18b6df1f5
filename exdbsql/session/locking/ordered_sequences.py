"""Implements ``sequence_allocation = ordered``: a session draws its sequence values from the leader (R13).

A value belongs to the statement that drew it. The statement draws as many as it expects to need. If it needs more, it
doubles its draws. Before it ends, it gives back what it has not used. It also does so after it has taken a lock whose
previous holder may have committed later values.

A short change would need two round trips, because its locks depend on its values. With waiting locks, it therefore
makes a trial run with placeholders, and requests the values and the locks in one message.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from operator import length_hint
from typing import Any, Final

from exdbsql.cluster.locks.client import SequenceCall
from exdbsql.cluster.locks.sequences import DROPPED, EXHAUSTED, UNORDERED, Drawn, Ticket
from exdbsql.cluster.locks.table import LockRequest
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.txn.sequences import Position, exhausted
from exdbsql.engine.txn.session_sequences import SessionValues
from exdbsql.schema.base.lock_modes import PROBE, REPLACED
from exdbsql.schema.errors import ClusterError, Error, ProgrammingError
from exdbsql.schema.model.table import REPLICATED, Sequence
from exdbsql.schema.sqlstate import UNDEFINED_TABLE
from exdbsql.session.locking.lock_owner import LockOwner, Wanted
from exdbsql.session.owner import SessionOwner

LARGEST_GUESS: Final = 4096
"""The most values that a statement draws without knowing that it needs them."""

_INTEGER_MAX: Final = 2**31 - 1


@dataclass(slots=True)
class _Draw:
    """A statement's latest draw from one sequence. `total` also counts its earlier ones.

    `version` is that of the database before the draw, and `grants` is `LockOwner.grants` at that time.
    """

    values: Iterator[int]
    ticket: Ticket
    total: int
    version: int
    grants: int


def placeholders(sequence: Sequence) -> Iterator[int]:
    """Values from the far end of a sequence, which no row is likely to have. They fit its column."""
    end = sequence.maximum if sequence.increment > 0 else sequence.minimum
    if sequence.owned_by is None:
        end = max(-_INTEGER_MAX, min(end, _INTEGER_MAX))
    return itertools.count(end, -1 if sequence.increment > 0 else 1)


class OrderedSequences:
    """The :class:`~exdbsql.engine.txn.session_sequences.OrderedSource` of one session.

    Attributes:
        trial_sequence: the sequence of the running statement, if a trial run should precede it.
    """

    def __init__(self, locks: LockOwner, database: SessionOwner) -> None:
        self.trial_sequence: Sequence | None = None
        self._locks, self._database, self._engine = locks, database, database.engine
        self._draws: dict[int, _Draw] = {}
        self._in_statement = self._is_node_local = False
        self._expected = 1

    def run(
        self,
        session: SessionValues,
        planned: PlannedStatement | None,
        rows: int | None,
        function: Callable[..., Any],
        *arguments: Any,
    ) -> Any:
        """Call the function that runs a statement. `rows` is the size of a batch, or None for a single statement."""
        if self._in_statement:
            return function(*arguments)
        try:
            self._in_statement, self._expected = True, rows or 1
            if planned is not None and planned.writes:
                session.statement = {}  # a statement that runs again reuses its values
                self._is_node_local = _is_node_local(planned)
                self.trial_sequence = self._only_sequence(planned) if rows is None else None
            result = function(*arguments)
            if self._draws:
                self._give_back()
            return result
        except Error:
            with suppress(Error):
                self._give_back()
            raise
        finally:
            self._in_statement = self._is_node_local = False
            self._expected, self.trial_sequence, session.statement = 1, None, None
            self._draws.clear()
            session.former.clear()

    def from_blocks(self, planned: PlannedStatement, demand: dict[Sequence, int]) -> dict[Sequence, int]:
        """The part of a short change's demand that this node's blocks must meet."""
        if _is_node_local(planned) or not self._has_server:
            return demand
        return {sequence: number for sequence, number in demand.items() if not self._is_ordered(sequence)}

    def _only_sequence(self, planned: PlannedStatement) -> Sequence | None:
        demand = planned.statement.sequence_demand.get() if planned.writes_replicated and planned.is_short else None
        if demand is None or len(demand) != 1:
            return None
        (sequence,) = demand
        return sequence if self._has_server and self._is_ordered(sequence) else None

    @property
    def _has_server(self) -> bool:
        return self._locks.manager.cluster is not None

    def _is_ordered(self, sequence: Sequence) -> bool:
        owner = None if sequence.owned_by is None else self._engine.tables.get(sequence.owned_by[0])
        return sequence.cache == 1 and (owner is None or owner.kind is REPLICATED)

    def expect(self, rows: int) -> None:
        """Note that the running statement is about to take a value for each of so many rows."""
        if self._in_statement:
            self._expected = max(self._expected, rows)

    def next(self, sequence: Sequence) -> int | None:
        """The next value, or None if it must come from the node's block.

        Raises:
            DataError: 2200H, the sequence is at its end.
            NoQuorumError: no leader can give a value.
        """
        draw, version, grants = self._draws.get(sequence.id), self._engine.head[0], self._locks.grants
        if draw is not None and draw.version != version and draw.grants != grants:
            self._give_back()
            draw, self._expected = None, 1
        if draw is not None and (value := next(draw.values, None)) is not None:
            return value
        if self._is_node_local or not self._is_ordered(sequence):
            return None
        total = 0 if draw is None else draw.total
        number = self._expected - total if total < self._expected else max(self._expected, min(total, LARGEST_GUESS))
        answer = self._call(SequenceCall(self._locks.owner, sequence.id, number))
        if answer == EXHAUSTED:
            raise exhausted(sequence)
        if answer == DROPPED:
            raise ProgrammingError(f'relation "{sequence.name}" does not exist', sqlstate=UNDEFINED_TABLE)
        if not isinstance(answer, Drawn):
            return None
        if self._in_statement:
            self._draws[sequence.id] = _Draw(
                iter(answer.values[1:]), answer.ticket, total + answer.number, version, grants
            )
        return answer.first

    def draw_with_locks(self, sequence: Sequence, taken: list[int], wanted: Iterable[Wanted]) -> None:
        """Draw a value for each placeholder that a trial run has taken, with the locks of that run if they are free."""
        locks, requests, spaces = self._locks, [], []
        for space, keys, mode, cluster_wide in wanted:
            if mode == REPLACED and [*keys] == taken:
                spaces.append(space)
            elif cluster_wide and mode != PROBE and (new := [one for one in keys if not locks.holds(space, one, mode)]):
                requests.append(LockRequest(locks.owner, space, new, mode))
        self._expected, version = len(taken), self._engine.head[0]
        answer = self._call(SequenceCall(locks.owner, sequence.id, len(taken), None, requests, spaces))
        if isinstance(answer, Drawn):
            self._draws[sequence.id] = _Draw(iter(answer.values), answer.ticket, answer.number, version, locks.grants)

    def discard(self, sequence_id: int) -> None:
        """Forget the values that the running statement has drawn in advance."""
        self._draws.pop(sequence_id, None)

    def _give_back(self) -> None:
        while self._draws:
            sequence_id, draw = self._draws.popitem()
            if unused := length_hint(draw.values):
                with suppress(ClusterError):
                    self._call(SequenceCall(self._locks.owner, sequence_id, unused, draw.ticket))

    def position(self, sequence: Sequence) -> Position | None:
        """The leader's position of a sequence. It is None without a quorum, so that a dump works."""
        cluster = self._locks.manager.cluster
        if cluster is None or not self._is_ordered(sequence):
            return None
        with suppress(ClusterError):
            cluster.require_quorum()
            self._give_back()
            answer = self._call(SequenceCall(self._locks.owner, sequence.id, 0))
            return answer if isinstance(answer, tuple) else None
        return None

    def _call(self, wanted: SequenceCall) -> Any:
        locks, cluster = self._locks, self._locks.manager.cluster
        if cluster is None:
            return UNORDERED
        self._database.require_quorum()
        return locks.call_sequence_server(cluster, wanted)


def _is_node_local(planned: PlannedStatement) -> bool:
    """Whether a change is to a LOCAL or DISTRIBUTED table, which must work without a quorum."""
    return planned.statement.written_table is not None and not (planned.writes_replicated or planned.writes_temporary)
