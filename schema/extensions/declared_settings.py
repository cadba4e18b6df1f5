"""The settings that a folder of :mod:`exdbsql.extensions` lists in its manifest.

Functions and index searches read the value at each execution, so sessions with different values share a plan.
"""

from collections.abc import Callable
from typing import Any

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass


@lazy_dataclass(frozen=True)
class DeclaredSetting:
    """A setting of a session. Code reads it at each execution, so a cached plan follows its changes.

    Attributes:
        default: an int, a float or a str. It gives the setting its type.
        bounds: the least and greatest value of a number.
        choices: the allowed values of a string, if it is an enum.
        check: returns a new string as SHOW displays it, or raises 22023.
    """

    name: str
    default: int | float | str
    bounds: tuple[float, float] = (0, 0)
    choices: tuple[str, ...] = ()
    check: Callable[[str], str] | None = None

    def value(self, transaction: Any) -> Any:
        """The value in the session of a transaction, or the default without one."""
        settings = None if transaction is None else transaction.given_values.settings
        return self.default if settings is None else type(self.default)(settings.get(self.name))
