"""The catalog interface: the definitions and tables against which a statement is planned.

The database is a catalog. A transaction that has executed DDL has a private one until it commits
(:mod:`exdbsql.engine.txn.altering.catalogs`). Both replace `dictionary` and `tables` as whole values, so a plan can
identify its definitions.

A statement is planned against a single `Definitions` value, and planned again if that value is no longer current. DDL
updates a database's attributes and indexes in several steps, and a plan that mixed old and new ones would misread rows.
"""

from collections.abc import Mapping
from time import sleep
from typing import Final, Protocol

from exdbsql.engine.mvcc.tables.table import StoredTable
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.sqlstate import UNDEFINED_TABLE
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

_WHILE_REPLACED_S: Final = 0.0002


class Catalog(Protocol):
    """Definitions and tables."""

    @property
    def dictionary(self) -> Dictionary:
        """The current definitions here."""

    @property
    def tables(self) -> Mapping[str, StoredTable]:
        """The tables by name; replaced, never changed."""

    def table(self, name: str) -> StoredTable:
        """The table of that name; ProgrammingError 42P01 if there is none."""

    @property
    def in_force(self) -> Catalog | None:
        """Dictionary and tables as one value, which never changes; None while DDL replaces them, then another one."""


@lazy_dataclass(frozen=True, eq=False)
class Definitions:
    """An immutable catalog. Expressions over a single row need no tables."""

    dictionary: Dictionary
    tables: Mapping[str, StoredTable]

    def table(self, name: str) -> StoredTable:
        """The table of that name; ProgrammingError 42P01 if there is none."""
        return table_of(self.tables, name)

    @property
    def in_force(self) -> Definitions:
        """This value."""
        return self


def table_of(tables: Mapping[str, StoredTable], name: str) -> StoredTable:
    """The table of that name among `tables`; ProgrammingError 42P01 if there is none."""
    store = tables.get(name)
    if store is None:
        raise ProgrammingError(f'relation "{name}" does not exist', sqlstate=UNDEFINED_TABLE)
    return store


def definitions_in_force(catalog: Catalog) -> Catalog:
    """Return the current definitions, waiting if DDL is replacing them."""
    while (definitions := catalog.in_force) is None:
        sleep(_WHILE_REPLACED_S)
    return definitions
