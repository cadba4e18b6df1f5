"""Estimates row sizes for the memory limit.

The estimate is a constant per table (tuple, dictionary entry, index entries) plus the size that each column's type
declares. A delete subtracts what the insert of the same row added, so that the total does not drift. A shared value
therefore counts in each row that has it.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.disk.binding import HAS_ROCKSDB
from exdbsql.engine.mvcc.base.generated_code import define_cached
from exdbsql.engine.mvcc.base.versions import Chain, Key, Row, old_rows
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.memory.size_limits import OBJECT_BYTES, POINTER_BYTES, byte_length
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.sqlstate import OUT_OF_MEMORY
from exdbsql.schema.types.codec import pack
from exdbsql.schema.types.value_size import TEXT_BYTES, document_size, documents_size, text_size

ROW_BYTES: Final = 56 + 72
"""A tuple with its header for the collector, and its share of the table's dictionary."""

COLUMN_BYTES: Final = 8 + 28
_MOST_TERMS: Final = 50
"""A longer sum is too deep for the compiler."""
_BATCH_ROWS: Final = 500
KEY_ENTRY_BYTES: Final = 80
"""An entry of the index of one unique constraint."""

CHAIN_BYTES: Final = 180
"""A key with one link, and its share of the dictionary of chains."""
_SAMPLED_CHAINS: Final = 2000

MAKING_ROOM: Final = (
    "End large transactions, close cursors, delete rows, truncate or drop tables, or raise the node's memory."
)


def row_size_function(table: Table, *, with_documents: bool = True) -> Callable[[Row], int]:
    """A function that estimates the bytes that a row of `table` takes."""
    fixed = ROW_BYTES + POINTER_BYTES * len(table.columns) + KEY_ENTRY_BYTES * len(table.uniques)
    terms: list[str] = []
    scope: dict[str, Any] = {}
    for at, column in enumerate(table.columns):
        size = scope[f"size{at}"] = column.type.size
        if isinstance(size, int):
            if size > OBJECT_BYTES:
                terms.append(f"(0 if row[{at}] is None else {size})")
            else:  # A small value is not worth a test for NULL.
                fixed += size
        elif with_documents or size is not document_size:
            inline = f"{TEXT_BYTES} + len(v) if v.isascii() else " if size is text_size else ""
            terms.append(f"(0 if (v := row[{at}]) is None else {inline}size{at}(v))")
    if not terms:
        return lambda row: fixed
    total = " + ".join(terms) if len(terms) < _MOST_TERMS else f"sum(({', '.join(terms)}))"
    scope["fixed"] = fixed
    return define_cached("size_of", ["def size_of(row):", f"    return fixed + {total}"], scope)


def rows_size_function(table: Table) -> Callable[[Iterable[Row]], int]:
    """A function that sums `row_size_function` over rows. It measures documents with the same keys key by key."""
    size_of = row_size_function(table, with_documents=False)
    readers = [itemgetter(at) for at, column in enumerate(table.columns) if column.type.size is document_size]

    def size_of_rows(rows: Iterable[Row]) -> int:
        size, rest = 0, iter(rows)
        while batch := list(islice(rest, _BATCH_ROWS)):
            size += sum(map(size_of, batch))
            for read in readers:
                size += documents_size([document for document in map(read, batch) if document is not None])
        return size

    return size_of_rows if readers else lambda rows: sum(map(size_of, rows))


def encoded_size(row: Row) -> int:
    """The sum of a row's encoded values, with text in UTF-8."""
    return sum([byte_length(value if isinstance(value, str | bytes) else pack(value)) for value in row])


def chains_bytes(chains: Mapping[Key, Chain], size_of: Callable[[Row], int] | None) -> int:
    """Estimate the old rows and their keys from a sample. Any thread may ask."""
    keys = list(chains)
    sample = keys[:: 1 + len(keys) // _SAMPLED_CHAINS]
    size = 0 if size_of is None else sum(size_of(row) for key in sample for row in old_rows(key, chains.get(key)))
    return len(keys) * CHAIN_BYTES + size * len(keys) // (len(sample) or 1)


def refuse_growth(limit: int, used: int, wanted: int) -> OperationalError:
    """The error for a write that would pass the limit."""
    return OperationalError(
        f"out of memory: the database holds about {used} bytes and this transaction needs about {wanted} more, "
        f"which exceeds the limit of {limit}",
        sqlstate=OUT_OF_MEMORY,
        hint="Delete rows, or raise db_segment_size or the node's memory."
        + ("" if HAS_ROCKSDB else " With the package rocksdict, a durable database moves tables to disk."),
    )


def refuse_for_lack_of_memory(wanted: int) -> OperationalError:
    """The error for a write while the process has nearly used up its memory."""
    return OperationalError(
        f"out of memory: the node has used up the memory that its configuration allows, and this transaction needs "
        f"about {wanted} more bytes",
        sqlstate=OUT_OF_MEMORY,
        hint=MAKING_ROOM,
    )
