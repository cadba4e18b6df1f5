"""Finds the lists of constants in a shape, so that lists of different lengths share a plan.

| Kind | Text |
|---|---|
| `items` | ``IN (1, 2)`` |
| `tuples` | ``IN ((1, 'a'), (2, 'b'))`` |
| `rows` | ``VALUES (1, 'a'), (2, 'b')`` |
| `cases` | ``CASE WHEN id = 1 THEN 'a' WHEN id = 2 THEN 'b'`` in an UPDATE |

1. A list has two or more rows of *cells*. A cell is a literal, a ``$n`` or a keyword such as NULL, with signs and casts.
2. The *form* of a cell is its text without its value: ``NULL``, a negative integer, a string that is cast to uuid.
3. The *sample* of a statement has, in the place of each list, just enough rows to show each form of each column. Only
   the sample is parsed and bound, and statements with the same sample share its plan.
4. The plan gets each list as a *collection* in one parameter slot. A list of `items` has one for each form.
5. The lists of one plan differ in length by at most a factor of `_SIZE_STEP`, because the length affects index choice.

If the binder cannot use a list, or the sample has an error, the original text is planned.

The first length of a short list of ``$n`` is also planned whole, because that plan may have a short form. `items` run
as a set, `rows` as a loop, and `cases` as a dict lookup. `tuples` become a subquery for the row, and one for each
column, which can use an index.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import field
from functools import partial
from itertools import accumulate
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.query.parser.lexical import LONG_TEXT, spelled
from exdbsql.schema.lexer.statements import first_word
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.preemption import give_way, preempted

MAX_FORMS: Final = 32
"""A list with more forms in one column is parsed whole."""

_SIZE_STEP: Final = 16
_FLAGS: Final = re.IGNORECASE | re.ASCII
_WHEN: Final = r"""WHEN \(?(?:\w++|"\w++")(?>\.(?:\w++|"\w++"))?+ ="""
_START: Final = re.compile(rf"\b(?:(?P<items>IN\s*+\()|(?P<rows>VALUES\s*+\()|CASE (?P<cases>{_WHEN}))", _FLAGS)
_CASTS: Final = r"(?>::\w++(?> varying| precision| with(?:out)? time zone)?+(?>\([0-9, ]++\))?+(?>\[\])?+)*+"
_CELL: Final = re.compile(
    r"\s*+((\()?\s*+(?:[-+]?[\x01-\x03]|N?\x04|\$([0-9]++)|NULL|TRUE|FALSE|DEFAULT|CURRENT_TIMESTAMP|NOW\(\)"
    r"|N?'(?:now|today|tomorrow|yesterday)')"  # these strings stay in the shape
    rf"{_CASTS}(?(2)\){_CASTS}))\s*+(?:(,|\)? ?THEN|{_WHEN})|(\))\s*+,\s*+\()?",
    _FLAGS,
)
"""Its groups are the cell, its parenthesis, its parameter, and what leads to the next cell or the next row."""
_INNER_ROW: Final = re.compile(r"\s*+\(")
_ENDS: Final = {
    "items": re.compile(r"\s*+\)"),
    "tuples": re.compile(r"\s*+\)\s*+\)"),
    "rows": re.compile(r"\s*+\)\s*+(?![,/-])"),
    "cases": re.compile(r"\s++(?:ELSE|END)\b", _FLAGS),
}
_OVERLAP: Final = 1000
_MARK: Final = re.compile(r"[\x01-\x04]")
_PARAMETER: Final = re.compile(r"(?<![\w$])\$([0-9]{1,5})(?![\w$])")
_NO_CODE: Final = re.compile(r"""["][^"]*+"|--[^\r\n]*+|/\*.*\*/|'.*'""", re.DOTALL)

Pool = Sequence[Any]
"""The values of a text: those of its literals, and then those of its parameters."""


