"""Passes the functions for replication slots to :class:`~exdbsql.streaming.slots.SessionSlots`."""

from typing import Any

from exdbsql.schema.errors import NotSupportedError


def call_slots(method: str, fixed: tuple[bool, ...], transaction: Any, *values: Any) -> Any:
    """Call a method once, even if the node runs the statement again."""
    settings = transaction and transaction.given_values.settings
    if settings is None or settings.activity is None:
        raise NotSupportedError("replication slots are not available in this context")
    slots = settings.activity.slots
    slots.require_attribute()
    return slots.session.coordination.call(transaction, "run_once", getattr(slots, method), *fixed, *values)
