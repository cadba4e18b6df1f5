"""The open large objects of a transaction.

ROLLBACK TO closes the descriptors that were opened since its savepoint, but restores no position. A statement that the
node runs again does find the positions that it found before.
"""

from functools import partial
from itertools import count
from typing import NamedTuple

from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.sqlstate import UNDEFINED_OBJECT


class Descriptor(NamedTuple):
    """An open object. One that is not open for writing has a `reader`, which sees the contents at ``lo_open``."""

    oid: int
    reader: Transaction | None
    position: int = 0


def add(txn: Transaction, descriptor: Descriptor) -> int:
    """Return the lowest free number."""
    txn.descriptors = opened = {} if txn.descriptors is None else txn.descriptors
    number = next(one for one in count() if one not in opened)
    opened[number] = descriptor
    if txn.journal is not None:
        txn.journal.append((opened.pop, number, None))
    txn.locker.effects.append(partial(opened.pop, number, None))
    return number


def find(txn: Transaction, number: int) -> Descriptor:
    """Raises 42704 unless the descriptor is open."""
    if txn.descriptors is None or number not in txn.descriptors:
        raise ProgrammingError(f"invalid large-object descriptor: {number}", sqlstate=UNDEFINED_OBJECT)
    found: Descriptor = txn.descriptors[number]
    return found


def close(txn: Transaction, number: int) -> int:
    """``lo_close``."""
    found = find(txn, number)
    assert txn.descriptors is not None
    txn.locker.effects.append(partial(txn.descriptors.update, {number: found}))
    del txn.descriptors[number]
    return 0


def close_all(txn: Transaction, oid: int) -> None:
    """Close the descriptors of an object."""
    for number in [number for number, one in (txn.descriptors or {}).items() if one.oid == oid]:
        close(txn, number)


def move(txn: Transaction, number: int, position: int) -> None:
    """Set the position of a descriptor."""
    found = find(txn, number)
    assert txn.descriptors is not None
    txn.locker.effects.append(partial(txn.descriptors.update, {number: found}))
    txn.descriptors[number] = found._replace(position=position)
