"""Definitions of partition keys and bounds, and their wire form.

A value in a bound is the text output of its key part's type, in ISO style and UTC. In a parsed statement it is still the
text of an expression.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Any, Literal, NamedTuple

Strategy = Literal["range", "list", "hash"]
CopyKind = Literal["index", "foreign key"]


class KeyPart(NamedTuple):
    """A column of a partition key, or an expression if `name` is empty. Its collation and class order by code point."""

    name: str
    expression: str | None = None
    collation: str | None = None
    operator_class: str | None = None


class PartitionKey(NamedTuple):
    """``PARTITION BY strategy (parts)``."""

    strategy: Strategy
    parts: tuple[KeyPart, ...]

    def rewritten(self, expression: Callable[[str], str], column: Callable[[str], str] = str) -> "PartitionKey":
        """The key with other texts for its expressions, and other names for its columns."""
        parts = (
            one._replace(expression=expression(one.expression))
            if one.expression
            else one._replace(name=column(one.name))
            for one in self.parts
        )
        return self._replace(parts=tuple(parts))


class Unbounded(IntEnum):
    """An open end of a range. The value is its order relative to all finite values."""

    MINVALUE = -1
    MAXVALUE = 1


class Bound(NamedTuple):
    """The rows that a partition accepts.

    Attributes:
        values: of a list. None is NULL.
        lower, upper: of a range, one for each key part. The range includes `lower` and excludes `upper`.
        modulus, remainder: of a hash partition.
    """

    kind: Literal["range", "list", "hash", "default"]
    values: tuple[str | None, ...] = ()
    lower: tuple[str | Unbounded, ...] = ()
    upper: tuple[str | Unbounded, ...] = ()
    modulus: int = 0
    remainder: int = 0

    @property
    def is_default(self) -> bool:
        """Whether the partition takes the rows that fit none of its siblings."""
        return self.kind == "default"


class Copy(NamedTuple):
    """An index or foreign key of a partition that implements one of its parent. Neither name has a schema.

    A PRIMARY KEY or UNIQUE constraint counts as an index. Checks and triggers need no record, because their copies have
    the name of the original.
    """

    kind: CopyKind
    name: str
    original: str


class PartitionOf(NamedTuple):
    """The place of a partition under the table with the stored name `parent`."""

    parent: str
    bound: Bound
    copies: tuple[Copy, ...] = ()


def partitioning_to_wire(value: Any) -> Any:
    """A `PartitionKey`, a `PartitionOf` or any part of them as plain data."""
    if isinstance(value, tuple):
        return list(map(partitioning_to_wire, value))
    return value.value if isinstance(value, Unbounded) else value


def partition_key_from_wire(packed: Any) -> PartitionKey | None:
    """The inverse of `partitioning_to_wire` for a key or None."""
    return None if packed is None else PartitionKey(packed[0], tuple(map(KeyPart._make, packed[1])))


def partition_of_from_wire(packed: Any) -> PartitionOf | None:
    """The inverse of `partitioning_to_wire` for a `PartitionOf` or None."""
    if packed is None:
        return None
    parent, (kind, values, *ends, modulus, remainder), copies = packed
    lower, upper = (tuple(one if isinstance(one, str) else Unbounded(one) for one in end) for end in ends)
    bound = Bound(kind, tuple(values), lower, upper, int(modulus), int(remainder))
    return PartitionOf(str(parent), bound, tuple(map(Copy._make, copies)))
