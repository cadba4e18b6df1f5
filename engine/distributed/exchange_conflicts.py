"""Collects the conflicting rows of an exchange into one error.

ON CONFLICT KEEP applies to all conflicts of an operation, so the error reports their number.
"""

from dataclasses import field
from typing import Final

from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.dots.version_vectors import node_of
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.integrity.constraints import key_text
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.errors import ConflictError
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

NAMED: Final = 10
"""So many rows are named."""


@lazy_dataclass()
class Conflicts:
    """The conflicts of one exchange.

    Attributes:
        node_id: the node that receives.
        count: how many there are.
        reserved: the retryable error for a row that another commit has reserved. It counts if no row conflicts.
    """

    node_id: int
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
            f"{key} of table {table} was written after an eviction, so this node and node {source} have two rows for it"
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
