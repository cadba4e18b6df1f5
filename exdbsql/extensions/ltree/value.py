"""The values of ltree."""

from collections.abc import Sequence
from functools import total_ordering
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError, ProgrammingError
from exdbsql.schema.memory.size_limits import check_pieces
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.typed_value import TypedValue
from exdbsql.schema.values.word_characters import word_pattern

MOST_LEVELS: Final = 65535
_LONGEST_LABEL: Final = 1000


def syntax_error(kind: str, text: str) -> ProgrammingError:
    """The error for a text that is no value of a type."""
    return ProgrammingError(f'{kind} syntax error in "{shortened(text)}"', sqlstate=sqlstate.SYNTAX_ERROR)


def is_label(text: str) -> bool:
    """Whether a text has only letters, digits, underscores and hyphens. A long one raises 42622."""
    letters = text.replace("_", "a").replace("-", "a")
    is_valid = letters.isalnum() if letters.isascii() else word_pattern().fullmatch(letters) is not None
    if is_valid and len(text) > _LONGEST_LABEL:
        raise ProgrammingError(f"a label has more than {_LONGEST_LABEL} characters", sqlstate=sqlstate.NAME_TOO_LONG)
    return is_valid


def check_levels(count: int) -> None:
    """Raise 54000 if no path can have so many labels."""
    if count > MOST_LEVELS:
        message = f"number of levels ({count}) exceeds the maximum allowed ({MOST_LEVELS})"
        raise OperationalError(message, sqlstate=sqlstate.PROGRAM_LIMIT_EXCEEDED)


@total_ordering
class Ltree(TypedValue):
    """In `key`, a space ends each label. Keys then sort as paths do, and begin with the keys of their ancestors."""

    __slots__ = ("key",)
    type_name = "ltree"

    def __init__(self, labels: Sequence[str]) -> None:
        check_levels(len(labels))
        self.key = " ".join((*labels, ""))

    @staticmethod
    def parse(text: str) -> Ltree:
        """Read labels with dots between them."""
        check_pieces(text, ".")
        labels = text.split(".") if text else []
        if not all(map(is_label, labels)):
            raise syntax_error("ltree", text)
        return Ltree(labels)

    @property
    def labels(self) -> list[str]:
        """The labels, from the root on."""
        return self.key.split()

    def sort_key(self) -> str:
        return self.key

    def __str__(self) -> str:
        return self.key[:-1].replace(" ", ".")

    def __repr__(self) -> str:
        return f"Ltree({self.labels!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Ltree) and self.key == other.key

    def __lt__(self, other: Ltree) -> bool:
        return self.key < other.key if isinstance(other, Ltree) else NotImplemented

    def __hash__(self) -> int:
        return hash(self.key)