@lazy_dataclass(eq=False)
class ConstantList:
    """One list of a text.

    Attributes:
        cells: for each column, the position in the pool of each cell's value; -1 for a cell without a value.
        forms: for each column, the form of each cell, as the number of the first sample row that has it.
        samples: for each column, the text of its forms and the position in the pool of an example.
        slots: for each column, the slot of each sample cell's value in the plan, or -1.
        slot: the slot of its first collection.
    """

    kind: str
    start: int
    end: int
    separators: list[str]
    cells: list[list[int]] = field(default_factory=list)
    forms: list[list[int]] = field(default_factory=list)
    samples: list[list[tuple[str, int]]] = field(default_factory=list)
    slots: list[list[int]] = field(default_factory=list)
    slot: int = 0

    @property
    def count(self) -> int:
        """The number of rows."""
        return len(self.cells[0])

    @property
    def most(self) -> int:
        """The number of rows of the longest list that shares the plan."""
        most = _SIZE_STEP
        while most < self.count:
            most *= _SIZE_STEP
        return most

    def add_column(self, texts: list[str], cells: list[int]) -> None:
        """Add the forms and pool positions of one column's cells."""
        examples = dict(zip(texts, cells, strict=True))
        # The order of different types may decide the common one. Other orders would only multiply the samples.
        is_ordered = len({text.rpartition("::")[2] for text in examples if _has_type(text)}) > 1
        numbers = {text: number for number, text in enumerate(examples if is_ordered else sorted(examples))}
        self.cells.append(cells)
        self.forms.append(list(map(numbers.__getitem__, texts)))
        self.samples.append([(text, examples[text]) for text in numbers])

    def sample_cells(self) -> Iterator[tuple[str, int, int]]:
        """The text of each sample cell with the separator before it, its position in the pool, and its column."""
        for row in range(max(2, *map(len, self.samples))):
            for column, samples in enumerate(self.samples):
                text, cell = samples[min(row, len(samples) - 1)]
                yield (f"{self.separators[column - 1]} {text}" if row or column else f" {text}"), cell, column

    def collectors(self) -> list[Callable[[Pool], Any]]:
        """The functions that make its collections."""
        if self.kind == "items":
            by_form: list[list[int]] = [[] for _ in self.samples[0]]
            for cell, form in zip(self.cells[0], self.forms[0], strict=True):
                by_form[form].append(cell)
            return [_getter(cells) for cells in by_form]
        return [partial(_by_key if self.kind == "cases" else _rows, list(map(_getter, self.cells)), self.forms)]


def _has_type(form: str) -> bool:
    return "::" in form or form.upper().lstrip("( ").startswith(("N\x04", "N'", "NOW", "CURRENT"))


def _getter(positions: Sequence[int]) -> Callable[[Pool], tuple[Any, ...]]:
    return itemgetter(*positions) if len(positions) > 1 else lambda pool: tuple([pool[at] for at in positions])


def _rows(columns: list[Callable[[Pool], Any]], forms: list[list[int]], pool: Pool) -> list[tuple[Any, ...]]:
    """For each row, the values of its cells followed by their forms."""
    return list(zip(*[column(pool) for column in columns], *forms, strict=True))


def _by_key(columns: list[Callable[[Pool], Any]], forms: list[list[int]], pool: Pool) -> dict[Any, tuple[Any, ...]]:
    return {row[0]: row for row in reversed(_rows(columns, forms, pool))}  # the first WHEN wins


class Layout:
    """The lists of a shape, and how the values of its texts become those of the sample's plan.

    The plan's slots hold the literals of the sample, the collections, and the parameters of the sample.

    Attributes:
        key: identifies the plan.
        literals: the position in the pool of each literal of the sample.
        origins: for each position in the pool, the slot that gives its type.
        has_parameters: whether a list has parameters, so that the collections are made at each run.
    """

    def __init__(self, shape: str, lists: list[ConstantList], literal_count: int) -> None:
        self.lists = lists
        self.has_parameters = any("$" in form for one in lists for column in one.samples for form, _ in column)
        self.literals: list[int] = []
        self._parameters: list[int] = []
        self._literal_count = literal_count
        self._sample = self._write_sample(shape)
        self.key = (self._sample, *(one.most for one in lists))
        self._collectors: list[Callable[[Pool], Any]] = []
        for one in lists:
            one.slot = len(self.literals) + len(self._collectors)
            self._collectors += one.collectors()
        self.collection_count = len(self._collectors)
        self.origins = self._origins()
        self.sample_values = _getter(self.literals)
        self._sample_parameters = _getter(self._parameters)

    def _write_sample(self, shape: str) -> str:
        """The shape of the sample. It also notes where the sample's values are; parameters as negative slots."""
        parts: list[str] = []
        numbers: dict[int, int] = {}
        done = position = 0

        def renumbered(found: re.Match[str]) -> str:
            cell = self._literal_count + int(found[1]) - 1
            if cell not in numbers:
                self._parameters.append(cell)
                numbers[cell] = len(self._parameters)
            return f"${numbers[cell]}"

        def copy(text: str) -> None:
            nonlocal position
            count = len(_MARK.findall(text))
            self.literals += range(position, position + count)
            position += count
            parts.append(_PARAMETER.sub(renumbered, text) if self.has_parameters else text)

        for one in self.lists:
            copy(shape[done : one.start])
            one.slots = [[] for _ in one.cells]
            for text, cell, column in one.sample_cells():
                if cell >= self._literal_count:
                    self._parameters.append(cell)
                    one.slots[column].append(-1 - len(self._parameters))
                    parts.append(text.replace("$", f"${len(self._parameters)}"))
                    continue
                one.slots[column].append(-1 if cell < 0 else len(self.literals))
                self.literals += [cell] * (cell >= 0)
                parts.append(text)
            done, position = one.end, position + len(_MARK.findall(shape, one.start, one.end))
        copy(shape[done:])
        return "".join(parts)

    def _origins(self) -> list[int]:
        first = len(self.literals) + self.collection_count
        origins = {cell: slot for slot, cell in enumerate(self.literals)}
        origins.update((cell, slot) for slot, cell in enumerate(self._parameters, first))
        for one in self.lists:
            one.slots = [[slot if slot >= -1 else first - 2 - slot for slot in slots] for slots in one.slots]
            for cells, forms, slots in zip(one.cells, one.forms, one.slots, strict=True):
                origins.update(zip(cells, map(slots.__getitem__, forms), strict=True))
        origins.pop(-1, None)
        return list(map(origins.__getitem__, range(len(origins))))

    def sample_text(self, values: Pool) -> str:
        """The sample, with these lifted values of a text."""
        examples = iter(self.sample_values(values))
        return _MARK.sub(lambda mark: spelled(mark[0], next(examples)), self._sample)

    def arranged(self, pool: Pool) -> tuple[Any, ...]:
        """The values of the plan's slots. They include the parameters only if a list has some."""
        collections = [collect(pool) for collect in self._collectors]
        return (*self.sample_values(pool), *collections, *self._sample_parameters(pool))


