"""The built-in functions that compete with a user's routine of their name, as in PostgreSQL.

The list is frozen. Programs have defined the later functions themselves, so a routine that fits a call hides those.
"""

from pkgutil import get_data

from exdbsql.schema.files.loads import cached_load


@cached_load
def established_names() -> frozenset[str]:
    """The names in established_names.txt."""
    return frozenset((get_data(__package__, "established_names.txt") or b"").decode().split())
