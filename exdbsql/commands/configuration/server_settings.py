"""Reads the settings of ``server_settings.toml`` on first use. Tools read and set them, but none has an effect."""

from collections.abc import Sequence
from dataclasses import replace
from pkgutil import get_data

from exdbsql.commands.configuration.setting_types import MAX_INTEGER, Setting, boolean, enum, integer, only, real, text
from exdbsql.schema.files.loads import cached_load


@cached_load
def server_settings() -> dict[str, Setting]:
    """The settings by name. An entry of the file is a value, or a table with the arguments of `_setting`."""
    import tomllib  # Most programs never use these settings.

    categories = tomllib.loads((get_data(__package__, "server_settings.toml") or b"").decode())
    return {
        name: replace(_setting(**entry) if isinstance(entry, dict) else _setting(entry), category=category)
        for category, entries in categories.items()
        for name, entry in entries.items()
    }


def _setting(
    value: float | str,
    *,
    unit: str | None = None,
    choices: str | None = None,
    set_by: str | None = None,
    bounds: Sequence[int] = (),
    changes_results: bool = False,
    is_secret: bool = False,
) -> Setting:
    """Build a setting.

    Args:
        value: its type is that of the setting.
        choices: the values of an enum, separated by spaces.
        set_by: "user" or "superuser". Without it, SET raises 55P02.
        bounds: the least and the greatest number.
        changes_results: whether another value would do so in PostgreSQL. SET to such a value raises 0A000.
        unit, is_secret: as in `Setting`.
    """
    typed = _typed(value, unit, choices, bounds)
    assert typed.check is not None
    made = replace(typed, default=typed.check("", str(value)), is_privileged=set_by == "superuser", is_secret=is_secret)
    if set_by is None:
        return replace(made, check=None)
    return only(made, reason=f'The only supported value is "{made.default}".') if changes_results else made


def _typed(value: float | str, unit: str | None, choices: str | None, bounds: Sequence[int]) -> Setting:
    if isinstance(value, bool):
        return boolean("")
    if isinstance(value, str):
        return text("") if choices is None else enum("", *choices.split(" "))
    low, high = bounds or (-1, MAX_INTEGER)
    return integer("", low, high, unit) if isinstance(value, int) else real("", low, high, unit)
