"""The built-in functions that compete with a user's routine of their name, as in PostgreSQL.

The list is frozen. Programs have defined the later functions themselves, so a routine that fits a call hides those.
"""

from pkgutil import get_data
from typing import Final

from exdbsql.schema.files.loads import cached_load

_BEYOND_POSTGRESQL: Final = ("_pg_", "exdb", "json", "merge_action", "pg_restore_", "uuid")
"""The prefixes of the later names that PostgreSQL 15 lacks in pg_catalog."""


@cached_load
def established_names() -> frozenset[str]:
    """The names in established_names.txt."""
    return frozenset((get_data(__package__, "established_names.txt") or b"").decode().split())


def competes_in_postgresql(name: str) -> bool:
    """Whether the built-in functions of a name compete with routines in PostgreSQL 15."""
    return name in established_names() or not name.startswith(_BEYOND_POSTGRESQL)
