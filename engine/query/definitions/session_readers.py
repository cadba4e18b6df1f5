"""Finds the calls that PostgreSQL does not count as immutable, and whose results differ between sessions here too.

Like PostgreSQL, this trusts an IMMUTABLE routine. `time_zones` has the rules for TimeZone.
"""

from typing import Final

from exdbsql.engine.query.ir.expressions import Call, Const, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.query.ir.setting_dependence import IN_SESSION
from exdbsql.engine.query.ir.zone_dependence import reads_date_style

_SESSION_FUNCTIONS: Final = ("current_schemas", "pg_is_in_recovery")
_SESSION_SETTINGS: Final = ("timezone", "datestyle", "intervalstyle", "search_path", "client_encoding")
"""The preset settings that a session can change. Binding refuses those that are not preset."""


def has_style_reader(value: Expr) -> bool:
    """Whether a built-in call may give another result under another DateStyle."""
    return any(isinstance(part, Call) and reads_date_style(part) for part in walk(value))


def has_session_reader(value: Expr) -> bool:
    """Whether a built-in call returns a setting of the session, or looks up objects in the catalogs."""
    return any(isinstance(part, Call) and part.routine is None and _reads_session(part) for part in walk(value))


def _reads_session(call: Call) -> bool:
    if call.name == "current_setting":
        return isinstance(name := call.args[0], Const) and str(name.value).lower() in _SESSION_SETTINGS
    return call.name in _SESSION_FUNCTIONS or any(name == IN_SESSION for name, _ in call.names)
