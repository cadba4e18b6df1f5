"""Builds the rows of a converted table."""

from abc import abstractmethod
from collections.abc import Callable, Collection
from typing import Any, Protocol

from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.build import Build, Delta, Source
from exdbsql.engine.mvcc.builds.journal import Journal, Journals
from exdbsql.schema.errors import Error
from exdbsql.schema.memory.gc_untracking import untrack, untrack_each, untrack_nested
from exdbsql.schema.memory.lazy_free import LazyFree
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.jobs import step_ranges
from exdbsql.schema.threads.steps import Steps


class Values(Protocol):
    """New values for rows, in encoded chunks. A later chunk overrides earlier ones."""

    def chunks(self) -> list[bytes]:
        """Return the chunks so far."""

    def extend(self, known: int, chunks: list[bytes]) -> Collection[Key]:
        """Add those of `chunks` that it lacks, and return the keys in the chunks after the first `known`."""


@lazy_dataclass(frozen=True)
class Conversion:
    """How the rows of a table become those of its successor.

    Attributes:
        convert: returns the new rows of some old ones, under their new keys. It depends only on them and `values`.
        keeps_keys: whether each row keeps its key.
        duplicate: returns the error for a key that several rows get.
        without: the old keys of the rows to leave out.
        values: what `convert` reads. It omits rows that have none yet.
    """

    convert: Callable[[dict[Key, Row]], dict[Key, Row]]
    keeps_keys: bool
    duplicate: Callable[[Key], Error]
    without: Collection[Key] = ()
    values: Values | None = None


class RowsBuild(Build):
    """What the builds of converted rows in memory and on disk have in common. They are the source of index builds.

    Attributes:
        has_omitted: whether the conversion has ever returned fewer rows than it got.
    """

    has_omitted = False

    def __init__(self, source: Source, conversion: Conversion) -> None:
        super().__init__(source)
        self._conversion = conversion
        self._chunks = [] if conversion.values is None else conversion.values.chunks()
        self._journals = Journals()

    @abstractmethod
    def followed(self) -> Any:
        """See `Source`."""

    def new_journal(self) -> Journal:
        """See `Source`."""
        return self._journals.new(self.followed())

    def continues_as(self, fresh: Build) -> bool:
        """Convert rows again if `fresh` has further chunks of values for them."""
        assert isinstance(fresh, RowsBuild)
        values, journal, known, chunks = self._conversion.values, self._journal, len(self._chunks), fresh._chunks
        if chunks == self._chunks:
            return True
        if values is None or journal is None or not self._conversion.keeps_keys or chunks[:known] != self._chunks:
            return False
        for key in values.extend(known, chunks):
            journal.former.setdefault(key, journal.rows.get(key))
        self._chunks = chunks
        return True

    def _converted(self, keys: list[Key], rows: list[Row]) -> dict[Key, Row]:
        pairs, without = zip(keys, rows, strict=True), self._conversion.without
        old = {key: row for key, row in pairs if key not in without} if without else dict(pairs)
        new = self._conversion.convert(old)
        self.has_omitted |= len(new) < len(old)
        return new


class TableBuild(RowsBuild):
    """Converted rows in memory.

    Attributes:
        size: their estimated bytes, or 0 without `size_of`.
        lazy_free: frees them. Every table that adopts them shares it.
    """

    def __init__(self, source: Source, conversion: Conversion, size_of: Callable[[Row], int] | None) -> None:
        super().__init__(source, conversion)
        self._rows: dict[Key, Row] = {}
        self.size = 0
        self._size_of = size_of
        self.lazy_free = LazyFree(self._rows, len(source.followed()))

    def followed(self) -> Any:
        return self._rows

    def hand_over(self, store: Any) -> None:
        """Give the rows to a table."""
        store.storage._adopt_rows(self._rows, self.size, self.lazy_free)

    def _first_pass(self) -> Steps[None]:
        return self._add(self._listed_rows())

    def _later_pass(self, delta: Delta, changed: list[Key]) -> Steps[None]:
        rows, keeps_keys = self._rows, self._conversion.keeps_keys
        stays = set(delta.new_keys) if keeps_keys else set()
        for part in step_ranges(len(delta.old_keys)):
            if keeps_keys:
                removed = {key: rows[key] for key in delta.old_keys[part] if key in rows}
            else:
                removed = self._converted(delta.old_keys[part], delta.old_rows[part])
            self._journals.note(removed)
            self.size -= self._size(removed)
            for key in removed:
                if key not in stays:  # an updated row keeps its place in scans
                    del rows[key]
            yield 0
        yield from self._add(delta)

    def _add(self, delta: Delta) -> Steps[None]:
        rows = self._rows
        for part in step_ranges(len(delta.new_keys)):
            added = self._converted(delta.new_keys[part], delta.new_rows[part])
            if not self._conversion.keeps_keys:
                if not rows.keys().isdisjoint(added):
                    raise self._conversion.duplicate(next(filter(rows.__contains__, added)))
                untrack_each(added)
            untrack_nested(list(added.values()))  # Converted arrays and records would cause long collections.
            untrack_each(added.values())
            self._journals.note(added)
            rows.update(added)
            untrack(rows)
            self.size += self._size(added)
            yield part.stop - part.start

    def _size(self, rows: dict[Key, Row]) -> int:
        return 0 if self._size_of is None else sum(map(self._size_of, rows.values()))
