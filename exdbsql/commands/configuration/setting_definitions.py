"""The settings of a session: names, defaults and allowed values.

Names are PostgreSQL's where it has one (https://www.postgresql.org/docs/current/runtime-config-client.html). A value is
accepted if it is honoured or only tunes PostgreSQL. Any other value is refused.
"""

import difflib
import re
from functools import cache, lru_cache
from typing import Final, get_args

from exdbsql.commands.configuration.server_settings import server_settings
from exdbsql.commands.configuration.setting_types import (
    Setting,
    amount,
    boolean,
    enum,
    integer,
    invalid_value,
    only,
    privileged,
    read_only,
    real,
    text,
)
from exdbsql.commands.configuration.tuning_settings import TUNING
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.extensions.declared_settings import DeclaredSetting
from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.files.encodings import python_encoding
from exdbsql.schema.isolation.isolation_levels import READ_COMMITTED, REPEATABLE_READ, SERIALIZABLE
from exdbsql.schema.lexer.identifiers import quote_names, split_identifiers
from exdbsql.schema.model.objects.conflict_policy import parse_policy
from exdbsql.schema.model.objects.table import ErrorAction, TableKind
from exdbsql.schema.model.objects.table_settings import DEFAULT_VALUES
from exdbsql.schema.values.session_zone import parse_zone
from exdbsql.schema.versioning.version import PACKAGE_VERSION

SERVER_VERSION = PACKAGE_VERSION

LOG_DURATION: Final = "log_min_duration_statement"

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

OF_TRANSACTION: Final = ("transaction_isolation", "transaction_read_only", "transaction_deferrable")
"""The modes of the current transaction. Each has the type of the setting with the prefix ``default_``."""

_SPELLINGS: Final = {name.lower(): name for name in ("DateStyle", "IntervalStyle", "TimeZone")}


@lru_cache(64)
def milliseconds(value: str) -> int:
    """The value of a checked duration setting."""
    return round(amount(value, "ms"))


@lru_cache(64)
def kilobytes(value: str) -> int:
    """The value of a checked size setting."""
    return round(amount(value, "kB"))


def _time_zone(name: str, value: str) -> str:
    return "UTC" if value in ("0", "+00", "+00:00") else parse_zone(value)[0]


def _encoding(name: str, value: str) -> str:
    encoding = python_encoding(value)
    if encoding is None or ";\n".encode(encoding) != b";\n":
        raise invalid_value(name, value, "an encoding such as UTF8, LATIN1 or WIN1252")
    return "SQL_ASCII" if value.upper() == "SQL_ASCII" else _encoding_names().get(encoding, value.upper())


@cache
def _encoding_names() -> dict[str | None, str]:
    """PostgreSQL's names by Python's. Drivers recognize only those in ParameterStatus."""
    names = ["UTF8", "KOI8R", "KOI8U", "SJIS", "EUC_JP", "EUC_KR", "WIN866", "WIN874"]
    names += [f"LATIN{n}" for n in range(1, 11)] + [f"ISO_8859_{n}" for n in range(5, 9)]
    return {python_encoding(name): name for name in names + [f"WIN{n}" for n in range(1250, 1259)]}


def _search_path(name: str, value: str) -> str:
    return quote_names(split_identifiers(value, ",")) if value.strip() else ""


def _declared(one: DeclaredSetting) -> Setting:
    default, (low, high), check = one.default, one.bounds, one.check
    if isinstance(default, int):
        return integer(str(default), int(low), int(high))
    if isinstance(default, float):
        return real(f"{default:g}", low, high)
    if one.choices:
        return enum(default, *one.choices)
    return text(default) if check is None else text(default, lambda name, value: check(value))


