"""Refuses the statements that would change a system relation."""

from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.errors import NotSupportedError


def refuse_system_relation(stored: str, action: str) -> None:
    """Raise 0A000 if a stored name is that of a system relation."""
    if (found := stored_system_relation(stored)) is not None:
        raise NotSupportedError(f'{action} the system {found.kind} "{found.name}" is not supported')
