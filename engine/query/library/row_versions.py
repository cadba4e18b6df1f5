"""Computes ``ctid`` and ``xmin``. Rows store neither, so both derive from what all nodes have.

A ``ctid`` finds its row by the *identifier* of the key. Its other bits change with an update. In a replicated table,
they are the update count, above the identifier. Other tables have no counts, so the identifier is followed by the number
of columns and a hash of the values.
"""

from collections.abc import Callable, Iterable
from hashlib import blake2b
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.engine.partitions.bounds import bounds_of, projection
from exdbsql.engine.txn.reading.reads import Reads
from exdbsql.engine.txn.system.transaction_ids import FIRST_NORMAL_ID
from exdbsql.engine.txn.system.update_counts import can_count, is_counted, update_count
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED, Table
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.codec import pack

_HASHED: Final = 1 << 104
"""Marks an identifier that is a hash. It lies above all integer keys."""
_IDENTIFIER_BITS: Final = 105
_WIDTH_BITS: Final = 8
_HASH_BITS: Final = 23
ANY_VERSION: Final = 1 << 140
"""Marks an identifier that stands for the ``ctid`` of a cursor's row."""
NEWER_VERSION: Final = 1 << 141
"""A recheck adds this to the ``ctid`` of a row that has changed, which then equals no other."""
_MOST_RECENT_KEYS: Final = 50_000
_LONGEST_RECENT_KEY: Final = 200
_recent_keys: Final[dict[int, tuple[Any, ...]]] = {}
"""Inverts the latest hashes. A statement usually looks up the identifiers that it has just read."""


def row_place(key: tuple[Any, ...], place_of: Callable[..., int], *arguments: Any, begins_counts: bool) -> int | None:
    """The ``ctid`` of a row, or None if an outer join has found none. The `arguments` are those of `row_version`."""
    return None if key[0] is None else place_of(*arguments, identifier=row_identifier(*key), begins=begins_counts)


def versioned_place(
    txn: Transaction, table: str, is_returned: bool, row_id: int | None, *row: Any, identifier: int, begins: bool
) -> int:
    """Adds the version of a row to its identifier. Without `begins`, a table whose updates nobody counts stays so."""
    store = txn.table(table)
    if store.definition.kind is REPLICATED:
        return _updates(txn, store, is_returned, row_id, row, begins=begins) << _IDENTIFIER_BITS | identifier
    return (identifier << _WIDTH_BITS | _width(store.definition)) << _HASH_BITS | hashed_version(row) % 2**_HASH_BITS


def _width(table: Table) -> int:
    """It is never 0, unlike those bits of a small ``ctid`` that a program makes up."""
    return 1 + len(table.columns) % ((1 << _WIDTH_BITS) - 1)


def first_place(*key: Any) -> int:
    """The ``ctid`` of a key without a version."""
    return ANY_VERSION | row_identifier(*key)


def identifier_in(place: int, table: Table) -> int:
    """The identifier in a ``ctid``. Raises 55000 if its hash is of other columns, because it would miss its row."""
    if place and table.kind is not REPLICATED and not place & ANY_VERSION:
        place, width = divmod(place >> _HASH_BITS, 1 << _WIDTH_BITS)
        if width != _width(table):
            raise OperationalError(
                "the ctid was not read from this table with its present columns",
                sqlstate="55000",
                hint="Read the ctid again. Only a replicated table keeps it when a column is added or dropped.",
            )
    return place & (1 << _IDENTIFIER_BITS) - 1


def row_identifier(*key: Any) -> int:
    """The identifier of a key. Non-negative integers keep their order, so row ids follow a node's order of insertion."""
    # The scan of a partitioned table has the key in one column. A tuple of one value is a dropped primary key, which
    # must differ from the row id with that value.
    if type(key[0]) is tuple and len(key[0]) > 1:
        key = key[0]
    if len(key) == 1 and type(key[0]) is int and key[0] >= 0:
        return key[0]
    packed = pack(key)
    identifier = _HASHED | int.from_bytes(blake2b(packed, digest_size=13).digest())
    if len(packed) <= _LONGEST_RECENT_KEY:
        if len(_recent_keys) >= _MOST_RECENT_KEYS:
            _recent_keys.clear()
        _recent_keys[identifier] = key
    return identifier


