"""Finds the rows that are too large for the target.

A cluster refuses such a row only at COMMIT (54000), and a node can lack the memory to receive it (53200). Neither error
names the row, and the target does not publish its limit. The batch therefore runs again without its largest rows, which
are set aside. If their absence does not help, nothing commits and the error stands.
"""

from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.shell.importing.following.pgoutput import Row

LARGE_SIZE: Final = 1 << 20
"""A row with fewer characters is never blamed."""


class SizeLimit:
    """The size from which the rows of one batch are refused. At first, there is none."""

    def __init__(self) -> None:
        self._limit = self._largest = 0

    def admit(self, row: Row) -> None:
        """Notes a row that is about to be written, or raises 54000."""
        size = sum(len(value) for value in row if isinstance(value, str))
        if 0 < self._limit <= size:
            message = f"the row is too large for the target ({size:,} characters)"
            raise OperationalError(message, sqlstate=states.PROGRAM_LIMIT_EXCEEDED)
        self._largest = max(self._largest, size)

    def lower(self, error: Error) -> bool:
        """Refuses the largest admitted rows from now on. Returns False if they cannot explain the batch's error."""
        if error.sqlstate not in (states.PROGRAM_LIMIT_EXCEEDED, states.OUT_OF_MEMORY) or self._largest < LARGE_SIZE:
            return False
        self._limit, self._largest = self._largest, 0
        return True

    def reset(self) -> None:
        """Forgets the batch, which has committed."""
        self._limit = self._largest = 0
