"""The values of vector, halfvec and sparsevec. Each holds its elements as the bytes of pgvector's binary format."""

from __future__ import annotations

import struct
import sys
from array import array
from collections.abc import Iterable, Iterator, Sequence
from functools import total_ordering
from itertools import compress, pairwise
from math import isfinite, isinf, isnan
from operator import ne
from typing import Any, ClassVar, Final, Self

from exdbsql.schema.errors import DataError, beyond_range, value_too_large
from exdbsql.schema.values.float_digits import double_for_real
from exdbsql.schema.values.numbers import format_real
from exdbsql.schema.values.typed_value import TypedValue

MAX_ELEMENTS: Final = 16_000
"""Of a dense vector, and the nonzero ones of a sparse vector."""

_SMALLEST_NORMAL: Final = 2.0**-126
_HALFWAY: Final = frozenset(range(2**28, 2**32, 2**29))
"""The low 32 bits of the doubles that lie halfway between two normal reals."""


def reals(numbers: Iterable[float]) -> list[float]:
    """The nearest 4-byte floats. An overflow gives infinity."""
    return array("f", list(numbers)).tolist()


def doubles(exact: Sequence[Any]) -> list[float]:
    """Like `double_for_real` of each text or number. Its test is made for all at once, on their low 32 bits."""
    numbers = list(map(float, exact))
    is_safe = _HALFWAY.isdisjoint(array("I", array("d", numbers).tobytes())[sys.byteorder == "big" :: 2])
    return numbers if is_safe else list(map(double_for_real, exact))


def _texts(numbers: Sequence[float]) -> list[str]:
    """Like `format_real` of each number. The usual magnitudes are printed together, which is four times as fast."""
    texts = ["" if _SMALLEST_NORMAL <= abs(x) < 1e6 or not x else format_real(x) for x in numbers]
    pending = [at for at, text in enumerate(texts) if not text]
    for pattern in ("%.6g ", "%.7g ", "%.8g ", "%.9g "):
        wanted = tuple(map(numbers.__getitem__, pending))
        tried = (pattern * len(wanted) % wanted).split()
        for at, text in zip(pending, tried, strict=True):
            texts[at] = text
        pending = list(compress(pending, map(ne, reals(doubles(tried)), wanted)))
    return texts


@total_ordering
class AnyVector(TypedValue):
    """What the three types share.

    Attributes:
        dimensions: the number of elements, including the zeros of a sparse vector.
        data: the stored elements, big-endian. All are finite.
    """

    __slots__ = ("data", "dimensions")
    NAME: ClassVar[str]
    CODE: ClassVar[str] = "f"
    WIDTH: ClassVar[int] = 4
    MAX_DIMENSIONS: ClassVar[int] = MAX_ELEMENTS

    def __init__(self, dimensions: int, data: bytes) -> None:
        self.dimensions = dimensions
        self.data = data

    @classmethod
    def of(cls, numbers: Sequence[float]) -> Self:
        """The vector of these elements, rounded to the element type."""
        cls.check_dimensions(len(numbers))
        return cls(len(numbers), cls.packed(numbers))

    @classmethod
    def check_dimensions(cls, dimensions: int) -> None:
        """Raise unless a value of this type can have so many dimensions."""
        if dimensions < 1:
            raise DataError(f"{cls.NAME} must have at least 1 dimension")
        if dimensions > cls.MAX_DIMENSIONS:
            raise value_too_large(f"{cls.NAME} cannot have more than {cls.MAX_DIMENSIONS} dimensions")

    @classmethod
    def check_finite(cls, numbers: Iterable[float]) -> None:
        """Raise for NaN and infinity."""
        for number in numbers:
            if isnan(number) or isinf(number):
                raise DataError(f"{'NaN' if isnan(number) else 'infinite value'} not allowed in {cls.NAME}")

    @classmethod
    def packed(cls, numbers: Sequence[float]) -> bytes:
        """The `data` for some numbers. They become 4-byte floats first, as in pgvector."""
        rounded = reals(numbers)
        if not isfinite(sum(rounded)):
            cls.check_finite(rounded)
        try:
            return struct.pack(f">{len(rounded)}{cls.CODE}", *rounded)
        except OverflowError:
            raise beyond_range(f'"{format_real(max(rounded, key=abs))}" is out of range for type {cls.NAME}') from None

    @property
    def type_name(self) -> str:
        """The name of the SQL type."""
        return self.NAME

    @property
    def numbers(self) -> tuple[float, ...]:
        """The stored elements."""
        return struct.unpack(f">{len(self.data) // self.WIDTH}{self.CODE}", self.data)

    def to_python(self) -> Any:
        return self

    def byte_size(self) -> int:
        """The approximate size."""
        return len(self.data) + 48

    def compare(self, other: Self) -> int:
        """-1, 0 or 1: by elements, and then by dimensions."""
        mine, theirs = self.numbers, other.numbers
        return (mine > theirs) - (mine < theirs)

    def sort_key(self) -> tuple[Any, ...]:
        return self.numbers

    def __eq__(self, other: object) -> bool:
        return self.compare(other) == 0 if isinstance(other, type(self)) else NotImplemented

    def __lt__(self, other: object) -> bool:
        return self.compare(other) < 0 if isinstance(other, type(self)) else NotImplemented

    def __hash__(self) -> int:
        return hash(self.numbers)

    def __repr__(self) -> str:
        return f"<{self.NAME} {self}>"