DECLARED: Final = {one.name: _declared(one) for manifest in manifests() for one in manifest.settings}
_DURATION: Final = integer("0", unit="ms")
_COMMIT_SYNONYMS: Final = {
    **dict.fromkeys(("false", "no", "0"), "off"),
    **dict.fromkeys(("on", "true", "yes", "1", "local", "remote_write"), "quorum"),
    "remote_apply": "all",
}
_HONOURED: Final = {
    "activity_scope": enum("node", "cluster", "node"),
    "application_name": text(""),
    "bytea_output": enum("hex", "escape", "hex"),
    "check_function_bodies": boolean("on"),
    "client_encoding": text("UTF8", _encoding),
    "client_min_messages": enum("notice", *MESSAGE_LEVELS, synonyms={"fatal": "error", "panic": "error"}),
    "datestyle": text("ISO, MDY"),  # checked by Settings.set, because a new value builds on the old one
    "default_transaction_isolation": enum(
        REPEATABLE_READ, SERIALIZABLE, REPEATABLE_READ, READ_COMMITTED, "read uncommitted"
    ),
    "default_transaction_read_only": boolean("off"),
    "exdbsql.check_implied_operators": boolean("on"),  # With a dot, earlier releases accept it in a dump.
    "exdbsql.check_new_expressions": boolean("on"),
    "exdbsql.default_on_conflict": text(DEFAULT_VALUES["on_conflict"], lambda _, value: str(parse_policy(value))),
    "exdbsql.default_on_error": enum(DEFAULT_VALUES["on_error"], *get_args(ErrorAction)),
    "exdbsql.default_strict_conflicts": boolean(DEFAULT_VALUES["strict_conflicts"]),
    "exdbsql.default_table_kind": enum(DEFAULT_VALUES["kind"], *(kind.value.lower() for kind in TableKind)),
    "idle_in_transaction_session_timeout": _DURATION,
    "lock_timeout": _DURATION,
    LOG_DURATION: privileged(integer("-1", -1, unit="ms")),
    "plpgsql.check_asserts": boolean("on"),
    "plpgsql.print_strict_params": boolean("off"),
    "plpgsql.variable_conflict": privileged(enum("error", "error", "use_variable", "use_column")),
    "read_consistency": enum("current", "local", "current", "linearizable"),
    "row_locks": enum("optimistic", "optimistic", "wait"),
    "row_security": boolean("on"),
    "search_path": text('"$user", public', _search_path),
    "replication_slot_scope": enum("cluster", "cluster", "node"),
    "sequence_allocation": enum("ordered", "blocks", "ordered"),
    "statement_timeout": _DURATION,
    "synchronous_commit": enum("quorum", "off", "quorum", "all", synonyms=_COMMIT_SYNONYMS),
    "timezone": text("UTC", _time_zone),
    "work_mem": integer("0", unit="kB"),
    "xmloption": enum("content", "content", "document"),
}
_READ_ONLY: Final = {
    "block_size": integer("8192", 8192, 8192),
    "hub_only": boolean("off"),
    "in_hot_standby": boolean("off"),
    "integer_datetimes": boolean("on"),
    "is_superuser": boolean("on"),
    "lc_collate": text("C"),
    "lc_ctype": text("C.UTF-8"),
    "max_connections": integer("2000", 1),
    "max_function_args": integer("100", 100, 100),
    "max_identifier_length": integer("63", 63, 63),
    "max_index_keys": integer("32", 32, 32),
    "max_prepared_transactions": integer("0", 0, 0),
    "max_row_size": integer("0", 0),
    "server_encoding": text("UTF8"),
    "server_version": text(SERVER_VERSION),
    "server_version_num": integer("150000", 150_000, 150_000),
}
_RESTRICTED: Final = {
    "array_nulls": only(boolean("on"), reason="NULL in an array literal is always a null value."),
    "default_table_access_method": only(text("heap"), reason="There are no other table access methods."),
    "default_tablespace": only(
        text(""), "pg_default", reason="There are no tablespaces. pg_dump omits them with --no-tablespaces."
    ),
    "default_with_oids": only(boolean("off"), reason="Rows have no OIDs."),
    "extra_float_digits": only(
        integer("1", -15, 3), "2", "3", reason="Floating-point values are always written in the shortest exact form."
    ),
    "intervalstyle": only(
        enum("postgres", "postgres", "postgres_verbose", "sql_standard", "iso_8601"),
        "iso_8601",
        reason="The supported styles are postgres and iso_8601.",
    ),
    "session_replication_role": privileged(enum("origin", "origin", "replica", "local")),
    "standard_conforming_strings": only(
        boolean("on"), reason="A backslash is an escape character only in E'...' strings."
    ),
    "password_encryption": only(
        enum("scram-sha-256", "md5", "scram-sha-256"), reason="Passwords are always stored as SCRAM verifiers."
    ),
    "quote_all_identifiers": only(boolean("off"), reason="Names are quoted only where necessary."),
    "timezone_abbreviations": only(text("Default"), reason="There is one set of abbreviations."),
    "backslash_quote": only(
        enum("safe_encoding", "safe_encoding", "on", "off"),
        "on",
        reason="A backslash always escapes a quote in E'...' strings.",
    ),
    "plpgsql.extra_errors": only(text("none"), "", reason="PL/pgSQL has no additional checks."),
    "transform_null_equals": only(boolean("off"), reason="Write IS NULL."),
    "xmlbinary": only(enum("base64", "base64", "hex"), reason="Use encode(value, 'hex')."),
    "pg_stat_statements.track": privileged(
        only(enum("top", "none", "top", "all"), reason="The statements of clients are always recorded.")
    ),
    "pg_stat_statements.track_utility": privileged(
        only(boolean("on"), reason="Utility statements are always recorded.")
    ),
    **dict.fromkeys(
        ("idle_session_timeout", "transaction_timeout"),
        only(_DURATION, reason="Only 0 (no limit) is supported. statement_timeout limits single statements."),
    ),
    **dict.fromkeys(
        ("lc_monetary", "lc_numeric", "lc_time"),
        only(text("C"), "POSIX", "C.UTF-8", "C.utf8", reason="The locale is always C."),
    ),
}
_WITHOUT_EFFECT: Final = {
    "default_transaction_deferrable": boolean("off"),
    "escape_string_warning": boolean("on"),
    "lc_messages": text("C"),
    "synchronize_seqscans": boolean("on"),
}
_PRESETS: Final = {name: read_only(setting) for name, setting in _READ_ONLY.items()}
SETTINGS: Final = dict(sorted((_HONOURED | _PRESETS | _RESTRICTED | _WITHOUT_EFFECT | TUNING | DECLARED).items()))

