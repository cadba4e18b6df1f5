"""Records which rows change while a build (:mod:`exdbsql.engine.builds`) reads a table."""

import weakref
from collections.abc import Iterable, Mapping
from typing import Any

from exdbsql.engine.mvcc.base.versions import Key, Row


class Journal:
    """The changed keys of `rows`, each with the row that it had before its first change."""

    __slots__ = ("__weakref__", "former", "rows")

    def __init__(self, rows: dict[Key, Row]) -> None:
        self.rows = rows
        self.former: dict[Key, Row | None] = {}

    def follows(self, rows: object) -> bool:
        """Whether it has recorded all changes of `rows`. The answer also holds during `Journals.redirect`."""
        own = self.rows
        return getattr(own, "journal_epoch", own) is getattr(rows, "journal_epoch", rows)

    def take(self) -> dict[Key, Row | None]:
        """Return what was recorded, and start again."""
        former, self.former = self.former, {}
        return former


class Journals:
    """The journals of one table. A journal ends when its owner drops it, so an abandoned build leaves nothing."""

    __slots__ = ("_references",)

    def __init__(self) -> None:
        self._references: list[weakref.ref[Journal]] = []

    def __bool__(self) -> bool:
        return any(reference() is not None for reference in self._references)

    def new(self, rows: dict[Key, Row]) -> Journal:
        """Start a journal."""
        journal = Journal(rows)
        self._references = [*(one for one in self._references if one() is not None), weakref.ref(journal)]
        return journal

    def abandon(self) -> None:
        """End all journals, so that their builds count as lost."""
        for reference in self._references:
            if (journal := reference()) is not None:
                journal.rows = {}
        self._references = []

    def redirect(self, old: object, new: Any) -> None:
        """Let the journals of `old` follow `new`, which has the same rows."""
        for reference in self._references:
            if (journal := reference()) is not None and journal.rows is old:
                journal.rows = new

    def note(self, keys: Iterable[Key], known: Mapping[Key, Row | None] | None = None) -> None:
        """Record keys before their rows change. `keys` must be iterable repeatedly. `known` has all their rows."""
        for reference in self._references:
            journal = reference()
            if journal is not None:
                former, rows = journal.former, known or journal.rows
                for key in keys:
                    if key not in former:
                        former[key] = rows.get(key)
