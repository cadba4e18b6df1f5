"""The interface through which storage compiles the SQL expressions in table, index and view definitions.

Storage does not import the SQL compiler. Importing `exdbsql.engine.query.storage_compiler` registers an implementation.
The binder needs it too, for the checks of domains.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

if TYPE_CHECKING:
    from exdbsql.engine.mvcc.base.versions import Row
    from exdbsql.engine.mvcc.tables.catalog import Catalog
    from exdbsql.engine.mvcc.tables.computed_index import IndexFunction
    from exdbsql.schema.distribution.shipment import RowFilter
    from exdbsql.schema.model.dictionary import Dictionary
    from exdbsql.schema.model.names.search_path import SearchPath
    from exdbsql.schema.model.objects.table import Check, IndexDef, Table, View
    from exdbsql.schema.types.sql_types import SqlType


@lazy_dataclass(frozen=True)
class RowFunctions:
    """The compiled row constraints and defaults of a table.

    Attributes:
        accepted: computes a row's generated columns, checks NOT NULL (23502) and CHECK (23514), and returns the row.
            Its optional second argument is the transaction, for expressions such as ``current_database()``.
            The third is the row before an update. Its values skip the domain checks that depend on the time zone.
        defaults: returns a row of default values for a transaction.
        checks_use_session: whether a CHECK calls a function that reads or changes the session.
    """

    accepted: Callable[..., Row]
    defaults: Callable[[Any], Row]
    checks_use_session: bool


@lazy_dataclass(frozen=True)
class RoleFilter:
    """The compiled policies of one role for one table and command.

    Attributes:
        passing: takes a transaction of that role and rows, and returns the positions of those that pass.
        tables: the tables that it reads.
        is_by_key: whether it reads only the primary key of a row.
        reads_views: whether it reads a table with the rights of a view's owner.
    """

    passing: Callable[[Any, Sequence[Row]], Iterable[int]]
    tables: tuple[str, ...] = ()
    is_by_key: bool = True
    reads_clock: bool = False
    reads_views: bool = False


@lazy_dataclass(frozen=True)
class DefinitionCompiler:
    """The compiler functions that storage calls. Each is documented under the same name in `exdbsql.engine.query`."""

    row_functions: Callable[[Table, Catalog], RowFunctions]
    accepted_function: Callable[..., Callable[..., Row]]
    condition_function: Callable[..., Callable[..., bool]]
    default_function: Callable[[Table, Catalog, int], Callable[[Any], Any]]
    change_function: Callable[..., Callable[..., Row]]
    index_function: Callable[[Table, IndexDef, Dictionary], IndexFunction]
    key_function: Callable[[Table, IndexDef], IndexFunction]
    row_filter: Callable[[str, Table, Dictionary], RowFilter]
    role_filter: Callable[[Table, Catalog, SearchPath, str, bool], RoleFilter]
    part_types: Callable[[Table, IndexDef, Dictionary], list[SqlType]]
    check_is_volatile: Callable[[Dictionary, Table, Check], bool]
    check_is_immutable: Callable[[Dictionary, Table, Check], bool]
    change_is_volatile: Callable[[Dictionary, Table, str], bool]
    default_is_volatile: Callable[[Dictionary, Table, int], bool]
    default_is_stable: Callable[[Dictionary, Table, int], bool]
    check_definitions: Callable[[Dictionary, Dictionary], None]
    check_views: Callable[[Dictionary, Dictionary], None]
    check_view: Callable[[View, Dictionary], list[str]]


_compiler: DefinitionCompiler | None = None


def register_compiler(implementation: DefinitionCompiler) -> None:
    """Set the compiler for all databases of this process."""
    global _compiler
    _compiler = implementation


def compiler() -> DefinitionCompiler:
    """Return the registered compiler."""
    assert _compiler is not None, "no definition compiler is registered"
    return _compiler
