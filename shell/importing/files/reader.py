"""The interface between the file formats and `source`."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Protocol

from exdbsql.schema.errors import DataError
from exdbsql.shell.importing.files.text_file import bad_file
from exdbsql.shell.importing.steps import Chunk, Omission


class EmptyFile(DataError):
    """A file has no columns. In a folder, it is skipped."""


def chosen_parts(path: Path, names: Sequence[str], choice: str | None) -> Sequence[str]:
    """The sheets or arrays that --sheet selects, by name or else by position."""
    if choice is None:
        return names
    choices = {str(number): name for number, name in enumerate(names, 1)} | {name: name for name in names}
    if choice not in choices:
        hint = f"The file has {', '.join(map(repr, names)) or 'no named parts'}."
        raise bad_file(path, f'--sheet names "{choice}", which does not exist', hint)
    return [choices[choice]]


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
