"""System information functions that need no dictionary when they are bound."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final

from exdbsql.engine.query.functions.preset_settings import SETTINGS
from exdbsql.engine.query.functions.signatures import Function, calling
from exdbsql.engine.query.ir.expressions import Call, Expr
from exdbsql.engine.query.ir.plan import rewrite
from exdbsql.engine.txn.session_sequences import SessionSettings
from exdbsql.schema.errors import DataError, NotSupportedError, ProgrammingError, invalid_argument
from exdbsql.schema.extensions.manifests import extensions
from exdbsql.schema.lexer.identifiers import COLUMN_NAME_WORDS, FUNCTION_NAME_WORDS, RESERVED_WORDS
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.types.catalog_types import INT2VECTOR, NUMBERED_ELEMENT, OIDVECTOR
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.sql_types import BIGINT, BOOLEAN, CHAR, INTEGER, NAME, NUMERIC, OID, TEXT, SqlType, array_of
from exdbsql.schema.values.array import Array

EXTENSIONS: Final = [
    *((one.name, one.version, one.comment) for one in extensions().values()),
    ("plpgsql", "1.0", "PL/pgSQL procedural language"),
]
"""The name, version and comment of each available extension."""
_ENCODING_NAMES: Final = """
    SQL_ASCII EUC_JP EUC_CN EUC_KR EUC_TW EUC_JIS_2004 UTF8 MULE_INTERNAL LATIN1 LATIN2 LATIN3 LATIN4 LATIN5 LATIN6
    LATIN7 LATIN8 LATIN9 LATIN10 WIN1256 WIN1258 WIN866 WIN874 KOI8R WIN1251 WIN1252 ISO_8859_5 ISO_8859_6 ISO_8859_7
    ISO_8859_8 WIN1250 WIN1253 WIN1254 WIN1255 WIN1257 KOI8U SJIS BIG5 GBK UHC GB18030 JOHAB SHIFT_JIS_2004"""
_ENCODINGS: Final = dict(enumerate(_ENCODING_NAMES.split()))


def _session_settings(transaction: Any) -> SessionSettings | None:
    return None if transaction is None else transaction.given_values.settings


def setting(transaction: Any, name: str, missing_ok: bool = False) -> str | None:
    settings, key = _session_settings(transaction), name.lower()
    if settings is not None and key != "server_version":  # tools expect PostgreSQL's version here
        try:
            return settings.get(key)
        except ProgrammingError as error:
            if error.sqlstate != "42704":
                raise
    if key not in SETTINGS and not missing_ok:
        raise ProgrammingError(f'unrecognized configuration parameter "{name}"', sqlstate="42704")
    return SETTINGS.get(key)


def in_recovery(transaction: Any) -> bool:
    return setting(transaction, "in_hot_standby", missing_ok=True) == "on"


def without_session(template: str) -> str:
    """The template of a ``current_setting`` call that sees only the preset options."""
    return template.replace("(txn", "(None")


def preset_option(call: Expr) -> Expr | None:
    """For `rewrite`: make a call that reads a setting independent of the session."""
    if not isinstance(call, Call) or call.name not in ("current_setting", "current_schemas", "pg_is_in_recovery"):
        return None
    return replace(call, template=without_session(call.template), args=rewrite(call.args, preset_option))


def set_config(transaction: Any, name: str | None, value: str | None, local: bool | None) -> str:
    settings = _session_settings(transaction)
    if name is None:
        raise DataError("SET requires parameter name", sqlstate="22004")
    if settings is None:
        raise NotSupportedError("set_config outside a session is not supported")
    settings.set(name.lower(), value, bool(local))
    return settings.get(name.lower())


def _set_function(name: str, args: tuple[SqlType, ...], function: object, /, **columns: SqlType) -> Function:
    rows, called = tuple(columns.items()), name.lstrip("_")
    return Function(name, args, rows[0][1], f"{called}({'{0}' * len(args)})", names=((called, function),), rows=rows)


def _options(options: Array) -> list[tuple[str, str | None]]:
    parts = (option.partition("=") for option in options.flat() if option is not None)
    return [(name, value if equals else None) for name, equals, value in parts]


def _numbered(values: Array) -> list[tuple[Array]]:
    return [(Array.of_scalars((value, n)),) for n, value in enumerate(values.flat(), 1)]


def _keywords() -> list[tuple[str, str]]:
    categories = dict.fromkeys(COLUMN_NAME_WORDS, "C") | dict.fromkeys(FUNCTION_NAME_WORDS, "T")
    return [(word, categories.get(word, "R")) for word in sorted(RESERVED_WORDS)]


def _encoding_number(name: str) -> int:
    key = re.sub("[^A-Z0-9]", "", name.upper())
    return next((number for number, known in _ENCODINGS.items() if known.replace("_", "") == key), -1)


def pretty_size(size: Decimal) -> str:
    if not size.is_finite() or abs(size) < 10240:
        return f"{size} bytes"
    rounded = [(((abs(int(size)) >> 10 * n - 1) + 1) // 2, unit) for n, unit in enumerate("kMGTP", 1)]
    count, unit = next((pair for pair in rounded if pair[0] < 10240), rounded[-1])
    return f"{-count if size < 0 else count} {unit}B"


def size_bytes(text: str) -> int:
    found = re.fullmatch(
        r"\s*([-+]?(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d{1,4})?)\s*(bytes|[kmgtp]b)?\s*", text.lower(), re.ASCII
    )
    if found is None:
        hint = 'Valid units are "bytes", "kB", "MB", "GB", "TB", and "PB".'
        raise invalid_argument(f'invalid size: "{text}"', hint=hint)
    size: int = BIGINT.coerce(NUMERIC.parse(found[1]) * 1024 ** "bkmgtp".index((found[2] or "b")[0]))
    return size


def first_schema(transaction: Any) -> str | None:
    return next(iter(_searched(transaction)), None)


def schemas(transaction: Any, with_implicit: bool) -> Array:
    searched = (PUBLIC_SCHEMA,) if transaction is None else _searched(transaction)
    implicit = ("pg_catalog",) if with_implicit and "pg_catalog" not in searched else ()
    return Array.of_elements((*implicit, *searched))


def _searched(transaction: Any) -> Sequence[str]:
    return Names(transaction.below, transaction.given_values.path).searched


FUNCTIONS: Final = [
    calling("current_setting", (TEXT,), TEXT, setting, "txn, {0}"),
    calling("current_setting", (TEXT, BOOLEAN), TEXT, setting, "txn, {0}, {1}", nullable=True),
    calling(
        "set_config", (TEXT, TEXT, BOOLEAN), TEXT, set_config, "txn, {0}, {1}, {2}", strict=False, volatility="volatile"
    ),
    Function(
        "current_database", (), NAME, "(txn.given_values.path.database or txn.database_name)", volatility="stable"
    ),
    calling("current_schema", (), NAME, first_schema, "txn", nullable=True, volatility="stable"),
    calling("current_schemas", (BOOLEAN,), array_of(NAME), schemas, "txn, {0}"),
    Function.by("pg_encoding_to_char", (INTEGER,), TEXT, lambda number: _ENCODINGS.get(number, "")),
    Function.by("pg_char_to_encoding", (TEXT,), INTEGER, _encoding_number),
    Function("getdatabaseencoding", (), TEXT, "'UTF8'"),
    calling("pg_is_in_recovery", (), BOOLEAN, in_recovery, "txn"),
    Function("pg_is_other_temp_schema", (BIGINT,), BOOLEAN, "({0} is None)"),
    Function("pg_tablespace_location", (BIGINT,), TEXT, "str()"),
    calling("pg_size_pretty", (NUMERIC,), TEXT, pretty_size),
    calling("pg_size_bytes", (TEXT,), BIGINT, size_bytes),
    _set_function("pg_options_to_table", (array_of(TEXT),), _options, option_name=TEXT, option_value=TEXT),
    _set_function("_pg_expandarray", (array_of(BIGINT),), _numbered, _pg_expandarray=NUMBERED_ELEMENT),
    _set_function("pg_available_extensions", (), EXTENSIONS.copy, name=NAME, default_version=TEXT, comment=TEXT),
    _set_function("pg_get_keywords", (), _keywords, word=TEXT, catcode=CHAR),
]
TYPE_ALIASES: Final = {
    "OID": OID,
    "OID[]": array_of(OID),
    "NAME": NAME,
    "NAME[]": array_of(NAME),
    **{name.upper(): SqlType(name) for name in OID_ALIASES},
    **{f"{name.upper()}[]": array_of(SqlType(name)) for name in OID_ALIASES},
    "INT2VECTOR": INT2VECTOR,
    "OIDVECTOR": OIDVECTOR,
}
"""Types of the catalog, and what they are here."""
