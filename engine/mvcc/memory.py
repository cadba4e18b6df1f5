"""Estimates row sizes for the memory limit.

The estimate is a constant per table (tuple, dictionary entry, values of fixed size, index entries) plus the lengths of
text and bytes and the contents of documents, arrays and long numerics. A delete subtracts what the insert of the same
row added, so that the total does not drift. A shared value therefore counts in each row that has it.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from operator import itemgetter
from types import NoneType
from typing import Any, Final

from exdbsql.engine.mvcc.generated_code import define_cached
from exdbsql.engine.mvcc.versions import Row
from exdbsql.schema.base.size_limits import byte_length
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.table import Table
from exdbsql.schema.sqlstate import OUT_OF_MEMORY
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.value_size import memory_size
from exdbsql.schema.values.document_sharing import MOST_MEMBERS
from exdbsql.schema.values.jsonb import Jsonb, member_columns

ROW_BYTES: Final = 56 + 72
"""A tuple with its header for the collector, and its share of the table's dictionary."""

COLUMN_BYTES: Final = 8 + 28
TEXT_BYTES: Final = 24
_DOCUMENT_BYTES: Final = 88
_MEMBER_BYTES: Final = 8 + 28
_MOST_TERMS: Final = 50
"""A longer sum is too deep for the compiler."""
_SHORT_NUMERIC_DIGITS: Final = 76
_BATCH_ROWS: Final = 500
_FEW_DOCUMENTS: Final = 16
KEY_ENTRY_BYTES: Final = 80
"""An entry of the index of one unique constraint."""

MAKING_ROOM: Final = (
    "End large transactions, close cursors, delete rows, truncate or drop tables, or raise the node's memory."
)


def row_size_function(table: Table, *, with_documents: bool = True) -> Callable[[Row], int]:
    """A function that estimates the bytes that a row of `table` takes."""
    long = [at for at, column in enumerate(table.columns) if column.type.is_text or column.type.name == "bytea"]
    fixed = ROW_BYTES + COLUMN_BYTES * len(table.columns) + TEXT_BYTES * len(long)
    fixed += KEY_ENTRY_BYTES * len(table.uniques)
    terms = [f"(0 if (v := row[{at}]) is None else len(v) if v.isascii() else byte_length(v))" for at in long]
    for at, column in enumerate(table.columns):
        if _is_measured(column.type) and (with_documents or column.type.name != "jsonb"):
            terms.append(f"{'_document_size' if column.type.name == 'jsonb' else 'memory_size'}(row[{at}])")
    if not terms:
        return lambda row: fixed
    total = " + ".join(terms) if len(terms) < _MOST_TERMS else f"sum(({', '.join(terms)}))"
    scope = {"fixed": fixed, "byte_length": byte_length, "memory_size": memory_size, "_document_size": _document_size}
    return define_cached("size_of", ["def size_of(row):", f"    return fixed + {total}"], scope)


def rows_size_function(table: Table) -> Callable[[Iterable[Row]], int]:
    """A function that sums `row_size_function` over rows. It measures documents with the same keys key by key."""
    size_of = row_size_function(table, with_documents=False)
    readers = [itemgetter(at) for at, column in enumerate(table.columns) if column.type.name == "jsonb"]

    def size_of_rows(rows: Iterable[Row]) -> int:
        size, rest = 0, iter(rows)
        while batch := list(islice(rest, _BATCH_ROWS)):
            size += sum(map(size_of, batch))
            for read in readers:
                size += _documents_size([document for document in map(read, batch) if document is not None])
        return size

    return size_of_rows if readers else lambda rows: sum(map(size_of, rows))


def _documents_size(documents: Sequence[Jsonb]) -> int:
    has_many = len(documents) >= _FEW_DOCUMENTS and set(map(type, documents)) == {Jsonb}
    if not has_many or (alike := member_columns(documents)) is None:
        return sum(map(_document_size, documents))
    keys, columns = alike
    size = (_DOCUMENT_BYTES + _MEMBER_BYTES * len(keys) + len("".join(keys))) * len(documents)
    for nodes in columns:
        kinds = set(map(type, nodes))
        if kinds == {str} and all(map(str.isascii, nodes)):
            size += TEXT_BYTES * len(nodes) + sum(map(len, nodes))
        elif not (kinds <= {NoneType, bool} or (kinds == {int} and max(map(int.bit_length, nodes)) < 64)):
            size += _nodes_size(nodes)
    return size


def _document_size(document: Jsonb | None) -> int:
    """The size of a document in its stored form (:mod:`exdbsql.schema.values.document_sharing`)."""
    members = document.members() if type(document) is Jsonb else None
    if members is None or len(members[0]) > MOST_MEMBERS:
        return memory_size(document)
    keys, nodes = members
    return _DOCUMENT_BYTES + _MEMBER_BYTES * len(keys) + len("".join(keys)) + _nodes_size(nodes)


def _nodes_size(nodes: Iterable[Any]) -> int:
    size = 0
    for node in nodes:
        if type(node) is str and node.isascii():
            size += TEXT_BYTES + len(node)
        elif not (node is None or type(node) is bool or (type(node) is int and node.bit_length() < 64)):
            size += memory_size(node)
    return size


def _is_measured(column_type: SqlType) -> bool:
    if column_type.name == "numeric":
        return column_type.precision is None or column_type.precision > _SHORT_NUMERIC_DIGITS
    return column_type.is_array or column_type.is_json


def refuse_growth(limit: int, used: int, wanted: int) -> OperationalError:
    """The error for a write that would pass the limit."""
    return OperationalError(
        f"out of memory: the database holds about {used} bytes and this transaction needs about {wanted} more, "
        f"which exceeds the limit of {limit}",
        sqlstate=OUT_OF_MEMORY,
        hint="Delete rows, or raise db_segment_size or the node's memory.",
    )


def refuse_for_lack_of_memory(wanted: int) -> OperationalError:
    """The error for a write while the process has nearly used up its memory."""
    return OperationalError(
        f"out of memory: the node has used up the memory that its configuration allows, and this transaction needs "
        f"about {wanted} more bytes",
        sqlstate=OUT_OF_MEMORY,
        hint=MAKING_ROOM,
    )
