"""A uniform view of a dictionary: its entries, grouped in parts, and those that differ between two dictionaries."""

from collections.abc import Iterator, Mapping
from itertools import compress
from operator import attrgetter, is_not
from typing import Any, Final, Protocol

from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.objects.access import Access
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.structures.persistent_map import EMPTY_MAP, PersistentMap

Part = PersistentMap[Any, Any] | frozenset[Any]
"""A set stands for a map whose values are all True."""

Entry = tuple[str, Any]
"""The name of a part and a key in it."""

DEFINITION_PARTS: Final = (
    *("databases", "schemas", "types", "tables", "indexes", "sequences", "views", "comments"),
    *("routines", "triggers", "extensions", *OPTIONAL_PARTS),
)
ACCESS_PARTS: Final = ("roles", "objects", "defaults", "view_options", "admissions")
PARTS: Final = DEFINITION_PARTS + ACCESS_PARTS
NO_PARTS: Final[tuple[Part, ...]] = (EMPTY_MAP,) * len(PARTS)
_PARTS_OF: Final = attrgetter(*DEFINITION_PARTS, *(f"access.{part}" for part in ACCESS_PARTS))


class HasParts(Protocol):
    """A dictionary. Each of `DEFINITION_PARTS` is an attribute too."""

    @property
    def access(self) -> Access: ...


def parts_of(dictionary: HasParts) -> tuple[Part, ...]:
    """The parts in the order of `PARTS`."""
    parts: tuple[Part, ...] = _PARTS_OF(dictionary)
    return parts


def value_of(dictionary: HasParts, part: str, key: Any) -> Any:
    """The value of an entry, or None if it is absent."""
    return _value(getattr(dictionary.access if part in ACCESS_PARTS else dictionary, part), key)


def _value(part: Part, key: Any) -> Any:
    return (key in part or None) if isinstance(part, frozenset) else part.get(key)


def with_entries(dictionary: HasParts, values: Mapping[Entry, Any]) -> dict[str, Any]:
    """The fields of a dictionary in which entries have new values. The value None removes an entry."""
    by_part: dict[str, dict[Any, Any]] = {}
    for (part, key), value in values.items():
        by_part.setdefault(part, {})[key] = value
    access = dictionary.access
    of_access = {part: _edited(getattr(access, part), by_part.pop(part)) for part in ACCESS_PARTS if part in by_part}
    fields = {part: _edited(getattr(dictionary, part), edits) for part, edits in by_part.items()}
    return {**fields, "access": replace(access, **of_access) if of_access else access}


def _edited(part: Part, values: Mapping[Any, Any]) -> Any:
    kept = {key: value for key, value in values.items() if value is not None}
    dropped = values.keys() - kept.keys()
    return part.difference(dropped).union(kept) if isinstance(part, frozenset) else part.edited(kept.items(), dropped)


def changed_entries(before: tuple[Part, ...], after: tuple[Part, ...]) -> Iterator[tuple[str, Any, Any, Any]]:
    """The part, key, old value and new value of each entry that was added, removed or replaced by another object."""
    for name, old, new in compress(zip(PARTS, before, after, strict=True), map(is_not, before, after)):
        if isinstance(old, frozenset) or isinstance(new, frozenset):
            keys = sorted(frozenset(old) ^ frozenset(new))
        else:
            keys = old.changed_keys(new)
        for key in keys:
            yield name, key, _value(old, key), _value(new, key)


def changed_optional_entries(before: HasParts, after: HasParts) -> list[Entry]:
    """The entries of optional parts whose values differ."""
    pairs = ((part, getattr(before, part), getattr(after, part)) for part in OPTIONAL_PARTS)
    return sorted(
        (part, key) for part, old, new in pairs for key in old.changed_keys(new) if old.get(key) != new.get(key)
    )
