"""The trigger functions that keep a tsvector column current (PostgreSQL's manual, section 12.4.3)."""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.txn.routine_host import TriggerCall, TriggerFunction
from exdbsql.extensions.text_search.configurations import Configuration
from exdbsql.extensions.text_search.documents import texts_to_tsvector
from exdbsql.extensions.text_search.user_objects import defined
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, OperationalError, ProgrammingError, invalid_argument
from exdbsql.schema.types.sql_types import NAME

_PROTOCOL_VIOLATED: Final = "39P01"


def _position(call: TriggerCall, name: str, type_name: str) -> int:
    for at, (column, kind) in enumerate(call.row_type.attributes or ()):
        if column == name:
            if (kind.is_text and kind != NAME) if type_name == "text" else kind.name == type_name:
                return at
            raise ProgrammingError(f'column "{name}" is not of {type_name} type', sqlstate=sqlstate.DATATYPE_MISMATCH)
    raise ProgrammingError(f'{type_name} column "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_COLUMN)


def _update_vector(call: TriggerCall, *, by_column: bool) -> TriggerFunction:
    trigger = call.trigger
    if not trigger.for_each_row or trigger.timing != "BEFORE" or call.event == "DELETE" or len(trigger.arguments) < 3:
        raise OperationalError(
            f"{trigger.function} must be fired BEFORE INSERT OR UPDATE for each row, with a tsvector column, "
            "a configuration and text columns as its arguments",
            sqlstate=_PROTOCOL_VIOLATED,
        )
    target, source, *columns = trigger.arguments
    at = _position(call, target, "tsvector")
    chosen = _position(call, source, "regconfig") if by_column else None
    if not (by_column or "." in source):
        raise invalid_argument(f'text search configuration name "{source}" must be schema-qualified')
    texts = [_position(call, column, "text") for column in columns]
    is_needed = call.event == "INSERT" or not call.updated.isdisjoint(columns)

    def update(txn: Any, old: Row | None, new: Row | None) -> Row | None:
        assert new is not None
        if (configuration := Configuration.find(source) if chosen is None else new[chosen]) is None:
            message = f'configuration column "{source}" must not be null'
            raise DataError(message, sqlstate=sqlstate.NULL_VALUE_NOT_ALLOWED)
        if not is_needed:
            return new
        vector = texts_to_tsvector(defined(configuration), (new[i] or "" for i in texts), separate=False)
        return (*new[:at], vector, *new[at + 1 :])

    return update


TRIGGER_FUNCTIONS: Final[dict[str, Callable[[TriggerCall], TriggerFunction]]] = {
    "tsvector_update_trigger": partial(_update_vector, by_column=False),
    "tsvector_update_trigger_column": partial(_update_vector, by_column=True),
}
