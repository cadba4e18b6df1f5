"""Implements ``sequence_allocation = ordered``: a session draws its sequence values from the leader (R13).

A value belongs to the statement that drew it. The statement draws as many as it expects to need. If it needs more, it
doubles its draws. Before it ends, it gives back what it has not used. It also does so after it has taken a lock whose
previous holder may have committed later values.

Values for the primary key of the statement's table come with the locks on those keys, which saves a round trip. That
requires the statement to take the whole draw at once and to skip no row, because an unused key must not stay locked.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from exdbsql.cluster.locks.client import SequenceCall
from exdbsql.cluster.locks.sequences import DROPPED, EXHAUSTED, UNORDERED, Drawn, Ticket
from exdbsql.cluster.locks.table import Space
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.sequences import Position, exhausted
from exdbsql.schema.errors import ClusterError, Error, NoQuorumError, ProgrammingError
from exdbsql.schema.model.objects.table import REPLICATED, Sequence
from exdbsql.schema.sqlstate import UNDEFINED_TABLE
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.session.locking.statement_locks import StatementLocks
from exdbsql.session.owner import SessionOwner

LARGEST_GUESS: Final = 4096
"""The most values that a statement draws without knowing that it needs them."""


@lazy_dataclass()
class _Draw:
    """A statement's latest draw from one sequence. `total` also counts its earlier ones.

    `version` is that of the database before the draw, and `grants` is `LockOwner.grants` at that time.
    """

    unused: range
    ticket: Ticket
    total: int
    version: int
    grants: int


class OrderedSequences:
    """The :class:`~exdbsql.engine.txn.session_sequences.OrderedSource` of one session.

    Attributes:
        runs_ahead: how many more runs of the statement the client has already sent. They share its draws.
    """

    def __init__(self, locks: StatementLocks, database: SessionOwner) -> None:
        self.runs_ahead = 0
        self._planned: PlannedStatement | None = None
        self._locks, self._database, self._engine = locks, database, database.engine
        self._draws: dict[int, _Draw] = {}
        self._in_statement = False
        self._expected = 1

    def run(
        self,
        planned: PlannedStatement | None,
        rows: int | None,
        function: Callable[..., Any],
        *arguments: Any,
    ) -> Any:
        """Call the function that runs a statement. `rows` is the size of a batch, or None for a single statement."""
        if self._in_statement:
            return function(*arguments)
        try:
            self._in_statement, self._expected, self._planned = True, rows or 1, planned
            result = function(*arguments)
            if self._draws and not self.runs_ahead:
                self._give_back()
            return result
        except Error:
            with suppress(Error):
                self._give_back()
            raise
        finally:
            self._in_statement, self._expected, self._planned = False, 1, None
            if not self.runs_ahead:
                self._draws.clear()
            for draw in self._draws.values():
                draw.total = 0

    def end_runs(self) -> None:
        """Drop the values of `runs_ahead` that will not take place."""
        self.runs_ahead = 0
        self._draws.clear()

    def from_blocks(self, planned: PlannedStatement, demand: dict[Sequence, int]) -> dict[Sequence, int]:
        """The part of a short change's demand that this node's blocks must meet."""
        if _is_node_local(planned) or not self._has_server:
            return demand
        return {sequence: number for sequence, number in demand.items() if not self._is_ordered(sequence)}

    @property
    def _has_server(self) -> bool:
        return self._locks.manager.cluster is not None

    def _is_ordered(self, sequence: Sequence) -> bool:
        if (ranges := self._engine.sequences.ranges) is not None and ranges.is_node_local(sequence.id):
            return False
        owner = None if sequence.owned_by is None else self._engine.tables.get(sequence.owned_by[0])
        return sequence.cache == 1 and (owner is None or owner.kind is REPLICATED)

    def expect(self, rows: int) -> None:
        """Note that the running statement is about to take a value for each of so many rows."""
        if self._in_statement:
            self._expected = max(self._expected, rows)

    def take(self, sequence: Sequence, most: int) -> range:
        """Up to `most` next values, or none if they must come from the node's block.

        Raises:
            DataError: 2200H, the sequence is at its end.
            NoQuorumError: no leader can give a value.
        """
        draw, version, grants = self._draws.get(sequence.id), self._engine.head[0], self._locks.grants
        if draw is not None and draw.version != version and draw.grants != grants:
            self._give_back()
            draw, self._expected, self.runs_ahead = None, 1, 0
        if draw is not None and draw.unused:
            taken, draw.unused = draw.unused[:most], draw.unused[most:]
            return taken
        if (self._planned and _is_node_local(self._planned)) or not self._is_ordered(sequence):
            return range(0)
        total = 0 if draw is None else draw.total
        number = self._expected - total if total < self._expected else max(self._expected, min(total, LARGEST_GUESS))
        number += min(self.runs_ahead * self._expected, LARGEST_GUESS)
        spaces = self._key_spaces(sequence) if number <= most else ()
        if spaces and number > 1 and not self._locks.count_keys(number):
            spaces = ()
        answer = self._call(SequenceCall(self._locks.owner, sequence.id, number, spaces=spaces))
        if answer == EXHAUSTED:
            raise exhausted(sequence)
        if answer == DROPPED:
            raise ProgrammingError(f'relation "{sequence.name}" does not exist', sqlstate=UNDEFINED_TABLE)
        if not isinstance(answer, Drawn):
            return range(0)
        values = answer.values
        if self._in_statement:
            self._draws[sequence.id] = _Draw(values[most:], answer.ticket, total + answer.number, version, grants)
        return values[:most]

    def _key_spaces(self, sequence: Sequence) -> tuple[Space, ...]:
        """The lock space of the rows that the statement inserts, if the sequence gives their whole primary key."""
        planned = self._planned
        if (
            planned is None
            or planned.shape.kind != "INSERT"
            or planned.statement.may_skip_rows
            or not self._locks.waits
        ):
            return ()
        store = self._engine.tables.get(planned.statement.written_table or "")
        if store is None or store.definition.partition_key is not None or (key := store.definition.primary_key) is None:
            return ()
        return (rows_of(store),) if (store.name, *key.columns) == sequence.owned_by else ()

    def discard(self, sequence_id: int) -> None:
        """Forget the values that the running statement has drawn in advance."""
        self._draws.pop(sequence_id, None)

    def _give_back(self) -> None:
        while self._draws:
            sequence_id, draw = self._draws.popitem()
            if unused := len(draw.unused):
                with suppress(ClusterError):
                    self._call(SequenceCall(self._locks.owner, sequence_id, unused, draw.ticket))

    def position(self, sequence: Sequence) -> Position | None:
        """The leader's position of a sequence. Without a quorum, it is None for a session that reads locally."""
        cluster = self._locks.manager.cluster
        if cluster is None or not self._is_ordered(sequence):
            return None
        try:
            cluster.require_quorum()
            self._give_back()
            answer = self._call(SequenceCall(self._locks.owner, sequence.id, 0))
        except ClusterError as error:
            if isinstance(error, NoQuorumError) and not self._locks.reads_locally:
                raise read_refusal(error) from None
            return None
        return answer if isinstance(answer, tuple) else None

    def _call(self, wanted: SequenceCall) -> Any:
        locks, cluster = self._locks, self._locks.manager.cluster
        if cluster is None:
            return UNORDERED
        self._database.require_quorum()
        return locks.call_sequence_server(cluster, wanted)


def read_refusal(error: Error) -> Error:
    """The error for a read of replicated tables or sequences. The node's own one may be shared by several sessions."""
    if not isinstance(error, NoQuorumError):
        return error
    hint = "Connect to another node, or use SET read_consistency = local to read rows that may be outdated."
    return NoQuorumError(error.message, detail=error.detail, hint=hint)


def _is_node_local(planned: PlannedStatement) -> bool:
    """Whether a change is to a LOCAL or DISTRIBUTED table, which must work without a quorum."""
    return planned.statement.written_table is not None and not (planned.writes_replicated or planned.writes_temporary)