class RowFinder:
    """Finds the rows of one table by ``ctid``, during one statement. An unknown hash costs one scan of the keys."""

    def __init__(self, txn: Reads, store: StoredTable) -> None:
        self._txn, self._store = txn, store
        self._all_keys: dict[int, Key] | None = None

    def rows(self, places: Iterable[int | None], items: bool) -> list[Any]:
        """The rows, or items, with the identifiers of some ``ctid`` values, in their order. Versions are ignored."""
        found, key_of = [], self._store.key_of
        identifiers = {identifier_in(one, self._store.definition) for one in places if one is not None}
        for identifier in yielding(sorted(identifiers)):
            key = self._key(identifier)
            row = None if key is None else self._txn.get(self._store, key)
            if row is not None and self._identifier(key_of(row) if key_of else key) == identifier:  # 1.0 equals 1
                found.append((key, row) if items else row)
        return found

    def _identifier(self, key: Any) -> int:
        return row_identifier(*key) if len(self._store.definition.key_positions) > 1 else row_identifier(key)

    def _key(self, identifier: int) -> Any:
        if identifier < _HASHED:
            return identifier
        if (recent := _recent_keys.get(identifier)) is not None:
            return recent if len(recent) > 1 else recent[0]
        if self._all_keys is None:
            key_of, items = self._store.key_of, yielding(self._txn.items(self._store))
            self._all_keys = {self._identifier(key_of(row) if key_of else key): key for key, row in items}
        return self._all_keys.get(identifier)


def hashed_place(row: tuple[Any, ...]) -> int:
    """The ``ctid`` of a catalog's row. It has the 48 bits of PostgreSQL's type."""
    return int.from_bytes(blake2b(pack(row), digest_size=6).digest())


def hashed_version(row: tuple[Any, ...]) -> int:
    """The ``xmin`` of a row without counted updates."""
    return max(int.from_bytes(blake2b(pack(row), digest_size=4).digest()) >> 1, FIRST_NORMAL_ID)


def row_version(txn: Transaction, table: str, is_returned: bool, row_id: int | None, *row: Any) -> int:
    """The ``xmin`` of a row: a hash of its values plus its update count. It also fits a signed 32-bit integer.

    `is_returned` means that the row is the result of a change, which may not be in the write buffer yet.
    """
    version = hashed_version(row) + _updates(txn, txn.table(table), is_returned, row_id, row, begins=True)
    return FIRST_NORMAL_ID + (version - FIRST_NORMAL_ID) % (2**31 - FIRST_NORMAL_ID)


def _updates(
    txn: Transaction, store: StoredTable, is_returned: bool, row_id: int | None, row: tuple[Any, ...], *, begins: bool
) -> int:
    session = txn.given_values.locker
    if begins or is_counted(txn._database, store):
        counts = session is not None and session.counts_updates(store)
    else:  # The result must stay the same if the counts begin during the statement.
        counts = can_count(txn._database, store)
    if (key := row_id if store.key_of is None else store.key_of(row)) is None:
        return 0
    is_written = is_returned or (store in txn.by_table and txn.by_table[store].writes.get(key) == row)
    return update_count(txn, store, key, row, is_written=is_written and counts)


def in_leaf(
    function: Callable[..., int],
    dictionary: Dictionary,
    txn: Transaction,
    table: str,
    is_returned: bool,
    row_id: Any,
    *row: Any,
    **options: Any,
) -> int:
    """Calls `row_version` or `versioned_place` for a row of a partitioned table."""
    while (parent := dictionary.tables[table]).partition_key is not None:
        bounds = bounds_of(dictionary, table)
        table = str(bounds.route(bounds.key_of(row)))
        row = projection(parent.column_positions(dictionary.tables[table].column_names))(row)
    return function(txn, table, is_returned, row_id, *row, **options)
