"""Collects the clauses of a statement in the order of the text, and has `outline` arrange them.

`arrange` checks the order of the clauses of a statement, and assigns each to an operand of its set operations. The
readers reduce a SELECT, an UPDATE or a DELETE to its *outline*: the keywords of its clauses. The rules accept more
orders than PostgreSQL does, and stored views may depend on that.

1. No clause occurs twice in one operand.
2. The clauses in `_LEADING` come first, in that order. The others follow in any order, except that SET cannot
   directly follow FROM or RETURNING.
3. ORDER BY, LIMIT and OFFSET of the last operand apply to the whole set operation.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.syntax.reader import Reader

_LEADING: Final = {
    "select": ("select", "into", "from"),
    "update": ("update",),
    "delete": ("delete", "using", "where", "returning"),
}
_OF_THE_WHOLE: Final[tuple[str, ...]] = ("order", "limit", "offset")


class Clause(NamedTuple):
    """A keyword of the outline, the index of its token, and what was read after it."""

    word: str
    at: int
    content: Any


Contents = dict[str, Any]


def read_clauses(reader: Reader, readers: Mapping[str, Callable[[Reader], Any]], clauses: list[Clause]) -> None:
    """Append clauses while one of the keywords of `readers` comes next."""
    while (read := readers.get(reader.key)) is not None:
        at, word = reader.at, reader.take().value
        clauses.append(Clause(word, at, read(reader)))


def arranged(reader: Reader, clauses: list[Clause]) -> tuple[list[Contents], Contents]:
    """By keyword, the contents of the clauses of each operand, and of those of the whole statement."""
    try:
        operands, whole = arrange(tuple(clause.word for clause in clauses))
    except MisplacedClause as error:
        reader.move_to(clauses[error.position].at)
        raise reader.error("this clause is repeated or out of place") from None

    def contents(positions: Mapping[str, int]) -> Contents:
        return {word: clauses[position].content for word, position in positions.items()}

    return list(map(contents, operands)), contents(whole)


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
