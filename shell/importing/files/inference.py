"""Finds the spellings that fit all values of a column, in constant memory."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.schema.values.conversion import shortened
from exdbsql.shell.importing.copy_text import NULL
from exdbsql.shell.importing.files.spellings import Spelling

_MAX_MISFITS: Final = 5
MISSING: Final = frozenset({"na", "n/a", "#n/a", "nan", "null", "none", "-", "?", ".", "\\\\n"})


class Example(NamedTuple):
    """A field for a message. Rows count from 1."""

    row: int
    text: str


@dataclass(slots=True)
class _Evidence:
    matches: int = 0  # distinct within each batch
    misfits: set[str] = field(default_factory=set)


class Profile:
    """The evidence about one column. A spelling is dropped after a few distinct misfits, so text costs little."""

    def __init__(self, spellings: Sequence[Spelling]) -> None:
        self._candidates = {spelling: _Evidence() for spelling in spellings}
        self._first_misfits: dict[Spelling, Example] = {}
        self.first: Example | None = None
        self.has_empty_strings = False

    def add(self, fields: Sequence[str], rows_before: int) -> None:
        """Examines the next fields."""
        if self.is_settled:
            return
        values = set(fields)
        self.has_empty_strings |= "" in values
        values -= {NULL, ""}
        if not values:
            return
        self.first = self.first or _first_of(fields, rows_before)
        lines = "\n".join(["", *values, ""])
        fitting: set[Spelling] = set()
        for spelling, evidence in list(self._candidates.items()):
            misfits = [] if spelling.includes in fitting else _some_misfits(spelling, lines)
            evidence.matches += len(values) - len(misfits)
            evidence.misfits.update(misfits)
            if not misfits:
                fitting.add(spelling)
            elif spelling not in self._first_misfits:
                self._first_misfits[spelling] = _first_of(fields, rows_before, without=spelling)
            if len(evidence.misfits) > _MAX_MISFITS:
                del self._candidates[spelling]

    @property
    def is_settled(self) -> bool:
        """Whether the column is text, whatever follows."""
        return not self._candidates

    @property
    def sql_type(self) -> str:
        """The preferred type that holds all values."""
        fitting = (spelling for spelling, found in self._candidates.items() if found.matches and not found.misfits)
        return next((spelling.sql_type for spelling in fitting if spelling.sql_type), "text")

    def best_fits(self, sql_types: Sequence[str] | None = None) -> list[Spelling]:
        """The spellings of some types, or of all, that have the fewest misfits."""
        counts = {
            spelling: len(evidence.misfits)
            for spelling, evidence in self._candidates.items()
            if evidence.matches and (spelling.sql_type if sql_types is None else spelling.sql_type in sql_types)
        }
        return [spelling for spelling, count in counts.items() if count == min(counts.values())]

    def first_misfit(self, spelling: Spelling) -> Example | None:
        """The first field that does not have a spelling."""
        return self._first_misfits.get(spelling)

    def odd_value(self) -> tuple[str, Example] | None:
        """The type that only a few values prevent, and the first of them."""
        for spelling in self.best_fits()[:1]:
            found = self._candidates[spelling]
            is_few = found.matches > len(found.misfits) or MISSING.issuperset(map(str.lower, found.misfits))
            if is_few and found.misfits and spelling.sql_type != "text":
                return spelling.sql_type, self._first_misfits[spelling]
        return None


def _some_misfits(spelling: Spelling, lines: str) -> list[str]:
    return [found[1] for found in islice(spelling.misfits.finditer(lines), _MAX_MISFITS + 1)]


def _first_of(fields: Sequence[str], rows_before: int, without: Spelling | None = None) -> Example:
    text = next(text for text in fields if text not in (NULL, "") and not (without and without.matches(text)))
    return Example(rows_before + fields.index(text) + 1, shortened(text))
