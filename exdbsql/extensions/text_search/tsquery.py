"""`TsQuery`, the value of a tsquery, with its output and binary form (PostgreSQL's manual, section 8.11.2).

A query is a flat sequence in postfix order. Every pass over it uses a stack, so nesting needs no recursion.
"""

import struct
import zlib
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple

from exdbsql.extensions.text_search.tsvector import MAX_BYTES, WEIGHTS, TsVector, checked_lexeme, quoted
from exdbsql.schema.errors import invalid_argument, value_too_large
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.typed_value import OrderedByKey

MAX_DISTANCE: Final = 16384
MAX_NODES: Final = 100_000


class Operand(NamedTuple):
    """A lexeme to search for. Bit n of `weights` admits weight n, and 0 admits all weights."""

    lexeme: str
    weights: int = 0
    is_prefix: bool = False

    @property
    def arity(self) -> int:
        """The number of its operands."""
        return 0

    @property
    def pattern(self) -> str:
        """The substring that `TsVector.words` has if it has a matching lexeme."""
        return f"\0{self.lexeme}" if self.is_prefix and self.lexeme else f"\0{self.lexeme}\0"

    def __str__(self) -> str:
        labels = "*" * self.is_prefix + "".join(WEIGHTS[n] for n in (3, 2, 1, 0) if self.weights >> n & 1)
        return quoted(self.lexeme) + (labels and f":{labels}")


class Operator(NamedTuple):
    """An operator. `code` is its number in the binary form."""

    code: int
    distance: int = 0

    @property
    def arity(self) -> int:
        """The number of its operands."""
        return 1 if self == NOT else 2

    @property
    def priority(self) -> int:
        """Higher values bind more tightly."""
        return (4, 2, 1, 3)[self.code - 1]

    def __str__(self) -> str:
        if self.code == PHRASE:
            return " <-> " if self.distance == 1 else f" <{self.distance}> "
        return ("!", " & ", " | ")[self.code - 1]


type Node = Operand | Operator
NOT: Final = Operator(1)
AND: Final = Operator(2)
OR: Final = Operator(3)
PHRASE: Final = 4


def followed_by(distance: int) -> Operator:
    """The phrase operator. Raises DataError 22023 if the distance is out of range."""
    if not 0 <= distance <= MAX_DISTANCE:
        raise invalid_argument(
            f"distance in phrase operator must be an integer value between zero and {MAX_DISTANCE} inclusive"
        )
    return Operator(PHRASE, distance)


def subtree_starts(nodes: Sequence[Node]) -> list[int]:
    """For each node, the index of the first node of its subtree.

    The right operand of node i is node i - 1, and its left operand is node ``starts[i - 1] - 1``.
    """
    starts: list[int] = []
    for i, node in enumerate(yielding(nodes)):
        starts.append(i if isinstance(node, Operand) else starts[-1] if node == NOT else starts[starts[-1] - 1])
    return starts


_CRC_TABLE: Final = [zlib.crc32(bytes([n]), 0xFFFFFFFF) ^ 0xFFFFFFFF for n in range(256)]


def lexeme_order(lexeme: str) -> tuple[int, str]:
    """PostgreSQL orders operands by a descending signed checksum: CRC-32's table, applied from the high byte."""
    crc = 0xFFFFFFFF
    for byte in lexeme.encode():
        crc = _CRC_TABLE[crc >> 24 ^ byte] ^ (crc << 8 & 0xFFFFFFFF)
    return crc ^ 0x80000000, lexeme


