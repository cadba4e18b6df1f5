"""The layout of a long VALUES list whose cells are constants.

The *form* of a cell is its text without the value of its lifted literal: ``NULL``, ``N'...'``, a negative integer.
A row that adds a form to some column is a *sample*. Only the samples are parsed and bound. Every other cell is
computed by the expression of the first sample that has the same form in the same column.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from exdbsql.engine.query.parser.lexical import Literal

MAX_FORMS: Final = 32
"""A list with more forms in one column is parsed whole."""

_CELL: Final = re.compile(
    r"""\s*+(?:
        (?P<prefix>[-+N]?) (?P<literal>'[^']*+(?:''[^']*+)*+' | (?:\d++(?:\.\d*+)?|\.\d++)(?:E[+-]?\d++)?)
        | NULL | TRUE | FALSE | DEFAULT | CURRENT_TIMESTAMP | NOW\(\)
    ) (?P<cast>::\w++)? \s*+(?P<end>[,)])""",
    re.VERBOSE | re.IGNORECASE | re.ASCII,
)
_NEXT_ROW: Final = re.compile(r"\s*,\s*\(")
_END: Final = re.compile(r"\s*+(?![,/-])")


class RowLayout:
    """The cells of one list.

    Attributes:
        slots: for each row, the parameter slot of each cell; -1 for a cell without a lifted literal.
        forms: for each row, the form of each cell, as an index into `samples`.
        samples: the numbers of the sample rows.
        omitted: the text ranges of the other rows, each with its leading comma.
    """

    def __init__(self) -> None:
        self.slots: list[tuple[int, ...]] = []
        self.forms: list[tuple[int, ...]] = []
        self.samples: list[int] = []
        self.omitted: list[tuple[int, int]] = []

    def rows(self, parameters: Sequence[Any]) -> Iterator[tuple[Any, ...]]:
        """For each row, the values of its literals followed by its forms."""
        value = (*parameters, None).__getitem__
        return ((*map(value, slots), *forms) for slots, forms in zip(self.slots, self.forms, strict=True))

    def sample_slots(self) -> Iterator[tuple[int, int]]:
        """Each literal's slot, paired with the slot of the sample cell that has its form."""
        for slots, forms in zip(self.slots, self.forms, strict=True):
            for column, slot in enumerate(slots):
                if slot >= 0:
                    yield slot, self.slots[self.samples[forms[column]]][column]


def read_layout(text: str, at: int, literals: Sequence[Literal], slot_at: Mapping[int, int]) -> RowLayout | None:
    """The layout of the list whose first cell begins at `at`. None if a cell is no constant or the widths differ."""
    layout = RowLayout()
    known: list[dict[object, int]] = []
    slots: list[int] = []
    forms: list[int] = []
    row_start = at
    while cell := _CELL.match(text, at):
        at = cell.end()
        slot = slot_at.get(cell.start("literal"), -1)
        form = cell[0].lstrip() if slot < 0 else (cell["prefix"], literals[slot].type, cell["cast"])
        if len(slots) == len(known):
            known.append({})
        forms.append(known[len(slots)].setdefault(form, len(layout.samples)))
        slots.append(slot)
        if cell["end"] == ",":
            continue
        if layout.slots and len(slots) != len(layout.slots[0]):
            return None
        if len(layout.samples) in forms:
            layout.samples.append(len(layout.slots))
        else:
            layout.omitted.append((row_start, at))
        layout.slots.append(tuple(slots))
        layout.forms.append(tuple(forms))
        following = _NEXT_ROW.match(text, at)
        if following is None:
            return layout if _END.match(text, at) and max(map(len, known)) <= MAX_FORMS else None
        slots, forms, row_start, at = [], [], at, following.end()
    return None
