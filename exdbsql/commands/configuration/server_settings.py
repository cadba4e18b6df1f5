"""Reads the settings of ``server_settings.toml`` on first use. They describe the server to PostgreSQL's tools."""

from collections.abc import Sequence
from dataclasses import replace
from pkgutil import get_data
from typing import Final

from exdbsql.commands.configuration.setting_types import MAX_INTEGER, Setting, boolean, enum, integer, only, real, text
from exdbsql.schema.files.loads import cached_load

_LOGGING: Final = " To log statements, set log_min_duration_statement; 0 logs all."


@cached_load
def server_settings() -> dict[str, Setting]:
    """The settings by name. An entry of the file is a value, or a table with the arguments of `_setting`."""
    import tomllib  # Most programs never use these settings.

    categories = tomllib.loads((get_data(__package__, "server_settings.toml") or b"").decode())
    return {
        name: replace(
            _setting(**entry, remedy=_LOGGING if name.startswith("log_") else "")
            if isinstance(entry, dict)
            else _setting(entry),
            category=category,
        )
        for category, entries in categories.items()
        for name, entry in entries.items()
    }


def _setting(
    value: float | str,
    *,
    remedy: str = "",
    unit: str | None = None,
    choices: str | None = None,
    set_by: str | None = None,
    bounds: Sequence[int] = (),
    also: str = "",
    is_free: bool = False,
    is_secret: bool = False,
) -> Setting:
    """Build a setting.

    Args:
        value: its type is that of the setting.
        remedy: ends the hint for a refused value.
        choices: the values of an enum, separated by spaces.
        set_by: "user" or "superuser". Without it, SET raises 55P02.
        bounds: the least and the greatest number.
        also: other values that describe exdbsql too, separated by spaces. SET to any further value raises 0A000.
        is_free: whether SET accepts every value, because the setting is honoured or only tunes PostgreSQL.
        unit, is_secret: as in `Setting`.
    """
    typed = _typed(value, unit, choices, bounds)
    assert typed.check is not None
    made = replace(typed, default=typed.check("", str(value)), is_privileged=set_by == "superuser", is_secret=is_secret)
    if set_by is None:
        return replace(made, check=None)
    return (
        made
        if is_free
        else only(made, *also.split(), reason=f'exdbsql always behaves as with "{made.default}".{remedy}')
    )


def _typed(value: float | str, unit: str | None, choices: str | None, bounds: Sequence[int]) -> Setting:
    if isinstance(value, bool):
        return boolean("")
    if isinstance(value, str):
        return text("") if choices is None else enum("", *choices.split(" "))
    low, high = bounds or (-1, MAX_INTEGER)
    return integer("", low, high, unit) if isinstance(value, int) else real("", low, high, unit)
