"""Implements ``table_digest('t')``, which is equal on nodes that have equal rows.

Row hashes are added, so order does not matter and duplicates do not cancel as they would with XOR. The digest has 128
bits, so an accidental collision has probability 2^-128.
"""

from collections.abc import Iterable, Sequence
from hashlib import blake2b
from typing import Any

from exdbsql.engine.txn.reading.table_scan import StreamingScan
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.objects.access import ObjectKey
from exdbsql.schema.model.row_security import require_unrestricted
from exdbsql.schema.model.withheld_tables import require_rows
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.types.codec import pack

_BITS = 128


def table_digest(transaction: Transaction, name: str) -> str:
    """The digest of the rows that the transaction sees, and how many there are.

    Raises:
        ProgrammingError: no such table (42P01), or no right to read all rows (42501).
    """
    store = transaction.table(name)
    transaction.access_to(name).require_use(transaction.given_values.current_user, ObjectKey("table", name), "SELECT")
    require_unrestricted(transaction.dictionary, name, transaction.given_values.current_user, "table_digest")
    require_rows(transaction.dictionary, [store.definition])
    if store.definition.partition_key is not None:
        raise NotSupportedError("table_digest of a partitioned table is not supported", hint="Compare its partitions.")
    transaction.check_tables([name])
    transaction.record_scan(store)
    total = count = 0
    for rows in StreamingScan(transaction, store, None, False).batches():
        total += hash_sum(rows)
        count += len(rows)
    return digest_text(total, count)


def hash_sum(rows: Iterable[Sequence[Any]]) -> int:
    """The sum of the hashes of some rows."""
    return sum(
        int.from_bytes(blake2b(pack(list(row)), digest_size=_BITS // 8).digest(), "big") for row in yielding(rows)
    )


def digest_text(total: int, count: int) -> str:
    """The digest of `count` rows with this sum of hashes."""
    return f"{total % (1 << _BITS):032x}-{count}"
