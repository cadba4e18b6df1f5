"""The parts of DDL on routines and triggers that need the session: settings, and the checks of bodies and conditions.

Only the origin of a statement runs them.
"""

from dataclasses import replace

from exdbsql.commands.context import CommandSession
from exdbsql.commands.setting_definitions import find_setting
from exdbsql.commands.statement_cache import DdlText
from exdbsql.engine.query.definitions.routine_resolution import check_defaults
from exdbsql.schema.changes.routine_entries import current
from exdbsql.schema.changes.routine_rules import completed
from exdbsql.schema.errors import Error
from exdbsql.schema.model.ddl_statements import AlterRoutine, CreateRoutine, SettingChange


def with_session_settings(session: CommandSession, ddl: DdlText) -> DdlText:
    """The statement with checked SET clauses, in which FROM CURRENT has its value."""
    statement = ddl.statement
    if not isinstance(statement, CreateRoutine | AlterRoutine) or not statement.settings:
        return ddl
    return DdlText(ddl.text, replace(statement, settings=tuple(_checked(session, one) for one in statement.settings)))


def _checked(session: CommandSession, change: SettingChange) -> SettingChange:
    name, value, from_current = change
    if name is None:
        return change
    if find_setting(name).is_privileged:
        session.require_superuser(f"set {name}")
    if from_current:
        return SettingChange(name, session.settings.get(name))
    session.settings.copy().set(name, value)
    return change


def check_code(session: CommandSession, ddl: DdlText) -> None:
    """Raise the errors in the defaults and the body of a new routine."""
    statement = ddl.statement
    if not isinstance(statement, CreateRoutine) or statement.routine.aggregation is not None:
        return
    made = session.dictionary.with_ddl(statement)
    routine = current(made, completed(statement.routine, made))
    assert routine is not None
    try:
        check_defaults(routine, made)
    except Error as error:
        error.position = error.statement = None
        raise
