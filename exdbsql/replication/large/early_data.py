"""EARLY_DATA_SEND: replicates the rows of a large transaction before it commits.

After a statement buffers many new rows, they are appended to the log as *parts*. A part changes no table; every node
stores it under the transaction's token. The commit carries the number of parts and the remaining changes, including
withdrawn keys. Each node assembles the write set and certifies it as usual, so the outcome depends only on the log (R2,
deterministic certification).

A missing part aborts the commit on every node. The origin proposes the commit only after its parts are applied, and
does not decode its own parts again.

A log entry drops the parts of a transaction that rolled back. Parts of a crashed origin are dropped with the first part
of its next incarnation, after `KEPT_POSITIONS` entries, or oldest first when all parts exceed `KEPT_BYTES`.
"""

import itertools
import secrets
import weakref
from collections import OrderedDict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, Protocol

from exdbsql.cluster.state_machine import Part
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.txn.certifying.moved_rows import with_origins_of
from exdbsql.engine.txn.certifying.write_set import TableWrites, WriteSet, key_from_wire, rows_by_key
from exdbsql.engine.txn.commits import changes_of
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.replication.large import large_rows
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError, ProtocolError
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.types import codec

FROM_ROWS: Final = 100
"""So many new rows are worth a part. The first one has no more, the next ones as many as make `PART_BYTES`, at most `MOST_ROWS`."""
PART_BYTES: Final = 128 * 1024
MOST_ROWS: Final = 10_000
WAITING_PARTS: Final = 32
"""So many parts may be on their way before the transaction waits for the oldest."""
KEPT_POSITIONS: Final = 100_000
KEPT_BYTES: Final = 256 * 1024 * 1024
SENT_BYTES: Final = KEPT_BYTES // 2
"""So much of one transaction goes ahead: with more, its own parts would push each other out, at every try. The rest is for its commit."""

PART: Final = "part"
COMMIT: Final = "commit of parts"
DROP: Final = "drop parts"


_NODE_BYTES: Final = 4
_PREFIX_BYTES: Final = 8


def new_token_prefix(node_id: int) -> bytes:
    """Return a new prefix for transaction tokens: the node id and a random number."""
    return node_id.to_bytes(_NODE_BYTES, "big") + secrets.token_bytes(_PREFIX_BYTES - _NODE_BYTES)


class Sending(Protocol):
    """A pending proposal."""

    @property
    def done(self) -> bool:
        """Whether it has its outcome."""

    def wait(self, timeout_s: float | None = None) -> bool:
        """Wait for its outcome."""

    @property
    def result(self) -> object:
        """What applying it gave, or an error."""


class Sender(Protocol):
    """Puts commands into the log without waiting."""

    def send_ahead(self, command: bytes) -> Sending: ...


def is_long(part: bytes) -> bool:
    """Whether a part should be left to its commit, whose stage divides it."""
    return len(part) > large_rows.LONG_BYTES


@dataclass(slots=True)
class _SentRows:
    """What has gone ahead of one table's rows.

    Attributes:
        rewritten: of the buffer when the first part left.
        chunks: the rows of each part.
        count: of these rows.
    """

    rewritten: int
    chunks: list[dict[Key, Row | None]] = field(default_factory=list)
    count: int = 0

    def all(self) -> dict[Key, Row | None]:
        """The rows by key."""
        rows: dict[Key, Row | None] = {}
        for chunk in self.chunks:
            rows.update(chunk)
        return rows

    def missing(self, writes: Mapping[Key, Row | None], *, same: bool) -> list[tuple[Key, Row | None]]:
        """What `writes` has under other keys. `same`: they begin with what has gone ahead."""
        if same:
            items = reversed(writes.items())  # type: ignore[call-overload]  # the mapping is a dictionary
            new = list(islice(items, len(writes) - self.count))
            new.reverse()
            return new
        known = self.all()
        return [(key, row) for key, row in writes.items() if key not in known]


