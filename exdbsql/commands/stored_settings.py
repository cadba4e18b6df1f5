"""Checks the settings that ALTER ROLE and ALTER DATABASE store."""

from exdbsql.commands.configuration.setting_definitions import find_setting
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.context import CommandSession
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.model.statements.access_actions import ConfigureRole
from exdbsql.schema.model.statements.ddl_statements import AlterDatabase
from exdbsql.schema.structures.copies import replace


def with_checked_setting[Change: (ConfigureRole, AlterDatabase)](session: CommandSession, change: Change) -> Change:
    """The statement in which FROM CURRENT has its value. It raises the errors of SET."""
    if (name := change.setting) is None:
        return change
    if name in ("role", "session_authorization") and (isinstance(change, AlterDatabase) or change.for_all):
        raise NotSupportedError(f"{name} as a setting of a database or of all roles is not supported")
    if find_setting(name).is_privileged:
        session.require_superuser(f"set {name}")
    value = session.settings.get(name) if change.from_current else change.value
    Settings().set(name, value)
    return replace(change, value=value)
