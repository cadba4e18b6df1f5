"""Checks the order of the clauses of a statement, and assigns each to an operand of its set operations.

The readers reduce a SELECT, an UPDATE or a DELETE to its *outline*: the keywords of its clauses. The rules accept more
orders than PostgreSQL does, and stored views may depend on that.

1. No clause occurs twice in one operand.
2. The clauses in `_LEADING` come first, in that order. The others follow in any order, except that SET cannot
   directly follow FROM or RETURNING.
3. ORDER BY, LIMIT and OFFSET of the last operand apply to the whole set operation.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from exdbsql.schema.memory.caches import text_cache

_LEADING: Final = {
    "select": ("select", "into", "from"),
    "update": ("update",),
    "delete": ("delete", "using", "where", "returning"),
}
_OF_THE_WHOLE: Final[tuple[str, ...]] = ("order", "limit", "offset")


class Arrangement(NamedTuple):
    """The positions in the outline of the clauses of each operand, and of those that apply to the whole statement."""

    operands: tuple[Mapping[str, int], ...]
    whole: Mapping[str, int]


class MisplacedClause(Exception):
    """The clause at this position of the outline cannot stand there."""

    def __init__(self, position: int) -> None:
        super().__init__(position)
        self.position = position


@text_cache(512)
def arrange(outline: tuple[str, ...]) -> Arrangement:
    """Parse an outline, in which ``union`` stands for any set operator. Raises MisplacedClause."""
    leading, reached = _LEADING[outline[0]], 0
    operands: list[dict[str, int]] = [{}]
    for position, word in enumerate(outline):
        if word == "union":
            operands.append({})
            reached = 0
            continue
        rank = leading.index(word) if word in leading else len(leading)
        is_late_set = word == "set" and outline[position - 1] in ("from", "returning")
        if rank < reached or word in operands[-1] or is_late_set:
            raise MisplacedClause(position)
        operands[-1][word], reached = position, rank
    last = operands[-1]
    whole = {word: last.pop(word) for word in _OF_THE_WHOLE if word in last and len(operands) > 1}
    return Arrangement(tuple(operands), whole)
