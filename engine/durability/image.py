"""The checkpoint image: a snapshot of a database's tables, encoded in chunks.

::

    ["head", format, position, dictionary]                           the dictionary only where the image is of all tables
    ["rows", table id, keys or None if rows tell them, rows]      any number
    ["rows", table id, BY_COLUMN, batches]                           the same, by column
    ["saved", table id, state]                                       a table on disk, in place of its rows
    ["saved dots", table id, state]                                  dots on disk, in place of "dots"
    ["dots", table id, [[key, origin, counter], ...]]                of DISTRIBUTED tables, any number
    ["quarantine", table id, part]                                   of DISTRIBUTED tables, any number (level 5)
    ["vector", table id, knowledge, floor, conflicts...]             of DISTRIBUTED tables
    ["sequences", [[id, next value], ...]]
    ["history", run, log index, serial]                              the place in the history of commits, if it is on
    ["row ids", last id]                                             written by release 0.3.0; ignored
    ["end", number of rows]

On a cluster node, the image contains only LOCAL and DISTRIBUTED rows.
:mod:`exdbsql.engine.replication.replicated_state` stores the replicated tables, definitions and sequences. Only the
"saved" chunks of replicated tables are here too. They refer to local files, so no backup or snapshot has them.

A table is encoded in small steps, without a copy of its rows.
"""

from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from exdbsql.engine.ddl.definitions import adopt
from exdbsql.engine.durability.gathering import Gathering
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.dots.conflict_log import ConflictLog
from exdbsql.engine.mvcc.dots.dot_blocks import Block, dots_in
from exdbsql.engine.mvcc.dots.dot_moves import open_dots, saved_dots, space_of_dots
from exdbsql.engine.mvcc.dots.quarantine import Quarantine
from exdbsql.engine.mvcc.places import open_saved, saved_rows
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.txn.certifying.write_set import key_from_wire
from exdbsql.engine.txn.exported_rows import exported_rows, packed_rows
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.dictionary_wire import dictionary_from_wire, dictionary_to_wire
from exdbsql.schema.distribution.dot_set import NO_DOTS
from exdbsql.schema.distribution.knowledge import Knowledge
from exdbsql.schema.errors import OperationalError, ProtocolError
from exdbsql.schema.model.objects.system_tables import UNSAVED_TABLES
from exdbsql.schema.model.objects.table import Table, TableKind
from exdbsql.schema.sqlstate import DATA_CORRUPTED
from exdbsql.schema.types.codec import pack, unpack
from exdbsql.schema.types.column_batches import suits_columns
from exdbsql.schema.types.column_decoding import unpack_chunk
from exdbsql.schema.types.sql_types import SqlType

if TYPE_CHECKING:
    from exdbsql.engine.database import Database

FORMAT: Final = 1
ROWS: Final = 2000
"""The most rows of a chunk. A commit may write one, so rows that are slow to encode make smaller chunks."""
BYTES: Final = 1 << 20
ALL: Final = frozenset(TableKind)
OWN: Final = frozenset({TableKind.LOCAL, TableKind.DISTRIBUTED})

_Numbered = tuple[StoredTable, Iterable[tuple[int, Block]], Knowledge, dict[int, int], list[Any], Quarantine]

_CHUNK_COST: Final = 4000
"""In units of one integer column. It is about half a millisecond."""
_COLUMN_SPEEDUP: Final = 4
_FASTER_BY_COLUMN: Final = frozenset(
    {"numeric", "date", "timestamp with time zone", "timestamp without time zone", "uuid", "jsonb"}
)