@dataclass(slots=True, weakref_slot=True)
class SentAhead:
    """What has gone ahead of one transaction.

    Attributes:
        data_bytes: of all its parts.
        same: at its end, the tables whose buffers still begin with what has gone ahead.
        whole: the transaction's write set, once its commit is proposed; `rest` what the commit carries of that.
    """

    token: bytes
    tables: dict[int, _SentRows] = field(default_factory=dict)
    sendings: list[Sending] = field(default_factory=list)
    rows_per_part: int = FROM_ROWS
    data_bytes: int = 0
    same: set[int] = field(default_factory=set)
    whole: WriteSet | None = None
    rest: tuple[list[Any], bytes] | None = None

    def arrived(self) -> bool:
        """Wait until all parts came out of the log; whether there are any, and all did."""
        for sending in self.sendings:
            sending.wait()
        return bool(self.sendings) and not any(isinstance(sending.result, Exception) for sending in self.sendings)

    def command(self, token: bytes, write_set: WriteSet) -> list[Any]:
        """The commit, with what the parts do not say."""
        rest, taken_back = [], []
        for writes in write_set.tables:
            sent = self.tables.pop(writes.table_id, _SentRows(0))
            gone: list[Key] = []
            if writes.table_id in self.same:
                new = dict(sent.missing(writes.rows, same=True))
            else:
                known = sent.all()
                new = {key: row for key, row in writes.rows.items() if key not in known or known[key] is not row}
                gone = [key for key in known if key not in writes.rows]
                # The change stream needs the order that `put_together` gives on the other nodes.
                in_order = {key: row for key, row in known.items() if key in writes.rows} | new
                writes.rows = with_origins_of(writes.rows, in_order)
            rest.append(TableWrites(writes.table_id, writes.shape, with_origins_of(writes.rows, new), writes.keys))
            writes.new_keys = None  # The origin certifies `write_set`, and must know no more than the other nodes.
            taken_back.append([writes.table_id, gone])
        left = WriteSet(
            write_set.snapshot_position, tuple(rest), write_set.read_set, write_set.waivers, write_set.stamp
        ).to_bytes()
        self.whole, self.rest = write_set, (taken_back, left)
        return [COMMIT, token, self.token, len(self.sendings), taken_back, left]


