"""Implements ``table_digest('t')``, which is equal on nodes that have equal rows.

Row hashes are added, so order does not matter and duplicates do not cancel as they would with XOR. The digest has 128
bits, so an accidental collision has probability 2^-128.
"""

from hashlib import blake2b
from typing import Any

from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.access import ObjectKey
from exdbsql.schema.types.codec import pack

_BITS = 128


def table_digest(transaction: Transaction, name: str) -> str:
    """The digest of the rows that the transaction sees, and how many there are.

    Raises:
        ProgrammingError: no such table (42P01), or no SELECT privilege (42501).
    """
    store = transaction.table(name)
    if not store.definition.is_temporary:
        transaction.below.access.require_use(transaction.given_values.current_user, ObjectKey("table", name), "SELECT")
    rows = transaction.rows(store)
    total = 0
    for row in rows:
        total += int.from_bytes(blake2b(pack(list(row)), digest_size=_BITS // 8).digest(), "big")
    return f"{total % (1 << _BITS):032x}-{len(rows)}"


NAMES: dict[str, Any] = {"table_digest": table_digest}
