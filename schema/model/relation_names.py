"""`RelationNames`, the namespace that tables, indexes, keys, sequences and views share."""

from collections.abc import Container, Iterable, Iterator
from collections.abc import Set as AbstractSet
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from exdbsql.schema.model.dictionary import Dictionary


class RelationNames(AbstractSet[str]):
    """The names of a dictionary's relations. A test for membership takes constant time."""

    __slots__ = ("_dictionary",)

    def __init__(self, dictionary: "Dictionary") -> None:
        self._dictionary = dictionary

    def __contains__(self, name: Any) -> bool:
        known = self._dictionary
        if name in known.tables or name in known.indexes or name in known.sequences or name in known.views:
            return True
        return known.table_of_key(name) is not None

    def __iter__(self) -> Iterator[str]:
        known = self._dictionary
        keys = (key.name for table in known.tables.values() for key in table.unique_keys)
        return iter(dict.fromkeys((*known.tables, *known.indexes, *known.sequences, *known.views, *keys)))

    def __len__(self) -> int:
        return sum(1 for _ in self)

    @classmethod
    def _from_iterable(cls, names: Iterable[Any]) -> set[Any]:
        return set(names)


class TakenNames:
    """The names that are in any of several containers and are not `freed`. Nothing is copied."""

    __slots__ = ("_containers", "_freed")

    def __init__(self, *containers: Container[str], freed: Container[str] = ()) -> None:
        self._containers = containers
        self._freed = freed

    def __contains__(self, name: object) -> bool:
        return name not in self._freed and any(name in names for names in self._containers)
