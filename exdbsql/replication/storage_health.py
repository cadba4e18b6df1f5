"""Translates the condition of a database's files into a state of health."""

from exdbsql.cluster.core.health_states import DAMAGED, FULL, HEALTHY
from exdbsql.engine.database import Database as Engine


def storage_state(engine: Engine) -> str:
    """Return HEALTHY, FULL or DAMAGED."""
    return DAMAGED if engine.disk.damage or engine.unreadable else FULL if engine.disk.shortage else HEALTHY
