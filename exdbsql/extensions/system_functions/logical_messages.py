"""``pg_logical_emit_message``. It needs no privilege, as in PostgreSQL."""

from typing import Any

from exdbsql.schema.errors import NotSupportedError


def pg_logical_emit_message(
    transaction: Any, is_transactional: bool, prefix: str, content: str | bytes, flushes: bool = False
) -> Any:
    """A message outside a transaction is always flushed, so `flushes` changes nothing."""
    settings = transaction and transaction.given_values.settings
    if settings is None or settings.activity is None:
        raise NotSupportedError("logical messages are not available in this context")
    data = content.encode() if isinstance(content, str) else content
    return settings.activity.slots.emit(transaction, is_transactional, prefix, data)
