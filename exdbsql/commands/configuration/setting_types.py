"""The types of settings: how a value is checked, and how SHOW and ``pg_settings`` display it.

Values are written as in PostgreSQL (https://www.postgresql.org/docs/15/config-setting.html). A setting stores the text
that SHOW displays.
"""

import re
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from math import isfinite
from typing import Final

from exdbsql.schema.errors import NotSupportedError, ProgrammingError, invalid_option
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

Check = Callable[[str, str], str]
"""Takes a setting's name and a value; returns the value as SHOW displays it, or raises 22023 or 0A000."""

MAX_INTEGER: Final = 2**31 - 1

_TIMES: Final = {"d": 86_400 * 10**6, "h": 3600 * 10**6, "min": 60 * 10**6, "s": 10**6, "ms": 1000, "us": 1}
_SIZES: Final = {"TB": 2**40, "GB": 2**30, "MB": 2**20, "kB": 2**10, "B": 1}
_PAGE_BYTES: Final = 8192
_NUMBER: Final = re.compile(
    r"\s*([-+]?)(0[xX][0-9a-fA-F]{1,64}|(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]+)?)\s*([A-Za-z]*)\s*"
)
_TRUTH: Final = {
    "true": "on",
    "yes": "on",
    "on": "on",
    "1": "on",
    "false": "off",
    "no": "off",
    "off": "off",
    "0": "off",
}


@lazy_dataclass(frozen=True)
class Setting:
    """The definition of a setting.

    Attributes:
        check: validates a new value. A setting without one can only be shown.
        type_name: ``bool``, ``integer``, ``real``, ``enum`` or ``string``.
        unit: the unit of a number that is written without one.
        bounds: the least and greatest number, in that unit.
        choices: the values of an enum.
        is_privileged: whether only a superuser may change it.
        is_secret: whether only superusers and pg_read_all_settings may read it.
    """

    default: str
    check: Check | None
    type_name: str = "string"
    unit: str | None = None
    bounds: tuple[float, float] | None = None
    choices: tuple[str, ...] | None = None
    is_privileged: bool = False
    is_secret: bool = False
    category: str = "Client Connection Defaults"

    def without_unit(self, value: str) -> str:
        """A checked value as ``pg_settings`` displays it."""
        return value if self.unit is None else number_text(amount(value, self.unit), self.type_name)


def invalid_value(name: str, value: str, hint: str | None = None) -> ProgrammingError:
    """The error 22023."""
    return invalid_option(f'invalid value for parameter "{name}": "{value}"', hint=hint)


def text(default: str, check: Check = lambda name, value: value) -> Setting:
    """A string."""
    return Setting(default, check)


def boolean(default: str) -> Setting:
    """A Boolean, which may be abbreviated to any unambiguous prefix."""

    def check(name: str, value: str) -> str:
        meanings = {meaning for word, meaning in _TRUTH.items() if word.startswith(value.lower())}
        if len(meanings) != 1:
            raise invalid_option(f'parameter "{name}" requires a Boolean value')
        return meanings.pop()

    return Setting(default, check, "bool")


def enum(default: str, *choices: str, synonyms: Mapping[str, str] | None = None) -> Setting:
    """One of some words. If ``on`` and ``off`` are among them, so are the other spellings of a Boolean."""
    meanings = (
        (_TRUTH if {"on", "off"} <= {*choices} else {})
        | {word.lower(): word for word in choices}
        | dict(synonyms or {})
    )

    def check(name: str, value: str) -> str:
        if value.lower() not in meanings:
            raise invalid_value(name, value, f"Available values: {', '.join(choices)}.")
        return meanings[value.lower()]

    return Setting(default, check, "enum", choices=choices)


def integer(default: str, low: int = 0, high: int = MAX_INTEGER, unit: str | None = None) -> Setting:
    """An integer. A fraction is rounded."""
    return _number(default, "integer", low, high, unit)


def real(default: str, low: float = 0, high: float = sys.float_info.max, unit: str | None = None) -> Setting:
    """A floating-point number."""
    return _number(default, "real", low, high, unit)


def read_only(setting: Setting) -> Setting:
    """The setting without a way to change it."""
    return replace(setting, check=None, category="Preset Options")


def privileged(setting: Setting) -> Setting:
    """The setting for superusers only."""
    return replace(setting, is_privileged=True)


def only(setting: Setting, *others: str, reason: str) -> Setting:
    """The setting, restricted to its default and `others`. Its remaining values raise 0A000."""
    supported = {value.lower(): value for value in (setting.default, *others)}

    def check(name: str, value: str) -> str:
        assert setting.check is not None
        found = supported.get(setting.check(name, value).lower())
        if found is None:
            raise NotSupportedError(f'value "{value}" for parameter "{name}" is not supported', hint=reason)
        return found

    return replace(setting, check=check)


def number_text(number: float, type_name: str) -> str:
    """A number of an integer or real setting, without a unit."""
    return str(round(number)) if type_name == "integer" else f"{number:g}"


@text_cache(64)
def amount(value: str, unit: str) -> float:
    """The number of units in a checked value."""
    return _read_number("", value, unit, reads_octal=False)


def _number(default: str, type_name: str, low: float, high: float, unit: str | None) -> Setting:
    def check(name: str, value: str) -> str:
        number = _read_number(name, value, unit, reads_octal=type_name == "integer")
        if type_name == "integer":
            number = round(number)
        if not low <= number <= high:
            given, least, most = (number_text(one, type_name) for one in (number, low, high))
            raise invalid_option(
                f'{given}{f" {unit}" if unit else ""} is outside the valid range for parameter "{name}"'
                f" ({least} .. {most})",
                hint=_unit_hint(unit),
            )
        return _in_largest_unit(number, type_name, unit) if unit and number > 0 else number_text(number, type_name)

    return Setting(default, check, type_name, unit, (low, high))


def _units(unit: str) -> tuple[Mapping[str, int], int]:
    """The sizes of the units that convert to `unit`, largest first, and its own size."""
    return (_TIMES, _TIMES[unit]) if unit in _TIMES else (_SIZES, _SIZES.get(unit, _PAGE_BYTES))


def _unit_hint(unit: str | None) -> str | None:
    return unit and f"Valid units are {', '.join(reversed(list(_units(unit)[0])))}."


def _read_number(name: str, value: str, unit: str | None, *, reads_octal: bool) -> float:
    found = _NUMBER.fullmatch(value)
    if found is None:
        raise invalid_value(name, value, _unit_hint(unit))
    sign, digits, suffix = found.groups()
    base = 16 if digits[:2] in ("0x", "0X") else 8 if reads_octal and digits[0] == "0" and digits.isdigit() else 10
    try:
        number = float(sign + digits if base == 10 else int(sign + digits, base))
    except ValueError, OverflowError:
        raise invalid_value(name, value) from None
    sizes, own = ({}, 1) if unit is None else _units(unit)
    if suffix and suffix not in sizes:
        raise invalid_value(name, value, _unit_hint(unit))
    if not isfinite(number * sizes.get(suffix, 1)):
        raise invalid_value(name, value)
    if not suffix:
        return number
    step = next((size for size in sizes.values() if size < sizes[suffix]), None)  # a fraction rounds to the next unit
    total = number * sizes[suffix]
    return (total if step is None else round(total / step) * step) / own


def _in_largest_unit(number: float, type_name: str, unit: str) -> str:
    sizes, own = _units(unit)
    total = number * own
    name = next((name for name, size in sizes.items() if total % size == 0), list(sizes)[-1])
    return number_text(total / sizes[name], type_name) + name