class Dense(AnyVector):
    """A vector that stores every element. Iteration gives the elements."""

    __slots__ = ()

    @classmethod
    def from_bytes(cls, data: bytes) -> Self:
        """Read the binary format. Raises ValueError or struct.error if the length is wrong."""
        dimensions, unused = struct.unpack_from(">hh", data)
        cls.check_dimensions(dimensions)
        if unused:
            raise DataError(f"expected unused to be 0, not {unused}")
        if len(data) != 4 + dimensions * cls.WIDTH:
            raise ValueError(f"wrong length of a {cls.NAME}")
        value = cls(dimensions, bytes(data[4:]))
        if value.data[:: cls.WIDTH].translate(None, _LOW_EXPONENTS):
            cls.check_finite(value.numbers)
        return value

    def to_bytes(self) -> bytes:
        """The binary format."""
        return struct.pack(">hh", self.dimensions, 0) + self.data

    def to_python(self) -> Any:
        """The elements as a list."""
        return list(self.numbers)

    def distribution_key(self) -> Any:
        """The elements without negative zeros."""
        return self.packed([x + 0.0 for x in self.numbers])

    def __iter__(self) -> Iterator[float]:
        return iter(self.numbers)

    def __str__(self) -> str:
        return f"[{','.join(_texts(self.numbers))}]"


_LOW_EXPONENTS: Final = bytes(first for first in range(256) if first & 0x7C != 0x7C)
"""The first bytes with which a float of 2 or 4 bytes is always finite."""


class Vector(Dense):
    """4-byte floats."""

    __slots__ = ()
    NAME = "vector"


class HalfVector(Dense):
    """2-byte floats."""

    __slots__ = ()
    NAME, CODE, WIDTH = "halfvec", "e", 2


class SparseVector(AnyVector):
    """The nonzero 4-byte floats of a vector. `index_data` has their ascending positions, which start at 0."""

    __slots__ = ("index_data",)
    NAME, MAX_DIMENSIONS = "sparsevec", 1_000_000_000

    def __init__(self, dimensions: int, data: bytes, index_data: bytes = b"") -> None:
        super().__init__(dimensions, data)
        self.index_data = index_data

    @classmethod
    def of(cls, numbers: Sequence[float]) -> Self:
        """The vector of these elements, which include the zeros."""
        return cls.of_entries(len(numbers), range(len(numbers)), numbers)

    @classmethod
    def of_entries(cls, dimensions: int, indices: Sequence[int], numbers: Sequence[float]) -> Self:
        """The vector with `numbers` at the ascending `indices`. Zeros are left out."""
        cls.check_dimensions(dimensions)
        if indices and (min(indices) < 0 or max(indices) >= dimensions):
            raise DataError("sparsevec index out of bounds")
        for before, after in pairwise(indices):
            if before >= after:
                rule = "not contain duplicates" if before == after else "be in ascending order"
                raise DataError(f"sparsevec indices must {rule}")
        rounded = reals(numbers)
        kept = list(compress(indices, rounded))
        cls.check_count(len(kept))
        return cls(dimensions, cls.packed(list(filter(None, rounded))), struct.pack(f">{len(kept)}i", *kept))

    @staticmethod
    def check_count(count: int) -> None:
        """Raise if there are too many nonzero elements."""
        if count > MAX_ELEMENTS:
            raise value_too_large(f"sparsevec cannot have more than {MAX_ELEMENTS} non-zero elements")

    @classmethod
    def from_bytes(cls, data: bytes) -> Self:
        """Read the binary format. Raises struct.error if the length is wrong."""
        dimensions, count, unused = struct.unpack_from(">iii", data)
        cls.check_dimensions(dimensions)
        cls.check_count(count)
        if count < 0:
            raise DataError("sparsevec cannot have negative number of elements")
        if count > dimensions:
            raise value_too_large("sparsevec cannot have more elements than dimensions")
        if unused:
            raise DataError(f"expected unused to be 0, not {unused}")
        parts = struct.unpack(f">12x{count}i{count}f", data)
        if not all(parts[count:]):
            raise DataError("binary representation of sparsevec cannot contain zero values")
        return cls.of_entries(dimensions, parts[:count], parts[count:])

    def to_bytes(self) -> bytes:
        """The binary format."""
        return struct.pack(">iii", self.dimensions, len(self.data) // 4, 0) + self.index_data + self.data

    @property
    def indices(self) -> tuple[int, ...]:
        """The positions of `numbers`."""
        return struct.unpack(f">{len(self.data) // 4}i", self.index_data)

    def entries(self) -> dict[int, float]:
        """The nonzero elements by position."""
        return dict(zip(self.indices, self.numbers, strict=True))

    def byte_size(self) -> int:
        """The approximate size."""
        return 2 * super().byte_size()

    def compare(self, other: Self) -> int:
        """The order of the dense forms."""
        mine, theirs, shared = self.entries(), other.entries(), min(self.dimensions, other.dimensions)
        first = min((at for at, _ in mine.items() ^ theirs.items()), default=shared)
        a, b = (mine.get(first, 0), theirs.get(first, 0)) if first < shared else (self.dimensions, other.dimensions)
        return (a > b) - (a < b)

    def sort_key(self) -> tuple[Any, ...]:
        """An earlier element lies further from the other vector's zero. The end sorts before any element there."""
        entries = [(1, -at, number) if number > 0 else (0, at, number) for at, number in self.entries().items()]
        return (*entries, (0, self.dimensions))

    def __hash__(self) -> int:
        return hash((self.index_data, self.data))

    def __str__(self) -> str:
        entries = (f"{at + 1}:{text}" for at, text in zip(self.indices, _texts(self.numbers), strict=True))
        return f"{{{','.join(entries)}}}/{self.dimensions}"
