"""Keeps the rows that the target's tables have refused, such as one with the year 20222.

Such a row is stored as text among the move's items, and commits with its batch. Its later changes apply to that text.
The row enters its table as soon as that accepts it. The cut-over refuses while any row is set aside.
"""

import json
from collections.abc import Iterator
from functools import partial
from typing import Final, NamedTuple

from exdbsql.shell.importing.following.catalog import digest
from exdbsql.shell.importing.following.move import ITEMS, Move
from exdbsql.shell.importing.following.pgoutput import Row, Unchanged
from exdbsql.shell.importing.following.size_limit import SizeLimit

HINT: Final = "Correct or delete these rows on the source."
_ROWS: Final = f"{ITEMS} WHERE kind = 'row'"
_LARGE_CHARACTERS: Final = 100_000
_SHOWN: Final = 10


class RefusedRow(NamedTuple):
    """A row of the table `oid`. A value that was too large to keep is `Unchanged`."""

    oid: int
    values: Row
    reason: str


class Aside:
    """The rows that are set aside. Its methods run in the caller's transaction."""

    def __init__(self, move: Move, limit: SizeLimit) -> None:
        self._move, self._target, self._limit = move, move.target, limit
        self.has_changed = True  # The caller resets it.

    def put(self, identity: Row, name: str, row: RefusedRow) -> None:
        """Stores a row under the values by which a change finds it. `name` is for the user.

        A row that is too large even for this loses its large values, which the source must then replace.
        """
        key, self.has_changed = _key(row.oid, identity), True

        def store(values: Row) -> None:
            self._limit.admit(values)
            self._move.store(
                "row", {key: json.dumps([row.oid, values, name, row.reason], default=lambda _unchanged: 0)}
            )

        if self._target.attempt(partial(store, row.values)):
            store([Unchanged.VALUE if len(str(value)) > _LARGE_CHARACTERS else value for value in row.values])

    def take(self, oid: int, identity: Row) -> RefusedRow | None:
        """Removes and returns a row, if there is one. A table without a key can have it several times."""
        text = self._take(_key(oid, identity))
        return None if text is None else _decoded(text)

    def take_complete(self) -> Iterator[RefusedRow]:
        """Removes and yields each row that has all its values. The caller can put rows back meanwhile.

        Any other row keeps its key, which its remaining values may not give.
        """
        for (key,) in self._target.query(f"SELECT key FROM {_ROWS}"):
            if (text := self._take(key)) is None:
                continue
            if Unchanged.VALUE in (row := _decoded(text)).values:
                self._move.store("row", {key: text})
            else:
                yield row

    def _take(self, key: str) -> str | None:
        one = f"SELECT ctid FROM {_ROWS} AND key = '{key}' LIMIT 1"
        if not (rows := self._target.query(f"DELETE FROM {ITEMS} WHERE ctid = ({one}) RETURNING value")):
            return None
        self.has_changed = True
        return str(rows[0][0])

    def discard(self, oid: int) -> None:
        """Removes the rows of a table."""
        self.has_changed = True
        self._target.query(f"DELETE FROM {_ROWS} AND starts_with(key, '{oid} ')")

    def count(self) -> int:
        """Counts the rows."""
        return int(self._target.value(f"SELECT count(*) FROM {_ROWS}"))

    def summary(self) -> str:
        """Returns the heading for `reasons`."""
        count = self.count()
        return f"the target cannot store {count:,} row{'s' * (count != 1)}{', including' * (count > _SHOWN)}"

    def reasons(self) -> list[str]:
        """Returns a line for each of the first rows."""
        rows = self._target.query(f"SELECT value FROM {_ROWS} LIMIT {_SHOWN}")
        return sorted(": ".join(json.loads(row[0])[2:]) for row in rows)


def _decoded(text: str) -> RefusedRow:
    oid, values, _, reason = json.loads(text)
    return RefusedRow(oid, [Unchanged.VALUE if value == 0 else value for value in values], reason)


def _key(oid: int, identity: Row) -> str:
    return f"{oid} {digest(ascii(identity))}"
