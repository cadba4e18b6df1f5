"""A node's part in the operations that other nodes have begun. coordinator.py describes the protocol."""

from collections.abc import Generator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any, ClassVar

from exdbsql.cluster.exchange import frames, tasks
from exdbsql.cluster.exchange.confinement import FREE_TICKS, MAX_OPERATIONS, Confinement, without_values
from exdbsql.cluster.exchange.evict import Evict
from exdbsql.cluster.exchange.operations import Operation, count_unknown, prepare_complete
from exdbsql.cluster.exchange.peer_vectors import SURVEY, PeerVectors
from exdbsql.cluster.exchange.replies import Replies
from exdbsql.cluster.state_machine import DistributedTables, Vector
from exdbsql.schema.distribution.shipment import Phase, Progress, TableShipment
from exdbsql.schema.errors import (
    ClusterError,
    Error,
    InternalError,
    ProgrammingError,
    ProtocolError,
)
from exdbsql.schema.threads.steps import BLOCKED, Steps

TIMEOUT_CHECKS = 600
"""After this many ticks, a node asks for the verdict of a prepared operation, and ends a silent one of its own."""
_SIGN_OF_LIFE = 64
"""Of the pieces whose rows a filter has excluded, only one in so many is sent."""

_SPENT_CHECKS = 5
"""The ticks between requests for the verdict, if the origin is a confined site that has used up its budget."""

MANY = 1000
"""The most shipments that may be arriving at once."""

_OPENING = (frames.ASK_VECTORS, frames.CONFIRM, frames.WANT)


@dataclass(slots=True)
class Prepared:
    """An operation of another node that is prepared here and waits for its verdict.

    Attributes:
        origin: the node that has begun it.
        unsaid: the counts to acknowledge once it is durable, or None after that.
        age: the number of ticks that it has waited.
    """

    origin: int
    unsaid: dict[str, int] | None = None
    age: int = 0


