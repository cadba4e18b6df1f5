"""The entries of an inverted index: for each key part, a posting list per term.

A posting list holds row numbers. It is one number, or an ascending array of two or more. A small integer key is its own
number. Any other key is given a number, which is reused after its removal.

One thread at a time may change the entries, and any thread may read them (:mod:`.term_search`). Each change of a list
is one atomic call, and an array never becomes empty.

A function that is wrongly declared IMMUTABLE may give other terms at removal. That leaves stale numbers, but never fails.
"""

from array import array
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence, Sized
from itertools import filterfalse
from math import frexp, inf, ldexp
from sys import maxsize
from typing import Any, Final

from exdbsql.engine.mvcc.base.sorted_set import SortedBlocks
from exdbsql.engine.mvcc.base.versions import Key
from exdbsql.engine.mvcc.indexing.operator_classes import Span
from exdbsql.schema.memory.lazy_free import LARGE

Terms = Callable[[Any], Iterable[Hashable]]

_FIRST_GIVEN: Final = 1 << 31

_POSTING_BYTES: Final = 4
_TERM_BYTES: Final = 90
_ARRAY_BYTES: Final = 96
_SPAN_BYTES: Final = 170
_GIVEN_BYTES: Final = 90
_LONGEST: Final = 1e300


def _are_few(numbers: list[int], found: Sized) -> bool:
    """Whether changes in place, which shift the rest of an array, cost less than a copy that reads each number."""
    return len(numbers) < min(len(found) // 8, 2000)


def _span_entry(span: Span) -> tuple[float, float, Span]:
    """Order spans by a power of 8 above their length, and then by their start."""
    low = float(span.low)
    length = float(span.high) - low
    return ldexp(1, -(-frexp(length)[1] // 3) * 3) if length < _LONGEST else inf, low, span


class TermLists:
    """The posting lists of one key part. With `has_order`, its string terms and spans are also kept sorted."""

    __slots__ = ("_arrays", "_has_order", "_lengths", "_postings", "_spans", "_strings", "lists")

    def __init__(self, has_order: bool) -> None:
        self.lists: Final[dict[Hashable, Any]] = {}
        self._has_order = has_order
        self._strings: Final = SortedBlocks()
        self._spans: Final = SortedBlocks()
        self._lengths: Final[set[float]] = set()
        self._postings = self._arrays = 0

    def with_prefix(self, prefix: str) -> list[Hashable]:
        """Return the string terms that have a prefix."""
        stem = prefix.rstrip("\U0010ffff")
        stop = (stem[:-1] + chr(ord(stem[-1]) + 1), False) if stem else None
        return self._strings.batch((prefix, False), stop, False, maxsize, True)

    def overlapping(self, low: float, high: float) -> list[Hashable]:
        """Return the spans that start at or before `high` and end at or after `low`."""
        found: list[Hashable] = []
        for length in list(self._lengths):
            start = (length, float(low) - length if length < inf else -inf)
            stop = (length, float(high), (inf, inf))
            entries = self._spans.batch((start, False), (stop, True), False, maxsize, True)
            found += [span for _, _, span in entries if span[1] >= low and span[0] <= high]
        return found

    def size(self) -> int:
        """Estimate the bytes."""
        term_bytes = _TERM_BYTES + _SPAN_BYTES * bool(self._lengths)
        return self._postings * _POSTING_BYTES + len(self.lists) * term_bytes + self._arrays * _ARRAY_BYTES

    def add(self, rows: Iterable[tuple[int, Collection[Hashable]]]) -> None:
        """Add each row number to the lists of its distinct terms."""
        lists, get = self.lists, self.lists.get
        new: list[Hashable] = []
        inside: defaultdict[Hashable, list[int]] = defaultdict(list)
        for number, terms in rows:
            self._postings += len(terms)
            for term in terms:
                found = get(term)
                if found is None:
                    lists[term] = number
                    new.append(term)
                elif type(found) is int:
                    if found != number:
                        lists[term] = array("I", (found, number) if found < number else (number, found))
                        self._arrays += 1
                elif found[-1] < number:
                    found.append(number)
                else:
                    inside[term].append(number)
        for term, numbers in inside.items():
            found = lists[term]
            if _are_few(numbers, found):
                for number in numbers:
                    if found[(at := bisect_right(found, number)) - 1] != number:
                        found.insert(at, number)
            else:
                lists[term] = array("I", sorted({*found, *numbers}))
        if new and self._has_order:
            strings, spans = _ordered(new)
            self._lengths.update([entry[0] for entry in spans])
            self._strings.add_sorted(strings)
            self._spans.add_sorted(spans)

    def remove(self, rows: Iterable[tuple[int, Collection[Hashable]]]) -> None:
        """Undo `add`."""
        lists, unused = self.lists, []
        by_term: defaultdict[Hashable, list[int]] = defaultdict(list)
        for number, terms in rows:
            self._postings -= len(terms)
            for term in terms:
                by_term[term].append(number)
        for term, numbers in by_term.items():
            found = lists.get(term)
            if type(found) is array and len(found) > len(numbers) + 1 and _are_few(numbers, found):
                for number in numbers:
                    if found[at := bisect_right(found, number) - 1] == number:
                        del found[at]
            elif found is not None:
                self._arrays -= type(found) is array
                kept = array("I", filterfalse(set(numbers).__contains__, found if type(found) is array else (found,)))
                if kept:
                    lists[term] = kept if len(kept) > 1 else kept[0]
                    self._arrays += len(kept) > 1
                else:
                    del lists[term]
                    unused.append(term)
        if unused and self._has_order:
            strings, spans = _ordered(unused)
            self._strings.remove_sorted(strings)
            self._spans.remove_sorted(spans)


def _ordered(terms: list[Hashable]) -> tuple[list[str], list[tuple[float, float, Span]]]:
    strings = sorted([term for term in terms if type(term) is str])
    return strings, sorted([_span_entry(term) for term in terms if type(term) is Span])


class Postings:
    """Takes values and keys like :class:`~exdbsql.engine.mvcc.indexing.entries.ColumnEntries`, and stores their terms.

    Args:
        parts: for each key part, the function that gives its terms, and whether searches need their order.
    """

    __slots__ = ("_free", "_keys", "_numbers", "_terms", "parts")

    def __init__(self, parts: Sequence[tuple[Terms, bool]]) -> None:
        self._terms = [terms for terms, _ in parts]
        self.parts: Final = [TermLists(has_order) for _, has_order in parts]
        self._numbers: Final[dict[Key, int]] = {}
        self._keys: Final[list[Key]] = []
        self._free: Final[list[int]] = []

    def containers(self) -> list[Any]:
        """Return the large containers (:mod:`exdbsql.schema.memory.lazy_free`)."""
        return [one for one in (self._numbers, *(part.lists for part in self.parts)) if len(one) >= LARGE]

    def size(self) -> int:
        """Estimate the bytes."""
        return len(self._keys) * _GIVEN_BYTES + sum(part.size() for part in self.parts)

    def keys_of(self, numbers: list[int]) -> list[Key]:
        """Return the keys of row numbers. After a concurrent removal, a key may be None or that of another row."""
        keys = self._keys
        return [one if one < _FIRST_GIVEN else keys[one - _FIRST_GIVEN] for one in numbers] if keys else numbers

    def _number(self, key: Key) -> int:
        if type(key) is int and 0 <= key < _FIRST_GIVEN:
            return key
        number = self._numbers.get(key)
        if number is None:
            if self._free:
                number = self._free.pop()
                self._keys[number - _FIRST_GIVEN] = key
            else:
                number = _FIRST_GIVEN + len(self._keys)
                self._keys.append(key)
            self._numbers[key] = number
        return number

    def _terms_of(self, at: int, value: Any) -> set[Hashable]:
        part = value if len(self._terms) == 1 else value[at]
        return set() if part is None else set(self._terms[at](part))

    def add(self, value: Any, key: Key) -> None:
        """Add a key that has no entry."""
        number = self._number(key)
        for at, part in enumerate(self.parts):
            part.add(((number, self._terms_of(at, value)),))

    def remove(self, value: Any, key: Key) -> None:
        """Remove an entry."""
        self.remove_many(((value, key),))

    def change(self, old: Any, new: Any, key: Key) -> None:
        """Replace the value of an entry. Only the lists of the terms that differ change."""
        number = self._number(key)
        for at, part in enumerate(self.parts):
            before, after = self._terms_of(at, old), self._terms_of(at, new)
            if before != after:
                part.remove(((number, before - after),))
                part.add(((number, after - before),))

    def add_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `add`, for (value, key) pairs."""
        numbered = [(self._number(key), value) for value, key in pairs]
        for at, part in enumerate(self.parts):
            part.add((number, self._terms_of(at, value)) for number, value in numbered)

    def remove_many(self, pairs: Iterable[tuple[Any, Key]]) -> None:
        """Like `remove`, for (value, key) pairs."""
        numbered = [(self._number(key), value) for value, key in pairs]
        for at, part in enumerate(self.parts):
            part.remove((number, self._terms_of(at, value)) for number, value in numbered)
        for number, _ in numbered:
            if number >= _FIRST_GIVEN:
                del self._numbers[self._keys[number - _FIRST_GIVEN]]
                self._keys[number - _FIRST_GIVEN] = None
                self._free.append(number)

    def contents(self) -> list[dict[Hashable, set[Key]]]:
        """Return the keys of each term of each part, for the checks of a database with `is_debug`."""
        return [
            {term: set(self.keys_of([one] if type(one) is int else list(one))) for term, one in part.lists.items()}
            for part in self.parts
        ]
