"""The trigger functions that need no CREATE FUNCTION."""

from typing import Final

from exdbsql.engine.mvcc.base.versions import Row
from exdbsql.engine.txn.routine_host import TriggerCall, TriggerFunction
from exdbsql.schema.errors import OperationalError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.triggers import BUILT_IN_TRIGGER_FUNCTIONS
from exdbsql.schema.sqlstate import UNDEFINED_FUNCTION

_PROTOCOL_VIOLATED: Final = "39P01"


def _suppress_redundant_updates(call: TriggerCall) -> TriggerFunction:
    for holds, when in (
        (call.event == "UPDATE", "on update"),
        (call.trigger.timing == "BEFORE", "before update"),
        (call.trigger.for_each_row, "for each row"),
    ):
        if not holds:
            raise OperationalError(f"{call.trigger.function}: must be called {when}", sqlstate=_PROTOCOL_VIOLATED)
    formats = [kind.format for _, kind in call.row_type.attributes or ()]

    def is_same(old: Row, new: Row) -> bool:
        """Equal values can differ, as 1.0 and 1.00 do."""
        return all(
            a is b or (a is not None and b is not None and text(a) == text(b))
            for a, b, text in zip(old, new, formats, strict=True)
        )

    return lambda txn, old, new: None if old and new and is_same(old, new) else new


def built_in_function(call: TriggerCall) -> TriggerFunction:
    """Make the function of a trigger that names one of `BUILT_IN_TRIGGER_FUNCTIONS`."""
    name = call.trigger.function
    if name not in BUILT_IN_TRIGGER_FUNCTIONS:  # Another session may drop the function of a temporary trigger.
        raise ProgrammingError(f"function {bare_name(name)}() does not exist", sqlstate=UNDEFINED_FUNCTION)
    folder = BUILT_IN_TRIGGER_FUNCTIONS[name]
    return folder.load("triggers", "TRIGGER_FUNCTIONS")[name](call) if folder else _suppress_redundant_updates(call)
