"""Definitions of partition keys and bounds.

A value in a bound is the text output of its key part's type, in ISO style and UTC. In a parsed statement it is still the
text of an expression.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Literal, NamedTuple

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

    def rewritten(self, expression: Callable[[str], str], column: Callable[[str], str] = str) -> PartitionKey:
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