class TsQuery(OrderedByKey):
    """A search condition. As in PostgreSQL, comparisons ignore the weights and prefix marks of operands.

    Attributes:
        matcher: the compiled test of a vector, once `@@` has needed it.
    """

    __slots__ = ("matcher", "nodes")
    type_name = "tsquery"

    def __init__(self, nodes: Iterable[Node]) -> None:
        self.nodes = tuple(nodes)
        self.matcher: Callable[[TsVector], bool] | None = None
        if len(self.nodes) > MAX_NODES or self._lexeme_bytes() > MAX_BYTES:
            raise value_too_large(f"tsquery is too large (max {MAX_NODES} nodes and {MAX_BYTES} bytes)")

    @classmethod
    def from_bytes(cls, data: bytes, encoding: str = "utf-8") -> TsQuery:
        """Read the binary form. Raises ValueError or `struct.error` if it is malformed."""
        nodes: list[Node] = []
        count, at, missing = struct.unpack_from("!I", data)[0], 4, 1
        while missing and len(nodes) < count:
            if preempted:
                give_way()
            kind, code = struct.unpack_from("!BB", data, at)
            if kind == 1 and code < 16:
                end = data.index(0, at + 3)
                nodes.append(Operand(checked_lexeme(data[at + 3 : end].decode(encoding)), code, data[at + 2] != 0))
                at, missing = end + 1, missing - 1
            elif kind == 2 and 1 <= code <= PHRASE:
                nodes.append(Operator(code, struct.unpack_from("!h", data, at + 2)[0] if code == PHRASE else 0))
                at, missing = at + 2 + 2 * (code == PHRASE), missing + (code != NOT.code)
            else:
                raise ValueError("invalid node in a tsquery")
        if at != len(data) or len(nodes) != count or (count and missing):
            raise ValueError("malformed tsquery")
        return cls(reversed(nodes))

    def to_bytes(self, encoding: str = "utf-8") -> bytes:
        """The binary form, which has the nodes in reverse order."""
        parts = [len(self.nodes).to_bytes(4)]
        for node in reversed(self.nodes):
            if isinstance(node, Operand):
                parts.append(bytes([1, node.weights, node.is_prefix]) + node.lexeme.encode(encoding) + b"\0")
            else:
                parts.append(struct.pack("!BBh", 2, *node) if node.code == PHRASE else bytes([2, node.code]))
        return b"".join(parts)

    def distribution_key(self) -> str:
        return " ".join(map(str, self._identity()))

    def operands(self) -> dict[int, Operand]:
        """The operands by their index in `nodes`."""
        return {i: node for i, node in enumerate(self.nodes) if isinstance(node, Operand)}

    def _lexeme_bytes(self) -> int:
        return sum([len(node.lexeme.encode()) + 1 for node in self.nodes if isinstance(node, Operand)])

    def _identity(self) -> tuple[str | Operator, ...]:
        return tuple([node.lexeme if isinstance(node, Operand) else node for node in self.nodes])

    def sort_key(self) -> list[Any]:
        """The sizes, then each operator before its right and left operands, and its distance after them."""
        key: list[Any] = [len(self.nodes), self._lexeme_bytes()]
        starts, distances = subtree_starts(self.nodes), list[tuple[int, int]]()
        for i, node in reversed(list(enumerate(self.nodes))):
            if isinstance(node, Operator):
                key.append((-node.code,))
                distances.append((starts[i], -node.distance))
                continue
            key.append((0, *lexeme_order(node.lexeme)))
            while distances and distances[-1][0] == i:
                key.append(distances.pop()[1])
        return key

    def __eq__(self, other: object) -> bool:
        return isinstance(other, TsQuery) and self._identity() == other._identity()

    def __hash__(self) -> int:
        return hash(self._identity())

    def __reduce__(self) -> tuple[Any, ...]:
        return TsQuery, (self.nodes,)

    def __str__(self) -> str:
        nodes, starts = self.nodes, subtree_starts(self.nodes)
        parts: list[str] = []
        pending: list[str | tuple[int, int]] = [(len(nodes) - 1, 0)] if nodes else []
        while pending:
            if preempted:
                give_way()
            if isinstance(item := pending.pop(), str):
                parts.append(item)
                continue
            i, least_priority = item
            if isinstance(node := nodes[i], Operand):
                parts.append(str(node))
            elif node.priority < least_priority:
                pending += [" )", (i, 0), "( "]
            else:
                pending += [(i - 1, node.priority + (node.code == PHRASE)), str(node)]
                if node != NOT:
                    pending.append((starts[i - 1] - 1, node.priority))
        return "".join(parts)

    def __repr__(self) -> str:
        return f"<TsQuery {self}>"
