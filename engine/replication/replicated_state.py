"""Exports state machine snapshots for joining nodes. :mod:`.snapshot_import` installs them.

A snapshot contains the dictionary with its ids, the replicated rows, the log position and the certification history.
The history lets the new node certify like the others at once (R2). The chunks have a bounded size::

    ["head", format, position, dictionary]
    ["rows", table id, keys or None if rows tell them, rows]      any number; a chunk may have no rows
    ["rows", table id, BY_COLUMN, batches]                           the same by column, from feature level 2 on
    ["memory", [[position, origin node, table id, keys], ...]]       any number, in order of positions
    ["sequences", [[id, next value], ...]]
    ["sequence versions", [[id, version, distance], ...]]            from feature level 2 on
    ["claims", floor, [claim, ...]]                                  from feature level 3 on; any number, in order
    ["summary", summary of the history]                              from feature level 3 on
    ["weights", sum of the weights in the change stream]             from feature level 5 on
    ["end", number of rows]

Export uses a read-only transaction, so later entries can be applied meanwhile.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.txn.certifying.certification import Remembered
from exdbsql.engine.txn.certifying.claims import Claim
from exdbsql.engine.txn.certifying.history_summary import HistorySummary
from exdbsql.engine.txn.exported_rows import exported_rows, packed_rows
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECTS
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.model.withheld_tables import replicated_tables
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.column_batches import suits_columns

if TYPE_CHECKING:
    from exdbsql.engine.txn.shared.state import EngineState

FORMAT: Final = 1
ROWS_PER_CHUNK: Final = 10_000
"""The most rows of a chunk, if the caller gives no bound."""
_PACKED_AT_ONCE: Final = 4 << 20
"""A batch whose values have more bytes is divided before it is packed, unless the caller allows larger chunks."""
_CLAIMS_PER_CHUNK: Final = 50
_ENTRIES_PER_CHUNK: Final = 1000
"""Of certification's memory. Commits wait while a chunk of a checkpoint is encoded."""
KEYS_PER_ROW: Final = 10
"""So many keys of certification's memory count as one row where a chunk is bounded by its rows."""


def export_replicated(
    database: EngineState,
    max_rows: int = 0,
    max_bytes: int = 0,
    by_column: bool = False,
    without: Collection[int] = (),
    given: Collection[int] | None = None,
) -> Iterator[bytes]:
    """The replicated state at the position applied when this is called, as chunks.

    Args:
        max_rows, max_bytes: bounds of one chunk; 0 for none. A single row larger than `max_bytes` travels alone.
        by_column: whether large tables are stored by column, which requires feature level 2.
        without: the ids of tables whose rows are left out, because a checkpoint refers to their files.
        given: the ids of a confined site's tables. The others are withheld, and so is the history with its keys.
    """
    with database.commit_lock:
        transaction = database.begin(read_only=True)
        memory = list(database.certification.entries)
        claims = _claim_chunks(database.certification.claims.floor, list(database.certification.claims.entries))
        if database.certification.summary != HistorySummary():
            claims = chain(claims, [pack(["summary", database.certification.summary.to_wire()])])
        if weights := database.history.log_weights.through(transaction.position):
            claims = chain(claims, [pack(["weights", weights])])
        dictionary, tables = database.dictionary, database.stores()
        sequences = {
            "sequences": sorted(database.sequences.upcoming.items()),
            "sequence versions": database.sequences.versions(),
            "sequence ledgers": [[one, ledger.to_wire()] for one, ledger in sorted(database.sequences.ledgers.items())],
        }
    if given is not None:
        withheld = frozenset(table.id for table in (*replicated_tables(dictionary), LARGE_OBJECTS)).difference(given)
        dictionary, memory, claims = replace(dictionary, withheld=withheld), [], iter(())
        tables = [store for store in tables if store.definition.id in given]
    max_rows = max_rows or ROWS_PER_CHUNK
    chunks = _chunks(
        transaction, dictionary, tables, memory, claims, sequences, max_rows, max_bytes, by_column, without
    )
    next(chunks)  # starts the generator, so that dropping it in whatever state ends the transaction
    return chunks


def _chunks(
    transaction: Transaction,
    dictionary: Dictionary,
    tables: Iterable[StoredTable],
    memory: list[Remembered],
    claims: Iterable[bytes],
    sequences: Mapping[str, object],
    max_rows: int,
    max_bytes: int,
    by_column: bool,
    without: Collection[int],
) -> Iterator[bytes]:
    try:
        yield b""
        yield pack(["head", FORMAT, transaction.position, dictionary_to_wire(dictionary)])
        sent, at_once = 0, max(max_bytes, _PACKED_AT_ONCE)
        live = [store for store in tables if store.kind is TableKind.REPLICATED]
        # A dropped table loses its `touched` once `exported_rows` has ended the transaction.
        remembered = {id(store.touched) for store in live}
        has_columns = {
            one: by_column and suits_columns(min(one.count(), max_rows), len(one.definition.columns))
            for one in live
            if one.definition.id not in without
        }
        for store, batches in exported_rows(transaction, dict.fromkeys(has_columns, max_rows)):
            for keys, rows in batches:  # Empty batches are sent too, because skipping many would make one long step.
                sent += len(rows)
                row_ids = None if store.key_of is not None else keys
                for chunk, _ in packed_rows(store.definition.id, row_ids, rows, has_columns[store], at_once, max_bytes):
                    yield chunk
        yield from (pack([kind, content]) for kind, content in sequences.items() if content)
        for entries in _memory_batches(memory, remembered, KEYS_PER_ROW * max_rows):
            yield from _memory_chunks(entries, max_bytes)
        yield from claims
        yield pack(["end", sent])
    finally:
        transaction.end()


def _claim_chunks(floor: int, claims: list[Claim]) -> Iterator[bytes]:
    for at in range(0, len(claims), _CLAIMS_PER_CHUNK):
        yield pack(["claims", floor, claims[at : at + _CLAIMS_PER_CHUNK]])


def _memory_chunks(entries: list[Any], max_bytes: int) -> Iterator[bytes]:
    chunk = pack(["memory", entries])
    if not max_bytes or len(chunk) <= max_bytes:
        yield chunk
    elif len(entries) > 1:
        yield from _memory_chunks(entries[: len(entries) // 2], max_bytes)
        yield from _memory_chunks(entries[len(entries) // 2 :], max_bytes)
    else:
        ((position, origin, table_id, keys),) = entries
        if len(keys) == 1:
            yield chunk
            return
        for some in (keys[: len(keys) // 2], keys[len(keys) // 2 :]):
            yield from _memory_chunks([[position, origin, table_id, some]], max_bytes)


def _memory_batches(memory: list[Remembered], live: set[int], max_keys: int) -> Iterator[list[Any]]:
    """Entries about tables that are there: `live` has the identities of their `touched`, which a table rebuilt takes
    over.
    """
    batch: list[Any] = []
    room = max_keys
    for position, origin, table_id, touched, keys in memory:
        if id(touched) not in live:
            continue  # dropped since, or under other keys
        for start in range(0, len(keys), max_keys):
            piece = keys[start : start + max_keys]
            if len(piece) > room or len(batch) >= _ENTRIES_PER_CHUNK:
                yield batch
                batch, room = [], max_keys
            batch.append([position, origin, table_id, piece])
            room -= len(piece)
    if batch:
        yield batch