class Participant:
    """Answers requests, ships rows for a gather, and prepares and applies those of a scatter.

    It shares two collections with the coordinator: `own` has this node's operations, and `orphans` those for which the
    coordinator is to propose "abort".
    """

    def __init__(
        self,
        store: DistributedTables,
        host: Confinement,
        running: tasks.Tasks,
        peers: PeerVectors,
        own: Mapping[str, Operation],
        orphans: set[str],
    ) -> None:
        self._store = store
        self._host = host
        self._tasks = running
        self._peers = peers
        self._own = own
        self._orphans = orphans
        self._answers = Replies(host, TIMEOUT_CHECKS)
        self._serving: dict[str, int] = {}  # the origins of the operations for which a task sends or prepares rows
        self._watchers: dict[str, int] = {}  # the origins that want PROGRESS frames
        self._incoming: dict[tuple[int, str], frames.ShipmentReader] = {}
        self._told: dict[tuple[int, str], Mapping[str, Vector]] = {}  # the vectors that an operation is founded on here
        self._prepared: dict[str, Prepared] = {}

    def take_up(self) -> None:
        """Resume the operations that an earlier incarnation has prepared, as orphans."""
        self._prepared.update((name, Prepared(origin)) for name, origin in self._store.kept().items())
        self._orphans.update(self._prepared)

    def is_prepared(self, name: str) -> bool:
        """Whether an operation waits here for its verdict."""
        return name in self._prepared

    def progress(self) -> dict[str, tuple[int, Progress]]:
        """The origin and the progress of each incoming scatter, by its name. Any thread may call."""
        incoming = self._incoming.copy().items()
        found = {name: (origin, Progress(Phase.TRANSFERRING, one.count)) for (origin, name), one in incoming}
        origins = {name: one.origin for name, one in self._prepared.copy().items()} | self._watchers.copy()
        return found | {name: (origin, one) for name, origin in origins.items() if (one := self._store.progress(name))}

    def received(self, sender: int, step: int, name: str, fields: Sequence[Any]) -> None:
        """Handle a frame from an origin. Raises ProtocolError if it is malformed."""
        handler = self._HANDLERS.get(step)
        if handler is None:
            raise ProtocolError(f"unknown step {step} of an exchange")
        if self._store.is_confined(sender) and step in _OPENING and not self._may_open(sender, name):
            return
        try:
            handler(self, sender, name, fields)
        except Error:
            raise
        except Exception as error:  # rows that no table can have, and the like
            raise ProtocolError(f"invalid exchange frame: {error!r:.200}") from error

    def _may_open(self, site: int, name: str) -> bool:
        """Keep a confined site from reusing a running operation's name, and from displacing the operations of others."""
        if name in self._serving or (site, name) in self._told or self._store.progress(name) is not None:
            raise ProtocolError("an exchange was begun twice")
        idle = [key for key in self._told if key[0] == site and key not in self._incoming]
        for key in idle[:-MAX_OPERATIONS]:
            del self._told[key]
        origins = (
            *self._serving.values(),
            *(one.origin for one in self._prepared.values()),
            *(key[0] for key in self._incoming),
        )
        if not (has_room := origins.count(site) < MAX_OPERATIONS):
            self._tell_failure(site, name, ClusterError(f"node {site} runs too many exchanges at once", retryable=True))
        return has_room

    def expire(self, site: int, name: str) -> None:
        """End an operation whose transfer to or from a confined site is too slow."""
        if self._store.progress(name) is None:
            if name in self._serving or (site, name) in self._incoming:
                self._tell_failure(site, name, ClusterError("the rows were transferred too slowly", retryable=True))
            self._cancelled(site, name, ())

    def origin_lost(self, node_id: int) -> None:
        """Abort a node's unprepared operations. Its prepared ones become orphans."""
        begun = [key for key in self._incoming if key[0] == node_id]
        for key in begun:
            self._discard(*key)
        self._told = {key: vectors for key, vectors in self._told.items() if key[0] != node_id}
        served = [name for name, origin in self._serving.items() if origin == node_id]
        for name in served:
            self._abort(name)
        self._answers.doubt(node_id, [*(name for _, name in begun), *served])
        self._orphans.update(name for name, prepared in self._prepared.items() if prepared.origin == node_id)

    def tick(self) -> None:
        """Send what is due, and make orphans of overdue operations. Called ten times a second."""
        self._answers.look()
        for name, prepared in list(self._prepared.items()):
            self._say_prepared(name, prepared)
            if name not in self._tasks:
                prepared.age += 1
                is_spent = prepared.age > FREE_TICKS and self._charge(prepared, 1)
                if prepared.age % (_SPENT_CHECKS if is_spent else TIMEOUT_CHECKS) == 0:
                    self._orphans.add(name)
        self._report_progress()

    def _charge(self, prepared: Prepared, ticks: int) -> bool:
        """Return whether the origin is a confined site that has used up its budget."""
        return self._store.is_confined(prepared.origin) and self._host.spend(prepared.origin, ticks)

    def _report_progress(self) -> None:
        """The reports also keep the origin from timing out."""
        for name, origin in list(self._watchers.items()):
            progress = self._store.progress(name)
            if progress is None:
                del self._watchers[name]
            elif name in self._tasks or name not in self._prepared:
                self._answers.send(origin, name, frames.progress_frame(name, progress))

    def verdict(self, name: str, commit: bool) -> None:
        """Apply or discard an operation, if it is prepared here."""
        prepared = self._prepared.pop(name, None)
        if prepared is not None:
            self._charge(prepared, 0 if commit else FREE_TICKS)
            self._tasks.cancel(name)
            self._serving.pop(name, None)
            self._tasks.start(self._apply(name, prepared.origin, commit))

    def _apply(self, name: str, origin: int, commit: bool) -> Steps[None]:
        try:
            yield from self._store.finish(name, commit)
        except Error as error:  # the others have the rows: this node gets them when it starts again
            self._host.finish(error)
        except Exception as error:
            self._host.finish(InternalError(f"cannot apply the rows of an exchange: {error!r:.200}"))
            raise
        else:
            self._peers.partners.add(origin)
            self._answers.send(origin, name, frames.frame(frames.FINISHED, name, commit))

    def _discard(self, origin: int, name: str) -> None:
        reader = self._incoming.pop((origin, name), None)
        if reader is not None:
            self._tasks.start(reader.discard())

    def _abort(self, name: str) -> None:
        """Drop another node's operation that cannot commit."""
        self._tasks.cancel(name)
        if name in self._prepared:
            self._charge(self._prepared[name], FREE_TICKS)
        for operations in (self._serving, self._watchers, self._prepared):
            operations.pop(name, None)
        self._orphans.discard(name)
        self._tasks.start(self._store.finish(name, False))

    def close(self, *, leaves: bool) -> None:
        """Drop all operations. The logged ones stay, unless the node `leaves` its cluster."""
        for name in [*self._serving, *self._prepared.keys() - (() if leaves else self._store.kept().keys())]:
            self._abort(name)
        self._prepared.clear()

    def _give_vectors(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        if name.startswith(SURVEY):
            self._peers.send(sender, name)
            return
        tables = frames.tables_from_wire(fields[0])
        if list(fields[1:]) == [True]:
            self._serve(sender, name, self._send_inventories(sender, name, tables))
            return
        try:
            vectors = self._store.vectors(tables)
        except Error as error:
            self._tell_failure(sender, name, error)
            return
        self._told[sender, name] = vectors
        if len(self._told) > MANY:  # most come to nothing: their origin has no more than this node
            del self._told[next(iter(self._told))]
        self._answers.send(sender, name, frames.frame(frames.VECTORS, name, frames.vectors_to_wire(vectors)))

    def _send_inventories(self, origin: int, name: str, tables: Sequence[str]) -> Steps[None]:
        present = self._store.distributed_tables()
        inventories = yield from self._store.inventories([table for table in tables if table in present])
        self._answers.send(origin, name, frames.inventories_frame(name, inventories))

    def _confirm(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        self._serve(
            sender, name, self._send_receipts(sender, name, frames.tables_from_wire(fields[0]), bool(fields[1]))
        )

    def _send_receipts(self, origin: int, name: str, tables: Sequence[str], needs_disk: bool) -> Steps[None]:
        inventories = yield from self._store.inventories(tables)
        for operation in self._own.values():
            if isinstance(operation, Evict):
                operation.refuse_receipts(tables)
        self._store.sync_receipts(needs_disk)
        self._answers.send(origin, name, frames.inventories_frame(name, inventories))

    def _ship(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        wanted = frames.vectors_from_wire(fields[0])
        self._serve(sender, name, self._stream(sender, name, wanted, frames.filters_from_wire(fields[1:])))

    def _serve(self, origin: int, name: str, steps: Steps[None]) -> None:
        """Run a task for another node's operation. A failure aborts the operation and is reported to its origin."""

        def guarded() -> Steps[None]:
            try:
                yield from steps
            except Error as error:
                self._abort(name)
                self._tell_failure(origin, name, error)
            except Exception as error:
                self._abort(name)
                self._tell_failure(origin, name, ClusterError("the shipped rows are invalid"))
                raise ProtocolError(f"invalid exchange frame: {error!r:.200}") from error
            self._serving.pop(name, None)

        self._serving[name] = origin
        self._tasks.start(guarded(), name)

    def _stream(self, origin: int, name: str, wanted: Mapping[str, Vector], filters: Mapping[str, str]) -> Steps[None]:
        if (total := count_unknown(self._store, origin, wanted, filters)) > tasks.TURN_ROWS:
            self._answers.send(origin, name, frames.progress_frame(name, Progress(Phase.TRANSFERRING, 0, total)))
        pieces = self._host.read_changes(origin, name, wanted, filters)
        if (yield from self._send_pieces(origin, name, pieces, frames.SHIPMENT)):
            self._answers.send(origin, name, frames.frame(frames.SHIPPED, name))

    def _send_pieces(self, node: int, name: str, pieces: Generator[TableShipment | None], step: int) -> Steps[bool]:
        """Return False if the connection is lost."""
        with closing(pieces):
            for number, piece in enumerate(pieces, 1):
                if piece is None:
                    yield BLOCKED
                    continue
                if piece.more and not piece.changes and number % _SIGN_OF_LIFE:
                    yield tasks.TURN_ROWS
                    continue
                frame, cost = frames.shipment_frame(name, piece, step)
                if not self._answers.send(node, name, frame):
                    return False
                yield tasks.TURN_ROWS if piece.more and piece.row_filter else cost  # Excluded rows were read too.
                while piece.more and self._host.is_congested(node, name):
                    yield BLOCKED
        return True

    def _list_keys(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        def steps() -> Steps[None]:
            keys = self._store.read_keys(frames.text(fields[0]), frames.dots_from_wire(fields[1:]))
            for cost in self._send_pieces(sender, name, keys, frames.KEYS):
                if cost != BLOCKED and name in self._own:
                    self._own[name].silent_for = 0
                yield cost

        self._tasks.start(steps(), name)

    def _take_keys(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        if name in self._own:
            self._own[name].silent_for = 0
        self._host.take_keys(sender, name, fields)

    def _take_shipment(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        operation = self._own.get(name)
        if operation is not None:
            operation.silent_for = 0
            with operation.guard():
                operation.received(sender, frames.SHIPMENT, fields)
        elif (sender, name) in self._told:
            # Else this is the rest of what was lost, or for a gather of this node that has ended: neither may be taken for a scatter.
            if len(self._incoming) >= MANY and (sender, name) not in self._incoming:
                raise ProtocolError("too many exchanges at once")
            if frames.text(fields[0]) not in self._told[sender, name]:
                raise ProtocolError("a node shipped a table that it had not announced")
            try:
                self._incoming.setdefault((sender, name), self._host.reader(sender)).take(fields)
            except ProtocolError:
                raise
            except Error as error:  # the spool cannot be written
                self._cancelled(sender, name, ())
                self._tell_failure(sender, name, error)

    def _prepare(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        operation = self._own.get(name)
        if operation is not None:
            operation.silent_for = 0
            with operation.guard():
                operation.received(sender, frames.SHIPPED, fields)
            return
        reader, told = self._incoming.pop((sender, name), None), self._told.pop((sender, name), None)
        if reader is None or told is None:  # lost sight of the origin since, which may not know it
            self._tell_failure(sender, name, ClusterError("an earlier part of the shipment was lost", retryable=True))
            return
        self._watchers[name] = sender
        told = {table: told.get(table, {}) for table in reader.vectors}
        self._serve(sender, name, self._validate(sender, name, reader, told, fields))

    def _validate(
        self, origin: int, name: str, reader: frames.ShipmentReader, told: Mapping[str, Vector], fields: Sequence[Any]
    ) -> Steps[None]:
        keep = frames.keep_from_wire(fields)
        try:
            self._host.check_budget(origin)
            (taken,) = yield from prepare_complete(self._store, name, told, [(origin, reader.shipments())], keep)
        finally:
            self._tasks.start(reader.discard())
        prepared = self._prepared[name] = Prepared(origin, taken)
        yield from self._keep(name, prepared, taken)

    def _say_prepared(self, name: str, prepared: Prepared) -> None:
        """Try again to make an operation durable, if that was not possible."""
        if prepared.unsaid is not None and name not in self._tasks:
            self._serve(prepared.origin, name, self._keep(name, prepared, prepared.unsaid))

    def _keep(self, name: str, prepared: Prepared, taken: Mapping[str, int]) -> Steps[None]:
        if (yield from self._store.keep(name)):
            prepared.unsaid = None
            warnings = self._store.replaced(name), self._store.quarantined(name), self._store.overruled(name)
            counts = [taken, *warnings] if any(warnings) else [taken]
            frame = frames.frame(frames.PREPARED, name, *map(frames.counts_to_wire, counts))
            self._answers.send(prepared.origin, name, frame)

    def _cancelled(self, sender: int, name: str, fields: Sequence[Any]) -> None:
        self._discard(sender, name)
        self._told.pop((sender, name), None)
        prepared = self._prepared.get(name)
        if sender == (self._serving.get(name) if prepared is None else prepared.origin):
            self._abort(name)

    def _tell_failure(self, sender: int, name: str, error: Error) -> None:
        waits_for = isinstance(error, ProgrammingError) and self._host.waits_for()
        if waits_for:  # it lacks what the others have defined meanwhile
            error = ClusterError(f"the node is not ready: it waits for {waits_for}", retryable=True)
        elif self._store.is_confined(sender):
            error = without_values(error)
        self._answers.send(sender, name, frames.frame(frames.FAILED, name, frames.error_to_wire(error)))

    _HANDLERS: ClassVar = {
        frames.ASK_VECTORS: _give_vectors,
        frames.CONFIRM: _confirm,
        frames.WANT: _ship,
        frames.SHIPMENT: _take_shipment,
        frames.SHIPPED: _prepare,
        frames.CANCEL: _cancelled,
        frames.ASK_KEYS: _list_keys,
        frames.KEYS: _take_keys,
    }
