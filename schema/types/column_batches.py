"""Stores a batch of rows by column, so that loops in C convert the values and the codec calls no Python code for them.

A log record or a chunk has keys and rows as two arrays. In this form, `BY_COLUMN` replaces the keys, and an array of
batches replaces the rows. A batch is ``[keys or None, column, ...]``, packed by the codec. Keys are a column too:

================================== ===================================================================================
column                             values
================================== ===================================================================================
``[0, values]``                    any, as the codec packs them
``[1, text]``                      finite decimals, separated by spaces
``[2, ordinals]``                  dates
``[3, microseconds]``              naive datetimes, since 1970
``[4, microseconds]``              datetimes in UTC, since 1970
``[5, [16 bytes, ...]]``           UUIDs
``[6, packed values]``             jsonb documents
``[7, keys, column, ...]``         jsonb objects with the same keys, and a column for each key
``[8, packed values]``             members of objects, each as a document
``[9, positions, column]``         repeated values: the position of each in a column of the distinct ones
``[10, bytes, column, ...]``       mixed values: a byte for each selects the column whose next value it is
================================== ===================================================================================

The numbers are never reused. The form is not part of a client protocol or a backup.
"""

from collections import deque
from collections.abc import Callable, Hashable, Iterable, Sequence
from datetime import date, datetime, timedelta
from decimal import Decimal
from itertools import compress, islice, repeat
from operator import attrgetter, eq, floordiv, is_, sub
from types import NoneType
from typing import Any, Final
from uuid import UUID

from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types.codec import pack, unpack_tuples
from exdbsql.schema.types.column_decoding import EPOCH, EPOCH_UTC, timestamps_of, unpack_array, uuids_of
from exdbsql.schema.values.document_sharing import MOST_MEMBERS
from exdbsql.schema.values.jsonb import Jsonb, member_columns

BY_COLUMN: Final = 2
"""A number cannot be iterated, so a reader that expects keys fails."""
FEWEST_ROWS: Final = 256
BATCH_ROWS: Final = 500

Column = Sequence[Any]
MakeObjects = Callable[[tuple[str, ...], list[Column]], Column]
"""Makes jsonb objects from their keys and a column of members for each key."""

_PLAIN, _DECIMALS, _DATES, _NAIVE, _UTC, _UUIDS, _DOCUMENTS, _OBJECTS, _NODES, _REPEATED, _MIXED = range(11)
_NATIVE: Final = frozenset({NoneType, bool, int, float, str, bytes})
_SCALAR_NODES: Final = frozenset({NoneType, bool, int, str, Decimal})
_MOST_GROUPS: Final = 16
_PROBED_VALUES: Final = 64


def suits_columns(rows: int, columns: int) -> bool:
    """Whether a commit or a table of this size is stored by column."""
    return rows >= FEWEST_ROWS and columns > 0


def pack_batches(keys: Iterable[Any] | None, rows: Iterable[Any]) -> list[bytes]:
    """Encode rows, which are tuples of one length above zero, and their keys if the rows do not tell them."""
    rest, other_keys, batches = iter(rows), iter(keys or ()), []
    while batch := list(islice(rest, BATCH_ROWS)):
        own_keys = None if keys is None else _encoded(list(islice(other_keys, BATCH_ROWS)))
        batches.append(pack([own_keys, *map(_encoded, zip(*batch, strict=True))]))
    return batches


def _encoded(values: Column) -> list[Any]:
    kinds = set(map(type, values))
    if kinds <= _NATIVE and kinds != {str}:
        return [_PLAIN, values]
    if 2 * len(set(map(id, values[:_PROBED_VALUES]))) < min(len(values), _PROBED_VALUES):
        return _repeated(values)
    if len(kinds) > 1:
        return _mixed(values, list(map(type, values)), _encoded) or [_PLAIN, values]
    encode = _ENCODERS.get(kinds.pop())
    return (encode and encode(values)) or [_PLAIN, values]


def _repeated(values: Column) -> list[Any]:
    """Identity tells the repeats, because equal values can differ."""
    identities = list(map(id, values))
    distinct = dict(zip(identities, values, strict=True))
    positions = dict(zip(distinct, range(len(distinct)), strict=True))
    return [_REPEATED, list(map(positions.__getitem__, identities)), _encoded(list(distinct.values()))]


def _mixed(values: Column, labels: Sequence[Hashable], encode: Callable[[Column], list[Any]]) -> list[Any] | None:
    numbers = {label: number for number, label in enumerate(dict.fromkeys(labels))}
    if len(numbers) > _MOST_GROUPS:
        return None
    selectors = bytes(map(numbers.__getitem__, labels))
    groups = (list(compress(values, map(eq, selectors, repeat(number)))) for number in numbers.values())
    return [_MIXED, selectors, *map(encode, groups)]


