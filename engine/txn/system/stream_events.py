"""Collects the *events* of a transaction: what the change stream must send beside its net changes.

    ["rows", place, table, shape, keys, rows]    *transient* rows, which the transaction has inserted and then deleted
    ["definitions", tables, dictionary]          the definitions for the earlier events of tables that DDL has changed
    ["message", place, database, prefix, data]   a logical message

A table is given by its ID, or by its name if the transaction has created it. The *place* estimates how many net changes
precede the event. It is None for a message that is not transactional.

Events are written as rows of a system table, and only while a slot follows their database. They therefore roll back,
spill and replicate like other writes. The history records these rows, and no table stores them.

A confined site must not read events (R21), but its gate cannot find them in the parts of a large commit. Replicated
events are therefore encrypted with a key of their transaction. Its last entry has that key, and the gate erases it.
"""

from collections.abc import Mapping
from itertools import count, islice
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.moved_rows import committed_key
from exdbsql.engine.txn.certifying.serialized_read_set import MAX_GUARDED, SerializedReads, serialize_reads
from exdbsql.engine.txn.event_state import EventState
from exdbsql.engine.txn.reading.read_set import TableReads
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.changes.sealing import with_verifiers
from exdbsql.schema.credentials.keyring import encrypt
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import EVENTS, NODE_EVENTS
from exdbsql.schema.model.objects.table import REPLICATED, Table
from exdbsql.schema.model.published import is_publishable
from exdbsql.schema.types.codec import pack

_EVENT_BYTES: Final = 64 << 10
_EVENT_ROWS: Final = 256
_SEARCHED_PER_ROW: Final = 50


def find_table(dictionary: Dictionary, table: int | str) -> Table | None:
    """Return the table that an event names."""
    return dictionary.tables.get(table) if isinstance(table, str) else dictionary.table_by_id(table)


def is_streamed(txn: Transaction, database: str, *, of_node: bool) -> bool:
    """Whether a slot of this node, or else one of the cluster, follows a database. A detached node serves no slot."""
    state = txn._database
    return (database, of_node) in state.history.followed and (state.in_cluster or state.sequence_log is None)


def _is_of_node(txn: Transaction, table: Table) -> bool:
    return table.kind is not REPLICATED or not txn._database.in_cluster


def _events_of(txn: Transaction) -> EventState:
    if txn.stream_events is None:
        txn.stream_events = EventState(txn.snapshot)
    return txn.stream_events


def _write(txn: Transaction, data: bytes, *, of_node: bool) -> None:
    events, store = _events_of(txn), txn._database.tables_by_id[NODE_EVENTS.id if of_node else EVENTS.id]
    number = next(events.ids)
    txn.write(store, {number: (number, data if of_node else encrypt(events.key, data))})


def _place(txn: Transaction, *, of_node: bool) -> int:
    written = sum(
        len(overlay.writes)
        for store, overlay in txn.by_table.items()
        if is_publishable(store.definition) and _is_of_node(txn, store.definition) == of_node
    )
    return written - _events_of(txn).transient_counts[of_node]


def note_message(
    txn: Transaction, database: str, prefix: str, data: bytes, *, is_transactional: bool, of_node: bool
) -> None:
    """Add a logical message. As in PostgreSQL, a read-only transaction may have one."""
    place = _place(txn, of_node=of_node) if is_transactional else None
    was_read_only, txn.is_read_only = txn.is_read_only, False
    try:
        _write(txn, pack(["message", place, database, prefix, data]), of_node=of_node)
    finally:
        txn.is_read_only = was_read_only


