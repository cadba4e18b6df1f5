"""Stands between the exchanges of a voter and its confined sites. engine/distributed/sites/ judges the rows.

1. A site sends requests only for its own operations, and replies only for those in which it takes part.
2. An operation with a site ends unless its frames keep a least rate. Reports of progress do not extend it.
3. A prepared shipment reserves rows on the hub until the site asks for its verdict. Each site has a budget for that time.
4. Errors and vectors reach a site without the values of other rows.
5. Each frame of a site has a bounded size when decoded. site_buffers.py bounds their sum. A site sends EXCLUDED
   in place of a larger row, and the voter refuses that change.
"""

from collections import defaultdict
from collections.abc import Generator, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final
from weakref import WeakSet

from exdbsql.cluster.exchange import frames
from exdbsql.cluster.exchange.host import ExchangeHost
from exdbsql.cluster.exchange.peer_vectors import SURVEY
from exdbsql.cluster.exchange.site_buffers import SiteBuffer
from exdbsql.cluster.state_machine import DistributedTables, Vector
from exdbsql.cluster.transport.wire import Frame
from exdbsql.schema.distribution.dot_set import DotSet
from exdbsql.schema.distribution.shipment import EXCLUDED, MAX_PIECE_BYTES, TableShipment
from exdbsql.schema.errors import ClusterError, ConflictError, Error, OperationalError, ProtocolError
from exdbsql.schema.sqlstate import FOREIGN_KEY_VIOLATION, PROGRAM_LIMIT_EXCEEDED
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.decoded_size import is_larger

REQUESTS: Final = frozenset(
    {frames.ASK_VECTORS, frames.CONFIRM, frames.WANT, frames.SHIPMENT, frames.SHIPPED, frames.CANCEL, frames.KEYS}
    | {frames.WATCH}
)
REPLIES: Final = frames.TO_ORIGIN | {frames.SHIPMENT, frames.SHIPPED, frames.KEYS}

MAX_OPERATIONS: Final = 16
"""The operations of one site that a voter serves at once."""

MAX_PIECE_ROWS: Final = 2000
"""The rows in one frame of a site. A voter decodes and checks them in one step."""

MAX_VECTOR_BYTES: Final = 2 << 20
ORIGIN_BYTES: Final = 2048
"""The rest of a frame. It may grow with the origins that the voter knows, each of which can occur under many filters."""

FIRST_TICKS: Final = 600
BYTES_PER_TICK: Final = 100
"""An operation has a minute, and a further second for each kilobyte of rows."""

BUDGET_TICKS: Final = 50
REFILL_EVERY: Final = 4
FREE_TICKS: Final = 2
"""A site can delay verdicts for 5 s, and regains a quarter of the time that passes. A prompt commit costs nothing."""


