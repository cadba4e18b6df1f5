"""Decides which objects the role of a source sees."""

from typing import Final

from exdbsql.engine.query.catalog.source import CatalogSource
from exdbsql.schema.model.objects.access import PRIVILEGES, ObjectKey

EXCEPT_SELECT: Final = tuple(one for one in PRIVILEGES["table"] if one != "SELECT")


def key_of(source: CatalogSource, name: str) -> ObjectKey:
    """The key of a relation or type."""
    known = source.dictionary
    if name in known.tables:
        return ObjectKey("table", name)
    return ObjectKey("view" if name in known.views else "sequence" if name in known.sequences else "type", name)


def owns(source: CatalogSource, target: str | ObjectKey) -> bool:
    """Whether the role has the rights of an object's owner. A relation or type may be given by its stored name."""
    return source.access.owns(source.role, key_of(source, target) if isinstance(target, str) else target)


def sees(source: CatalogSource, target: str | ObjectKey, privileges: tuple[str, ...] = (), *columns: str) -> bool:
    """Whether the role `owns` an object or has one of the privileges. By default, any counts, on any column."""
    key = key_of(source, target) if isinstance(target, str) else target
    return owns(source, key) or source.access.allows(
        source.role, key, *(privileges or PRIVILEGES[key.kind]), columns=columns
    )


def is_enabled(source: CatalogSource, role: str) -> bool:
    """Whether the role of the source has the privileges of another."""
    access, database = source.access, source.names.path.database
    return role in access.roles and access.is_member(source.role, role, inherited=True, database=database)
