"""Blocks of vectors as NumPy arrays, and bounds of their distances to one vector.

A block computes in single precision and in any order. The bounds enclose what the scalar function returns, and are NaN
where that is uncertain. ``einsum`` multiplies in the calling thread, whereas BLAS would start threads of its own.
"""

from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from exdbsql.extensions.bit_strings.types import Bits
from exdbsql.extensions.vector.acceleration import numpy
from exdbsql.extensions.vector.values import Dense, SparseVector

_TINY: Final = 1e-30
"""More than a sum can lose by underflow."""
_HUGE: Final = 1e30
"""No sum overflows while the squared norms are below this."""
_CACHED_ELEMENTS: Final = 65_536


class Block:
    """Vectors of one type and length. The methods take a block of one vector, and a selection of rows.

    Attributes:
        squares: the squared norms.
        error: bounds the relative error of a sum of products, with a factor of 4 to spare.
    """

    squares: Any
    error: float

    def __init__(self, values: Sequence[Any]) -> None:
        raise NotImplementedError  # abstract: each subclass defines it

    def size(self) -> int:
        """The bytes of the arrays."""
        return sum(getattr(part, "nbytes", 0) for part in vars(self).values())

    def products(self, query: Any, rows: Any) -> Any:
        """The inner products."""
        raise NotImplementedError  # abstract: each subclass defines it

    def differences(self, query: Any, rows: Any) -> Any:
        """The sums of the absolute differences."""
        raise NotImplementedError  # abstract: each subclass defines it


class DenseBlock(Block):
    """A matrix of 4-byte floats."""

    def __init__(self, values: Sequence[Dense]) -> None:
        np, first = numpy(), values[0]
        elements = np.frombuffer(b"".join([value.data for value in values]), f">{first.CODE}")
        self.matrix = elements.astype(np.float32).reshape(-1, first.dimensions)
        self.squares = np.einsum("ij,ij->i", self.matrix, self.matrix).astype(float)
        self.error = (first.dimensions + 4) * 2.0**-22

    def products(self, query: Any, rows: Any) -> Any:
        """The inner products."""
        return numpy().einsum("ij,j->i", self.matrix[rows], query.matrix[0])

    def differences(self, query: Any, rows: Any) -> Any:
        """The sums of the absolute differences."""
        np, matrix = numpy(), self.matrix[rows]
        step = _CACHED_ELEMENTS // matrix.shape[1]
        pieces = (matrix[at : at + step] - query.matrix for at in range(0, len(matrix), step))
        return np.concatenate([np.einsum("ij->i", np.abs(piece, out=piece)) for piece in pieces])


class SparseBlock(Block):
    """The row, the index and the number of each nonzero element. Sums have double precision."""

    error = 2.0**-20

    def __init__(self, values: Sequence[SparseVector]) -> None:
        np = numpy()
        self.count = len(values)
        self.rows = np.arange(self.count, dtype=np.int32).repeat([len(value.data) // 4 for value in values])
        self.indices = np.frombuffer(b"".join([value.index_data for value in values]), ">i4").astype(np.int32)
        self.numbers = np.frombuffer(b"".join([value.data for value in values]), ">f").astype(float)
        self.squares = np.bincount(self.rows, self.numbers**2, self.count).astype(float)

    def _shared(self, query: Any) -> tuple[Any, Any, Any]:
        """The row and both numbers of each element that is nonzero in the query too."""
        np = numpy()
        at = np.flatnonzero(np.isin(self.indices, query.indices))
        return self.rows[at], self.numbers[at], query.numbers[query.indices.searchsorted(self.indices[at])]

    def products(self, query: Any, rows: Any) -> Any:
        """The inner products."""
        owners, mine, theirs = self._shared(query)
        return numpy().bincount(owners, mine * theirs, self.count)[rows]

    def differences(self, query: Any, rows: Any) -> Any:
        """The sums of the absolute differences."""
        np = numpy()
        owners, mine, theirs = self._shared(query)
        saved = np.bincount(owners, abs(mine) + abs(theirs) - abs(mine - theirs), self.count)
        return (np.bincount(self.rows, abs(self.numbers), self.count) + abs(query.numbers).sum() - saved)[rows]


class BitBlock(Block):
    """Bit strings as rows of 8-byte words. Its sums are exact."""

    error = 0.0

    def __init__(self, values: Sequence[Bits]) -> None:
        words = len(values[0].digits) // 64 + 1
        data = b"".join([value.number.to_bytes(8 * words) for value in values])
        self.matrix = numpy().frombuffer(data, "u8").reshape(-1, words)
        self.squares = _ones(self.matrix)

    def products(self, query: Any, rows: Any) -> Any:
        """The numbers of bits that are set in both."""
        return _ones(self.matrix[rows] & query.matrix)


def _ones(matrix: Any) -> Any:
    np = numpy()
    counts = np.bitwise_count(matrix) if hasattr(np, "bitwise_count") else np.unpackbits(matrix.view("u1"), axis=1)
    return counts.sum(axis=1, dtype=float)


def shape_of(value: Any) -> tuple[type[Block], int]:
    """The class of a value's blocks, and its dimensions."""
    if isinstance(value, Bits):
        return BitBlock, len(value.digits)
    return SparseBlock if isinstance(value, SparseVector) else DenseBlock, value.dimensions


class Metric(NamedTuple):
    """How a distance follows from a method of `Block`.

    Attributes:
        sums: the name of that method.
        enclose: gives the lower and upper bounds from the sums, both squared norms and the relative error.
    """

    sums: str
    enclose: Callable[[Any, Any, Any, float], tuple[Any, Any]]

    def bounds(self, sums: Any, squares: Any, query: Block) -> tuple[Any, Any]:
        """The bounds of the distances to `query`. It changes `sums`."""
        sums[squares >= (_HUGE if query.squares[0] < _HUGE else 0)] = float("nan")
        return self.enclose(sums, squares, query.squares[0], query.error)


def _around(estimate: Any, slack: Any) -> tuple[Any, Any]:
    return estimate - slack, estimate + slack


def _l2(products: Any, a: Any, b: Any, error: float) -> tuple[Any, Any]:
    both = a + b
    low, high = _around(both - 2 * products, error * both + _TINY)
    return numpy().sqrt(low.clip(0, out=low), out=low), numpy().sqrt(high, out=high)


def _cosine(products: Any, a: Any, b: Any, error: float) -> tuple[Any, Any]:
    scale = numpy().where((a > _TINY) & (b > _TINY), a * b, float("nan")) ** 0.5
    return _around(1 - products / scale, error)


def _product_slack(a: Any, b: Any, error: float) -> Any:
    return error * ((a + _TINY) * (b + _TINY)) ** 0.5 + _TINY


L2: Final = Metric("products", _l2)
COSINE: Final = Metric("products", _cosine)
PRODUCT: Final = Metric("products", lambda sums, a, b, error: _around(sums, _product_slack(a, b, error)))
NEGATIVE_PRODUCT: Final = Metric("products", lambda sums, a, b, error: _around(-sums, _product_slack(a, b, error)))
L1: Final = Metric("differences", lambda sums, a, b, error: _around(sums, error * (sums + (a + b) ** 0.5) + _TINY))
HAMMING: Final = Metric("products", lambda sums, a, b, _: _around(a + b - 2 * sums, 0))
JACCARD: Final = Metric("products", lambda sums, a, b, _: _around(1 - sums / (a + b - sums).clip(1), 0))
