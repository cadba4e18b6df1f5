"""Lets a voter notice that an exchange with a site may have another result (cluster/exchange/idle_runs.py)."""

from exdbsql.engine.database import Database as Engine


def table_versions(engine: Engine) -> list[object]:
    """The last change and the knowledge of each table. It takes no lock, so a change in progress shows in a later call."""
    stores = list(engine.tables_by_id.values())
    return [(one.changed_at, None if one.distributed is None else one.distributed.knowledge) for one in stores]