def image(
    database: Database,
    kinds: Collection[TableKind] = ALL,
    *,
    by_column: bool = False,
    saved: Collection[int] | None = None,
) -> Generator[bytes]:
    """Capture the tables of these kinds under the commit lock. The chunks may be consumed later.

    With `by_column`, large tables are stored as :mod:`exdbsql.schema.types.column_batches` describes.
    Unless `saved` is None, the image refers to its tables on disk, and also to the tables with these ids.
    Only an image of all kinds has the `UNSAVED_TABLES`. The sections of a backup lack them.
    """
    database.exchange.complete_installation()
    transaction = database.begin(read_only=True)
    stores = [
        store
        for store in database.stores()
        if store.kind in kinds and (kinds == ALL or store.definition.id not in UNSAVED_TABLES)
    ]
    numbered: list[_Numbered] = [
        (
            store,
            () if saved is not None and space_of_dots(dots) is not None else dots.blocks_unknown_to({}),
            dots.knowledge,
            dict(dots.floor),
            dots.conflicts.to_wire(is_staged=True),
            dots.conflicts.quarantine,
        )
        for store in stores
        if (dots := store.distributed) is not None
    ]
    definitions = dictionary_to_wire(database.dictionary) if kinds == ALL else None
    head = pack(["head", FORMAT, transaction.position, definitions])
    sequences = database.sequences.as_kept() if kinds == ALL else []
    references = []
    if saved is not None:
        stores += [database.tables_by_id[table_id] for table_id in saved]
        references = [
            pack(["saved dots", one.definition.id, state]) for one in stores if (state := saved_dots(one.distributed))
        ]
        references += [pack(["saved", one.definition.id, state]) for one in stores if (state := saved_rows(one))]
        references += database.history.checkpoint_chunks()
        stores = [store for store in stores if not store.is_on_disk]
    chunks = _chunks(transaction, [head, *references], stores, numbered, sequences, by_column)
    next(chunks)  # starts the generator, so that dropping it in whatever state ends the transaction
    return chunks


def _chunks(
    transaction: Transaction,
    heads: Iterable[bytes],
    stores: Iterable[StoredTable],
    numbered: Iterable[_Numbered],
    sequences: list[tuple[int, int]],
    by_column: bool,
) -> Generator[bytes]:
    try:
        yield b""
        yield from heads
        sent = 0
        for chunk, rows in _all_rows(transaction, stores, by_column):
            sent += rows
            yield chunk
        for store, blocks, knowledge, floor, conflicts, quarantine in numbered:
            table_id = store.definition.id
            keyed = ((key, *dot) for origin, block in blocks for key, dot in dots_in(origin, block, block))
            while some := list(islice(keyed, ROWS)):
                yield pack(["dots", table_id, some])
            yield from (pack(["quarantine", table_id, part]) for part in quarantine.parts())
            yield pack(["vector", table_id, knowledge.to_wire(), list(floor.items()), *conflicts])
        if sequences:
            yield pack(["sequences", sequences])
        yield pack(["end", sent])
    finally:
        transaction.end()


def _all_rows(transaction: Transaction, stores: Iterable[StoredTable], by_column: bool) -> Iterator[tuple[bytes, int]]:
    has_columns = {one: by_column and suits_columns(one.count(), len(one.definition.columns)) for one in stores}
    batch_rows = {one: min(ROWS, rows_per_chunk(one.definition, has_columns[one])) for one in has_columns}
    for store, batches in exported_rows(transaction, batch_rows):
        yield from row_chunks(store, batches, BYTES, has_columns[store])


