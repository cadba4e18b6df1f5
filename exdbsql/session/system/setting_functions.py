"""Implements ``current_setting``, ``set_config`` and ``pg_settings`` for a session."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial

from exdbsql.commands.configuration.setting_definitions import OF_TRANSACTION, find_setting, shown_name
from exdbsql.commands.configuration.setting_types import number_text
from exdbsql.commands.configuration.settings import Settings
from exdbsql.engine.query.functions.preset_settings import SETTINGS as PRESET
from exdbsql.schema.threads.preemption import blocking
from exdbsql.session.system.activity import Activity
from exdbsql.session.transactions.transaction_block import TransactionBlock


class SettingFunctions:
    """The :class:`~exdbsql.engine.txn.session_sequences.SessionSettings` of a session."""

    __slots__ = ("_block", "_settings", "activity")

    def __init__(self, settings: Settings, block: TransactionBlock, activity: Activity | None = None) -> None:
        self.activity = activity
        self._settings = settings
        self._block = block

    @property
    def is_restricted(self) -> bool:
        """Whether a security-restricted operation is running."""
        return self._settings.is_restricted

    @property
    def state(self) -> object:
        """A value that equals an earlier one only if the settings and the current role are the same."""
        settings = self._settings
        return settings.current_user, settings.values.session, settings.values.local

    def get(self, name: str) -> str:
        """The value; ProgrammingError 42704 for an unknown name."""
        return self._block.modes.shown(name) if name in OF_TRANSACTION else self._settings.get(name)

    def set(self, name: str, value: str | None, local: bool) -> None:
        """Change the value as part of the running transaction."""
        if name not in OF_TRANSACTION:
            self._block.locks.effects.append(partial(self._settings.go_back, self._settings.values))
            self._settings.set(name, value, local=local, in_transaction=True)
            return
        modes = self._block.modes.of_setting(name, value)
        if not (self._block.autocommitting or self._settings.is_restricted):  # otherwise it would end with the query
            self._block.set_modes(modes)

    def run_as[T](self, role: str, work: Callable[[], T], restricted: bool) -> T:
        """Call `work` as another role. A copy also switches its session, which `activity` asks for privileges."""
        session = self._block.given_values
        if session.settings is not self:
            work = partial(session.run_as, role, work, restricted=restricted)
        return self._settings.run_as(role, work, restricted)

    def describe(self) -> list[dict[str, object]]:
        """The rows of ``pg_settings``, by column name."""
        names = {*dict(self._settings.all()), *OF_TRANSACTION} - {"is_superuser"}
        return [self._describe(name) for name in sorted(names)]

    def _describe(self, name: str) -> dict[str, object]:
        defined = f"default_{name}" if name in OF_TRANSACTION else name
        setting = find_setting(defined)
        values = [self.get(name), setting.default, self._settings.reset_value(defined)]
        if name == "server_version":  # as current_setting gives it
            values = [PRESET[name]] * 3
        value, boot, reset = map(setting.without_unit, values)
        low, high = [number_text(bound, setting.type_name) for bound in setting.bounds or ()] or (None, None)
        is_set = name in self._settings.values.session or name in self._settings.values.local
        return {
            "name": shown_name(name),
            "setting": value,
            "unit": setting.unit,
            "category": setting.category,
            "short_desc": "",
            "context": "superuser" if setting.is_privileged else "user" if setting.check else "internal",
            "vartype": setting.type_name,
            "source": "session" if is_set else "default" if value == boot else "override",
            "min_val": low,
            "max_val": high,
            "enumvals": setting.choices and list(setting.choices),
            "boot_val": boot,
            "reset_val": reset,
            "pending_restart": False,
        }

    def blocking(self) -> AbstractContextManager[None]:
        """A context in which the session's thread does not count towards the limit of the server's pool."""
        return blocking()
