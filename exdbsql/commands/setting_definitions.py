"""The settings of a session: names, defaults and allowed values.

Names are PostgreSQL's where it has one (https://www.postgresql.org/docs/current/runtime-config-client.html). A value is
accepted if it is honoured or cannot change a result. Any other value is refused.
"""

import difflib
import re
from collections.abc import Callable
from dataclasses import dataclass
from importlib.metadata import version
from typing import Final

from exdbsql.commands.control import READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE
from exdbsql.schema import sqlstate as states
from exdbsql.schema.base.encodings import python_encoding
from exdbsql.schema.base.identifiers import quote_names
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.model.search_path import split_identifiers
from exdbsql.schema.values.session_zone import parse_zone

SERVER_VERSION = version("exdbsql")

LOG_DURATION: Final = "log_min_duration_statement"
"""Only a superuser may change this setting."""

MESSAGE_LEVELS: Final = (
    "debug5",
    "debug4",
    "debug3",
    "debug2",
    "debug1",
    "debug",
    "log",
    "info",
    "notice",
    "warning",
    "error",
)

Check = Callable[[str, str], str]
"""Takes a setting's name and a value; returns the value as SHOW displays it, or raises 22023 or 0A000."""


def _bad_value(name: str, value: str, right: str) -> ProgrammingError:
    return ProgrammingError(
        f'invalid value for parameter "{name}": "{value}"', sqlstate=states.INVALID_PARAMETER_VALUE, hint=right
    )


def _unsupported(name: str, value: str, reason: str) -> NotSupportedError:
    return NotSupportedError(f'value "{value}" for parameter "{name}" is not supported', hint=reason)


def _text(name: str, value: str) -> str:
    return value


def _boolean(name: str, value: str) -> str:
    word = value.lower()
    if word in ("on", "true", "yes", "1", "t", "y"):
        return "on"
    if word in ("off", "false", "no", "0", "f", "n"):
        return "off"
    raise _bad_value(name, value, "on or off")


def _time_zone(name: str, value: str) -> str:
    return "UTC" if value in ("0", "+00", "+00:00") else parse_zone(value)[0]


def _quantity(name: str, value: str, units: dict[str, float]) -> int:
    """A number with a unit, in the setting's own unit; the first of `units` is that.

    Raises:
        ProgrammingError: 22023.
    """
    match = re.fullmatch(r"\s*(\d+(?:\.\d+)?)\s*([A-Za-z]*)\s*", value)
    factor = None if match is None else units.get(match[2] or next(iter(units)))
    number = -1 if match is None or factor is None else round(float(match[1]) * factor)
    if not 0 <= number < 2**31:
        raise _bad_value(name, value, f"a number up to {2**31 - 1}, or one with a unit: {', '.join(units)}")
    return number


def _quantity_text(number: int, units: dict[str, float]) -> str:
    """In the largest unit that it is a whole number of, as PostgreSQL shows it."""
    for unit, factor in sorted(units.items(), key=lambda item: -item[1]):
        if number and number % factor == 0:
            return f"{round(number / factor)}{unit}"
    return str(number)


def _one_of(*words: str, **synonyms: str) -> Check:
    def check(name: str, value: str) -> str:
        value = synonyms.get(value.lower(), value)
        if value.lower() not in words:
            raise _bad_value(name, value, " or ".join(words))
        return value.lower()

    return check


check_isolation: Final = _one_of(READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE, "read uncommitted")

_TIMES = {"ms": 1.0, "s": 1000.0, "min": 60_000.0, "h": 3_600_000.0, "d": 86_400_000.0}
_SIZES = {"kB": 1.0, "MB": 1024.0, "GB": 1024.0**2, "TB": 1024.0**3}


def milliseconds(value: str) -> int:
    """The value of a checked duration setting."""
    return -1 if value == "-1" else _quantity("statement_timeout", value, _TIMES)


def kilobytes(value: str) -> int:
    """What `work_mem` says; 0 for no limit."""
    return _quantity("work_mem", value, _SIZES)


def _duration(name: str, value: str) -> str:
    return _quantity_text(_quantity(name, value, _TIMES), _TIMES)


def _duration_or_off(name: str, value: str) -> str:
    return "-1" if value.strip() == "-1" else _duration(name, value)


