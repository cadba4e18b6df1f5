"""Functions as they were under version 1 of the rules (:mod:`exdbsql.schema.base.coercion_rules`).

They serve only to replay logged DDL, which must validate and compute the same rows as it did the first time.
"""

import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from exdbsql.engine.query.functions import coordination_functions, network_functions, session_functions
from exdbsql.engine.query.functions.catalog_functions import without_session
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.library import old_datetime_reading
from exdbsql.engine.query.library.datetime_values import at_zone, in_zone, make_timestamp
from exdbsql.engine.query.runtime.datetimes import date_trunc
from exdbsql.schema.base.coercion_rules import uses_old_rules
from exdbsql.schema.errors import NotSupportedError

_ADDED_TO_OLD_MODULES: Final = (
    "_pg_expandarray",
    "getdatabaseencoding",
    "like_escape",
    "pg_char_to_encoding",
    "pg_conversion_is_visible",
    "pg_get_function_sqlbody",
    "pg_get_functiondef",
    "pg_get_keywords",
    "pg_get_partkeydef",
    "pg_get_ruledef",
    "pg_is_other_temp_schema",
    "pg_operator_is_visible",
    "pg_opfamily_is_visible",
    "pg_options_to_table",
    "pg_size_pretty",
    "pg_statistics_obj_is_visible",
    "pg_tablespace_location",
    "pg_ts_config_is_visible",
    "set_config",
    "similar_to_escape",
)
ADDED: Final = frozenset(_ADDED_TO_OLD_MODULES) | {
    function.name
    for function in (*network_functions.FUNCTIONS, *session_functions.FUNCTIONS, *coordination_functions.FUNCTIONS)
    if function.name != "pg_backend_pid"
}
"""Functions that version 1 lacks."""

_BY_NAME_AND_ARITY: Final[dict[tuple[str, int], Callable[..., Any]]] = {
    ("lower", 1): str.lower,
    ("upper", 1): str.upper,
    ("initcap", 1): lambda text: re.sub(r"[^\W_]+", lambda word: word[0][0].upper() + word[0][1:].lower(), text),
    ("to_date", 2): old_datetime_reading.to_date,
    ("to_timestamp", 2): old_datetime_reading.to_timestamp,
    ("make_timestamptz", 7): lambda *parts: at_zone(parts[6], make_timestamp(*parts[:6])),
    ("date_trunc", 3): lambda unit, value, zone: at_zone(zone, date_trunc(unit, in_zone(zone, value))),
}


def old_version(function: Function) -> Function:
    """`function` as it was under version 1."""
    if function.name in ADDED:
        refuse_under_old_rules(f"the function {function.name}()")
    if function.name == "current_setting":
        return replace(function, template=without_session(function.template))
    old = _BY_NAME_AND_ARITY.get((function.name, len(function.args)))
    if old is None:
        return function
    slots = ", ".join(f"{{{i}}}" for i in range(len(function.args)))
    return replace(function, template=f"old_function({slots})", names=(("old_function", old),))


def refuse_under_old_rules(feature: str) -> None:
    """Raise NotSupportedError if the expression is bound as the first release bound it."""
    if uses_old_rules():
        raise NotSupportedError(f"{feature} requires feature level 1 on every member of the cluster")
