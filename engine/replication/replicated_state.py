"""Export and installation of state machine snapshots for joining nodes.

A snapshot contains the dictionary with its ids, the replicated rows, the log position and the certification history.
The history lets the new node certify like the others at once (R2). The chunks have a bounded size::

    ["head", format, position, dictionary]
    ["rows", table id, keys or None if rows tell them, rows]      any number
    ["rows", table id, BY_COLUMN, batches]                           the same by column, from feature level 2 on
    ["memory", [[position, origin node, table id, keys], ...]]       any number, in order of positions
    ["sequences", [[id, next value], ...]]
    ["sequence versions", [[id, version, distance], ...]]            from feature level 2 on
    ["claims", floor, [claim, ...]]                                  from feature level 3 on; any number, in order
    ["end", number of rows]

Export uses a read-only transaction, so later entries can be applied meanwhile. A complete snapshot is installed as one
atomic commit. Missing LOCAL and DISTRIBUTED tables are created, and existing ones keep their rows.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.ddl.index_problems import review_tables
from exdbsql.engine.ddl.node_local_rows import node_local_writes
from exdbsql.engine.mvcc.table import TableStore
from exdbsql.engine.mvcc.versions import Key, Row
from exdbsql.engine.txn.certification import CertificationHistory, Remembered
from exdbsql.engine.txn.claims import Claim, claim_from_wire
from exdbsql.engine.txn.commits import Changes, PreparedCommit
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.model.dictionary import Dictionary, dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.model.table import TableKind
from exdbsql.schema.types.codec import is_identical, pack, unpack, unpack_tuples
from exdbsql.schema.types.column_batches import BY_COLUMN, pack_batches, suits_columns
from exdbsql.schema.types.column_decoding import unpack_chunk

if TYPE_CHECKING:
    from exdbsql.engine.txn.state import EngineState

FORMAT: Final = 1
ROWS_PER_CHUNK: Final = 10_000
"""Bound where the caller gives none."""
_CLAIMS_PER_CHUNK: Final = 50
KEYS_PER_ROW: Final = 10
"""So many keys of certification's memory count as one row where a chunk is bounded by its rows."""


def export_replicated(
    database: "EngineState",
    max_rows: int = 0,
    max_bytes: int = 0,
    by_column: bool = False,
    without: Collection[int] = (),
) -> Iterator[bytes]:
    """The replicated state at the position applied when this is called, as chunks.

    Args:
        max_rows, max_bytes: bounds of one chunk; 0 for none. A single row larger than `max_bytes` travels alone.
        by_column: whether large tables are stored by column, which requires feature level 2.
        without: the ids of tables whose rows are left out, because a checkpoint refers to their files.
    """
    with database.commit_lock:
        transaction = database.begin(read_only=True)
        memory = list(database.certification.entries)
        claims = _claim_chunks(database.certification.claims.floor, list(database.certification.claims.entries))
        dictionary, tables = database.dictionary, database.tables
        sequences = {
            "sequences": sorted(database.sequences.upcoming.items()),
            "sequence versions": database.sequences.versions(),
        }
    max_rows = max_rows or ROWS_PER_CHUNK
    chunks = _chunks(
        transaction, dictionary, tables, memory, claims, sequences, max_rows, max_bytes, by_column, without
    )
    next(chunks)  # starts the generator, so that dropping it in whatever state ends the transaction
    return chunks


