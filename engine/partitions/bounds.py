"""The bounds of the direct partitions of one table, in a form that finds a key by bisection or in a dict."""

from __future__ import annotations

from abc import ABC, abstractmethod
from bisect import bisect_right
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from operator import itemgetter
from typing import Any, Final

from exdbsql.engine.mvcc.base.keys import canonical
from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.mvcc.tables.definition_compiler import compiler
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.partitions import Bound, Unbounded
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of, key_as_index, partitions_of
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.partition_hash import key_hasher
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.session_zone import in_utc

RangeEnd = tuple[tuple[Any, ...], ...]
"""For each key part: ``(0, value)``, `MINVALUE` or `MAXVALUE`."""
MINVALUE: Final = (Unbounded.MINVALUE.value,)
MAXVALUE: Final = (Unbounded.MAXVALUE.value,)
_RECENT_KEYS: Final = 1024
"""A hash takes longer than the lookup of a row, and keys such as tenants repeat."""


class Bounds(ABC):
    """The partitions of `table`, which are known by their names.

    Attributes:
        types: of the key parts.
        key_of: the key values of a row of the table.
        names: in the order of their bounds. The default partition is last.
    """

    def __init__(self, dictionary: Dictionary, table: Table) -> None:
        self.table = table
        self.types = compiler().part_types(table, key_as_index(table), dictionary)
        self.key_of = key_reader(dictionary, table, table)
        bounds = {one.name: one.partition_of.bound for one in partitions_of(dictionary, table) if one.partition_of}
        self.default = next((name for name, bound in bounds.items() if bound.is_default), None)
        ordered = in_utc(self._arrange, {name: bound for name, bound in bounds.items() if not bound.is_default})
        self.names: list[str] = ordered if self.default is None else [*ordered, self.default]
        self._route = self.router({name: name for name in self.names})

    def route(self, key: Sequence[Any]) -> str | None:
        """The partition of a key, or None."""
        return self._route(*key)

    def router[T](self, targets: Mapping[str, T]) -> Callable[..., T | None]:
        """A function from the values of a key to the target of their partition, or to None."""
        find, types = self._router(targets, None if self.default is None else targets[self.default]), self.types
        if any(is_padded(kind) or kind.is_float or kind.name == "numeric" for kind in types):
            return lambda *key: find(*map(comparable, types, key))
        return find

    @abstractmethod
    def _arrange(self, bounds: Mapping[str, Bound]) -> list[str]:
        """Build the search structure, and return the names in order."""

    @abstractmethod
    def _router[T](self, targets: Mapping[str, T], default: T | None) -> Callable[..., T | None]:
        """Like `router`, for `comparable` values."""


class RangeBounds(Bounds):
    """`owners[i]` has the keys from `ends[i - 1]` to just below `ends[i]`. None marks a gap."""

    def _arrange(self, bounds: Mapping[str, Bound]) -> list[str]:
        self.ends: list[RangeEnd] = []
        self.owners: list[str | None] = []
        ranges = sorted((self._end(one.lower), self._end(one.upper), name) for name, one in bounds.items())
        for lower, upper, name in ranges:
            if self.ends[-1:] != [lower]:
                self.ends.append(lower)
                self.owners.append(None)
            self.ends.append(upper)
            self.owners.append(name)
        self.owners.append(None)
        return [name for _, _, name in ranges]

    def _end(self, texts: Sequence[str | Unbounded]) -> RangeEnd:
        return tuple(
            (text.value,) if isinstance(text, Unbounded) else (0, comparable(kind, kind.parse(text)))
            for kind, text in zip(self.types, texts, strict=True)
        )

    def _router[T](self, targets: Mapping[str, T], default: T | None) -> Callable[..., T | None]:
        ends, found = self.ends, [default if name is None else targets[name] for name in self.owners]
        if len(self.types) > 1:
            return lambda *key: default if None in key else found[bisect_right(ends, tuple([(0, one) for one in key]))]
        values = [part[1] for (part,) in ends if part not in (MINVALUE, MAXVALUE)]
        if ends[:1] == [(MINVALUE,)]:
            del found[0]
        return lambda value: default if value is None else found[bisect_right(values, value)]


