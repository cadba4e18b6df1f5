"""`TakenNames`, the names that a new relation or constraint cannot have."""

from collections.abc import Container


class TakenNames:
    """The names that are in any of several containers and are not `freed`. Nothing is copied."""

    __slots__ = ("_containers", "_freed")

    def __init__(self, *containers: Container[str], freed: Container[str] = ()) -> None:
        self._containers = containers
        self._freed = freed

    def __contains__(self, name: object) -> bool:
        return name not in self._freed and any(name in names for names in self._containers)