def _chunks(
    transaction: Transaction,
    dictionary: Dictionary,
    tables: Mapping[str, TableStore],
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
        sent = 0
        live = [store for store in tables.values() if store.kind is TableKind.REPLICATED]
        for store in live:
            rows = {} if store.definition.id in without else store.rows_at(transaction.snapshot)
            if store is live[-1]:
                transaction.end()  # each commit keeps versions for it
            sent += len(rows)
            yield from table_chunks(store, rows, max_rows, max_bytes, by_column)
        yield from (pack([kind, content]) for kind, content in sequences.items() if content)
        for entries in _memory_batches(memory, {id(store.touched) for store in live}, KEYS_PER_ROW * max_rows):
            yield from _memory_chunks(entries, max_bytes)
        yield from claims
        yield pack(["end", sent])
    finally:
        transaction.end()


def table_chunks(
    store: TableStore, rows: Mapping[Key, Row], max_rows: int, max_bytes: int, by_column: bool = False
) -> Iterator[bytes]:
    """These rows of a table, which nobody changes meanwhile, as chunks within the bounds; 0 bytes: any size."""
    by_column = by_column and suits_columns(min(len(rows), max_rows), len(store.definition.columns))
    keys, values = iter(rows), iter(rows.values())
    while batch := list(islice(values, max_rows)):
        row_ids = None if store.key_of is not None else list(islice(keys, max_rows))
        yield from _row_chunks(store.definition.id, row_ids, batch, max_bytes, by_column)


def _row_chunks(
    table_id: int, keys: list[Key] | None, rows: list[Row], max_bytes: int, by_column: bool
) -> Iterator[bytes]:
    content = (BY_COLUMN, pack_batches(keys, rows)) if by_column else (keys, rows)
    chunk = pack(["rows", table_id, *content])
    if not max_bytes or len(chunk) <= max_bytes or len(rows) == 1:
        yield chunk
        return
    middle = len(rows) // 2
    for half in (slice(middle), slice(middle, None)):
        yield from _row_chunks(table_id, None if keys is None else keys[half], rows[half], max_bytes, by_column)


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
            if len(piece) > room:
                yield batch
                batch, room = [], max_keys
            batch.append([position, origin, table_id, piece])
            room -= len(piece)
    if batch:
        yield batch


@dataclass(slots=True)
class _Arrived:
    """A snapshot as it was received, before anything of it is in force."""

    position: int
    dictionary: Dictionary
    rows: dict[int, dict[Key, Row]] = field(default_factory=dict)
    stores: dict[int, TableStore] = field(default_factory=dict)
    memory: list[tuple[int, int, int, list[Key]]] = field(default_factory=list)
    claims: list[Claim] = field(default_factory=list)
    claims_floor: int = 0
    sequences: dict[int, int] = field(default_factory=dict)
    sequence_versions: list[tuple[int, int, int | None]] = field(default_factory=list)


def position_of(first_chunk: bytes) -> int | None:
    """Return a snapshot's log position: 0 for the initial state, or None if the data does not start a snapshot."""
    match unpack(first_chunk) if first_chunk else None:
        case ["head", _, int(position), *_]:
            return position
    return None


def import_replicated(
    database: "EngineState", chunks: Iterable[bytes], committed: Iterable[PreparedCommit] = ()
) -> None:
    """Replace the replicated state by a snapshot's, atomically.

    Args:
        database: where to.
        chunks: the snapshot.
        committed: of the commits that are pending here, those whose replicated part is in it: the rest of them comes
            with it.

    Raises:
        ProtocolError: the chunks are no complete snapshot; nothing has changed then.
    """
    arrived = _receive(chunks)
    with database.commit_lock:
        adopt(database, arrived.dictionary, rows=lambda: _publish_rows(database, arrived, committed))
        database.state_replaced_at = database.head[0]
        database.sequences.replace(arrived.sequences, arrived.sequence_versions)
        claims = database.certification.claims
        claims.install(arrived.claims_floor, arrived.claims)
        _install_history(database, arrived.memory)
        database.certification.claims = claims
        for store in database.tables.values():
            for index in store.functional_indexes:
                index.created_at = arrived.position
        review_tables(database)
    database.prune()


def _publish_rows(database: "EngineState", arrived: _Arrived, committed: Iterable[PreparedCommit]) -> None:
    changes = _node_local_writes(database, committed)
    for store in database.tables.values():
        if store.kind is TableKind.REPLICATED:
            writes = _difference(store.rows_at(), arrived.rows.get(store.definition.id, {}))
            if writes:
                changes.append((store, writes))
    database.publish(changes, arrived.position)


def _node_local_writes(database: "EngineState", committed: Iterable[PreparedCommit]) -> Changes:
    """What these commits have changed of LOCAL and DISTRIBUTED tables; they are not pending any more."""
    by_store: dict[TableStore, dict[Key, Row | None]] = {}
    for prepared in committed:
        if prepared.is_open:
            for store, writes in node_local_writes(database, prepared):
                by_store.setdefault(store, {}).update(writes)
            database.close_prepared(prepared)
    return list(by_store.items())


def _receive(chunks: Iterable[bytes]) -> _Arrived:
    """Read and check all chunks."""
    arrived: _Arrived | None = None
    ended = False
    try:
        for chunk in chunks:
            kind, *parts = unpack_chunk(chunk)
            if ended or (kind == "head") is not (arrived is None):
                raise ProtocolError("the chunks of a snapshot arrived out of order")
            if arrived is None:
                arrived = _read_head(unpack(chunk)[1:])
            elif kind == "rows":
                _read_rows(arrived, parts)
            elif kind == "memory":
                _read_memory(arrived, parts)
            elif kind == "claims":
                _, arrived.claims_floor, claims = unpack_tuples(chunk)
                arrived.claims += map(claim_from_wire, claims)
            elif kind == "sequences":
                arrived.sequences = {int(one): int(upcoming) for one, upcoming in parts[0]}
            elif kind == "sequence versions":
                arrived.sequence_versions = [(int(one), int(n), gap and int(gap)) for one, n, gap in parts[0]]
            elif kind == "end":
                ended = sum(map(len, arrived.rows.values())) == parts[0]
            else:
                raise ProtocolError(f"unknown chunk {kind!r} in a snapshot")
    except (TypeError, ValueError, KeyError, IndexError) as problem:
        raise ProtocolError(f"invalid snapshot: {problem}") from problem
    if arrived is None or not ended:
        raise ProtocolError("the snapshot is incomplete")
    return arrived


def _read_head(parts: list[Any]) -> _Arrived:
    format_version, position, dictionary = parts
    if format_version != FORMAT:
        raise ProtocolError(f"the snapshot has format {format_version}, this version reads {FORMAT}")
    return _Arrived(int(position), dictionary_from_wire(dictionary))


def _read_rows(arrived: _Arrived, parts: list[Any]) -> None:
    table_id, keys, rows = parts
    table = arrived.dictionary.table_by_id(table_id)
    if table is None:
        raise ProtocolError(f"the snapshot has rows of a table {table_id} that its dictionary lacks")
    # The table may not exist yet. An empty stand-in supplies its keys and its pools of values.
    store = arrived.stores.get(table_id) or arrived.stores.setdefault(table_id, TableStore(table, 0))
    if keys == BY_COLUMN:
        for batch in rows:
            arrived.rows.setdefault(table_id, {}).update(zip(*store.unpack(batch), strict=True))
        return
    if set(map(type, rows)) - {tuple} or set(map(len, rows)) - {len(table.columns)}:
        raise ProtocolError(f"the snapshot has rows of another shape for table {table.name}")
    rows = store.sharing.many(rows)
    if keys is None:
        if store.key_of is None:
            raise ProtocolError(f"the snapshot lacks the row ids of table {table.name}")
        keys = map(store.key_of, rows)
    arrived.rows.setdefault(table_id, {}).update(zip(keys, rows, strict=True))


def _read_memory(arrived: _Arrived, parts: list[Any]) -> None:
    for position, origin, table_id, keys in parts[0]:
        table = arrived.dictionary.table_by_id(table_id)
        if table is None or type(position) is not int or type(origin) is not int:
            raise ProtocolError(
                f"the snapshot has certification history for a table {table_id!r:.40} that its dictionary lacks"
            )
        arrived.memory.append((position, origin, table_id, list(keys)))


def _difference(there: Mapping[Key, Row], wanted: dict[Key, Row]) -> Mapping[Key, Row | None]:
    """The row changes that turn `there` into `wanted`."""
    if not there:
        return wanted
    writes: dict[Key, Row | None] = {key: None for key in there if key not in wanted}
    writes.update((key, row) for key, row in wanted.items() if not is_identical(there.get(key), row))
    return writes


def _install_history(database: "EngineState", memory: list[tuple[int, int, int, list[Key]]]) -> None:
    """Make the certification history of this node that of the snapshot."""
    for store in database.tables.values():
        store.touched = {}
    database.certification = CertificationHistory(rules=database.certification.rules)
    for position, origin, table_id, keys in memory:
        store = database.tables_by_id[table_id]
        if store.key_of is not None:  # the objects of the rows replace the decoded keys
            keys = [key if (row := store.newest(key)) is None else store.key_of(row) for key in keys]
        store.touched.update(dict.fromkeys(keys, (position, origin)))
        database.certification.note(position, origin, store, keys)
