"""Finds long runs of literals in IN and VALUES lists, so that each run is planned as a unit.

Parsing and binding each literal of such a list is slow. The parser therefore gets only the first item of an IN list,
or the sample rows of VALUES (`row_layout`). Spaces replace the rest, so that error positions stay correct.

The literals of an IN list must be of one kind. If the binder cannot use a run, the whole text is parsed.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from exdbsql.engine.query.parser.lexical import Literal
from exdbsql.engine.query.parser.row_layout import RowLayout, read_layout

LEAST: Final = 50
"""Shorter runs are parsed."""

_LIST: Final = re.compile(r".*\bin\s*\(\s*", re.IGNORECASE | re.DOTALL)
_ROWS: Final = re.compile(r"\bvalues\s*\(", re.IGNORECASE)
_COMMA: Final = re.compile(r"\s*,\s*")
_END: Final = re.compile(r"\s*\)(?!\s*,\s*\()")


@dataclass(frozen=True, slots=True)
class Run:
    """Literals `first` to `last` (exclusive) of a statement. An IN list has the width 1 and no `layout`."""

    first: int
    last: int
    width: int
    layout: RowLayout | None = None


class NotUsable(Exception):
    """The binder cannot expand a run, so the whole text must be parsed."""


@dataclass(slots=True)
class Runs:
    """A statement's runs by the offset of their first literal. `used` holds those that were bound."""

    by_offset: Mapping[int, Run] = field(default_factory=dict)
    used: set[int] = field(default_factory=set)

    def take(self, offset: int | None, *, is_list: bool) -> Run | None:
        """Return the run that starts at an offset and mark it as used."""
        run = self.by_offset.get(offset) if offset is not None else None
        if run is None:
            return None
        if (run.layout is None) is not is_list:
            raise NotUsable
        assert offset is not None
        self.used.add(offset)
        return run

    def check(self) -> None:
        """Raise NotUsable if a run was not used."""
        if len(self.used) < len(self.by_offset):
            raise NotUsable


def shortened(text: str, literals: Sequence[Literal]) -> tuple[str, Runs]:
    """The text with blanks in the place of all but the beginnings of long runs, and the runs."""
    if len(literals) < LEAST:
        return text, Runs()
    ends = _ends(text, literals)
    gaps = [text[end : literal.start] for end, literal in zip(ends, literals[1:], strict=False)]
    found: dict[int, Run] = {}
    slot_at = {literal.start: slot for slot, literal in enumerate(literals)}
    parts: list[str] = []
    done = at = 0
    while at + LEAST <= len(literals):
        start, stop = ends[at - 1] if at else 0, literals[at].start
        run = None
        if _LIST.fullmatch(text[start:stop]):
            run = _list(at, gaps, literals)
            if run is not None and not _END.match(text, ends[run.last - 1]):
                run = None
        elif opening := _ROWS.search(text, start, stop):
            run = _rows(at, read_layout(text, opening.end(), literals, slot_at))
        if run is None:
            at += 1
            continue
        found[stop] = run
        for kept, gone in run.layout.omitted if run.layout else [(ends[at], ends[run.last - 1])]:
            parts += [text[done:kept], " " * (gone - kept)]
            done = gone
        at = run.last
    return "".join([*parts, text[done:]]), Runs(found)


def _ends(text: str, literals: Sequence[Literal]) -> list[int]:
    """Where each literal ends."""
    ends = []
    for literal in literals:
        start = literal.start
        if text[start] == "'":
            end = start + 2 + len(str(literal.value)) + str(literal.value).count("'")
        else:
            found = _NUMBER.match(text, start)
            assert found is not None
            end = found.end()
        ends.append(end)
    return ends


_NUMBER: Final = re.compile(r"(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?")


def _list(first: int, gaps: Sequence[str], literals: Sequence[Literal]) -> Run | None:
    last = first
    kind = literals[first].type
    while last < len(gaps) and literals[last + 1].type == kind and _COMMA.fullmatch(gaps[last]):
        last += 1
    return Run(first, last + 1, 1) if last + 1 - first >= LEAST else None


def _rows(first: int, layout: RowLayout | None) -> Run | None:
    if layout is None or not layout.omitted:
        return None
    last = max(map(max, layout.slots)) + 1
    return Run(first, last, len(layout.slots[0]), layout) if last - first >= LEAST else None
