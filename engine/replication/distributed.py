"""The storage side of SCATTER and GATHER on DISTRIBUTED tables.

Rows from a source S are merged at a target T by these rules (R10, version-vector merge):

1. If both rows or tombstones have the same dot, nothing changes.
2. If S's vector covers T's dot, or T has neither row nor tombstone, T takes the incoming row.
3. If T's vector covers the incoming dot, T keeps its row.
4. Otherwise the changes conflict. The operation aborts unless the caller chose a side or both sides deleted the row. At
   commit, the chosen row gets a new dot from T that dominates both, so later exchanges propagate it. Two nodes that
   resolve a conflict differently then conflict with each other. Reusing an old dot would let them diverge silently.
5. T's vector becomes the maximum of both vectors, so it has no gaps.

Several sources are merged in sequence and become visible together.

`prepare` validates the rows and reserves keys and unique values. `finish` applies the outcome (R11, atomic exchange).
In a durable database, `keep` logs the prepared state so that it survives a restart.

If the target may have missed tombstones that the source has removed, the shipment starts with ``(None, floor, -1, 0)``.
Such a shipment is complete: a missing row that S's vector covers was deleted.

`Exchange` implements the cluster's ``ExchangeStore`` structurally, without importing it.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeAlias

from exdbsql.engine.log.redo import shipped_record, take_in
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.version_vectors import Dot, Dots, covers, covers_all, merged, node_of
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.replication.exchange_conflicts import Conflicts
from exdbsql.engine.replication.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange, incoming_from_wire
from exdbsql.engine.txn import constraints
from exdbsql.engine.txn.commits import check_references, release, reserve
from exdbsql.schema.errors import ConflictError, IntegrityError, OperationalError, ProgrammingError, ProtocolError
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION, UNIQUE_VIOLATION, WRONG_OBJECT_TYPE

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

Change: TypeAlias = tuple[Any, Any, int, int]
"""(key, row or None for a tombstone, origin, counter)."""

COMPLETE_ORIGIN: Final = -1


class Shipment(Protocol):
    """The changes of one table that a source sends."""

    @property
    def table(self) -> str:
        """Name of the table."""

    @property
    def vector(self) -> Mapping[int, int]:
        """The sender's version vector."""

    @property
    def changes(self) -> Sequence[Change]:
        """Rows and tombstones."""

    @property
    def form(self) -> str:
        """The sender's row format, from `form_of`."""


@dataclass(frozen=True, slots=True)
class TableShipment:
    """What one table sends: the changes, and the sender's version vector at that moment."""

    table: str
    vector: Mapping[int, int]
    changes: Sequence[Change]
    form: str


def form_of(store: TableStore) -> str:
    """Equal on two nodes where rows of the table mean the same: it is the same table, after the same ALTERs."""
    return f"{store.definition.id} {store.shape}"


_WHAT_HELPS: Final = {
    FOREIGN_KEY_VIOLATION: "Name all tables that refer to each other in one operation. If you did, one node deleted a row that another node references:"
    " restore that row or delete the referencing rows, and retry.",
    UNIQUE_VIOLATION: "Two nodes have the same unique value in different rows. Change one of the rows and retry.",
}
"""By SQLSTATE, in an exchange."""

KEEP_SOURCE: Final = "source"
KEEP_TARGET: Final = "target"


