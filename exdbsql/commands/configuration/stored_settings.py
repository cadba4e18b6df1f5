"""Checks the settings that ALTER ROLE and ALTER DATABASE store."""

from exdbsql.commands.configuration.setting_definitions import find_setting
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.context import CommandSession


def check_stored_setting(session: CommandSession, name: str, value: str | None) -> None:
    """Raise the errors of SET."""
    if find_setting(name).is_privileged:
        session.require_superuser(f"set {name}")
    Settings().set(name, value)