def note_deletions(txn: Transaction, overlay: Overlay, writes: Mapping[Key, Row | None]) -> None:
    """Add the transient rows that some writes are about to delete."""
    store, table = overlay.store, overlay.store.definition
    own = overlay.previous([key for key, row in writes.items() if row is None])
    if not (own and is_publishable(table)):
        return
    if not is_streamed(txn, split_name(table.name)[0], of_node=_is_of_node(txn, table)):
        return
    committed, transient = _committed_rows(txn, store), {}
    origins = txn.origins.get(store, {})
    for key, row in own.items():
        origin = committed_key(origins.get(key, key))
        if row is not None and (origin is None or committed.newest(origin) is None):
            transient[key] = row
    if transient:
        counts, added = _events_of(txn).transient_counts, {_is_of_node(txn, table): len(transient)}
        counts.update(added)
        if txn.journal is not None:
            txn.journal.append((counts.subtract, added))
        items = _in_written_order(overlay, transient)
        for at in range(0, len(items), _EVENT_ROWS):
            _write_rows(txn, store, items[at : at + _EVENT_ROWS])
        if not txn.takes_locks and txn.is_shared(store):
            _note_values(txn, store, [*transient.values()])


def _in_written_order(overlay: Overlay, rows: dict[Key, Row]) -> list[tuple[Key, Row]]:
    """A DELETE can find its rows in any order. The search for their places covers only the latest writes."""
    if len(rows) == 1 or not isinstance(overlay.writes, dict):
        return [*rows.items()]
    places = dict(zip(islice(reversed(overlay.writes), _SEARCHED_PER_ROW * len(rows)), count(0, -1)))
    return sorted(rows.items(), key=lambda item: places.get(item[0], -len(places)))


def _committed_rows(txn: Transaction, store: StoredTable) -> StoredTable:
    """A rewrite by DDL turns committed rows into writes. They are not new, unless the stream sends a truncation."""
    altered = None if txn.catalog is None else txn.catalog.altered.get(store.definition.id)
    return store if altered is None or altered.is_truncated or altered.has_new_keys else altered.origin


def _write_rows(txn: Transaction, store: StoredTable, items: list[tuple[Key, Row]]) -> None:
    table = store.definition.id if txn.is_shared(store) else store.name
    of_node = _is_of_node(txn, store.definition)
    data = pack(["rows", _place(txn, of_node=of_node), table, store.shape, *zip(*items, strict=True)])
    if len(data) > _EVENT_BYTES and len(items) > 1:
        step = max(len(items) * _EVENT_BYTES // len(data), 1)
        for at in range(0, len(items), step):
            _write_rows(txn, store, items[at : at + step])
    else:
        _events_of(txn).tables.add(table)
        _write(txn, data, of_node=of_node)


def note_definitions(txn: Transaction, events: EventState, before: Dictionary) -> None:
    """After a DDL statement, preserve the definitions that it has replaced for the earlier transient rows."""
    changed: dict[bool, list[int | str]] = {}
    for table in events.tables:
        if (old := find_table(before, table)) is not None and old != find_table(txn.below, table):
            changed.setdefault(_is_of_node(txn, old), []).append(table)
    for of_node, tables in changed.items():
        wire = dictionary_to_wire(with_verifiers(before, lambda role: None))
        _write(txn, pack(["definitions", tables, wire]), of_node=of_node)
        events.tables.difference_update(tables)
        if txn.journal is not None:
            txn.journal.append((events.tables.update, tables))


def _note_values(txn: Transaction, store: StoredTable, rows: list[Row]) -> None:
    """A read set cannot name the values of a private table, and must not show any to a confined site."""
    (committed,) = txn.committed_tables([store])
    lists_values = committed is store and not (store.kind is REPLICATED and txn.below.access.admissions)
    for index in (*store.unique_indexes, *store.exclusions):
        values: set[Any] = {value for value in map(index.value_of, rows) if not index.is_null(value)}
        if not values or any(key.name == index.name for key in store.deferrable_keys):
            continue
        reads = _events_of(txn).reads.setdefault(committed, TableReads())
        if reads.whole or not (lists_values and index.unique) or reads.number + len(values) > MAX_GUARDED:
            reads.read_all()
            return
        known = reads.values.setdefault(index, set())
        if txn.journal is not None:
            txn.journal.append((known.difference_update, values - known))
        known |= values


def guarded_values(txn: Transaction) -> tuple[SerializedReads, ...]:
    """Return `EventState.reads` for the read set of a log entry."""
    return () if txn.stream_events is None else serialize_reads(txn.stream_events.reads)