def find_layout(shape: tuple[str, ...], *, takes_parameters: bool = True) -> Layout | None:
    """The layout of a shape, or None if it has no list."""
    text, literal_count = "".join(shape), len(shape) // 2
    lists: list[ConstantList] = []
    done = position = 0
    takes_parameters = takes_parameters and "$" in text
    for found in _starts(text):
        kind = found.lastgroup
        assert kind is not None
        if kind == "cases" and first_word(text) != "UPDATE":  # a query may match its CASE with an index
            continue
        position += len(_MARK.findall(text, done, found.end()))
        done = found.end()
        one = _read_list(text, done, kind, found[kind], position, literal_count)
        if one is None and kind == "items" and (inner := _INNER_ROW.match(text, done)):
            one = _read_list(text, inner.end(), "tuples", "", position, literal_count)
        if one is not None and (takes_parameters or text.find("$", one.start, one.end) < 0):
            lists.append(one)
    if not lists or len(_MARK.findall(text)) != literal_count:
        return None
    if any(text.find("$", one.start, one.end) >= 0 for one in lists) and not _has_plain_parameters(text, lists):
        return find_layout(shape, takes_parameters=False)
    return Layout(text, lists, literal_count)


def _starts(text: str) -> Iterator[re.Match[str]]:
    """The matches of `_START`, searched in overlapping windows."""
    for start in range(0, len(text), LONG_TEXT):
        if preempted:
            give_way()
        stop = start + LONG_TEXT
        yield from (found for found in _START.finditer(text, start, stop + _OVERLAP) if found.start() < stop)


def _has_plain_parameters(text: str, lists: list[ConstantList]) -> bool:
    """Whether each ``$`` is a parameter, no number is skipped, and those of the lists occur once."""
    numbers = list(map(int, _PARAMETER.findall(_NO_CODE.sub(" ", text))))
    if len(numbers) != text.count("$") or set(numbers) != set(range(1, max(numbers) + 1)):
        return False
    listed = [int(number) for one in lists for number in _PARAMETER.findall(text, one.start, one.end)]
    return sum(map(set(listed).__contains__, numbers)) == len(listed) == len(set(listed))


def _read_list(text: str, start: int, kind: str, head: str, position: int, literal_count: int) -> ConstantList | None:
    """The list whose first cell is at `start`. `position` is that of the next literal in the pool."""
    forms: list[str] = []
    separators: list[str] = []
    parameters: dict[int, int] = {}
    at, separator = start, ","
    while separator:
        if preempted:
            give_way()
        if (cell := _CELL.match(text, at)) is None:
            return None
        form, _, number, separator, next_row = cell.groups()
        if number:
            parameters[len(forms)] = literal_count + int(number[:6]) - 1
            form = form.replace("$" + number, "$")
        forms.append(form)
        separators.append(separator := separator or (next_row and "), ("))
        at = cell.end()
    assert cell is not None
    row_end = {"items": ",", "cases": head}.get(kind, "), (")
    width = separators.index(row_end) + 1 if row_end in separators else 0
    separators[-1] = row_end
    if (
        not width
        or separators != separators[:width] * (len(forms) // width)
        or not _ENDS[kind].match(text, cell.end(1))
    ):
        return None
    if not (width == 2 and separators[0][-1] in "Nn" if kind == "cases" else {*separators[: width - 1]} <= {","}):
        return None
    has_literal = {form: _MARK.search(form) is not None for form in set(forms)}
    flags = list(map(has_literal.__getitem__, forms))
    cells = [cell if flag else -1 for cell, flag in zip(accumulate(flags, initial=position), flags, strict=False)]
    for at, place in parameters.items():
        cells[at] = place
    made = ConstantList(kind, start, cell.end(1), [f" {separator}" for separator in separators[:width]])
    for column in range(width):
        made.add_column(forms[column::width], cells[column::width])
    return made if max(cells) >= 0 and max(map(len, made.samples)) <= MAX_FORMS else None
