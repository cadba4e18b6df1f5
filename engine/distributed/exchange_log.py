"""Writes prepared exchanges to the log and to checkpoints, and restores them after a restart (R11, atomic exchange).

A large exchange logs its rows in "staged" records, which count only if a "shipped" record follows. One "installed"
record commits it. That record is written before the first row is installed, so a failed write changes nothing.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, starmap
from typing import TYPE_CHECKING, Any

from exdbsql.engine.distributed.exchange_checks import ExchangeValidation
from exdbsql.engine.distributed.installation import Installation, overflowing_tables
from exdbsql.engine.distributed.pieces import cost_of, piece_rows
from exdbsql.engine.distributed.prepared_exchange import SETTLED_HERE, Incoming, PreparedExchange, piece_from_wire
from exdbsql.engine.distributed.spilled_changes import Piece
from exdbsql.engine.log.redo import shipped_record, staged_record
from exdbsql.engine.mvcc.dots.conflict_log import EVICTED, REINSERT, ConflictLog
from exdbsql.engine.txn.commits import reserve
from exdbsql.schema.distribution.dot_set import Dot
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.distribution.shipment import Phase, Progress
from exdbsql.schema.threads.steps import BYTES_PER_ROW, Steps, run_steps

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState


class ExchangeLog:
    """The records of the `pending` operations of ``distributed.Exchange``. The caller of a write holds the commit lock.

    Attributes:
        staged: during recovery, the logged pieces of each operation that has no "shipped" record yet.
        has_logged_pieces: whether this log has had records of a large exchange since it was opened.
    """

    def __init__(
        self, database: EngineState, pending: dict[str, PreparedExchange], drop: Callable[[str], None]
    ) -> None:
        self.staged: dict[str, PreparedExchange] = {}
        self.has_logged_pieces = False
        self._checkpoints = 0
        self._database = database
        self._pending = pending
        self._drop = drop

    def write_prepared(self, operation: str, pending: PreparedExchange) -> Steps[bool]:
        """Log a prepared exchange, or return False if logging is off."""
        while (redo := self._database.redo) is not None:
            begun = self._log_state(pending)
            self._database.disk.reserve.require()
            pending.progress = Progress(Phase.LOGGING, 0, pending.rows)
            staged = [one.staged_pieces() for one in pending.live() if pending.is_large]
            for number, piece in enumerate(chain(*staged)):
                self.has_logged_pieces = True
                redo.staged(operation, number, piece)
                pending.advance(len(piece[2]))
                yield cost_of(piece[2]) or piece_rows()
                if self._log_state(pending) != begun:
                    break
            else:
                if any(one.store.is_on_disk for one in pending.live()):  # the installation must not fail
                    self._database.disk.require_room(pending.cost * BYTES_PER_ROW)
                redo.shipped(operation, pending.source, pending.to_wire(with_rows=not pending.is_large))
                pending.is_kept = True
                return True
        return False

    def _log_state(self, pending: PreparedExchange) -> object:
        """Logging starts over if this changes: a checkpoint drops the earlier pieces, and DDL outdates them."""
        return self._database.redo, self._checkpoints, [one.store for one in pending.live()]

    def write_commit(self, operation: str, first_dots: Mapping[int, Dot]) -> None:
        """Log the commit of a large exchange."""
        self._database.history.announce_local()
        if (redo := self._database.redo) is not None:
            self.has_logged_pieces = True
            redo.installed(operation, first_dots)

    def write_end(self, operation: str, pending: PreparedExchange) -> None:
        """Log that a kept exchange has ended without an installation."""
        redo = self._database.redo
        if pending.is_kept and redo is not None:
            redo.settled(operation)

    def kept_records(self) -> Iterator[bytes]:
        """Capture the logged exchanges for a checkpoint, under the commit lock. The records may be read later."""
        self._checkpoints += 1
        position = self._database.head[1]
        records: list[Iterable[bytes]] = []
        for name, pending in self._pending.items():
            if pending.is_kept:
                is_staged = pending.disk is not None
                tables = [replace(one, rows=dict(one.rows), dots=dict(one.dots)) for one in pending.live() if is_staged]
                staged = chain(*map(Incoming.staged_pieces, tables))
                records.append(starmap(partial(staged_record, position, name), enumerate(staged)))
                wire = pending.to_wire(with_rows=not is_staged)
                records.append([shipped_record(position, name, pending.source, wire)])
        return chain(*records)

    def prepare_again(self, operation: str, source: int, tables: Sequence[Any]) -> None:
        """Restore an exchange that `keep` logged before a restart."""
        database = self._database
        with database.commit_lock:
            self._drop(operation)
            pending = self.staged.pop(operation, None) or PreparedExchange()
            pending.source, pending.is_kept = source, True
            for table_id, keys, rows, dots, gained, floor, _, *conflicts in tables:
                incoming = self._restore(pending, table_id, piece_from_wire(keys, rows, dots))
                incoming.gained, incoming.floor = Knowledge.from_wire(gained), dict(floor)
                parts, incoming.conflicts = incoming.conflicts.quarantine, ConflictLog(*conflicts)
                incoming.conflicts.quarantine.take_staged(parts)
                incoming.replaced = sum(one.rule in (REINSERT, EVICTED) for one in incoming.conflicts)
            for one in pending.live():
                for store in (one.store, *(link.parent for link in database.links.outgoing.get(one.store, ()))):
                    pending.reservations_in(store)
                for piece in one.pieces():
                    reserve([(one.store, piece.writes())], pending, database.links)
            run_steps(ExchangeValidation(pending, database.links).reserve())
            self._pending[operation] = pending

    def stage_again(self, operation: str, number: int, piece: Sequence[Any]) -> None:
        """Replay a "staged" record."""
        self.has_logged_pieces = True
        if number == 0 or operation not in self.staged:
            self.staged[operation] = PreparedExchange()
        incoming = self._restore(self.staged[operation], piece[0], Piece(*piece[1:4]))
        incoming.conflicts.quarantine.add_part(chain(*piece[4:]))

    def _restore(self, pending: PreparedExchange, table_id: int, piece: Piece) -> Incoming:
        incoming = pending.incoming_for(self._database.tables_by_id[table_id])
        incoming.add(piece)
        incoming.settled += sum(dot[:2] == SETTLED_HERE for dot in piece.dots if dot)
        pending.note_size(incoming, len(piece.rows), cost_of(piece.rows))
        if pending.should_spill(incoming, self._database.placement):
            run_steps(pending.spill(incoming, self._database.disk))
        return incoming

    def install_again(self, operation: str, first_dots: Mapping[int, Dot]) -> None:
        """Replay an "installed" record."""
        self.has_logged_pieces = True
        with self._database.commit_lock:
            for store in overflowing_tables(self._database, self._pending[operation]):
                self._database.placement.move_now(store)
            self._database.history.announce_local()
            Installation(self._database, self._pending[operation], first_dots).complete()
            self._drop(operation)
        self._database.pruner.prune()
