"""The state of a cursor or a portal."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field
from operator import itemgetter
from time import time

from exdbsql.commands.cursor_keys import KeyChanges, KeyPositions
from exdbsql.commands.result_rows import ResultRows
from exdbsql.common.result import Answer, Parameters, Row, Shape
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(eq=False)
class OpenCursor:
    """An open SQL cursor.

    Attributes:
        text: the statement that opened it.
        backward: whether it can move backward.
        hold: whether the cursor was declared WITH HOLD.
        held: whether the cursor has outlived its transaction.
        is_binary: whether FETCH sends binary values in a simple query of PostgreSQL's protocol.
        position: 0 before the first row; the row count plus 1 after the last.
        opened_at: seconds since the epoch.
        parameter_bytes: the size of the values of a Bind message.
        keys: see `KeyedQuery`. The rows may have more columns than `shape`. None for a portal of Bind.
        key_changes: set if it has `keys`.
        dictionary: the definitions for which its query was planned.
    """

    text: str
    shape: Shape
    rows: ResultRows = field(default_factory=lambda: ResultRows([]))
    backward: bool = False
    hold: bool = False
    held: bool = False
    is_binary: bool = False
    position: int = 0
    opened_at: float = field(default_factory=time)
    parameter_bytes: int = 0
    keys: Mapping[int, KeyPositions] | None = None
    key_changes: KeyChanges | None = None
    dictionary: Dictionary | None = None

    def shown(self, rows: list[Row]) -> list[Row]:
        """The rows without their hidden keys."""
        width = len(self.shape.columns or ())
        return list(map(itemgetter(slice(width)), rows)) if self.keys and rows and len(rows[0]) > width else rows

    def result(self, open_query: Callable[[str, Parameters], Answer]) -> ResultRows:
        """The result of the query. A portal may first have to open it."""
        return self.rows
