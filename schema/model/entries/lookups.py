"""`Lookup`, an inverted index over the entries of a dictionary.

A lookup remembers the parts that it was computed from. It follows any later dictionary at the cost of their difference,
so no code that changes a dictionary has to maintain it.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import field
from operator import is_
from typing import Any, Final

from exdbsql.schema.model.entries.parts import NO_PARTS, Entry, Part, changed_entries
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.structures.persistent_map import EMPTY_MAP, PersistentMap

Term = tuple[Any, ...]
"""What entries are looked up by: a word and its arguments (:mod:`exdbsql.schema.model.entries.dependencies`)."""

_Entries = tuple[Entry, ...] | PersistentMap[Entry, None]
_FEW: Final = 16


@lazy_dataclass(frozen=True, eq=False)
class Lookup:
    """An immutable index from terms to entries.

    Attributes:
        compute: returns the terms of a part, a key and a value.
        source: the parts that are indexed.
        terms: the terms of each entry that has any.
        entries: the entries of each term that has any.
    """

    compute: Callable[[str, Any, Any], Iterable[Term]]
    source: tuple[Part, ...] = NO_PARTS
    terms: PersistentMap[Entry, tuple[Term, ...]] = field(default_factory=PersistentMap)
    entries: PersistentMap[Term, _Entries] = field(default_factory=PersistentMap)

    def keys(self, term: Term, part: str) -> list[Any]:
        """The keys of the entries of one part that have a term, in no particular order."""
        return [key for of, key in self.entries.get(term, ()) if of == part]

    def following(self, parts: tuple[Part, ...], known: Mapping[Entry, tuple[Term, ...]] = EMPTY_MAP) -> Lookup:
        """The lookup for other parts. `known` has terms that need not be computed."""
        if all(map(is_, self.source, parts)):
            return self
        terms: dict[Entry, tuple[Term, ...]] = {}
        moves: dict[Term, tuple[list[Entry], list[Entry]]] = {}
        for part, key, _, value in changed_entries(self.source, parts):
            entry = part, key
            old, new = self.terms.get(entry, ()), () if value is None else known.get(entry)
            if new is None:
                new = tuple(dict.fromkeys(self.compute(part, key, value)))
            if new != old:
                terms[entry] = new
                for term in set(old).symmetric_difference(new):
                    moves.setdefault(term, ([], []))[term in new].append(entry)
        entries = {term: _moved(self.entries.get(term, ()), *lists) for term, lists in moves.items()}
        return Lookup(self.compute, parts, _without_empty(self.terms, terms), _without_empty(self.entries, entries))


def _moved(entries: _Entries, removed: list[Entry], added: list[Entry]) -> _Entries:
    if not isinstance(entries, tuple):
        return entries.edited(dict.fromkeys(added).items(), removed)
    made = (*(entry for entry in entries if entry not in removed), *added) if entries else tuple(added)
    return made if len(made) <= _FEW else PersistentMap(dict.fromkeys(made))


def _without_empty(old: PersistentMap[Any, Any], new: dict[Any, Any]) -> PersistentMap[Any, Any]:
    return old.edited([item for item in new.items() if item[1]], [key for key, value in new.items() if not value])
