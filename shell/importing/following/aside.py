"""Keeps the rows that the target's tables have refused, such as one with the year 20222.

Such a row is stored as text among the move's items, and commits with its batch. Its later changes apply to that text.
The row enters its table as soon as that accepts it. The cut-over refuses while any row is set aside.

An item of the kind "row" names the row. Its values are stored in short pieces, because together they can exceed
the target's limit for a row.
"""

import json
import secrets
from collections.abc import Callable
from typing import Final, NamedTuple

from exdbsql.shell.importing.following.catalog import digest
from exdbsql.shell.importing.following.move import ITEMS, PIECES, Move
from exdbsql.shell.importing.following.pgoutput import Row, Unchanged

HINT: Final = "Correct or delete these rows on the source."
_ROWS: Final = f"{ITEMS} WHERE kind = 'row'"
_PIECE_CHARACTERS: Final = 200_000  # The target reserves no memory for a message of this size.
_SHOWN: Final = 10


class RefusedRow(NamedTuple):
    """A row of the table `oid`. A value that alone exceeds the target's limit for a row is `Unchanged`."""

    oid: int
    values: Row
    reason: str


class Aside:
    """The rows that are set aside. Its methods run in the caller's transaction."""

    def __init__(self, move: Move) -> None:
        self._move, self._target = move, move.target
        self.has_changed = True  # The caller resets it.

    def put(self, identity: Row, name: str, row: RefusedRow) -> None:
        """Stores a row under the values by which a change finds it. `name` is for the user."""
        self.has_changed = True
        text, prefix = json.dumps(row, default=lambda _unchanged: 0), secrets.token_hex(16)
        starts = range(0, len(text), _PIECE_CHARACTERS)
        for number, start in enumerate(starts):
            piece = f"{prefix} {number}", text[start : start + _PIECE_CHARACTERS]
            self._target.query(f"INSERT INTO {PIECES} VALUES ($1, $2)", piece)
        self._move.store("row", {_key(row.oid, identity): json.dumps([prefix, len(starts), name, row.reason])})

    def take(self, oid: int, identity: Row) -> RefusedRow | None:
        """Removes and returns a row, if there is one. A table without a key can have it several times."""
        key = _key(oid, identity)
        if not (items := self._target.query(f"SELECT value FROM {_ROWS} AND key = $1 LIMIT 1", [key])):
            return None
        row = self._read(items[0][0])
        self._remove(key, items[0][0])
        return row

    def offer(self, accepts: Callable[[RefusedRow], bool]) -> None:
        """Passes each row that has all its values to `accepts`, and removes the row if that returns True."""
        for key, item in self._target.query(f"SELECT key, value FROM {_ROWS}"):
            if Unchanged.VALUE not in (row := self._read(item)).values and accepts(row):
                self._remove(key, item)

    def _read(self, item: str) -> RefusedRow:
        sql = f"SELECT value FROM {PIECES} WHERE key = $1"
        oid, values, reason = json.loads("".join(self._target.query(sql, [key])[0][0] for key in _piece_keys(item)))
        return RefusedRow(oid, [Unchanged.VALUE if value == 0 else value for value in values], reason)

    def _remove(self, key: str, item: str) -> None:
        self.has_changed = True
        self._target.query(f"DELETE FROM {_ROWS} AND key = $1 AND value = $2", [key, item])
        for piece in _piece_keys(item):
            self._target.query(f"DELETE FROM {PIECES} WHERE key = $1", [piece])

    def discard(self, oid: int) -> None:
        """Removes the rows of a table."""
        for key, item in self._target.query(f"SELECT key, value FROM {_ROWS} AND starts_with(key, '{oid} ')"):
            self._remove(key, item)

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


def _piece_keys(item: str) -> list[str]:
    prefix, count, *_ = json.loads(item)
    return [f"{prefix} {number}" for number in range(count)]


def _key(oid: int, identity: Row) -> str:
    return f"{oid} {digest(ascii(identity))}"
