"""A table as one merge sees and changes it: the stored rows, under the pending changes of its exchange.

row_merge.py makes the decisions. Every method and step needs the commit lock.

`Conflicts` collects the conflicting rows of an exchange into one error. ON CONFLICT KEEP applies to all conflicts of
an operation, so the error reports their number.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import field
from itertools import chain
from typing import TYPE_CHECKING, Final

from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange
from exdbsql.engine.distributed.resolution import Version
from exdbsql.engine.distributed.spilled_changes import Piece
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import Dots
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity import constraints
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.engine.txn.lock_needs import rows_of
from exdbsql.engine.txn.row_locker import Space
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import ChangeColumns
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.memory.gc_untracking import untrack
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.steps import Steps
from exdbsql.schema.types.codec import is_identical

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

NAMED: Final = 10
"""So many rows are named."""


@lazy_dataclass()
class Conflicts:
    """The conflicts of one exchange.

    Attributes:
        node_id: the node that receives.
        first_locked_row: finds a row that a session of that node has locked.
        count: how many there are.
        reserved: the retryable error for a row that another commit has reserved. It counts if no row conflicts.
    """

    node_id: int
    first_locked_row: Callable[[Space, Sequence[Key]], Key | None] = lambda space, keys: None
    count: int = 0
    reserved: ConflictError | None = None
    _named: list[tuple[str, str, int, Dot, Dot, bool]] = field(default_factory=list)

    def add(self, store: StoredTable, key: Key, source: int, mine: Dot, theirs: Dot, *, is_blind_write: bool) -> None:
        """Record a conflict between the local dot `mine` and the dot `theirs` from `source`."""
        self.count += 1
        if self.count <= NAMED:
            self._named.append((store.name, key_text(store, key), source, mine, theirs, is_blind_write))

    def to_error(self) -> ConflictError:
        """Return the error that aborts the exchange."""
        table, key, source, mine, theirs, is_blind_write = self._named[0]
        by = "in this operation" if mine == SETTLED_HERE else f"by node {node_of(mine[0])}"
        others = ", ".join(f"{key} of table {table}" for table, key, *_ in self._named[1:])
        more = self.count - len(self._named)
        sides = f"both here ({by}) and on node {source} (by node {node_of(theirs[0])})"
        return ConflictError(
            f"{key} of table {table} was written after an eviction or while a policy hid it, "
            f"so this node and node {source} have two rows for it"
            if is_blind_write
            else f"{key} of table {table} was changed {sides} since their last exchange",
            detail=f"{self.count} rows conflict; the others: {others}{f', and {more} more' if more else ''}."
            if others
            else None,
            hint=f"Choose one side for all conflicting rows: ON CONFLICT KEEP SOURCE keeps what node {source} has, KEEP TARGET what node"
            f" {self.node_id} has. The table parameter on_conflict resolves conflicts automatically.",
            table=table,
            key=key,
            winner=source,
            retryable=False,
        )


class MergeTarget:
    """The receiving side of one source's shipment. `earlier` is what the earlier sources of the exchange have brought."""

    def __init__(
        self, database: EngineState, pending: PreparedExchange, incoming: Incoming, dots: Dots, conflicts: Conflicts
    ) -> None:
        self.earlier = incoming.gained
        self._database = database
        self._pending = pending
        self._incoming = incoming
        self._store = incoming.store
        self._dots = dots
        self._conflicts = conflicts
        self._runs: deque[ChangeColumns] = deque()

    def knowledge(self) -> Knowledge:
        """The table's knowledge after the changes of the earlier sources."""
        return self._dots.knowledge | self.earlier if self.earlier else self._dots.knowledge

    def dots_of(self, keys: Sequence[Key]) -> list[Dot | None]:
        """The dots of these keys after the changes of the earlier sources."""
        stored = self._dots.get_many(keys)
        if not self.earlier:
            return stored
        writes = self._incoming.writes
        found = zip(keys, self._incoming.dots_of(keys), stored, strict=True)
        return [coming or (None if here is None or key in writes else here) for key, coming, here in found]

    def row_of(self, key: Key) -> Row | None:
        """The row of a key after the changes of the earlier sources."""
        writes = self._incoming.writes
        return writes[key] if key in writes else self._store.newest(key)

    def version_of(self, key: Key, dot: Dot) -> Version:
        """The winner against an earlier source has no dot yet. It competes with its former one, or as a new change."""
        row = self.row_of(key)
        if dot != SETTLED_HERE:
            return Version(row, dot)
        former = self._dots.get(key) if is_identical(row, self._store.newest(key)) else None
        highest = max(self._dots.highest, *self.earlier.bound.values())
        return Version(row, former or (self._database.origin, highest + 1))

    def aliases_of(self, key: Key, dot: Dot) -> Sequence[Dot]:
        """The other dots of a key's row, after the changes of the earlier sources."""
        return self._incoming.conflicts.aliases.of(key, dot) or self._dots.conflicts.aliases.of(key, dot)

    def all_keys(self) -> Iterator[Key]:
        """The keys of the stored rows and tombstones, and of those from the earlier sources."""
        incoming = self._incoming
        own = chain.from_iterable(block.values() for _, block in self._dots.blocks_unknown_to({}))
        if not self.earlier:
            return own
        return chain(own, chain.from_iterable(incoming.dot_batches()) if incoming.spilled else list(incoming.dots))

    def add(self, piece: Piece) -> None:
        """Take some rows and dots. The caller reserves their keys in the same step."""
        self._yield_to_locks(piece.keys)
        self._incoming.add(piece)

    def _yield_to_locks(self, keys: Sequence[Key]) -> None:
        """Under "newest_column", fail before reserving a locked row. An ordinary application does not retry its commit.

        A session that locks one of the rows later reads the reservations under the commit lock, and waits for them.
        """
        store, conflicts = self._store, self._conflicts
        if store.definition.merges_columns and (key := conflicts.first_locked_row(rows_of(store), keys)) is not None:
            named = key_text(store, key)
            raise ConflictError(
                f"{named} of table {store.name} is locked by a transaction on node {conflicts.node_id}",
                hint="Run the exchange again.",
                table=store.name,
                key=named,
            )

    def add_run(self, changes: ChangeColumns) -> None:
        """Like `add`, for a whole piece of one origin. Its dots may wait for `add_dots`."""
        self._yield_to_locks(changes.keys)
        incoming = self._incoming
        if incoming.spilled is None:
            incoming.rows.update(zip(changes.keys, changes.rows, strict=True))
            untrack(incoming.rows)
            self._runs.append(changes)
        else:
            incoming.add(Piece(changes.keys, changes.rows, changes.dots()))

    def add_dots(self) -> Steps[None]:
        """Add the dots of the pieces that were taken whole. In a single pass, all dicts would grow in the same step."""
        while self._runs:
            run = self._runs.popleft()
            keys, dots = run.keys, run.dots()  # no collection may run while the large dict is tracked
            self._incoming.dots.update(zip(keys, dots, strict=True))
            untrack(self._incoming.dots)
            yield len(keys)

    def remove(self, gone: Collection[Key]) -> int:
        """Remove rows without leaving tombstones. Return how many of them are stored."""
        incoming, stored = self._incoming, []
        for key, here in zip(gone, self._dots.get_many(list(gone)), strict=True):
            if here:
                stored.append(key)
            else:
                incoming.discard(key)
        self.add(Piece(stored, [None] * len(stored), [None] * len(stored)))
        self.reserve(stored)
        self._pending.note_size(incoming, len(stored), len(stored))
        return len(stored)

    def reserve(self, keys: Sequence[Key]) -> None:
        """Reserve keys for this exchange, or note the conflict with their holder."""
        store, pending = self._store, self._pending
        if store.reserved.has_other_holder(pending):
            for key in keys:
                if store.reserved.key_taken(key, pending):
                    self._conflicts.reserved = constraints.pending_conflict(store, constraints.key_text(store, key))
                    return
        pending.reservations_in(store).take(pending, keys, ())
