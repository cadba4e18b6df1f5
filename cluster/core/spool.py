"""The interfaces through which the core keeps bulk data without doing I/O. A list implements both."""

from collections.abc import Iterator
from typing import Protocol


class Spool(Protocol):
    """Takes pieces in order, for one later pass. It is released with its last reference. Any call may raise an Error."""

    def append(self, piece: bytes, /) -> None:
        """Add the next piece."""

    def __iter__(self) -> Iterator[bytes]: ...


class IndexedSpool(Spool, Protocol):
    """A spool that returns each piece unchanged, by its number."""

    def __len__(self) -> int: ...

    def __getitem__(self, number: int, /) -> bytes: ...
