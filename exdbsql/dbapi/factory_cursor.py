"""A cursor that applies a row factory; see :mod:`exdbsql.dbapi.row_factories`.

A separate class keeps row factories out of the plain cursor's hot path.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

from exdbsql.common.result import Parameters
from exdbsql.dbapi.cursor import Cursor
from exdbsql.dbapi.row_factories import RowFactory, RowMaker

if TYPE_CHECKING:
    from exdbsql.dbapi.connection import Connection


class FactoryCursor(Cursor):
    """A cursor that builds rows with `row_factory`, which may be changed before `execute`."""

    __slots__ = ("_make", "row_factory")

    def __init__(self, connection: Connection, row_factory: RowFactory) -> None:
        super().__init__(connection)
        self.row_factory = row_factory
        self._make: RowMaker = row_factory(())

    def execute(self, sql: str, parameters: Parameters = None) -> Self:
        """As :meth:`Cursor.execute`; the factory is told the names of the result's columns."""
        super().execute(sql, parameters)
        if self.description is not None:
            self._make = self.row_factory([column[0] for column in self.description])
        return self

    def fetchone(self) -> Any:
        """The next row as the factory makes it, or None after the last."""
        row = super().fetchone()
        return None if row is None else self._make(row)

    def fetchall(self) -> list[Any]:
        """All rows that were not fetched yet."""
        return list(map(self._make, super().fetchall()))
