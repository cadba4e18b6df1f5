"""The interface between the file formats and `source`."""

from collections.abc import Iterator, Sequence
from typing import Protocol

from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.steps import Chunk, Omission


class EmptyFile(DataError):
    """A file has no columns. In a folder, it is skipped."""


class Reader(Protocol):
    """The data of one table. The constructor examines all rows."""

    names: list[str]  # as in the file: possibly empty or repeated
    types: list[str]
    row_count: int

    def notes(self, types: Sequence[str]) -> Iterator[Omission]:
        """The guesses and losses in reading the columns as `types`."""

    def read(self, types: Sequence[str]) -> Iterator[Chunk]:
        """See `Table.read`. If a column is ambiguous, the call raises DataError before the iteration starts."""

    def locate(self, row: int) -> str:
        """See `Table.locate`."""
