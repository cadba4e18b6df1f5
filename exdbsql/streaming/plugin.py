"""What the output formats share: their interface, and the reading of options."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.functions.output_forms import with_names_of_oids
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.types.sql_types import BOOLEAN, SqlType
from exdbsql.session.session import Session
from exdbsql.streaming.changes import Change, Constraints


class Header(NamedTuple):
    """A transaction. `time_us` counts from 1970."""

    xid: int
    commit: int
    end: int
    time_us: int


def text_of(kind: SqlType) -> Callable[[Any], str]:
    """The output function for the stored values of a type."""
    if kind.names_objects:
        return lambda value: kind.format(with_names_of_oids([(value,)], [kind])[0][0])
    return str if kind.is_text else kind.format


class Options(dict[str, str | None]):
    """The options of a command or a format. A value may be omitted."""

    def __init__(self, pairs: Iterable[tuple[str, str | None]]) -> None:
        for name, value in pairs:
            if name in self:
                raise DataError("conflicting or redundant options", sqlstate=sqlstate.SYNTAX_ERROR)
            self[name] = value

    def flag(self, name: str, default: bool = False) -> bool:
        """Take a Boolean option."""
        value = self.pop(name, str(default))
        try:
            return value is None or bool(BOOLEAN.coerce(value))
        except DataError:
            raise invalid_argument(f'could not parse value "{value}" for parameter "{name}"') from None

    def choice(self, name: str, choices: Collection[str], default: str | None = None) -> str:
        """Take an option with one of a few values."""
        value = (self.pop(name, default) or "").lower()
        if value not in choices:
            raise invalid_argument(f'parameter "{name}" must be one of: {", ".join(choices)}')
        return value

    def refuse_rest(self) -> None:
        """Raise an error if an option has not been taken."""
        for name in self:
            raise invalid_argument(f'option "{name}" is unknown or not supported')


class Plugin[T: Constraints](ABC):
    """An output format. Its constructor takes the options that it knows."""

    is_binary = False
    joins_messages = False
    """Whether a transaction is one message."""
    descriptions: tuple[bytes, ...] = ()
    """The first bytes of the messages that only describe the next change. A replication connection gives them no LSN."""

    def __init__(self, session: Session, options: Options, encoding: str) -> None:
        self.session, self.encoding = session, encoding

    def listed_tables(self) -> Iterator[Table]:
        """The tables that the consumer has chosen, unless it takes all that there are."""
        return iter(())

    @abstractmethod
    def relation(self, table: Table, source: CatalogSource) -> T | None:
        """Prepare for a table's changes until the next DDL. Return None if they are not wanted."""

    @abstractmethod
    def truncations(self, header: Header, emptied: Sequence[tuple[int, T]]) -> Iterator[tuple[int, bytes]]:
        """Encode the truncation of some tables. Each table and each result comes with an LSN."""

    @abstractmethod
    def change(self, header: Header, lsn: int, change: Change) -> Sequence[bytes]:
        """Encode the change of a row. The last result is empty if the change is not wanted."""

    @abstractmethod
    def message(self, header: Header | None, lsn: int, prefix: str, data: bytes) -> bytes:
        """Encode a logical message, or return b"" if it is not wanted. One without a header is not transactional."""

    @abstractmethod
    def begin(self, header: Header) -> bytes:
        """Encode the start of a transaction."""

    @abstractmethod
    def commit(self, header: Header) -> bytes:
        """Encode the end of a transaction."""
