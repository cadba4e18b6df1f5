"""Reads the declarations of the system relations from the TOML files beside this module, on first use.

Each relation has one entry, whose fields are those of `SystemRelation`. Names, columns and OIDs are PostgreSQL 15's.
An entry names the function that computes the relation's rows, or the reason why it is empty.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from pkgutil import get_data
from typing import Final, Literal, NamedTuple

from exdbsql.schema.catalogs.column_types import column_type
from exdbsql.schema.files.loads import cached_load
from exdbsql.schema.lexer.stored_names import SEPARATOR, SYSTEM_SCHEMAS, split_name
from exdbsql.schema.types.sql_types import SqlType

_FILES: Final = {"pg_catalog": ("tables", "views", "statistics"), "information_schema": ("information_schema",)}
_PREFIXES: Final = ("pg_", "exdb_")
"""Every name in pg_catalog has one, so other names are resolved without reading the files."""


class SystemColumn(NamedTuple):
    """A column of a system relation."""

    name: str
    type: SqlType
    not_null: bool


@dataclass(frozen=True, eq=False)
class SystemRelation:
    """A relation of pg_catalog or information_schema. It has exactly one of `rows`, `live`, `session` and `empty`.

    Attributes:
        oids: those of the relation, of its row type and of that type's array type.
        columns: each a name and a ``pg_type.typname``. A column of a table is NOT NULL unless ``null`` follows.
        rows: the function that computes the rows from a `CatalogSource`. They stay valid until the next DDL. A path
            that does not start with ``exdbsql`` is relative to :mod:`exdbsql.engine.query.catalog`.
        live: like `rows`, but the function also takes the transaction, and runs at each execution.
        of_large_objects: like `live`, for the rows that large objects add to `rows`.
        session: the method that returns the rows at each execution, as a path from the session's `SettingFunctions`.
        is_streamed: whether a scan computes the rows of `session` one by one, because they can be many.
        empty: why no object of this kind can exist.
        lists: whether `rows` is applied to the user's objects, to the system relations, or to both.
        keys: the columns that allow a lookup, the most selective first (:mod:`exdbsql.engine.query.catalog.readers`).
        is_shared: whether all databases have the same rows.
        is_restricted: whether PUBLIC lacks SELECT.
    """

    schema: str
    name: str
    kind: Literal["table", "view"]
    oids: Sequence[int]
    columns: str
    rows: str = ""
    live: str = ""
    of_large_objects: str = ""
    session: str = ""
    is_streamed: bool = False
    empty: str = ""
    lists: Literal["user", "system", "all"] = "user"
    keys: str = ""
    is_shared: bool = False
    is_restricted: bool = False

    @property
    def oid(self) -> int:
        """The OID in ``pg_class``."""
        return self.oids[0]

    @cached_property
    def attributes(self) -> tuple[SystemColumn, ...]:
        """The parsed `columns`."""
        return tuple(
            SystemColumn(name, column_type(type_name), self.kind == "table" and not null)
            for name, type_name, *null in map(str.split, self.columns.split(","))
        )


@cached_load
def relations_in(schema: str) -> dict[str, SystemRelation]:
    """The relations of a system schema, by name."""
    import tomllib  # Most programs never read a catalog.

    files = (tomllib.loads((get_data(__package__, f"{file}.toml") or b"").decode()) for file in _FILES[schema])
    return {name: SystemRelation(schema, name, **fields) for file in files for name, fields in file.items()}


@cache
def system_relations() -> dict[int, SystemRelation]:
    """All system relations, by OID."""
    return {one.oid: one for schema in _FILES for one in relations_in(schema).values()}


@cache
def system_row_types() -> dict[int, SystemRelation]:
    """All system relations, by the OIDs of their row types and of the array types of those."""
    return {oid: one for one in system_relations().values() for oid in one.oids[1:]}


def find_system_relation(schema: str, name: str) -> SystemRelation | None:
    """The system relation with a schema and a name."""
    if schema not in SYSTEM_SCHEMAS or (schema == "pg_catalog" and not name.startswith(_PREFIXES)):
        return None
    return relations_in(schema).get(name)


def stored_system_relation(stored: str) -> SystemRelation | None:
    """The system relation with a stored name, in any database."""
    return find_system_relation(*split_name(stored)[1:]) if stored.startswith(SEPARATOR) else None


class _CatalogOids(Mapping[str, int]):
    def __getitem__(self, name: str) -> int:
        return relations_in("pg_catalog")[name].oid

    def __iter__(self) -> Iterator[str]:
        return iter(relations_in("pg_catalog"))

    def __len__(self) -> int:
        return len(relations_in("pg_catalog"))


CATALOGS: Final = _CatalogOids()
"""The OIDs of the relations of pg_catalog, by name."""
