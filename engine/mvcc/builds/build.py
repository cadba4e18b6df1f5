"""A build derives an index or a table from the rows of a source, and follows their changes.

It works in *passes*. The first pass adds all rows. Each later pass removes the former rows of the keys in the journal
and adds their current ones. After a pass, the result therefore equals that of a new build from the rows that the source
had when the pass began, and a pass fails exactly if that new build would fail (R15).
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping
from typing import Any, Protocol

from exdbsql.engine.mvcc.base.derived_rows import Rows
from exdbsql.engine.mvcc.base.versions import Key, Row
from exdbsql.engine.mvcc.builds.journal import Journal
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.steps import Steps


class Source(Protocol):
    """A table, or the result of a table build."""

    def rows_at(self) -> Rows:
        """Return the present rows, which later changes do not affect."""

    def followed(self) -> Any:
        """Return the object whose changes a journal records. In memory, it is the mapping of the rows."""

    def new_journal(self) -> Journal:
        """Record the changes from now on, for as long as the result is referenced."""


@lazy_dataclass()
class FixedRows:
    """A source that never changes."""

    _rows: Rows

    def rows_at(self) -> Rows:
        """See `Source`."""
        return self._rows

    def followed(self) -> Any:
        return self._rows

    def new_journal(self) -> Journal:
        """Return a journal that stays empty."""
        return Journal(self.followed())


@lazy_dataclass(frozen=True)
class Delta:
    """The rows that a pass removes and adds, each with its key. A changed key is in both."""

    old_keys: list[Key]
    old_rows: list[Row]
    new_keys: list[Key]
    new_rows: list[Row]

    @staticmethod
    def between(former: Mapping[Key, Row | None], present: Mapping[Key, Row | None]) -> Delta:
        """Return the change of the keys in `former`."""
        old = {key: row for key, row in former.items() if row is not None}
        new = {key: row for key in former if (row := present.get(key)) is not None}
        return Delta(list(old), list(old.values()), list(new), list(new.values()))

    @property
    def old(self) -> Rows:
        """The removed rows by key."""
        return dict(zip(self.old_keys, self.old_rows, strict=True))

    @property
    def new(self) -> Rows:
        """The added rows by key."""
        return dict(zip(self.new_keys, self.new_rows, strict=True))


class Build(ABC):
    """The state of one build. One thread at a time may use it.

    Attributes:
        source: where the rows come from.
        steps: the rest of the current pass, or None between passes.
        done, total: the rows of the first pass.
    """

    def __init__(self, source: Source) -> None:
        self.source = source
        self.steps: Steps[None] | None = None
        self.done = self.total = 0
        self._journal: Journal | None = None

    @property
    def is_lost(self) -> bool:
        """Whether the source has moved or replaced its rows without telling the journal."""
        journal = self._journal
        return journal is not None and not journal.follows(self.source.followed())

    def begin_pass(self, *, follows: bool = True) -> None:
        """Capture the rows of the next pass, while the source cannot change. Without `follows`, it is the only one."""
        if (journal := self._journal) is None:
            self._journal = self.source.new_journal() if follows else None
            self.steps = self._first_pass()
        elif former := journal.take():
            self.steps = self._capture(former)

    def _capture(self, former: Mapping[Key, Row | None]) -> Steps[None]:
        """Capture the present rows of the keys in a journal, and return the steps of their pass."""
        return self._later_pass(Delta.between(former, self.source.followed()), list(former))

    def _listed_rows(self) -> Delta:
        """Capture all rows of a source in memory."""
        rows = self.source.followed()
        self.total = len(rows)
        return Delta([], [], list(rows), list(rows.values()))

    def step(self) -> bool:
        """Take one step of the current pass. Return False if there was none. After an error the build is useless."""
        steps = self.steps
        rows = None if steps is None else next(steps, None)
        if rows is None:
            self.steps = None
            return False
        self.done = min(self.done + rows, self.total)
        return True

    def continues_as(self, fresh: Build) -> bool:
        """Arrange for the next pass to end with the result of `fresh`, which has the same recipe, or return False."""
        return True

    def close(self) -> None:
        """Stop following the source."""
        self.steps = self._journal = None

    @abstractmethod
    def hand_over(self, owner: Any, /) -> None:
        """Give the result to a table or an index of the definition that it was built for."""

    @abstractmethod
    def _first_pass(self) -> Steps[None]:
        """Capture all rows, and return the steps that add them. These must not read the source, which may change."""

    @abstractmethod
    def _later_pass(self, delta: Delta, changed: list[Key]) -> Steps[None]:
        """Like `_first_pass`, for the keys `changed`. The steps remove all old rows before they check a new one."""
