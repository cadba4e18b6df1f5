"""The functions that tell an event trigger what its command has done."""

from typing import Any

from exdbsql.extensions.system_functions.queries import Rows
from exdbsql.schema.errors import OperationalError


def _event(transaction: Any, function: str, *events: str) -> Any:
    host = transaction and transaction.given_values.host
    if not (host and host.ddl_event and (not events or host.ddl_event.name in events)):
        trigger = f"an event trigger{''.join(f' on {one}' for one in events)}"
        raise OperationalError(f"only {trigger} can call {function}()", sqlstate="39P03")
    return host.ddl_event


def pg_event_trigger_ddl_commands(transaction: Any) -> Rows:
    """The objects that the command has created or altered."""
    command = _event(transaction, "pg_event_trigger_ddl_commands").command
    return list(command.commands) if command else []


def pg_event_trigger_dropped_objects(transaction: Any) -> Rows:
    """The objects that the command has dropped."""
    return list(_event(transaction, "pg_event_trigger_dropped_objects", "sql_drop").command.dropped_objects)
