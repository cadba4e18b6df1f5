"""Decodes the rows of a large commit in batches, so that a reader can drop the duplicates of each before the next."""

from collections.abc import Callable, Iterator, Sequence
from io import BytesIO
from itertools import chain, pairwise
from typing import Any, Final

import msgpack

from exdbsql.schema.errors import ProtocolError
from exdbsql.schema.types.codec import unpack_tuples
from exdbsql.schema.types.column_decoding import unpack_array

LARGE_BYTES: Final = 8 << 10
BATCH_ITEMS: Final = 200
_LARGE_VALUE_BYTES: Final = 1 << 20

_ARRAY_HEADERS: Final = frozenset({*range(0x90, 0xA0), 0xDC, 0xDD})


class LongArray:
    """An array that is decoded by each iteration, which may raise ProtocolError."""

    __slots__ = ("_count", "_data", "_offsets")

    def __init__(self, data: memoryview, offsets: list[int], count: int) -> None:
        self._data, self._offsets, self._count = data, offsets, count

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Any]:
        return chain.from_iterable(self._batches())

    def _batches(self) -> Iterator[Sequence[Any]]:
        for number, (start, stop) in enumerate(pairwise(self._offsets)):
            count = min(BATCH_ITEMS, self._count - number * BATCH_ITEMS)
            yield unpack_array(b"\xdc" + count.to_bytes(2, "big") + self._data[start:stop])


def unpack_changes(data: bytes | bytearray | memoryview, position: int) -> Any:
    """Like `unpack_tuples`, for an array that may have the changes of tables at `position`.

    Each change is an array. Its long arrays, the keys and the rows, are returned as `LongArray`.
    """
    if len(data) < LARGE_BYTES:
        return unpack_tuples(data)
    try:
        return _Reader(data).message(position)
    except msgpack.BufferFull:  # One value is much of the data. Batches would only copy it several times.
        return unpack_tuples(data)
    except (ValueError, IndexError, msgpack.UnpackException) as problem:
        raise ProtocolError(f"cannot unpack {len(data)} bytes: {problem or type(problem).__name__}") from problem


class _Reader:
    def __init__(self, data: bytes | bytearray | memoryview) -> None:
        self._data = memoryview(data)
        size = len(data)
        room = max(min(size, _LARGE_VALUE_BYTES), size // 8)
        self._stream = msgpack.Unpacker(BytesIO(data), max_buffer_size=room, max_array_len=size, max_map_len=size // 2)

    def message(self, position: int) -> Any:
        found = self._array(lambda at: self._changes() if at == position else self._value())
        if self._stream.tell() != len(self._data):
            raise ValueError("extra data")
        return found

    def _changes(self) -> Any:
        return self._array(lambda _: self._array(lambda _: self._batched()))

    def _is_array(self) -> bool:
        return self._data[self._stream.tell()] in _ARRAY_HEADERS

    def _value(self) -> Any:
        start = self._stream.tell()
        self._stream.skip()
        return unpack_tuples(self._data[start : self._stream.tell()])

    def _array(self, element: Callable[[int], Any]) -> Any:
        return tuple(map(element, range(self._stream.read_array_header()))) if self._is_array() else self._value()

    def _batched(self) -> Any:
        if not self._is_array():
            return self._value()
        count, skip = self._stream.read_array_header(), self._stream.skip
        offsets = [self._stream.tell()]
        for start in range(0, count, BATCH_ITEMS):
            for _ in range(min(BATCH_ITEMS, count - start)):
                skip()
            offsets.append(self._stream.tell())
        found = LongArray(self._data, offsets, count)
        return found if count > BATCH_ITEMS else tuple(found)
