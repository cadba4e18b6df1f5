"""Resolves the isolation level and access mode of the next transaction.

BEGIN and SET TRANSACTION override the session default. SET SESSION CHARACTERISTICS and
``default_transaction_isolation`` set that default, which is initially REPEATABLE READ.
"""

from collections.abc import Callable
from typing import Final

from exdbsql.commands.configuration.setting_definitions import check_mode
from exdbsql.commands.configuration.settings import Settings
from exdbsql.commands.syntax.control import Modes
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED

UNSPECIFIED: Final = Modes()


class TransactionModes:
    """The effective modes of a session, cached because every transaction reads them.

    Attributes:
        isolation: the level of the current or next transaction.
        isolation_name: the level as requested. READ UNCOMMITTED behaves as READ COMMITTED.
        read_only: whether writes are rejected.
        chosen: the modes specified for this transaction only.
        waits: whether the transaction uses waiting locks. READ COMMITTED always does, and the other levels do with
            ``row_locks = wait``.
        checks_statements: whether a statement has work before its snapshot. An error also sets it.
    """

    __slots__ = (
        "_choose_lock_mode",
        "_in_cluster",
        "_settings",
        "checks_statements",
        "chosen",
        "isolation",
        "isolation_name",
        "read_only",
        "waits",
    )

    def __init__(self, settings: Settings, choose_lock_mode: Callable[[bool], None], *, in_cluster: bool) -> None:
        self._settings, self._choose_lock_mode = settings, choose_lock_mode
        self._in_cluster = in_cluster
        self.chosen = UNSPECIFIED
        self.isolation = self.isolation_name = ""
        self.read_only = self.waits = False
        self.refresh()

    def choose(self, modes: Modes) -> None:
        """Set the modes of the current or next transaction.

        Raises:
            ProgrammingError: the isolation level is unknown (22023).
        """
        if modes.isolation is not None:
            check_mode("transaction_isolation", modes.isolation)
        self.chosen = Modes(
            self.chosen.isolation if modes.isolation is None else modes.isolation,
            self.chosen.read_only if modes.read_only is None else modes.read_only,
            self.chosen.deferrable if modes.deferrable is None else modes.deferrable,
        )
        self.refresh()

    def choose_for_session(self, modes: Modes, *, in_transaction: bool) -> None:
        """Set the session's default modes. With `in_transaction`, a rollback undoes the change.

        Raises:
            ProgrammingError: the isolation level is unknown (22023).
        """
        if modes.isolation is not None:
            self._settings.set("default_transaction_isolation", modes.isolation, in_transaction=in_transaction)
        if modes.read_only is not None:
            value = "on" if modes.read_only else "off"
            self._settings.set("default_transaction_read_only", value, in_transaction=in_transaction)
        if modes.deferrable is not None:
            value = "on" if modes.deferrable else "off"
            self._settings.set("default_transaction_deferrable", value, in_transaction=in_transaction)

    def shown(self, name: str) -> str:
        """The value of `transaction_isolation`, `transaction_read_only` or `transaction_deferrable`."""
        if name == "transaction_isolation":
            return self.isolation_name
        if name == "transaction_read_only" and self._settings.is_standby():
            return "on"  # clients look for a primary with it; `read_only` decides about writes
        is_on = self.read_only if name == "transaction_read_only" else self.chosen.deferrable
        return self._settings.get(f"default_{name}") if is_on is None else "on" if is_on else "off"

    def of_setting(self, name: str, value: str | None) -> Modes:
        """The modes that a value of one of those settings selects. None selects the session's default."""
        value = self._settings.get(f"default_{name}") if value is None else check_mode(name, value)
        if name == "transaction_isolation":
            return Modes(value)
        return Modes(read_only=value == "on") if name == "transaction_read_only" else Modes(deferrable=value == "on")

    def forget(self) -> None:
        """Return to the session's defaults at the end of a transaction."""
        self.chosen = UNSPECIFIED
        self.refresh()

    def refresh(self) -> None:
        """Combine the chosen modes with the session's defaults."""
        chosen = self.chosen
        self.isolation_name = name = chosen.isolation or self._settings.get("default_transaction_isolation")
        self.isolation = READ_COMMITTED if name == "read uncommitted" else name
        default = self._settings.get("default_transaction_read_only") == "on"
        self.read_only = default if chosen.read_only is None else chosen.read_only
        self.choose_steps()

    def choose_steps(self) -> None:
        """Decide which steps of the pipeline the next statements need."""
        waits = self.isolation == READ_COMMITTED or self._settings.get("row_locks") == "wait"
        if waits != self.waits:
            self._choose_lock_mode(waits)
            self.waits = waits
        self.checks_statements = waits or self.read_only or self._in_cluster
