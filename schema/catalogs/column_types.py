"""The types of the columns of system relations, by ``pg_type.typname``."""

from functools import cache
from typing import Final

from exdbsql.schema.types.catalog_types import INT2VECTOR, OIDVECTOR, CatalogType
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import TEXT, SqlType, array_of
from exdbsql.schema.types.standard_domains import STANDARD_DOMAINS

_REPRESENTED: Final = {
    "int2vector": INT2VECTOR,
    "oidvector": OIDVECTOR,
    **STANDARD_DOMAINS,
    "anyarray": CatalogType("anyarray", 2277, array_of(TEXT)),
    "pg_statistic[]": array_of(TEXT),
}
"""The types whose values are those of another type."""


@cache
def column_type(name: str) -> SqlType:
    """The type for a name in a declaration."""
    if name in _REPRESENTED:
        return _REPRESENTED[name]
    if name.endswith("[]"):
        return array_of(column_type(name.removesuffix("[]")))
    found = TYPES.by_short_name[name]
    return SqlType(found.name) if found.conversions else CatalogType(name, found.oid, TEXT)
