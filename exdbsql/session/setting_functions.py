"""Implements ``current_setting`` and ``set_config`` for a session."""

from typing import TYPE_CHECKING

from exdbsql.commands.settings import Settings

if TYPE_CHECKING:
    from exdbsql.session.transaction_modes import TransactionModes


class SettingFunctions:
    """The :class:`~exdbsql.engine.txn.session_sequences.SessionSettings` of a session."""

    __slots__ = ("_modes", "_settings")

    def __init__(self, settings: Settings, modes: "TransactionModes") -> None:
        self._settings = settings
        self._modes = modes

    def get(self, name: str) -> str:
        """The value; ProgrammingError 42704 for an unknown name."""
        if name == "transaction_isolation":
            return self._modes.isolation
        if name == "transaction_read_only":
            return "on" if self._modes.read_only else "off"
        return self._settings.get(name)

    def set(self, name: str, value: str | None, local: bool) -> None:
        """Change the value as part of the running transaction."""
        self._settings.set(name, value, local=local, in_transaction=True)

    def copy(self) -> "SettingFunctions":
        """The current values, independent of the session."""
        return SettingFunctions(self._settings.copy(), self._modes)
