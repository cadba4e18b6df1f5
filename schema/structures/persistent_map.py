"""`PersistentMap`, an immutable mapping whose versions share their storage.

A small map is one dict, which a change copies. A large map is a hash trie of fixed depth: 32 branches of 32 dicts. A
change copies one path, and two versions are compared only where their paths differ.

Iteration follows the order of insertion, as in a dict, so it does not depend on the process's hash seed.
"""

from collections.abc import ItemsView, Iterable, Iterator, Mapping, ValuesView
from itertools import compress
from operator import is_not
from typing import Any, Final, overload

_Leaf = dict[Any, tuple[int, Any]]
"""The position in the order of insertion and the value, by key."""
_Root = list[list[_Leaf]]

_SMALL: Final = 32
_SLOTS: Final = range(32)
_ABSENT: Final[Any] = object()


class PersistentMap[K, V](Mapping[K, V]):
    """An immutable mapping. A change costs about the same at any size; the first iteration sorts the entries."""

    __slots__ = ("_compared", "_flat", "_identity", "_next", "_root", "_size")

    def __init__(self, items: Mapping[K, V] | Iterable[tuple[K, V]] = ()) -> None:
        flat = dict(items.items() if isinstance(items, PersistentMap) else items)
        self._flat: dict[K, V] | None = flat  # The only storage of a small map, and a cache for a large one.
        self._root: _Root = []  # empty in a small map
        self._size = self._next = len(flat)
        self._identity = object()  # Another map can hold it without keeping the entries in memory.
        self._compared: tuple[object, list[K]] | None = None
        if len(flat) > _SMALL:
            self._root = [[{} for _ in _SLOTS] for _ in _SLOTS]
            for position, (key, value) in enumerate(flat.items()):
                code = hash(key)
                self._root[code & 31][code >> 5 & 31][key] = position, value

    def __getitem__(self, key: K) -> V:
        if self._flat is not None:
            return self._flat[key]
        code = hash(key)
        value: V = self._root[code & 31][code >> 5 & 31][key][1]
        return value

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get(self, key: K, /, default: V) -> V: ...
    @overload
    def get[T](self, key: K, /, default: T) -> V | T: ...
    def get(self, key: K, /, default: Any = None) -> Any:
        """The value of `key`, or `default`."""
        if self._flat is not None:
            return self._flat.get(key, default)
        code = hash(key)
        entry = self._root[code & 31][code >> 5 & 31].get(key)
        return default if entry is None else entry[1]

    def __contains__(self, key: object) -> bool:
        if self._flat is not None:
            return key in self._flat
        code = hash(key)
        return key in self._root[code & 31][code >> 5 & 31]

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[K]:
        return iter(self._ordered())

    def values(self) -> ValuesView[V]:
        """The values in the order of insertion."""
        return self._ordered().values()

    def items(self) -> ItemsView[K, V]:
        """The entries in the order of insertion."""
        return self._ordered().items()

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, PersistentMap):
            return super().__eq__(other)
        return len(self) == len(other) and all(
            self.get(key, _ABSENT) == other.get(key, _ABSENT) for key in self.changed_keys(other)
        )

    def copy(self) -> dict[K, V]:
        """The entries as a new dict."""
        return self._ordered().copy()

    def __or__(self, other: Mapping[K, V]) -> dict[K, V]:
        return {**self._ordered(), **other}

    def __ror__(self, other: Mapping[K, V]) -> dict[K, V]:
        return {**other, **self._ordered()}

    def __reversed__(self) -> Iterator[K]:
        return reversed(self._ordered())

    def __repr__(self) -> str:
        return f"PersistentMap({self._ordered()!r})"

    def __reduce__(self) -> tuple[Any, ...]:
        return PersistentMap, (self._ordered(),)  # Another process has other hash codes.

    def _ordered(self) -> dict[K, V]:
        if self._flat is None:
            leaves = (leaf for branch in self._root for leaf in branch)
            entries = sorted([(at, key, value) for leaf in leaves for key, (at, value) in leaf.items()])
            self._flat = {key: value for _, key, value in entries}
        return self._flat

    def set(self, key: K, value: V) -> PersistentMap[K, V]:
        """A map with `value` under `key`."""
        return self.edited(((key, value),), ())

    def updated(self, items: Mapping[K, V] | Iterable[tuple[K, V]]) -> PersistentMap[K, V]:
        """A map with the entries of `items` added or replaced."""
        return self.edited(items.items() if isinstance(items, Mapping) else items, ())

    def without(self, keys: Iterable[K]) -> PersistentMap[K, V]:
        """A map without `keys`, which need not be present."""
        return self.edited((), keys)

    def edited(self, items: Iterable[tuple[K, V]], removed: Iterable[K]) -> PersistentMap[K, V]:
        """A map without `removed`, and then with `items`. It is `self` if both are empty."""
        edits = [(key, _ABSENT) for key in removed if key in self]
        edits += items
        if not edits:
            return self
        if self._root:
            return self._with_paths_copied(self._root, edits)
        flat = self.copy()
        for key, value in edits:
            if value is _ABSENT:
                flat.pop(key, None)
            else:
                flat[key] = value
        return PersistentMap(flat)

    def _with_paths_copied(self, shared: _Root, edits: list[tuple[K, Any]]) -> PersistentMap[K, V]:
        root, size, position = shared.copy(), self._size, self._next
        for key, value in edits:
            code = hash(key)
            i, j = code & 31, code >> 5 & 31
            branch = root[i]
            if branch is shared[i]:
                branch = root[i] = branch.copy()
            leaf = branch[j]
            if leaf is shared[i][j]:
                leaf = branch[j] = leaf.copy()
            size -= len(leaf)
            if value is _ABSENT:
                leaf.pop(key, None)
            else:
                leaf[key] = leaf[key][0] if key in leaf else position, value
                position += 1
            size += len(leaf)
        made: PersistentMap[K, V] = object.__new__(PersistentMap)
        made._flat, made._root, made._size, made._next = None, root, size, position
        made._identity, made._compared = object(), None
        return made

    def changed_keys(self, other: PersistentMap[K, V]) -> list[K]:
        """The keys that `other` has lost, and then those that it has gained or given another object as value.

        Both groups are in their order of insertion. `other` keeps the last answer, which many steps of DDL need.
        """
        if other is self:
            return []
        compared = other._compared
        if compared is None or compared[0] is not self._identity:
            compared = other._compared = self._identity, self._compare(other)
        return compared[1].copy()

    def _compare(self, other: PersistentMap[K, V]) -> list[K]:
        if not self._root or not other._root:
            old, new = self._ordered(), other._ordered()
            lost = [key for key in old if key not in new]
            return lost + [key for key, value in new.items() if old.get(key, _ABSENT) is not value]
        found: list[tuple[bool, int, K]] = []
        for i in compress(_SLOTS, map(is_not, self._root, other._root)):
            mine, theirs = self._root[i], other._root[i]
            for j in compress(_SLOTS, map(is_not, mine, theirs)):
                before, after = mine[j], theirs[j]
                found += [(False, before[key][0], key) for key in before.keys() - after.keys()]
                for key, entry in after.items():
                    former = before.get(key)
                    if former is not entry and (former is None or former[1] is not entry[1]):
                        found.append((True, entry[0], key))
        return [key for _, _, key in sorted(found)]


EMPTY_MAP: Final[PersistentMap[Any, Any]] = PersistentMap()


def persistent[K, V](items: Mapping[K, V]) -> PersistentMap[K, V]:
    """`items` itself if it is persistent, and otherwise a copy."""
    return items if type(items) is PersistentMap else PersistentMap(items)