class ListBounds(Bounds):
    """`owners` has the partition of each listed value, and `values` has those that are not NULL in order."""

    def _arrange(self, bounds: Mapping[str, Bound]) -> list[str]:
        (kind,) = self.types
        self.owners = {
            None if text is None else comparable(kind, kind.parse(text)): name
            for name, bound in bounds.items()
            for text in bound.values
        }
        self.values = sorted(value for value in self.owners if value is not None)
        return list(dict.fromkeys([*map(self.owners.__getitem__, self.values), *bounds]))

    def _router[T](self, targets: Mapping[str, T], default: T | None) -> Callable[..., T | None]:
        get = {value: targets[name] for value, name in self.owners.items()}.get
        return get if default is None else lambda value: get(value, default)


class HashBounds(Bounds):
    """Each modulus divides the next larger one, so a table has few of them."""

    def _arrange(self, bounds: Mapping[str, Bound]) -> list[str]:
        self._owners = sorted((bound.modulus, bound.remainder, name) for name, bound in bounds.items())
        return [name for _, _, name in self._owners]

    def _router[T](self, targets: Mapping[str, T], default: T | None) -> Callable[..., T | None]:
        hash_of, by_modulus = key_hasher(self.types), dict[int, dict[int, T]]()
        for modulus, remainder, name in self._owners:
            by_modulus.setdefault(modulus, {})[remainder] = targets[name]
        moduli = tuple(by_modulus.items())

        def route(*key: Any) -> T | None:
            code = hash_of(*key)
            for modulus, found in moduli:
                if (remainder := code % modulus) in found:
                    return found[remainder]
            return default

        is_narrow = all(kind.is_integer or kind.name == "uuid" for kind in self.types)
        return lru_cache(_RECENT_KEYS)(route) if is_narrow else route


_STRATEGIES: Final[dict[str, Callable[[Dictionary, Table], Bounds]]] = {
    "range": RangeBounds,
    "list": ListBounds,
    "hash": HashBounds,
}


def bounds_of(dictionary: Dictionary, name: str) -> Bounds:
    """The bounds under a partitioned table."""
    found: Bounds | None = dictionary.cache.get((Bounds, name))
    if found is None:
        table = dictionary.tables[name]
        assert table.partition_key is not None
        found = dictionary.cache[Bounds, name] = _STRATEGIES[table.partition_key.strategy](dictionary, table)
    return found


@recursive
def leaf_names(dictionary: Dictionary, name: str) -> list[str]:
    """The leaves under a table, in the order of `PartitionTree.leaves`."""
    if dictionary.tables[name].partition_key is None:
        return [name]
    return [leaf for child in bounds_of(dictionary, name).names for leaf in leaf_names(dictionary, child)]


def admits(dictionary: Dictionary, name: str) -> Callable[[Row], bool]:
    """The partition constraint of a table: the test whether each of its ancestors routes a row towards it."""
    table = dictionary.tables[name]
    ancestors = ancestors_of(dictionary, table)
    steps = [
        (bounds_of(dictionary, parent.name).route, key_reader(dictionary, parent, table), child.name)
        for parent, child in zip(ancestors, [table, *ancestors], strict=False)
    ]
    return lambda row: all(route(key_of(row)) == child for route, key_of, child in reversed(steps))


def key_reader(dictionary: Dictionary, parent: Table, relative: Table) -> Callable[[Row], tuple[Any, ...]]:
    """The function that computes the partition key of `parent` from a row of any table in its tree."""
    index = key_as_index(parent)
    if index.is_plain:
        return projection(relative.column_positions(index.column_names))
    value_of = compiler().index_function(relative, index, dictionary).value_of
    return value_of if len(index.columns) > 1 else lambda row: (value_of(row),)


def projection(positions: Sequence[int]) -> Callable[[Row], Row]:
    """Like `itemgetter`, but one position also gives a tuple."""
    return itemgetter(*positions) if len(positions) > 1 else itemgetter(slice(positions[0], positions[0] + 1))


def is_padded(kind: SqlType) -> bool:
    """Whether comparisons ignore the trailing spaces of a type's values."""
    return kind.name == "character"


def comparable(kind: SqlType, value: Any) -> Any:
    """A key value in the form that Python compares as SQL does."""
    return value.rstrip(" ") if type(value) is str and is_padded(kind) else canonical(value)