class Confinement:
    """An `ExchangeHost` that applies these rules. It passes the frames of trusted nodes unchanged."""

    def __init__(self, node_id: int, store: DistributedTables, host: ExchangeHost) -> None:
        self._node_id, self._store, self._host = node_id, store, host
        self._ticks = 0
        self._deadlines: dict[tuple[int, str], int] = {}
        self._spent: dict[int, int] = {}
        self._listings: dict[tuple[int, str, str], tuple[SiteBuffer, bool | Error]] = {}  # with whether it is whole
        self._buffers: defaultdict[int, WeakSet[SiteBuffer]] = defaultdict(WeakSet)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._host, name)

    def admits(self, site: int, step: int, name: str, takes_part: bool) -> bool:
        """Apply rule 1. A reply that it refuses may only be late, so it is no error."""
        if step == frames.CHANGED:
            return True
        if name.startswith(SURVEY):
            return step in (frames.ASK_VECTORS, frames.VECTORS)
        return step in REQUESTS if name.startswith(f"{site}-") else takes_part and step in REPLIES

    def check_size(self, frame: Frame) -> None:
        """Raise ProtocolError if a frame breaks rule 5."""
        if _is_oversized(frame):
            raise ProtocolError("a confined site sent too many rows in one frame")
        if (excess := len(pack(frame[:5] + frame[6:] if _has_rows(frame) else frame)) - MAX_VECTOR_BYTES) > 0:
            vectors = self._store.vectors(list(self._store.distributed_tables())).values()
            if excess > ORIGIN_BYTES * sum(map(len, vectors)):
                raise ProtocolError("a confined site sent version vectors that are too large")

    def reader(self, source: int) -> frames.ShipmentReader:
        """Return an empty reader for the shipment of a node."""
        return (
            self._buffer(source) if self._store.is_confined(source) else frames.ShipmentReader(self._store.map_on_disk)
        )

    def _buffer(self, site: int) -> SiteBuffer:
        return SiteBuffer(self._store, self._buffers[site])

    def note(self, site: int, frame: Frame) -> None:
        """Count a frame to or from a site for rule 2."""
        step, name = frame[1:3]
        has_rows = _has_rows(frame)
        if has_rows or (step in REQUESTS and not name.startswith(SURVEY)):
            deadline = self._deadlines.get((site, name), self._ticks + FIRST_TICKS)
            self._deadlines[site, name] = deadline + (len(frame[5]) // BYTES_PER_TICK if has_rows else 0)

    def tick(self) -> list[tuple[int, str]]:
        """Return the operations whose time is over, with their sites. Most have ended long before."""
        self._ticks += 1
        if self._ticks % REFILL_EVERY:
            return []
        self._spent = {site: ticks - 1 for site, ticks in self._spent.items() if ticks > 1}
        overdue = [key for key, deadline in self._deadlines.items() if deadline <= self._ticks]
        for key in overdue:
            del self._deadlines[key]
        return overdue

    def spend(self, site: int, ticks: int) -> bool:
        """Charge a site under rule 3. Return whether its budget is used up."""
        spent = self._spent[site] = min(self._spent.get(site, 0) + ticks, BUDGET_TICKS)
        return spent == BUDGET_TICKS

    def check_budget(self, site: int) -> None:
        """Raise a retryable error if a site may not prepare a shipment now."""
        if 2 * self._spent.get(site, 0) > BUDGET_TICKS:
            raise ClusterError(f"node {site} has left exchanges unfinished, and must wait up to 10 s", retryable=True)

    def send_bulk(self, node_id: int, frame: Frame) -> bool:
        """As ``ExchangeHost.send_bulk``, under rule 4."""
        if self._store.is_confined(node_id):
            self.note(node_id, frame)
            if frame[1] in (frames.VECTORS, frames.WANT):
                frame = [*frame[:3], [[table, _without_filters(vector)] for table, vector in frame[3]], *frame[4:]]
        elif self._store.is_confined(self._node_id) and _is_oversized(frame):
            return all(self.send_bulk(node_id, part) for part in _smaller(frame))
        return self._host.send_bulk(node_id, frame)

    def read_changes(
        self, node_id: int, name: str, wanted: Mapping[str, Vector], filters: Mapping[str, str]
    ) -> Generator[TableShipment | None]:
        """As ``DistributedTables.read_changes``, for the receiver `node_id` of an operation."""
        if not self._store.is_confined(node_id):
            yield from self._store.read_changes(wanted, filters)
            return

        asked: dict[str, DotSet] = {}

        def keys_of(table: str, skipped: DotSet) -> Iterable[TableShipment] | None:
            key = node_id, name, table
            if asked.get(table) != skipped:
                if key in self._listings:
                    self._listings[key][0].clear()
                asked[table], self._listings[key] = skipped, (self._buffer(node_id), False)
                self.send_bulk(node_id, frames.frame(frames.ASK_KEYS, name, table, *frames.dots_to_wire(skipped)))
            reader, is_whole = self._listings[key]
            if isinstance(is_whole, Error):
                raise is_whole
            return reader if is_whole else None

        try:
            for piece in self._store.deliver(node_id, wanted, filters, keys_of):
                if piece is not None and (node_id, name) in self._deadlines:
                    self._deadlines[node_id, name] += 10  # The hub may read many hidden rows.
                yield piece
        finally:
            for table in wanted:
                if listing := self._listings.pop((node_id, name, table), None):
                    listing[0].clear()

    def take_keys(self, site: int, name: str, fields: Sequence[Any]) -> None:
        """Handle a KEYS frame. Raises ProtocolError if it is malformed."""
        if len(fields) < 5:
            raise ProtocolError("a list of keys is malformed")
        reader, is_whole = self._listings.get(key := (site, name, frames.text(fields[0])), (None, True))
        if reader is not None and not is_whole:
            try:
                reader.take(fields)
                self._listings[key] = reader, not fields[3]
            except ProtocolError:
                raise
            except Error as error:  # The buffers or the disk are full.
                self._listings[key] = reader, error


def without_values(error: Error) -> Error:
    """Apply rule 4. These errors can quote rows that the site has not sent."""
    if isinstance(error, ConflictError) and error.retryable:
        hint = "Run it again. If the error stays, let the voters exchange their rows."
        return ConflictError("a table or row of the exchange is being changed", table=error.table, hint=hint)
    if error.sqlstate == FOREIGN_KEY_VIOLATION or isinstance(error, OperationalError):
        error.detail = None
    return error


def _has_rows(frame: Frame) -> bool:
    return frame[1] in (frames.SHIPMENT, frames.KEYS) and len(frame) > 5 and type(frame[5]) is bytes


def _is_oversized(frame: Frame) -> bool:
    """Whether a frame has more rows than a site may send at once."""
    if not _has_rows(frame):
        return False
    return is_larger(frame[5], MAX_PIECE_BYTES) or (
        len(frame[5]) > MAX_PIECE_ROWS and frames.count_changes(frame[5]) > MAX_PIECE_ROWS
    )


def _smaller(frame: Frame) -> list[Frame]:
    """Halve an oversized frame, or leave out its only row."""
    reader = frames.ShipmentReader(lambda table, cost: None)
    reader.take(frame[3:])
    (piece,) = reader.shipments()
    if half := len(piece.changes) // 2:
        parts = [(piece.changes[:half], True), (piece.changes[half:], frame[6])]
    else:
        key, _, origin, counter = piece.changes[0][:4]
        marker: Any = [(key, EXCLUDED, origin, counter)]
        if _is_oversized(frames.shipment_frame(frame[2], replace(piece, changes=marker))[0]):
            raise OperationalError(
                f"a confined site cannot send a key of more than {MAX_PIECE_BYTES >> 20} MB in table {piece.table}",
                sqlstate=PROGRAM_LIMIT_EXCEEDED,
                detail=f"It begins with {key!s:.200}.",
            )
        parts = [(marker, frame[6])]
    return [
        frames.shipment_frame(frame[2], replace(piece, changes=list(some), more=more), frame[1])[0]
        for some, more in parts
    ]


def _without_filters(wire: object) -> object:
    """The text of a filter can have any value."""
    if type(wire) is bytes:
        return wire
    knowledge = frames.vector_from_wire(wire)
    due = knowledge.received - knowledge.under(None)
    return frames.vector_to_wire(replace(knowledge, filtered={}, due={"": due} if due else {}))