def _decimals(values: Column) -> list[Any] | None:
    return [_DECIMALS, " ".join(map(str, values))] if all(map(Decimal.is_finite, values)) else None


def _timestamps(values: Column) -> list[Any] | None:
    form, epoch = (_NAIVE, EPOCH) if values[0].tzinfo is None else (_UTC, EPOCH_UTC)
    if not all(map(is_, map(attrgetter("tzinfo"), values), repeat(epoch.tzinfo))):
        return None
    return [form, list(map(floordiv, map(sub, values, repeat(epoch)), repeat(timedelta.resolution)))]


def _documents(values: Column) -> list[Any]:
    if alike := member_columns(values):
        return _objects(*alike)
    return _mixed(values, list(map(_keys_of, values)), _alike_documents) or [_DOCUMENTS, pack(values)]


def _keys_of(document: Jsonb) -> tuple[str, ...]:
    """The keys of an object that is stored by key, or none."""
    members = document.members()
    return () if members is None or len(members[0]) > MOST_MEMBERS else tuple(members[0])


def _alike_documents(values: Column) -> list[Any]:
    keys = _keys_of(values[0])
    if not keys:
        return [_DOCUMENTS, pack(values)]
    return _objects(keys, zip(*[document.members()[1] for document in values], strict=True))


def _objects(keys: Iterable[str], columns: Iterable[Column]) -> list[Any]:
    return [_OBJECTS, list(keys), *map(_nodes, columns)]


def _nodes(nodes: Column) -> list[Any]:
    if _SCALAR_NODES.issuperset(map(type, nodes)):
        return _encoded(nodes)
    return [_NODES, pack(Jsonb.of_roots(nodes))]


_ENCODERS: Final[dict[type, Callable[[Column], list[Any] | None]]] = {
    Decimal: _decimals,
    date: lambda values: [_DATES, list(map(date.toordinal, values))],
    datetime: _timestamps,
    UUID: lambda values: [_UUIDS, list(map(int.to_bytes, map(attrgetter("int"), values), repeat(16)))],
    Jsonb: _documents,
}
"""By exact class, so infinities and NaN go to the codec. Each returns None if the codec must encode the column."""


def plain_objects(keys: tuple[str, ...], members: list[Column]) -> Column:
    """A `MakeObjects` whose documents are not compact."""
    return Jsonb.of_roots(list(map(dict, map(zip, repeat(keys), zip(*members, strict=True)))))


def unpack_batch(data: bytes, makers: Sequence[MakeObjects] | None = None) -> tuple[Column | None, list[Column]]:
    """Return the keys and the columns of a batch. `makers` has one for each column. Invalid data raises ProtocolError."""
    try:
        packed_keys, *packed = unpack_tuples(data)
        keys = None if packed_keys is None else _decoded(packed_keys, plain_objects)
        makers = [plain_objects] * len(packed) if makers is None else makers
        columns = [_decoded(column, make) for column, make in zip(packed, makers, strict=True)]
        if set(map(len, columns)) != {len(columns[0] if keys is None else keys)}:
            raise ValueError("its columns differ in length")
    except (ValueError, TypeError, LookupError, AttributeError, ArithmeticError, RecursionError) as problem:
        raise ProtocolError(f"invalid batch of rows: {problem or type(problem).__name__}") from problem
    return keys, columns


def count_rows(keys: Any, rows: Sequence[Any]) -> int:
    """Count the rows of a chunk in either form. An invalid batch raises ProtocolError."""
    return sum(len(unpack_batch(batch)[1][0]) for batch in rows) if keys == BY_COLUMN else len(rows)


def _decoded(column: Column, make: MakeObjects) -> Column:
    form, first, *rest = column
    if form == _OBJECTS:
        if len(first) != len(rest):
            raise ValueError("the numbers of keys and members differ")
        return make(first, [_decoded(members, make) for members in rest])
    if form == _REPEATED:
        return list(map(_decoded(rest[0], make).__getitem__, first))
    if form == _MIXED:
        groups = [deque(_decoded(group, make)) for group in rest]
        values = list(map(deque.popleft, map(groups.__getitem__, first)))
        if any(groups):
            raise ValueError("a mixed column has surplus values")
        return values
    return _DECODERS[form](first)


_DECODERS: Final[dict[int, Callable[[Any], Column]]] = {
    _PLAIN: tuple,
    _DECIMALS: lambda text: list(map(Decimal, text.split())),
    _DATES: lambda ordinals: list(map(date.fromordinal, ordinals)),
    _NAIVE: lambda microseconds: timestamps_of(EPOCH, microseconds),
    _UTC: lambda microseconds: timestamps_of(EPOCH_UTC, microseconds),
    _UUIDS: uuids_of,
    _DOCUMENTS: unpack_array,
    _NODES: lambda packed: list(map(attrgetter("root"), unpack_array(packed))),
}