def rows_per_chunk(table: Table, by_column: bool = False) -> int:
    """Return how many rows are encoded in a short step."""
    kinds = [column.type for column in table.columns]
    costs = (_cost(kind) // (_COLUMN_SPEEDUP if by_column and kind.name in _FASTER_BY_COLUMN else 1) for kind in kinds)
    return max(_CHUNK_COST // (3 + sum(costs)), 1)


def _cost(kind: SqlType) -> int:
    if kind.is_integer or kind.is_float or kind.is_text or kind.name in ("boolean", "bytea"):
        return 1
    return 30 if kind.is_json or kind.is_array or kind.is_record else 8


def row_chunks(
    store: StoredTable, batches: Iterator[tuple[list[Key], list[Row]]], max_bytes: int, by_column: bool
) -> Iterator[tuple[bytes, int]]:
    """Yield the "rows" chunks of an image, each with its number of rows."""
    for keys, rows in batches:
        if rows:  # The verification of a backup refuses an empty chunk.
            yield from packed_rows(
                store.definition.id, keys if store.primary is None else None, rows, by_column, max_bytes
            )


def load(database: Database, chunks: Iterable[bytes], may_lack: Callable[[int], bool] = lambda rows: False) -> None:
    """Load an image into an unused database that has none of its rows. Reading stops at the end of the image.

    There, `may_lack` gets the number of missing rows.

    Raises:
        OperationalError: XX001, the chunks are no image.
    """
    count, gathering = 0, Gathering(database)
    try:
        for chunk in chunks:
            kind, *parts = unpack_chunk(chunk)
            if kind == "head":
                parts = unpack(chunk)[1:]
            if kind != "rows":
                gathering.publish()
            if kind == "end":
                if not may_lack(parts[0] - count) and count != parts[0]:
                    raise ValueError(f"it has {count} rows instead of {parts[0]}")
                return
            if kind == "rows":
                count += _load_rows(database, gathering, *parts)
            else:
                _LOADERS[kind](database, *parts)
        raise ValueError("its end is missing")
    except (KeyError, TypeError, ValueError, IndexError, AttributeError, ProtocolError) as problem:
        raise OperationalError(
            f"a checkpoint cannot be read: {problem or type(problem).__name__}", sqlstate=DATA_CORRUPTED
        ) from problem


def _load_head(database: Database, format_version: int, position: int, definitions: Any) -> None:
    if format_version != FORMAT:
        raise ValueError(f"it has format {format_version}, this version reads {FORMAT}")
    if definitions is not None:
        with database.commit_lock:
            adopt(database, dictionary_from_wire(new_dictionary, definitions))
            database.advance(database.head[0], position)


def _load_rows(database: Database, gathering: Gathering, table_id: int, keys: Any, rows: Any) -> int:
    store = database.tables_by_id[table_id]
    if keys is None:
        assert store.key_of is not None
        keys = list(map(store.key_of, rows))
    return gathering.add(store, keys, rows)


def _load_saved(database: Database, table_id: int, state: Any) -> None:
    store = database.tables_by_id[table_id]
    with database.commit_lock:
        open_saved(store, database.disk, state)
        database.placement.place([store])


def _load_saved_dots(database: Database, table_id: int, state: Any) -> None:
    dots = database.tables_by_id[table_id].distributed
    assert dots is not None
    open_dots(dots, database.disk, state)


def _load_dots(database: Database, table_id: int, keyed: Any) -> None:
    dots = database.tables_by_id[table_id].distributed
    assert dots is not None
    with database.commit_lock:  # the table may be moving
        dots.record([(key_from_wire(key), tuple(dot)) for key, *dot in keyed])


def _load_vector(database: Database, table_id: int, knowledge: Any, floor: Any, *conflicts: Any) -> None:
    dots = database.tables_by_id[table_id].distributed
    assert dots is not None
    known, log = Knowledge.from_wire(knowledge), ConflictLog(*conflicts)
    if not log.quarantine.take_staged(dots.conflicts.quarantine):  # The lost entries must not count as received.
        known = replace(known, judged=NO_DOTS)
    dots.knowledge, dots.floor, dots.conflicts = known, dict(floor), log


def _load_quarantine(database: Database, table_id: int, part: Any) -> None:
    dots = database.tables_by_id[table_id].distributed
    assert dots is not None
    dots.conflicts.quarantine.add_part(part)


def _load_sequences(database: Database, upcoming: Any) -> None:
    database.sequences.replace(dict(upcoming))


_LOADERS: Final[Mapping[str, Callable[..., None]]] = {
    "head": _load_head,
    "saved": _load_saved,
    "saved dots": _load_saved_dots,
    "dots": _load_dots,
    "quarantine": _load_quarantine,
    "vector": _load_vector,
    "sequences": _load_sequences,
    "history": lambda database, *place: database.history.replay_place(*place),
    "row ids": lambda database, last: None,
}
