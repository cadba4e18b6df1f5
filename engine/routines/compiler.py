"""The entry points: compile a routine, a trigger function or a DO block, and validate a new routine.

The compiler of PL/pgSQL is imported on first use, because many programs have no such routine.
"""

from collections.abc import Callable
from functools import partial

from exdbsql.engine.query.runtime.routines import register_isolated_compiler
from exdbsql.engine.routines.sql_functions import compile_sql, validate_sql
from exdbsql.engine.routines.sql_isolated import isolated_function
from exdbsql.engine.txn.routine_host import RoutineCall, RoutineFunction, RoutineHost, TriggerCall
from exdbsql.engine.txn.transaction import Transaction
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.routines import Routine


def compile_routine(
    call: RoutineCall | TriggerCall, host: RoutineHost, setting: Callable[[str], str] | None = None
) -> RoutineFunction:
    """Compile a routine for the types of one call, or for one trigger. `setting` returns a setting of the session."""
    if isinstance(call, RoutineCall) and call.routine.language == "sql":
        return compile_sql(call, host)
    from exdbsql.engine.routines import plpgsql

    if isinstance(call, TriggerCall):
        return plpgsql.compile_trigger(call, host, setting)
    return plpgsql.compile_routine(call, host, setting)


register_isolated_compiler(partial(isolated_function, compile_routine))


def compile_block(body: str, host: RoutineHost, setting: Callable[[str], str]) -> Callable[[Transaction], object]:
    """Compile the body of DO."""
    from exdbsql.engine.routines import plpgsql

    return plpgsql.compile_block(body, host, setting)


def validate_routine(routine: Routine, names: Names, statement: str = "") -> None:
    """Raise the errors that PostgreSQL finds in a body at CREATE. Positions refer to `statement`."""
    if routine.language == "sql":
        validate_sql(routine, names, statement)
        return
    from exdbsql.engine.routines import plpgsql

    plpgsql.validate_routine(routine, names, statement)