def _size(name: str, value: str) -> str:
    return _quantity_text(_quantity(name, value, _SIZES), _SIZES)


def _number(name: str, value: str) -> str:
    if not re.fullmatch(r"[0-9]+(\.[0-9]*)?", value):
        raise _bad_value(name, value, "a number that is not negative")
    return value


def _encoding(name: str, value: str) -> str:
    encoding = python_encoding(value)
    if encoding is None or ";\n".encode(encoding) != b";\n":
        raise _bad_value(name, value, "an encoding such as UTF8, LATIN1 or WIN1252")
    return "UTF8" if encoding == "utf-8" and value.upper() != "SQL_ASCII" else value.upper()


def _search_path(name: str, value: str) -> str:
    return quote_names(split_identifiers(value, ",")) if value.strip() else ""


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting's default, and the check of new values. A setting without a check can only be shown."""

    default: str
    check: Check | None


def _only(*values: str, reason: str, read: Check = _text) -> Setting:
    """A setting of which only these values are supported. The first is the default."""

    def check(name: str, value: str) -> str:
        wanted = read(name, value).lower()
        for supported in values:
            if supported.lower() == wanted:
                return supported
        raise _unsupported(name, value, reason)

    return Setting(values[0], check)


_HONOURED: Final = {
    "application_name": Setting("", _text),
    "client_encoding": Setting("UTF8", _encoding),
    "client_min_messages": Setting("notice", _one_of(*MESSAGE_LEVELS, fatal="error", panic="error")),
    "datestyle": Setting("ISO, MDY", _text),  # checked by Settings.set, because a new value builds on the old one
    "default_transaction_isolation": Setting(REPEATABLE_READ, check_isolation),
    "default_transaction_read_only": Setting("off", _boolean),
    "idle_in_transaction_session_timeout": Setting("0", _duration),
    "lock_timeout": Setting("0", _duration),
    LOG_DURATION: Setting("-1", _duration_or_off),
    "read_consistency": Setting("local", _one_of("local", "linearizable")),
    "row_locks": Setting("optimistic", _one_of("optimistic", "wait")),
    "statement_timeout": Setting("0", _duration),
    "synchronous_commit": Setting(
        "quorum",
        _one_of(
            "off",
            "quorum",
            "all",
            false="off",
            on="quorum",
            true="quorum",
            local="quorum",
            remote_write="quorum",
            remote_apply="all",
        ),
    ),
    "timezone": Setting("UTC", _time_zone),
    "work_mem": Setting("0", _size),
}
_READ_ONLY: Final = {
    "in_hot_standby": Setting("off", None),
    "is_superuser": Setting("on", None),
    "lc_collate": Setting("C", None),
    "lc_ctype": Setting("C.UTF-8", None),
    "max_connections": Setting("2000", None),
    "max_function_args": Setting("100", None),
    "max_index_keys": Setting("32", None),
    "max_prepared_transactions": Setting("0", None),
    "block_size": Setting("8192", None),
    "integer_datetimes": Setting("on", None),
    "max_identifier_length": Setting("63", None),
    "server_encoding": Setting("UTF8", None),
    "server_version": Setting(SERVER_VERSION, None),
    "server_version_num": Setting("150000", None),
}
_RESTRICTED: Final = {
    "array_nulls": _only("on", read=_boolean, reason="NULL in an array literal is always a null value."),
    "bytea_output": _only("hex", reason="bytea values are always written in the hex format."),
    "default_table_access_method": _only("heap", reason="There are no other table access methods."),
    "default_tablespace": _only(
        "", "pg_default", reason="There are no tablespaces. pg_dump omits them with --no-tablespaces."
    ),
    "default_with_oids": _only("off", read=_boolean, reason="Rows have no OIDs."),
    "extra_float_digits": _only(
        "1", "2", "3", reason="Floating-point values are always written in the shortest exact form."
    ),
    "intervalstyle": _only("postgres", "iso_8601", reason="The supported styles are postgres and iso_8601."),
    "search_path": Setting('"$user", public', _search_path),
    "session_replication_role": _only(
        "origin", "local", reason="Foreign keys are always checked. Load the rows before adding the keys."
    ),
    "standard_conforming_strings": _only(
        "on", read=_boolean, reason="A backslash is an escape character only in E'...' strings."
    ),
    "password_encryption": _only("scram-sha-256", reason="Passwords are always stored as SCRAM verifiers."),
    "quote_all_identifiers": _only("off", read=_boolean, reason="Names are quoted only where necessary."),
    "timezone_abbreviations": _only("Default", reason="There is one set of abbreviations."),
    "backslash_quote": _only("safe_encoding", "on", reason="A backslash always escapes a quote in E'...' strings."),
    "transform_null_equals": _only("off", read=_boolean, reason="Write IS NULL."),
    **dict.fromkeys(
        ("idle_session_timeout", "transaction_timeout"),
        _only(
            "0", read=_duration, reason="Only 0 (no limit) is supported. statement_timeout limits single statements."
        ),
    ),
    **dict.fromkeys(
        ("lc_messages", "lc_monetary", "lc_numeric", "lc_time"),
        _only("C", "POSIX", "C.UTF-8", "C.utf8", reason="The locale is always C."),
    ),
}
_PLAN_KINDS: Final = (
    "bitmapscan",
    "hashagg",
    "hashjoin",
    "indexonlyscan",
    "indexscan",
    "material",
    "mergejoin",
    "nestloop",
    "seqscan",
    "sort",
)
_WITHOUT_EFFECT: Final = {
    "check_function_bodies": Setting("on", _boolean),
    "default_toast_compression": Setting("pglz", _one_of("pglz", "lz4")),
    "effective_cache_size": Setting("4GB", _size),
    "escape_string_warning": Setting("on", _boolean),
    "constraint_exclusion": Setting("partition", _one_of("partition", "on", "off")),
    "cursor_tuple_fraction": Setting("0.1", _number),
    "deadlock_timeout": Setting("1s", _duration),
    "default_statistics_target": Setting("100", _number),
    "default_text_search_config": Setting("pg_catalog.simple", _text),
    "default_transaction_deferrable": Setting("off", _boolean),
    "from_collapse_limit": Setting("8", _number),
    "geqo": Setting("off", _boolean),
    "join_collapse_limit": Setting("8", _number),
    "plan_cache_mode": Setting("auto", _one_of("auto", "force_generic_plan", "force_custom_plan")),
    "seq_page_cost": Setting("1", _number),
    "xmlbinary": Setting("base64", _one_of("base64", "hex")),
    "jit": Setting("off", _boolean),
    "maintenance_work_mem": Setting("64MB", _size),
    "max_parallel_maintenance_workers": Setting("0", _number),
    "max_parallel_workers_per_gather": Setting("0", _number),
    "random_page_cost": Setting("4", _number),
    "row_security": Setting("on", _boolean),
    "synchronize_seqscans": Setting("on", _boolean),
    "temp_buffers": Setting("8MB", _size),
    "xmloption": Setting("content", _one_of("content", "document")),
    **{f"enable_{kind}": Setting("on", _boolean) for kind in _PLAN_KINDS},
}
SETTINGS: Final = dict(sorted((_HONOURED | _READ_ONLY | _RESTRICTED | _WITHOUT_EFFECT).items()))

CUSTOM: Final = Setting("", _text)
"""An application's own setting. Its name contains a dot."""


def find_setting(name: str) -> Setting:
    """The definition for a name in lower case; ProgrammingError 42704 if there is none."""
    if name in SETTINGS:
        return SETTINGS[name]
    if re.fullmatch(r"[^\W\d][\w$]*(\.[^\W\d][\w$]*)+", name):
        return CUSTOM
    raise unknown_setting(name)


def setting_unit(name: str) -> str | None:
    """The unit of a duration or a size."""
    check = find_setting(name).check
    return "ms" if check in (_duration, _duration_or_off) else "kB" if check is _size else None


def unknown_setting(name: str) -> ProgrammingError:
    """The error 42704."""
    close = difflib.get_close_matches(name, SETTINGS, n=1)
    return ProgrammingError(
        f'unrecognized configuration parameter "{name}"',
        sqlstate=states.UNDEFINED_OBJECT,
        hint=f'did you mean "{close[0]}"?' if close else "SHOW ALL lists the settings",
    )
