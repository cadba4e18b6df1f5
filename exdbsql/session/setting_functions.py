"""Implements ``current_setting``, ``set_config`` and ``pg_settings`` for a session."""

import re
from contextlib import AbstractContextManager
from typing import TYPE_CHECKING, Final

from exdbsql.commands.setting_definitions import LOG_DURATION, SETTINGS, kilobytes, milliseconds, setting_unit
from exdbsql.commands.settings import Settings
from exdbsql.common.workers import blocking
from exdbsql.engine.query.catalog.relations import SETTINGS as PRESET

if TYPE_CHECKING:
    from exdbsql.session.activity import Activity
    from exdbsql.session.transaction_modes import TransactionModes

_NAMES: Final = {name.lower(): name for name in ("DateStyle", "IntervalStyle", "TimeZone")}
_TYPES: Final = {"bool": "on|off", "integer": r"\d+", "real": r"\d+\.\d+"}
_OF_TRANSACTION: Final = ("transaction_isolation", "transaction_read_only")


class SettingFunctions:
    """The :class:`~exdbsql.engine.txn.session_sequences.SessionSettings` of a session."""

    __slots__ = ("_modes", "_settings", "activity")

    def __init__(self, settings: Settings, modes: "TransactionModes", activity: "Activity | None" = None) -> None:
        self.activity = activity
        self._settings = settings
        self._modes = modes

    def get(self, name: str) -> str:
        """The value; ProgrammingError 42704 for an unknown name."""
        if name == "transaction_isolation":
            return self._modes.isolation_name
        if name == "transaction_read_only":
            return "on" if self._modes.read_only else "off"
        return self._settings.get(name)

    def set(self, name: str, value: str | None, local: bool) -> None:
        """Change the value as part of the running transaction."""
        self._settings.set(name, value, local=local, in_transaction=True)

    def describe(self) -> list[dict[str, object]]:
        """The rows of ``pg_settings``, by column name."""
        return [self._describe(name) for name in sorted({*SETTINGS, *_OF_TRANSACTION} - {"is_superuser"})]

    def _describe(self, name: str) -> dict[str, object]:
        defined = f"default_{name}" if name in _OF_TRANSACTION else name
        setting, unit = SETTINGS[defined], setting_unit(defined)
        values = [self.get(name), setting.default, self._settings.reset_value(defined)]
        if name == "server_version":  # as current_setting gives it
            values = [PRESET[name]] * 3
        if unit is not None:
            values = [str(milliseconds(value) if unit == "ms" else kilobytes(value)) for value in values]
        value, boot, reset = values
        is_set = name in self._settings.values.session or name in self._settings.values.local
        return {
            "name": _NAMES.get(name, name),
            "setting": value,
            "unit": unit,
            "category": "Client Connection Defaults" if setting.check else "Preset Options",
            "short_desc": "",
            "context": "superuser" if name == LOG_DURATION else "user" if setting.check else "internal",
            "vartype": next(
                (
                    kind
                    for kind, form in _TYPES.items()
                    if re.fullmatch(form, setting.default) or (unit and kind == "integer")
                ),
                "string",
            ),
            "source": "session" if is_set else "default" if value == boot else "override",
            "boot_val": boot,
            "reset_val": reset,
            "pending_restart": False,
        }

    def blocking(self) -> AbstractContextManager[None]:
        """A context in which the session's thread does not count towards the limit of the server's pool."""
        return blocking()

    def copy(self) -> "SettingFunctions":
        """The current values, independent of the session."""
        return SettingFunctions(self._settings.copy(), self._modes, self.activity)
