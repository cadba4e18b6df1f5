"""The defaults that depend on the kind of client or node. The settings' own defaults are those of the native driver."""

from typing import Final

from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED

SITE_DEFAULTS: Final = {"read_consistency": "local", "sequence_allocation": "blocks"}
"""A site holds no read lease and works offline, so its statements must not ask the hub."""


def postgresql_defaults(*, hub_only: bool) -> dict[str, str]:
    """The defaults of PostgreSQL's clients, the shell and the SQLAlchemy dialect."""
    return {
        "default_transaction_isolation": READ_COMMITTED,
        "read_consistency": "local" if hub_only else "current",
        "row_locks": "wait",
        "sequence_allocation": "ordered",
    }