class Exchange:
    """The DISTRIBUTED tables of one node. Any thread may call; each call is one step under the commit lock."""

    def __init__(self, database: "EngineState") -> None:
        self._database = database
        self._pending: dict[str, PreparedExchange] = {}

    def distributed_tables(self) -> dict[str, int]:
        """The ids of all DISTRIBUTED tables by name, in order of creation."""
        stores = sorted(self._database.tables_by_id.items())
        return {store.name: table_id for table_id, store in stores if store.distributed is not None}

    def count_unknown_to(self, table: str, vector: Mapping[int, int]) -> int:
        """The number of rows and tombstones that `vector` does not cover; 0 if the table is gone."""
        with self._database.commit_lock:
            store = self._database.tables.get(table)
            return 0 if store is None or store.distributed is None else store.distributed.count_unknown_to(vector)

    def vectors(self, tables: Sequence[str]) -> dict[str, dict[int, int]]:
        """The version vector of each table.

        Raises:
            ProgrammingError: 42P01 a table is unknown; 42809 it is not DISTRIBUTED.
        """
        with self._database.commit_lock:
            return {name: dict(self._dots(name)[1].vector) for name in tables}

    def changes_unknown_to(self, table: str, vector: Mapping[int, int]) -> TableShipment:
        """All rows and tombstones of `table` that `vector` does not cover; the cost is in proportion to these.

        Raises:
            ProgrammingError: as `vectors`.
        """
        with self._database.commit_lock:
            store, dots = self._dots(table)
            if covers_all(vector, dots.floor):
                changes: list[Change] = []
                wanted = dots.unknown_to(vector)
            else:
                changes = [(None, [list(pair) for pair in sorted(dots.floor.items())], COMPLETE_ORIGIN, 0)]
                wanted = dots.unknown_to({})
            changes += [(key, store.rows.get(key), origin, counter) for key, (origin, counter) in wanted]
            return TableShipment(table, dict(dots.vector), changes, form_of(store))

    def prepare(
        self, operation: str, source: int, shipments: Sequence[Shipment], keep: str | None = None
    ) -> dict[str, int]:
        """`prepare_all` for one source."""
        return self.prepare_all(operation, [(source, shipments)], keep)[0]

    def prepare_all(
        self, operation: str, shipped: Sequence[tuple[int, Sequence[Shipment]]], keep: str | None = None
    ) -> list[dict[str, int]]:
        """Validate incoming rows by R10, the unique constraints and the foreign keys, and reserve their keys until the
        outcome.

        Args:
            operation: its name.
            shipped: by source, what it shipped; one after the other is taken in.
            keep: which side's row stays where both changed it: `KEEP_SOURCE`, `KEEP_TARGET`, or None: refuse.

        Returns:
            By source, how many rows and tombstones each table will take.

        Raises:
            ConflictError: a row was changed on both sides (not retryable), or is being changed; names table, key and
                node. A table has another form at its source.
            IntegrityError: a row would break a constraint here.
            ProgrammingError: as `vectors`.
        """
        with self._database.commit_lock:
            self._drop(operation)
            pending = PreparedExchange(source=shipped[0][0] if shipped else -1)
            conflicts = Conflicts(node_of(self._database.origin))
            taken: list[dict[str, int]] = []
            for source, shipments in shipped:
                counts: dict[str, int] = {}
                for shipment in shipments:
                    store, _ = self._dots(shipment.table)
                    incoming = pending.incoming.setdefault(store, Incoming(store))
                    count = self._sift(incoming, shipment, source, keep, conflicts)
                    counts[store.name] = counts.get(store.name, 0) + count
                taken.append(counts)
            if conflicts.count:
                raise conflicts.to_error()
            self._check(pending)
            pending.reserved_in = reserve(pending.changes(), pending, self._database.links)
            self._pending[operation] = pending
            return taken

    def _check(self, pending: PreparedExchange) -> None:
        """Hold what comes against the constraints; errors as of `prepare_all`, with what helps."""
        try:
            for store, writes in pending.changes():
                constraints.check_reservations(store, writes, pending)
                violation = constraints.newest_violation(store, writes)
                if violation is not None:
                    raise violation
            check_references(self._database.links, pending.changes(), None, pending, runs_again=False)
        except IntegrityError as error:
            error.hint = error.hint or _WHAT_HELPS.get(error.sqlstate)
            raise

    def finish(self, operation: str, commit: bool) -> None:
        """The outcome for a prepared operation: apply its rows and merge the vectors, or drop it. Unknown: ignored.

        All its rows become visible at once.

        Raises:
            OperationalError: 53100, 58030: the disk write fails. What is kept stays prepared then: the next incarnation
                takes them, and until then nobody may change them.
        """
        database = self._database
        with database.commit_lock:
            pending = self._pending.get(operation)
            if pending is None:
                return
            if commit and pending.is_kept:
                self._publish(pending)
                self._write_end(operation, pending)
                self._drop(operation)
            elif commit:  # nothing of it outlives a failure, so neither do the keys that it has reserved
                self._drop(operation)
                self._publish(pending)
            else:
                self._drop(operation)
                with suppress(OperationalError):  # the next incarnation asks for the outcome once more, and drops it
                    self._write_end(operation, pending)
        if commit:
            database.prune()

    def _write_end(self, operation: str, pending: PreparedExchange) -> None:
        redo = self._database.redo
        if pending.is_kept and redo is not None:
            redo.settled(operation)

    def _publish(self, pending: PreparedExchange) -> None:
        database = self._database
        live = [one for one in pending.incoming.values() if not one.store.dropped]
        made = [(one.store, one.dots_for(database.origin)) for one in live]
        merges = [(one.store, one.vector, one.floor, list(one.vanished)) for one in live]
        database.publish(pending.changes(), database.head[1], made, merges)
        for store, vector, floor, vanished in merges:
            take_in(store.distributed, vector, floor, vanished)

    # Prepared operations of a durable database

    def keep(self, operation: str) -> bool:
        """Log a prepared exchange, or return False if logging is off. The caller syncs.

        Raises:
            OperationalError: 53100, 58030: the disk write fails.
        """
        database = self._database
        with database.commit_lock:
            pending = self._pending.get(operation)
            if database.redo is None or pending is None:
                return False
            database.redo.shipped(operation, pending.source, pending.to_wire())
            pending.is_kept = True
            return True

    def kept(self) -> dict[str, int]:
        """Return the source node of each logged prepared exchange."""
        with self._database.commit_lock:
            return {name: pending.source for name, pending in self._pending.items() if pending.is_kept}

    def drop_kept(self) -> None:
        """Drop logged exchanges that will get no outcome or no longer match the database."""
        for operation in self.kept():
            self.finish(operation, False)

    def kept_records(self) -> list[bytes]:
        """Return the records of logged exchanges for a checkpoint. The caller holds the commit lock."""
        position = self._database.head[1]
        kept = [(name, pending) for name, pending in self._pending.items() if pending.is_kept]
        return [shipped_record(position, name, pending.source, pending.to_wire()) for name, pending in kept]

    def prepare_again(self, operation: str, source: int, tables: Sequence[Any]) -> None:
        """Restore an exchange that `keep` logged before a restart."""
        database = self._database
        with database.commit_lock:
            self._drop(operation)
            pending = PreparedExchange(source=source, is_kept=True)
            for table_id, *parts in tables:
                store = database.tables_by_id[table_id]
                pending.incoming[store] = incoming_from_wire(store, *parts)
            pending.reserved_in = reserve(pending.changes(), pending, database.links)
            self._pending[operation] = pending

    def tombstones(self, table: str) -> int:
        """How many deleted rows of a table are remembered. Cheap."""
        store, dots = self._dots(table)
        return len(dots.by_key) - len(store.rows)

    def forget_tombstones(self, table: str, members: Iterable[Mapping[int, int]]) -> int:
        """Drop the tombstones that the vectors of *all* members, this node's among them, cover; how many.

        Raises:
            ProgrammingError: as `vectors`.
        """
        with self._database.commit_lock:
            store, dots = self._dots(table)
            known = dict(dots.vector)
            for vector in members:
                known = {origin: min(counter, vector.get(origin, 0)) for origin, counter in known.items()}
            if self._database.redo is not None:
                self._database.redo.tombstones(store, known)
            return dots.forget_tombstones(store.rows, known)

    def _dots(self, name: str) -> tuple[TableStore, Dots]:
        store = self._database.table(name)
        if store.distributed is None:
            raise ProgrammingError(
                f"table {name} is {store.kind.value}, not DISTRIBUTED",
                sqlstate=WRONG_OBJECT_TYPE,
                hint="SCATTER and GATHER work on DISTRIBUTED tables.",
            )
        return store, store.distributed

    def _drop(self, operation: str) -> PreparedExchange | None:
        pending = self._pending.pop(operation, None)
        if pending is not None:
            release(pending.reserved_in, pending)
        return pending

    def _sift(self, incoming: Incoming, shipment: Shipment, source: int, keep: str | None, conflicts: Conflicts) -> int:
        """Take of a shipment what is to be taken, by the rules of the module; how many rows and tombstones."""
        store, dots = self._dots(shipment.table)
        if shipment.form != form_of(store):
            raise _other_form(store.name, source)
        known = merged(dots.vector, incoming.vector)
        changes = shipment.changes
        complete = bool(changes) and changes[0][2] == COMPLETE_ORIGIN
        if complete:
            floor = {int(where): int(upto) for where, upto in changes[0][1] or ()}
            incoming.floor = merged(incoming.floor, floor)
            changes = changes[1:]
        if not {len(store.definition.columns)}.issuperset(len(row) for _, row, _, _ in changes if row is not None):
            raise ProtocolError(f"received a row with the wrong number of columns for table {store.name}")
        count = 0
        here, coming, writes, vanished = dots.by_key, incoming.dots, incoming.writes, incoming.vanished
        for key, row, origin, counter in changes:  # for a million of them nobody commits: no calls for each
            dot = (origin, counter)
            mine = coming.get(key) or here.get(key)
            if mine is None:
                if counter <= known.get(origin, 0):
                    continue
            elif mine == dot:
                continue
            elif mine[1] > shipment.vector.get(mine[0], 0):
                if not covers(known, dot):
                    settled = self._meet(incoming, key, row, keep)
                    if settled is None:
                        conflicts.add(store.name, constraints.key_text(store, key), source, mine, dot)
                    count += settled or 0
                continue
            writes[key] = row
            coming[key] = dot
            if vanished:
                vanished.discard(key)
            count += 1
        if complete:
            for key in {*dots.by_key, *incoming.dots}.difference(key for key, *_ in changes):
                if covers(shipment.vector, incoming.dots.get(key) or dots.by_key[key]):
                    self._vanish(incoming, dots, key)
        incoming.vector = merged(incoming.vector, shipment.vector)
        return count

    @staticmethod
    def _take(incoming: Incoming, key: Key, row: Row | None, dot: Dot) -> None:
        incoming.writes[key] = row
        incoming.dots[key] = dot
        incoming.vanished.discard(key)

    @staticmethod
    def _vanish(incoming: Incoming, dots: Dots, key: Key) -> None:
        """The source has seen this row and does not have it: it was deleted, and the tombstone is gone."""
        incoming.dots.pop(key, None)
        if key in dots.by_key:
            incoming.writes[key] = None
            incoming.vanished.add(key)
        else:
            incoming.writes.pop(key, None)

    def _meet(self, incoming: Incoming, key: Key, row: Row | None, keep: str | None) -> int | None:
        """Both sides changed this row since they last met; how many rows are taken, or None if somebody has to
        choose.
        """
        store = incoming.store
        here = incoming.writes[key] if key in incoming.writes else store.rows.get(key)
        both_deleted = here is None and row is None
        if both_deleted or keep == KEEP_TARGET or (keep == KEEP_SOURCE and here == row):
            self._take(incoming, key, here, SETTLED_HERE)
            return 0
        if keep == KEEP_SOURCE:
            self._take(incoming, key, row, SETTLED_HERE)
            return 1
        return None


def _other_form(table: str, source: int) -> ConflictError:
    return ConflictError(
        f"table {table} is being altered: node {source} and this node do not have the same definition yet",
        hint="Run it again.",
        table=table,
        winner=source,
    )