class EarlyData:
    """Tracks the rows that this node's transactions sent early. One thread at a time may call for each transaction.

    Args:
        sender: proposes the parts.
        prefix: the result of `new_token_prefix`.
    """

    def __init__(self, sender: Sender, prefix: bytes) -> None:
        self._sender = sender
        self._token_prefix = prefix
        self._sent: dict[Transaction, SentAhead] = {}
        self._ending: weakref.WeakValueDictionary[bytes, SentAhead] = weakref.WeakValueDictionary()

    def after_statement(self, transaction: Transaction) -> None:
        """Send the new rows if there are enough. After a network error, the commit carries all rows."""
        if transaction.catalog is not None:
            return
        if transaction.below.access.admissions:
            return  # A confined site would need a snapshot for the commit, or would see transient rows (R21).
        sent = self._sent.get(transaction)
        if sent is not None and sent.data_bytes >= SENT_BYTES:
            return
        for store, writes in changes_of(transaction):
            if store.kind is not TableKind.REPLICATED or not isinstance(writes, dict):  # spilled rows are staged
                continue
            known = None if sent is None else sent.tables.get(store.definition.id)
            if len(writes) < (0 if known is None else known.count) + FROM_ROWS:
                continue
            if sent is None:
                sent = self._sent[transaction] = SentAhead(self._token_prefix + secrets.token_bytes(8))
            self._send_new(sent, transaction.by_table[store])

    def _send_new(self, sent: SentAhead, overlay: Overlay) -> None:
        table_id, writes = overlay.store.definition.id, overlay.writes
        known = sent.tables.get(table_id)
        if known is None:
            known = sent.tables[table_id] = _SentRows(overlay.rewritten)
        new = known.missing(writes, same=known.rewritten == overlay.rewritten)
        done = 0
        while done < len(new) and sent.data_bytes < SENT_BYTES:
            some = dict(new[done : done + sent.rows_per_part])
            done += len(some)
            data = codec.pack([table_id, list(some), list(some.values())])
            if is_long(data):
                sent.data_bytes = SENT_BYTES
                return
            if len(sent.sendings) >= WAITING_PARTS:
                sent.sendings[-WAITING_PARTS].wait()
            sent.sendings.append(self._sender.send_ahead(codec.pack([PART, sent.token, data])))
            known.chunks.append(some)
            known.count += len(some)
            sent.data_bytes += len(data)
            sent.rows_per_part = max(1, min(MOST_ROWS, len(some) * PART_BYTES // len(data)))

    def take(self, transaction: Transaction) -> SentAhead | None:
        """Remove and return the record of a transaction that is ending."""
        sent = self._sent.pop(transaction, None)
        if sent is not None:
            self._ending[sent.token] = sent
            for store, overlay in transaction.by_table.items():
                known = sent.tables.get(store.definition.id)
                if known is not None and known.rewritten == overlay.rewritten:
                    sent.same.add(store.definition.id)
        return sent

    def own(self, token: bytes, taken_back: list[Any], rest: bytes) -> WriteSet | None:
        """Return the full write set if this node has just proposed the commit, otherwise None."""
        sent = self._ending.get(token)
        return None if sent is None or sent.rest != (taken_back, rest) else sent.whole

    def drop(self, sent: SentAhead | None) -> None:
        """Discard parts that are no longer needed."""
        if sent is not None:
            self._sender.send_ahead(codec.pack([DROP, sent.token]))


@dataclass(slots=True)
class _Kept:
    position: int
    data: list[bytes]


class Parts:
    """The applied parts by token. They belong to the replicated state (R2, deterministic certification).

    Attributes:
        position: of the last part that was added.
    """

    def __init__(self) -> None:
        self.position = 0
        self._kept: OrderedDict[bytes, _Kept] = OrderedDict()
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._kept)

    def add(self, position: int, token: bytes, data: bytes) -> Part:
        """Store a part."""
        kept = self._kept.get(token)
        if kept is None:
            self._drop_earlier_incarnations(token)
            kept = self._kept[token] = _Kept(position, [])
        kept.position = position
        kept.data.append(data)
        self._bytes += len(data)
        self.position = position
        self._kept.move_to_end(token)
        while self._kept:
            oldest, first = next(iter(self._kept.items()))
            if first.position >= position - KEPT_POSITIONS and self._bytes <= KEPT_BYTES:
                break
            self.drop(oldest)
        return Part()

    def _drop_earlier_incarnations(self, token: bytes) -> None:
        """A node begins a transaction: what it had under way in an earlier incarnation is void by now."""
        node, prefix = token[:_NODE_BYTES], token[:_PREFIX_BYTES]
        for former in [one for one in self._kept if one.startswith(node) and not one.startswith(prefix)]:
            self.drop(former)

    def drop(self, token: bytes) -> Part:
        """Forget the parts of a transaction."""
        kept = self._kept.pop(token, None)
        if kept is not None:
            self._bytes -= sum(map(len, kept.data))
        return Part()

    def take(self, token: bytes, count: int) -> list[bytes] | Error:
        """Remove and return a commit's parts. If any are missing, return the error that aborts it."""
        data = self.get(token, count)
        self.drop(token)
        return data

    def get(self, token: bytes, count: int) -> list[bytes] | Error:
        """Like `take`, but keep the parts. Any thread may call."""
        kept = self._kept.get(token)
        if kept is None or len(kept.data) != count:
            return OperationalError(
                "rows that were sent ahead of this commit were discarded",
                sqlstate=states.SERIALIZATION_FAILURE,
                hint="run the transaction again",
                retryable=True,
            )
        return kept.data

    def position_of(self, token: bytes) -> int:
        """Return the log position of a commit's last part, or 0. Any thread may call."""
        return 0 if (kept := self._kept.get(token)) is None else kept.position

    def chunks(self) -> Iterator[bytes]:
        """Return snapshot chunks, preceded by their count. Later changes do not affect them."""
        rows = [[token, kept.position, data] for token, kept in self._kept.items() for data in kept.data]
        return itertools.chain([codec.pack([PART, len(rows)])], map(codec.pack, rows))

    @classmethod
    def from_chunks(cls, chunks: Iterator[bytes]) -> Parts:
        """What `chunks` gave, taken off the beginning of a snapshot. Raises ProtocolError."""
        made = cls()
        try:
            kind, count = codec.unpack(next(chunks))
            if kind != PART:
                raise ValueError("unexpected first chunk")
            for _ in range(count):
                token, position, data = codec.unpack(next(chunks))
                kept = made._kept.setdefault(token, _Kept(position, []))
                kept.data.append(data)
                made._bytes += len(data)
                made.position = max(made.position, position)
        except (ValueError, TypeError, StopIteration) as problem:
            raise ProtocolError(f"invalid snapshot: {problem}") from problem
        return made


def put_together(parts: list[bytes], taken_back: list[Any], rest: WriteSet) -> WriteSet:
    """The write set of a commit. Raises ProtocolError."""
    tables = _read_parts(parts, taken_back)
    whole = []
    for writes in rest.tables:
        rows = tables.pop(writes.table_id, {})
        rows.update(writes.rows)
        whole.append(TableWrites(writes.table_id, writes.shape, with_origins_of(writes.rows, rows), writes.keys))
    return WriteSet(rest.snapshot_position, tuple(whole), rest.read_set, rest.waivers, rest.stamp)


def _read_parts(parts: list[bytes], taken_back: list[Any]) -> dict[int, dict[Key, Row | None]]:
    """By table, the rows of all parts but those that were taken back. Raises ProtocolError."""
    tables: dict[int, dict[Key, Row | None]] = {}
    try:
        for data in parts:
            table_id, keys, rows = codec.unpack_tuples(data)
            tables.setdefault(table_id, {}).update(rows_by_key(keys, rows))
        for table_id, keys in taken_back:
            for key in map(key_from_wire, keys):
                tables.get(table_id, {}).pop(key, None)
    except (TypeError, ValueError) as problem:
        raise ProtocolError(f"invalid row data: {problem}") from problem
    return tables
