"""Translates the condition of a database's files into a state of health."""

from exdbsql.cluster.core.health_states import DAMAGED, FULL, HEALTHY
from exdbsql.engine.database import Database as Engine


def storage_state(engine: Engine) -> str:
    """Return HEALTHY, FULL or DAMAGED."""
    if engine.disk.damage or engine.health.unreadable or has_failing_storage(engine):
        return DAMAGED
    return FULL if engine.disk.shortage else HEALTHY


def has_failing_storage(engine: Engine) -> bool:
    """Whether file operations fail, or the database has stopped. It is then not ready, even as the only node."""
    return engine.disk.damaged_files.is_failing or engine.health.failure is not None


def repairs_itself(engine: Engine) -> bool:
    """Whether a copy or a checkpoint is about to replace each damaged file."""
    disk = engine.disk
    left = set(disk.damaged_files.paths) - disk.damaged_files.awaiting_checkpoint
    if left and disk.is_open and not disk.damaged_files.has_copy_failed:
        left -= set(disk.rocks.damaged_paths())
    return not (left or engine.health.unreadable)
