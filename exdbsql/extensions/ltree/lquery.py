"""Reads, prints and matches lquery, a pattern for the labels of a path in their order."""

import re
from functools import lru_cache
from typing import Final, NamedTuple

from exdbsql.engine.query.runtime.letter_case import lower_case
from exdbsql.extensions.ltree.value import MOST_LEVELS, Ltree, check_levels, is_label, syntax_error
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.typed_value import CanonicalText

_MODIFIERS: Final = "%@*"
_ITEM: Final = re.compile(r"(!?)([^{]+)(?:\{(?!\})([0-9]{0,9})(,?)([0-9]{0,9})\})?")


class LabelPattern(NamedTuple):
    """A label with modifiers: ``%`` compares the words between underscores, ``@`` ignores case, ``*`` takes a prefix."""

    label: str
    modifiers: str

    @staticmethod
    def parse(text: str, kind: str, whole: str) -> LabelPattern:
        """Read a part of `whole`, which is a value of the type `kind`."""
        if not is_label(label := text.rstrip(_MODIFIERS)):
            raise syntax_error(kind, whole)
        return LabelPattern(label, "".join(one for one in _MODIFIERS if one in text))

    def __str__(self) -> str:
        return self.label + self.modifiers

    def matches(self, label: str) -> bool:
        """Whether a label of a path fits."""
        wanted, modifiers = self
        if "@" in modifiers:
            wanted, label = lower_case(wanted), lower_case(label)
        if "%" not in modifiers:
            return self._fits(label, wanted)
        words = label.split("_")
        return all(any(self._fits(word, part) for word in words) for part in wanted.split("_") if part)

    def _fits(self, text: str, wanted: str) -> bool:
        return text.startswith(wanted) if "*" in self.modifiers else text == wanted


class Item(NamedTuple):
    """From `least` to `most` labels that fit one of the `patterns`, or fit none. ``*`` is a negated item without any."""

    patterns: tuple[LabelPattern, ...]
    is_negated: bool
    least: int
    most: int
    has_count: bool

    def __str__(self) -> str:
        head = "!" * self.is_negated + "|".join(map(str, self.patterns)) if self.patterns else "*"
        if not self.has_count:
            return head
        if self.least == self.most:
            return f"{head}{{{self.least}}}"
        return f"{head}{{{self.least or ''},{'' if self.most == MOST_LEVELS else self.most}}}"


def _item(text: str, whole: str) -> Item:
    if (found := _ITEM.fullmatch(text)) is None:
        raise syntax_error("lquery", whole)
    negation, body, low, comma, high = found.groups()
    least = int(low or 0)
    most = int(high or MOST_LEVELS) if comma or low is None else least
    check_levels(max(least, most))
    if least > most:
        raise syntax_error("lquery", whole)
    if body == "*" and not negation:
        return Item((), True, least, most, (least, most) != (0, MOST_LEVELS))
    patterns = tuple(LabelPattern.parse(one, "lquery", whole) for one in body.split("|"))
    return Item(patterns, bool(negation), *((1, 1, False) if low is None else (least, most, True)))


@lru_cache(maxsize=64)
def parse(text: str) -> tuple[Item, ...]:
    """The items of a pattern."""
    check_levels(text.count(".") + 1)
    check_parsing(text)
    return tuple(_item(one, text) for one in yielding(text.split(".")))


def canonical(text: str) -> CanonicalText:
    """A pattern as PostgreSQL prints it."""
    return CanonicalText("lquery", ".".join(map(str, parse(text))))


def matches(path: Ltree, pattern: CanonicalText) -> bool:
    """Follow all ways to match at once, so that each item tests each label at most once."""
    labels, starts = path.labels, [0]
    for patterns, is_negated, least, most, _ in yielding(parse(pattern.text)):
        ends: list[int] = []
        reach = 0  # The labels from the current start up to here fit the item.
        for start in yielding(starts):
            limit = min(start + most, len(labels))
            reach = max(reach, start) if patterns else limit
            while reach < limit and any(one.matches(labels[reach]) for one in patterns) != is_negated:
                reach += 1
            ends += range(max(start + least, ends[-1] + 1 if ends else 0), reach + 1)
        if not (starts := ends):
            return False
    return starts[-1] == len(labels)