CUSTOM: Final = text("")
"""An application's own setting. Its name contains a dot."""


def check_mode(name: str, value: str) -> str:
    """Check a value for one of `OF_TRANSACTION`."""
    check = SETTINGS[f"default_{name}"].check
    assert check is not None
    return check(name, value)


def shown_name(name: str) -> str:
    """PostgreSQL's spelling of a name in lower case."""
    return _SPELLINGS.get(name, name)


def find_setting(name: str) -> Setting:
    """The definition for a name in lower case; ProgrammingError 42704 if there is none."""
    if name in SETTINGS:
        return SETTINGS[name]
    if re.fullmatch(r"[^\W\d][\w$]*(\.[^\W\d][\w$]*)+", name) and not name.startswith("exdbsql.default_"):
        return CUSTOM
    if name in server_settings():
        return server_settings()[name]
    raise unknown_setting(name)


def unknown_setting(name: str) -> ProgrammingError:
    """The error 42704."""
    known = [one for one in SETTINGS if "." in one] if "." in name else SETTINGS  # Policies often read absent settings.
    close = difflib.get_close_matches(name, known, n=1)
    return ProgrammingError(
        f'unrecognized configuration parameter "{name}"',
        sqlstate=states.UNDEFINED_OBJECT,
        hint=f'did you mean "{close[0]}"?' if close else "SHOW ALL lists the settings",
    )
