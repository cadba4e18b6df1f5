"""The undo journal of a transaction. A statement's start, a savepoint and an exception block are positions in it."""

from collections.abc import Iterator
from typing import Any

from exdbsql.engine.mvcc.overlay import Overlay
from exdbsql.engine.mvcc.versions import Key, Row

Rows = dict[Key, Row | None]


class Journal(list[tuple[Any, ...]]):
    """Each entry is a function that undoes one change, followed by its arguments."""

    __slots__ = ()

    def undo_to(self, position: int) -> None:
        """Undo and remove the entries from a position on, the latest first."""
        while len(self) > position:
            undo, *arguments = self.pop()
            undo(*arguments)

    def writes_since(self, position: int) -> Iterator[tuple[Overlay, Rows, Rows]]:
        """The arguments of `Overlay.restore` for the writes from a position on, the latest first."""
        return (entry[1:] for entry in reversed(self[position:]) if entry[0] is Overlay.restore)
