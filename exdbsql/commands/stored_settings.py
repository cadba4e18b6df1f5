"""Checks the settings that ALTER ROLE and ALTER DATABASE store."""

from exdbsql.cluster.features import LEVEL_3_DDL
from exdbsql.commands.configuration.server_settings import server_settings
from exdbsql.commands.configuration.setting_definitions import find_setting
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.context import CommandSession


def check_stored_setting(session: CommandSession, name: str, value: str | None) -> None:
    """Raise the errors of SET."""
    if find_setting(name).is_privileged:
        session.require_superuser(f"set {name}")
    Settings().set(name, value)
    if value is not None and name in server_settings():  # An older node would refuse the logins.
        session.database.require_level(LEVEL_3_DDL, f"storing the setting {name}")
