"""The undo journal of a transaction. A statement's start, a savepoint and an exception block are positions in it."""

from collections.abc import Callable, Iterator, Mapping
from types import MappingProxyType
from typing import Any, NamedTuple

from exdbsql.engine.disk.disk import Disk
from exdbsql.engine.disk.record_file import RecordFile
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.tables.overlay import Overlay
from exdbsql.schema.types.codec import pack, unpack_tuples

Rows = dict[Key, Row | None]
Entry = tuple[Any, ...]


class _Segment(NamedTuple):
    """Spilled entries from position `start` on. `kept` has, by their index, those that undo no write."""

    earlier: _Segment | None
    start: int
    file: RecordFile
    record: int
    overlays: list[Overlay]
    kept: dict[int, Entry]

    def entries(self) -> list[Entry]:
        return [
            self.kept.get(at) or (Overlay.restore, self.overlays[write[0]], dict.fromkeys(write[1]), dict(write[2]))
            for at, write in enumerate(unpack_tuples(self.file.read(self.record)))
        ]


class Journal(list[Entry]):
    """Each entry is a function that undoes one change, followed by its arguments.

    Attributes:
        spilled: the number of entries on disk, which precede those in the list.
        rollbacks: how often entries were removed.
        moved: for each buffer that has followed DDL, its replacement and the conversion of writes.
    """

    spilled = rollbacks = 0
    moved: Mapping[Overlay, tuple[Overlay, Callable[[Rows], Mapping[Key, Row | None]]]] = MappingProxyType({})
    _last: _Segment | None = None

    @property
    def position(self) -> int:
        """The position after the last entry."""
        return self.spilled + len(self)

    def undo_to(self, position: int) -> None:
        """Undo and remove the entries from a position on, the latest first."""
        while self.spilled + len(self) > position:
            if not self and (last := self._last) is not None:
                self[:], self.spilled, self._last = last.entries(), last.start, last.earlier
            undo, *arguments = self.pop()
            self.rollbacks += 1
            while undo is Overlay.restore and arguments[0] in self.moved:
                overlay, convert = self.moved[arguments[0]]
                arguments = [overlay, convert(dict.fromkeys(arguments[1])), convert(arguments[2])]
            undo(*arguments)

    def writes_since(self, position: int) -> Iterator[tuple[Overlay, Rows, Rows]]:
        """The arguments of `Overlay.restore` for the writes from a position on, the latest first."""
        entries: list[Entry] = self
        start, segment = self.spilled, self._last
        while True:
            yield from [one[1:] for one in reversed(entries[max(position - start, 0) :]) if one[0] is Overlay.restore]
            if segment is None or start <= position:
                return
            entries, start, segment = segment.entries(), segment.start, segment.earlier

    def spill(self, disk: Disk) -> None:
        """Move the entries of the list to disk."""
        numbers: dict[Overlay, int] = {}
        kept = {at: entry for at, entry in enumerate(self) if entry[0] is not Overlay.restore}
        writes = [
            None if at in kept else (numbers.setdefault(entry[1], len(numbers)), [*entry[2]], [*entry[3].items()])
            for at, entry in enumerate(self)
        ]
        file = RecordFile(disk) if self._last is None else self._last.file
        segment = _Segment(self._last, self.spilled, file, file.append(pack(writes)), [*numbers], kept)
        self._last, self.spilled, self[:] = segment, self.position, ()
