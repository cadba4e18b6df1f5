"""Collects the clauses of a statement in the order of the text, and has `outline` arrange them."""

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from exdbsql.schema.syntax.outline import MisplacedClause, arrange
from exdbsql.schema.syntax.reader import Reader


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
