"""What the output formats share: their interface, and the reading of options."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, Generic, NamedTuple

from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.engine.query.functions.output_forms import with_names_of_oids
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.model.table import Table
from exdbsql.schema.types.sql_types import BOOLEAN, SqlType
from exdbsql.session.session import Session
from exdbsql.streaming.changes import Change, T


class Header(NamedTuple):
    """A transaction. Its changes have the LSN `first`. `time_us` counts from 1970."""

    xid: int
    first: int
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


class Plugin(ABC, Generic[T]):
    """An output format. Its constructor takes the options that it knows."""

    is_binary = False
    joins_messages = False
    """Whether a transaction is one message."""

    def __init__(self, session: Session, options: Options, encoding: str) -> None:
        self.session, self.encoding = session, encoding

    @abstractmethod
    def relation(self, table: Table, source: CatalogSource) -> T | None:
        """Prepare for a table's changes until the next DDL. Return None if they are not wanted."""

    @abstractmethod
    def changes(self, header: Header, emptied: Sequence[T], changes: Iterable[Change[T] | None]) -> Iterator[bytes]:
        """Encode truncations and rows. Empty bytes let long work pause."""

    @abstractmethod
    def begin(self, header: Header) -> bytes:
        """What precedes the first change of a transaction."""

    @abstractmethod
    def commit(self, header: Header) -> bytes:
        """What follows the last one."""
